"""The orders of a Django shop are shipped and billed once, after failures, a deployment and the printed repairs."""

from __future__ import annotations

import pytest

from benchmarks.applications import orders
from tests.e2e import postgres

pytestmark = [pytest.mark.root, pytest.mark.long, pytest.mark.timeout(300)]


def test_each_order_is_shipped_and_billed_once_and_the_site_answers_each_request():
    pytest.importorskip("psycopg")
    if reason := postgres.missing():
        pytest.skip(reason)
    # More than 50 orders follow the first failure, and the large order has more parts than PostgreSQL has connections.
    assert orders.main(["--orders", "60", "--one-in", "20", "--large", "110"]) == 0
