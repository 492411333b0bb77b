"""`plan` says how the runs before a join are paired."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.model.policies import Require
from peercron.previews.join_preview import notes_on_join
from tests.core.apply.flows.nightly_cluster import MONDAY, scheduled, step
from tests.core.builders import cluster

ORDERS, RATES = scheduled("orders", "0 * * * *"), scheduled("rates", "20 4 * * *", "Europe/Berlin")
INVOICE = step("invoice", "orders rates")


def notes(*definitions):
    state = cluster("a")
    return list(notes_on_join(state, definitions[-1], {each.key: each for each in definitions}, MONDAY))


def test_the_note_names_the_rarest_schedule_and_the_next_pair():
    assert notes(ORDERS, RATES, INVOICE) == [
        "after: the job runs once for each slot of rates, with the slot of orders that is nearest in time; "
        "next: rates Mon 2026-10-19 04:20 CEST + orders Mon 2026-10-19 02:00 UTC"
    ]


def test_a_note_says_how_a_job_without_a_schedule_is_paired():
    assert "a run of rates has no schedule" in notes(ORDERS, step("rates"), INVOICE)[-1]


def test_a_join_that_pairs_no_slots_gets_no_note():
    assert notes(step("orders"), step("rates"), INVOICE) == []
    assert notes(ORDERS, RATES, replace(INVOICE, require=Require.ANY_SUCCEEDED)) == []


def test_the_next_pair_is_left_out_while_its_times_are_unknown():
    assert "next" not in notes(ORDERS, scheduled("rates", "H 4 * * *"), INVOICE)[0]


@pytest.mark.parametrize(
    "others",
    [(ORDERS, step("rates", "orders")), (ORDERS,), (ORDERS, step("rates", "invoice"))],
    ids=["one flow", "missing job", "cycle"],
)
def test_a_job_that_is_no_join_gets_no_note(others):
    assert notes(*others, INVOICE) == []
