"""The application's log hears of a step that has ended badly without an attempt."""

import pytest

from peercron import job
from peercron.core.model.event_log import EventLog
from peercron.node.python_jobs.unstarted_steps import UnstartedSteps
from peercron.testing import LocalCluster

EACH = {"after": "split", "for_each": {"step": "split", "result": "xs", "param": "x"}}


def reports(cluster, *, leads=True, since_ms=0):
    steps = UnstartedSteps((found := []).append, since_ms)
    steps.after_turn(cluster.state, leads=leads)
    steps.after_turn(cluster.state, leads=True)
    return [(each.job, each.outcome, each.reason.partition(" ")[0]) for each in found]


def with_events(*jobs):
    cluster = LocalCluster(*jobs)
    cluster.state.event_log = EventLog(cluster.state.index)
    return cluster


def flow_of(values):
    later = job(name="bill", after="ship")(lambda: None)
    return with_events(job(name="split")(lambda: {"xs": values}), job(name="ship", **EACH)(lambda x: 1 / x), later)


@pytest.mark.parametrize(("values", "count"), [("no list", 1), ([0], 0), ([1], 0), ([], 0)])
def test_a_step_that_fails_before_its_parts_is_reported_once(values, count):
    with flow_of(values) as cluster:
        cluster.flow("split")
        assert reports(cluster) == [("default/ship", "failed", "for_each:")] * count


def test_a_step_whose_result_is_too_long_is_reported_once():
    with flow_of(["x" * 20_000]) as cluster:
        cluster.flow("split")
        assert [each[:2] for each in reports(cluster)] == [("default/split", "failed")]


def test_neither_a_follower_nor_a_node_that_applies_its_log_again_reports():
    with flow_of("no list") as cluster:
        cluster.flow("split")
        assert reports(cluster, leads=False) == reports(cluster, since_ms=cluster.state.now_ms + 1) == []


def test_a_step_that_its_overlap_skips_is_reported():
    @job(after="split", overlap="forbid")
    async def ship(ctx):
        await ctx.cancelled.wait()

    with with_events(job(name="split")(lambda: None), ship) as cluster:
        for _ in range(2):
            cluster.run("split")
        assert reports(cluster) == [("default/ship", "skipped", "run")]
