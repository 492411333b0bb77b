"""The slots of a job in a range, and the repair that asks for them."""

from __future__ import annotations

from datetime import date, timedelta
from itertools import takewhile
from random import Random

import pytest

from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.jobs import PutJob
from peercron.core.model.policies import Move
from peercron.core.model.triggers import AtTrigger, CronTrigger, EveryTrigger
from peercron.core.schedule import job_slots
from peercron.views.jobs.schedule_simulator import simulate, simulated_cluster
from tests.core.apply.flows.nightly_cluster import DAY, MINUTE, NightlyCluster
from tests.core.builders import HOUR, definition, done, job
from tests.core.schedule.test_edits import WEEKEND, slots_now
from tests.core.schedule.test_moves import at, cluster_at, moving, ran


def test_the_repair_of_friday_and_monday_leaves_out_the_weekend(tmp_path):
    cluster = NightlyCluster(tmp_path, start_ms=at("2027-02-05T00:00"))
    cluster.must(SetCalendar("closed", WEEKEND))
    cluster.must(PutJob(moving("0 9 * * *", None)))
    cluster.fail("job", at("2027-02-05T09:00"), at("2027-02-08T09:00"))
    cluster.run_until(at("2027-02-08T12:00"))
    cluster.repair()
    assert ran(cluster) == ["02-05 09", "02-08 09"] * 2
    cluster.close()


def test_a_range_ends_at_its_limits(monkeypatch):
    cluster = cluster_at("2027-02-01T00:00", moving("0 * * * *", None))
    found = slots_now(cluster, at("2027-02-01T00:00"), at("2028-01-01T00:00"))
    assert (len(found.slots), found.cut_at_ms) == (999, found.slots[-1])
    monkeypatch.setattr(job_slots, "EXCLUDED_DAYS_MAX", 1)
    found = slots_now(cluster, at("2027-02-06T00:00"), at("2027-02-09T00:00"))
    assert (found.slots, len(found.excluded), found.cut_at_ms) == ((), 1, at("2027-02-06T00:00"))


#: Europe, and a week later Auckland and Santiago, change their clocks soon after this instant.
START = at("2027-03-24T00:00")


def some_job(dice):
    zone = dice.choice(["UTC", "Europe/Berlin", "Pacific/Auckland", "America/Santiago"])
    dates = dice.choice([{}, {}, {"not_before_ms": START + 4 * DAY}, {"not_after_ms": START + 12 * DAY}])
    trigger = dice.choice(
        [
            CronTrigger(dice.choice(["30 2 * * *", "0 0,23 * * *", "H H * * 0,3", "0 9 L * *"]), zone, **dates),
            EveryTrigger(dice.choice([7 * HOUR, 1_350 * MINUTE]), timezone=zone, **dates),
            AtTrigger(START + dice.randrange(14 * 24) * HOUR, zone),
        ]
    )
    return definition(trigger=trigger, move=dice.choice([*Move, None]), **{dice.choice(["include", "exclude"]): ("c",)})


def some_days(dice):
    return ("sun", *[str(date(2027, 3, 22) + timedelta(n)) for n in range(20) if dice.random() < 0.4])


@pytest.mark.parametrize("seed", range(12))
def test_the_leader_and_the_simulation_decide_exactly_the_slots_of_the_job(seed):
    dice = Random(seed)
    state, now_ms = simulated_cluster((some_job(dice),), ("a",), START, {"c": some_days(dice)}), START
    for _ in range(5):
        row, end_ms = job(state), now_ms + dice.randrange(1, 5 * 24) * HOUR + MINUTE
        known = (row, state.cursors[row.uid], state.calendars)
        coming = takewhile(lambda slot, end_ms=end_ms: slot.at_ms <= end_ms, job_slots.slots_of(*known, now_ms))
        expected = [(slot.at_ms, not slot.left_out) for slot in coming]
        events = [
            each for each in simulate(state, from_ms=now_ms, through_ms=end_ms, run_ms=0) if each.slot_ms > now_ms
        ]
        assert [(each.slot_ms, each.what == "starts") for each in events] == expected
        known = (row, state.cursors[row.uid], state.calendars)
        past = job_slots.slots_in_range(*known, first_ms=now_ms + 1, last_ms=end_ms, limit=99)
        assert list(past.slots) == [at_ms for at_ms, runs in expected if runs]
        done(state, dice.choice([SetCalendar("c", some_days(dice)), PutJob(some_job(dice))]), now_ms := end_ms)
