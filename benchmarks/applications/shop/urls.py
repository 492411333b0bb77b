"""The pages of the shop. Each needs the database."""

from __future__ import annotations

import json
from functools import partial

from django.db import transaction
from django.http import HttpRequest, JsonResponse
from django.urls import path

from shop.jobs import split
from shop.models import Invoice, Order, Part


def home(request: HttpRequest) -> JsonResponse:
    return JsonResponse({"invoices": Invoice.objects.count()})


@transaction.atomic
def place_order(request: HttpRequest, number: int) -> JsonResponse:
    order = Order.objects.create(pk=number)
    Part.objects.bulk_create(Part(order=order, **part) for part in json.loads(request.body))
    transaction.on_commit(partial(split.enqueue_sync, order.pk))
    return JsonResponse({"order": order.pk}, status=201)


urlpatterns = [path("", home), path("orders/<int:number>", place_order)]
