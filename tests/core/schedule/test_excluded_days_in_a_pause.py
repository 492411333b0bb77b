"""A pause hides no excluded day. Otherwise `report` would offer to run a slot that the job does not have."""

from __future__ import annotations

from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.jobs import PauseJob
from peercron.core.model.policies import Move
from tests.core.builders import job
from tests.core.schedule.test_edits import ledger, problems
from tests.core.schedule.test_moves import at, cluster_at, moving


def test_an_excluded_slot_keeps_the_reason_of_its_calendar():
    cluster = cluster_at("2027-04-30T00:00", moving("0 9 * * *", None))
    cluster.must(PauseJob(job(cluster.state).key))
    cluster.run_until(at("2027-05-02T00:00"))
    assert ledger(cluster) == ["04-30 09 skipped job_paused", "05-01 09 skipped calendar_excluded"]


def test_a_paused_job_does_not_miss_a_slot_that_cannot_move():
    cluster = cluster_at("2027-02-09T12:00", moving("0 9 10 * *", Move.PREVIOUS))
    cluster.must(SetCalendar("closed", ("02-10",)))
    cluster.must(PauseJob(job(cluster.state).key))
    cluster.run_until(at("2027-02-12T00:00"))
    assert (ledger(cluster), problems(cluster)) == (["02-10 09 skipped job_paused"], [])
