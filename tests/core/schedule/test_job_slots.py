"""The slots of a job in a range, and the repair that asks for them."""

from __future__ import annotations

from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.jobs import PutJob
from peercron.core.schedule import job_slots
from tests.core.apply.flows.nightly_cluster import NightlyCluster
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
