"""The report stays right after a repetition that has failed or was cancelled."""

from __future__ import annotations

from contextlib import closing

from peercron.core.commands.runs import CancelRun, RunJob
from tests.core.apply.flows.nightly_cluster import DAY, MONDAY, NightlyCluster, scheduled, step
from tests.core.builders import HOUR, only_run


def test_one_repair_ends_the_failed_repetitions_of_two_successes(tmp_path):
    with closing(NightlyCluster(tmp_path, scheduled("job", "0 0 * * *"))) as cluster:
        cluster.run_until(MONDAY + DAY + HOUR)
        for row in reversed(cluster.rows()):
            cluster.fail("job", row.slot_ms)
            cluster.must(RunJob(row.job_key, again=row.run_id))
            cluster.settle()
        assert cluster.lines() == [("failed", "job", True)]
        cluster.repair()
        assert (cluster.lines(), len(cluster.runs("job"))) == ([], 4)


def test_a_cancelled_repetition_of_the_first_job_does_not_hide_the_failure_of_a_step(tmp_path):
    with closing(NightlyCluster(tmp_path, scheduled("first", "0 0 * * *"), step("load", "first"))) as cluster:
        cluster.fail("load", MONDAY)
        cluster.run_until(MONDAY + DAY + HOUR)
        cluster.backfill("first", MONDAY, MONDAY, force=True)
        cluster.must(CancelRun(only_run(cluster.state, "first").id))
        cluster.settle()
        assert ("failed", "load", True) in cluster.lines()
        cluster.repair()
        assert [row.outcome for row in cluster.rows("load") if row.slot_ms == MONDAY][-1] == "succeeded"
        assert len([row for row in cluster.rows("first") if row.outcome == "succeeded"]) == 2
