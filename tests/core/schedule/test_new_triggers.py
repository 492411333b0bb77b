"""A slot is known by its origin, so the slots of a new trigger do not inherit the turns of the old one's."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.jobs import PutJob
from peercron.core.model.policies import Move
from peercron.core.model.triggers import AtTrigger
from tests.core.builders import definition
from tests.core.schedule.test_edits import ledger, problems
from tests.core.schedule.test_moves import at, cluster_at, moving, ran
from tests.previews.test_slot_changes import notes


@pytest.mark.parametrize(
    ("hours", "expected"), [("9", []), ("8", ["02-10 08"]), ("8,9", ["02-10 08"]), ("9,15", ["02-10 15"])]
)
def test_only_the_slot_that_ran_early_has_had_its_turn(hours, expected):
    cluster = cluster_at("2027-02-08T00:00", moving("0 9 10 * *", Move.PREVIOUS), rules=("02-10",))
    cluster.run_until(at("2027-02-09T20:00"))
    cluster.must(SetCalendar("closed", ("sun",)))
    cluster.must(PutJob(moving(f"0 {hours} 10 * *", Move.PREVIOUS)))
    cluster.run_until(at("2027-02-12T00:00"))
    assert ran(cluster) == ["02-09 09", *expected]


def test_a_single_slot_that_waits_for_a_business_day_is_skipped_when_it_gets_a_later_time():
    row = definition(trigger=AtTrigger(at("2027-05-01T09:00")), exclude=("closed",), move=Move.NEXT)
    later = replace(row, trigger=AtTrigger(at("2027-05-05T09:00")))
    cluster = cluster_at("2027-04-30T00:00", row)
    cluster.run_until(at("2027-05-02T12:00"))
    (note,) = notes(cluster, later)
    assert note.startswith("the slot of 2027-05-01 09:00 UTC will be skipped: it had moved to 2027-05-03")
    cluster.must(PutJob(later))
    cluster.run_until(at("2027-05-03T12:00"))
    assert (ledger(cluster), problems(cluster)) == (["05-01 09 skipped due_at_edit"], [])
    cluster.run_until(at("2027-05-06T00:00"))
    assert ledger(cluster)[1:] == ["05-05 09 succeeded"]


def test_each_slot_that_waits_for_a_business_day_is_missed_when_the_trigger_goes():
    cluster = cluster_at("2027-04-30T00:00", moving("0 9,15 1 * *", Move.NEXT))
    cluster.run_until(at("2027-05-02T12:00"))
    later = moving("0 9 20 * *", Move.NEXT)
    (note,) = notes(cluster, later)
    assert note.startswith("the slot of 2027-05-01 09:00 UTC and 1 later one will be missed")
    cluster.must(PutJob(later))
    cluster.run_until(at("2027-05-04T00:00"))
    assert ledger(cluster) == ["05-01 09 missed due_at_edit", "05-01 15 missed due_at_edit"]


@pytest.mark.parametrize("days", [{"move": None, "exclude": ()}, {"move": Move.NEXT}])
def test_one_edit_of_trigger_and_days_revives_no_slot_that_was_before_the_job(days):
    cluster = cluster_at("2027-02-10T00:00", moving("0 9 10 * *", Move.PREVIOUS), rules=("02-10",))
    cluster.run_until(at("2027-02-11T12:00"))
    cluster.must(PutJob(replace(moving("0 9 25 * *", Move.PREVIOUS), **days)))
    cluster.settle()
    assert ledger(cluster) == []
