"""The notes before an edit name the slots that it concerns."""

from __future__ import annotations

import pytest

from peercron.core.model.policies import Move
from peercron.previews.slot_changes import DAYS_NAMED, notes_on_slots
from tests.core.apply.flows.nightly_cluster import scheduled
from tests.core.builders import job
from tests.core.schedule.test_moves import at, cluster_at, moving

WEEKEND = ("sat", "sun")


def notes(cluster, definition=None, rules=None):
    state, row = cluster.state, job(cluster.state)
    calendars = state.calendars if rules is None else {"closed": rules}
    return [note.text for note in notes_on_slots(state, row, definition or row.definition, calendars, cluster.now_ms)]


@pytest.mark.parametrize(
    ("created", "move", "expected"),
    [
        ("08T00", Move.NEXT, "moves to 2027-02-11 09:00 UTC"),
        ("08T00", Move.PREVIOUS, "moves to 2027-02-09 09:00 UTC, which has passed: it runs at once"),
        ("09T11", Move.PREVIOUS, "will be missed: 2027-02-10 is excluded, and an edit has left this slot no day"),
        ("08T00", None, "will be skipped: 2027-02-10 is in calendar closed"),
    ],
)
def test_tomorrow_becomes_a_holiday(created, move, expected):
    cluster = cluster_at(f"2027-02-{created}:00", moving("0 9 10 * *", move), rules=WEEKEND)
    cluster.run_until(at("2027-02-09T12:00"))
    (note,) = notes(cluster, rules=(*WEEKEND, "02-10"))
    assert note.startswith(f"the slot of 2027-02-10 09:00 UTC {expected}")


def test_a_holiday_is_taken_back():
    cluster = cluster_at("2027-02-08T00:00", moving("0 9,15 10 * *", None), rules=("02-10",))
    assert notes(cluster, rules=("01-01",)) == [
        "the slot of 2027-02-10 09:00 UTC is no longer skipped (likewise others of that day)"
    ]


@pytest.mark.parametrize(
    ("edited", "expected"),
    [
        (moving("0 9 1 5 *", None), "2027-05-03 09:00 UTC stays: it is too late to move it"),
        (moving("0 9 15 5 *", Move.NEXT), "2027-05-01 09:00 UTC will be missed: it had moved to 2027-05-03 09:00 UTC"),
    ],
)
def test_a_job_is_edited_while_its_moved_slot_waits(edited, expected):
    cluster = cluster_at("2027-04-30T00:00", moving("0 9 1 5 *", Move.NEXT))
    cluster.run_until(at("2027-05-02T12:00"))
    (note,) = notes(cluster, edited)
    assert note.startswith(f"the slot of {expected}")


def test_an_earlier_time_costs_tonights_slot():
    cluster = cluster_at("2027-02-09T00:00", scheduled("job", "30 2 * * *", "Europe/Berlin"))
    cluster.run_until(at("2027-02-09T01:15"))
    assert notes(cluster, scheduled("job", "0 2 * * *", "Europe/Berlin")) == [
        "the slot of 2027-02-09 02:00 CET will be missed: it has passed, and 2027-02-09 02:30 CET is no longer a slot; "
        "`peercron report` then names its repair"
    ]
    assert notes(cluster, scheduled("job", "0 3 * * *", "Europe/Berlin")) == []
    assert notes(cluster, scheduled("job", "30 2 * * *", "Europe/Berlin", timeout_ms=1_000)) == []


def test_many_days_are_counted():
    found = notes(cluster_at("2027-02-08T00:00", moving("0 9 * * *", None), rules=("01-01",)), rules=WEEKEND)
    assert found[DAYS_NAMED:] == ["the slots of 4 more days change within a month"]


def test_a_zone_that_this_node_lacks_has_no_notes():
    cluster = cluster_at("2027-02-08T00:00", moving("0 9 * * *", None, timezone="Mars/Olympus"))
    assert notes(cluster, rules=("mon",)) == []
