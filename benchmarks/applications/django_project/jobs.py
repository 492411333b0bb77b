"""The three jobs of the Django project, written for peercron."""

from __future__ import annotations

import peercron
from benchmarks.applications.django_project.models import Run
from benchmarks.applications.fastapi_with_node import EVERY_SLOT
from peercron import PlainRunContext


@peercron.every("5s", **EVERY_SLOT)
def expire_carts(ctx: PlainRunContext) -> None:
    Run.objects.create(job="expire_carts", slot=int(ctx.slot.timestamp()))


@peercron.every("10s", **EVERY_SLOT)
def sync_stock(ctx: PlainRunContext) -> None:
    Run.objects.create(job="sync_stock", slot=int(ctx.slot.timestamp()))


@peercron.every("15s", **EVERY_SLOT)
def send_digests(ctx: PlainRunContext) -> None:
    Run.objects.create(job="send_digests", slot=int(ctx.slot.timestamp()))
