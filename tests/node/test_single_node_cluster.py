"""The parts of a node work together in a simulated cluster of one node."""

from __future__ import annotations

import pytest

from peercron.core.commands.shared_state import PutKey
from peercron.errors import OutcomeUnknown
from peercron.node import NodeApi
from peercron.node.membership.member_sessions import NodeSessions
from tests.sim.nodes.clients import write
from tests.sim.nodes.faultless_cluster import QuietCluster

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)


def test_the_runs_of_jobs_are_counted_for_the_metrics() -> None:
    quiet = QuietCluster(members=1)
    quiet.put_job()
    quiet.run(3.5)
    statistics = quiet.api(quiet.leader).state.statistics
    assert statistics is not None
    assert statistics.runs["default", "job"] == {"succeeded": len(quiet.slots())} != {"succeeded": 0}


@pytest.mark.parametrize("resource", [None, ("key", "default", "k")])
def test_a_caller_that_waits_for_a_change_continues_at_once(resource: tuple[str, str, str] | None) -> None:
    quiet = QuietCluster(members=1)
    index = quiet.api(quiet.leader).state.index
    quiet.cluster.time.after(2.0, lambda: quiet.clients.start(put()))

    async def put() -> None:
        await quiet.clients.ask(quiet.leader, write(PutKey("default", "k", b"1")), 5)

    async def wait(node: NodeApi) -> None:
        if resource is None:
            await node.wait_changed(index, 30.0)
        else:
            assert await node.wait_for(resource, 30.0)

    before_s = quiet.cluster.time.now_s
    quiet.ask(quiet.leader, wait)
    assert 2.0 <= quiet.cluster.time.now_s - before_s < 3.0


def test_an_idle_node_has_no_heartbeats_and_starts_a_slot_at_its_instant() -> None:
    quiet = QuietCluster(members=1, profile="lan")
    driver = quiet.leader.node.driver
    before = driver.turns
    quiet.run(60)
    assert driver.turns - before <= 2 * 60
    quiet.put_job()
    quiet.run(0.5 + 5)
    runs = quiet.api(quiet.leader).state.runs.values()
    assert len(quiet.slots()) >= 5
    assert all(run.attempts[0].assigned_ms - run.slot_ms < 20 for run in runs)


def test_the_node_does_not_rest_while_it_has_an_attempt_or_a_worker() -> None:
    quiet = QuietCluster(members=1)
    driver, state = quiet.leader.node.driver, quiet.api(quiet.leader).state
    assert driver.rests
    for table in (state.live_attempts, state.workers):
        table["any"] = {("run", 1): None}
        assert not driver.rests
        del table["any"]


def test_a_leader_whose_disk_is_full_plans_nothing_more() -> None:
    quiet = QuietCluster(members=1)
    quiet.put_job()
    host = quiet.leader
    api = quiet.api(host)
    assert api.gauges().due_ms is not None
    host.disk.full = True
    with pytest.raises(OutcomeUnknown):
        quiet.ask(host, write(PutKey("default", "k", b"1")))
    assert not api.alive()
    assert api.gauges().due_ms is None


def test_a_failure_of_a_duty_is_logged(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    """The duties of a node are tasks that nobody awaits, so only the log can show the failure."""

    async def fail(_: NodeSessions) -> None:
        raise RuntimeError("a fault")

    monkeypatch.setattr(NodeSessions, "run", fail)
    QuietCluster(members=1)
    (record,) = [record for record in caplog.records if record.message == "task_failed"]
    assert "a fault" in str(record.exc_info)
