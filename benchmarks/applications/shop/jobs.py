"""The flow of an order. It has only the keys that the manual asks for, and so no `concurrency` and no `retry`."""

from __future__ import annotations

import time

from django.conf import settings

import peercron
from peercron import PlainRunContext
from shop.models import Invoice, Part, Shipment


@peercron.job(flow={"overlap": "queue_all"})
def split(order: int) -> dict[str, object]:
    parts = Part.objects.filter(order_id=order).order_by("id").values_list("id", flat=True)
    return {"order": order, "parts": list(parts)}


@peercron.job(after="split", for_each={"step": "split", "result": "parts", "param": "part"})
def ship(part: int) -> int:
    found = Part.objects.get(pk=part)
    if found.lacks_address:
        raise ValueError(f"part {part} has no address")
    time.sleep(found.carrier_s)
    return Shipment.objects.create(part=found, release=settings.RELEASE).pk


@peercron.job(after="ship")
def bill(ctx: PlainRunContext) -> None:
    Invoice.objects.create(order_id=ctx.results["split"]["order"], shipments=ctx.results["ship"]["parts"])
