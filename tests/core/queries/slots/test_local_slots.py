"""The slot of a run in the time zone of its job."""

from __future__ import annotations

from peercron.core.queries.slots.local_slots import local_slot
from tests.core.apply.flows.nightly_cluster import MONDAY, NightlyCluster, scheduled, step


def test_later_steps_get_the_zone_of_the_schedule_before_them():
    jobs = scheduled("a", "0 20 * * *", "America/New_York"), step("b", "a"), step("by_hand")
    state = NightlyCluster(None, *jobs).state
    slots = [local_slot(state, each, MONDAY).isoformat() for each in jobs]
    assert slots == ["2026-10-18T20:00:00-04:00", "2026-10-18T20:00:00-04:00", "2026-10-19T00:00:00+00:00"]
