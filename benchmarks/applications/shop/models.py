"""The tables of the shop. No constraint refuses a second shipment or invoice, so that the benchmark can count them."""

from __future__ import annotations

from django.db import models


class Order(models.Model):
    id = models.IntegerField(primary_key=True)


class Part(models.Model):
    order = models.ForeignKey(Order, models.CASCADE)
    #: True: the part cannot be shipped until somebody has corrected it.
    lacks_address = models.BooleanField()
    #: How long the carrier takes to answer.
    carrier_s = models.FloatField()


class Shipment(models.Model):
    part = models.ForeignKey(Part, models.CASCADE)
    release = models.IntegerField()


class Invoice(models.Model):
    order = models.ForeignKey(Order, models.CASCADE)
    #: The ids of the shipments that `bill` has got as the results of the parts.
    shipments = models.JSONField()
