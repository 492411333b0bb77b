"""`flow.within` also holds for the flow of a backfill that keeps the success of its first step."""

from __future__ import annotations

from contextlib import closing

import pytest

from peercron.core.model.policies import FlowPolicy
from peercron.core.model.runs import AttemptState
from peercron.core.queries.alerts.expectations import late_flow
from tests.core.apply.flows.nightly_cluster import MINUTE, MONDAY, NightlyCluster, scheduled, step
from tests.core.builders import HOUR, job

EXTRACT = scheduled("extract", "0 2 * * *", flow=FlowPolicy(within_ms=10 * MINUTE))


def is_late_in_a_backfill(folder, takes_ms, **options):
    """Return whether the flow is late just before the end of its second step, and an hour later."""
    with closing(NightlyCluster(folder, EXTRACT, step("load", "extract"), **options)) as cluster:
        cluster.fail("load", MONDAY + 2 * HOUR)
        cluster.run_until(MONDAY + 12 * HOUR)
        cluster.outcome = lambda run: None
        cluster.backfill("extract", MONDAY, cluster.now_ms, judged_index=cluster.state.index)
        cluster.run_until(cluster.now_ms + takes_ms)
        state, first = cluster.state, job(cluster.state, "extract")
        assert [run.job_key for run in state.runs.values()] == ["default/load"]
        while_live = late_flow(state, first, cluster.now_ms) is not None
        cluster.outcome = lambda run: AttemptState.SUCCEEDED
        cluster.run_until(cluster.now_ms + HOUR)
        return while_live, late_flow(state, first, cluster.now_ms) is not None


@pytest.mark.parametrize(("minutes", "is_late"), [(9, False), (11, True)])
def test_the_time_counts_from_the_first_step_that_runs(tmp_path, minutes, is_late):
    assert is_late_in_a_backfill(tmp_path, minutes * MINUTE) == (is_late, is_late)


def test_at_level_5_such_a_flow_takes_no_time(tmp_path):
    assert is_late_in_a_backfill(tmp_path, HOUR, level=5) == (False, False)
