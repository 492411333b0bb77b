"""The reconciler reports the starts and ends of attempts with as few commands as it can, and loses no report."""

from __future__ import annotations

import asyncio
from asyncio import Future
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.clock import ManualClock
from peercron.core.apply import apply
from peercron.core.command_result import Refusal, Refused, Verdict
from peercron.core.commands import Command
from peercron.core.commands.members import OpenSession
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import AttemptFinished, AttemptReady, AttemptStarted, CancelRun, Contend
from peercron.core.limits import CALLS_PER_UNSTARTED, NODE_UNSTARTED_MAX
from peercron.core.model.policies import Guarantee, Mode
from peercron.core.model.pools import Rate
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import HttpTask
from peercron.errors import NoLeader
from peercron.execution.interfaces import AttemptResult, AttemptSpec
from peercron.execution.reconciler import reconciler as dispatching
from peercron.execution.reconciler.reconciler import Reconciler
from peercron.node.assignments.state_assignments import StateAssignments
from peercron.node.replication.state_machine import StateMachine
from tests.core.builders import NOW, cluster, fired, put
from tests.manual_time_loop import run_in_manual_time
from tests.polling import until_idle

pytestmark = pytest.mark.usefixtures("idle_time")


class Stage:
    """A reconciler whose reports are applied at once, unless the cluster has no leader or `refusals` is not empty."""

    def __init__(self, runs: int, **changes: object) -> None:
        state = cluster("a")
        apply(state, SetPool("api", 9, rate=Rate(9, 1_000)), NOW)
        for n in range(runs):
            put(state, f"job-{n}", **changes)
        for n in range(runs):
            fired(state, NOW + 1_000, name=f"job-{n}")
        machine = StateMachine("id-a")
        machine.state = self.state = state
        self.has_leader = True
        self.reports: list[Command] = []
        self.running = dict.fromkeys((run_id, token) for run_id, token in state.live_attempts.get("id-a", {}).items())
        self.ready: set[tuple[str, int]] = set()
        self.released: list[tuple[str, int]] = []
        self.launched: list[tuple[str, int]] = []
        self.stopped: list[tuple[str, int, str]] = []
        self.extended: list[tuple[str, int, float]] = []
        self.forgotten: list[tuple[str, int]] = []
        #: The answers with which the cluster refuses the next reports. The last one in the list is used first.
        self.refusals: list[Refused] = []
        supervisor: Any = SimpleNamespace(
            running=self.running,
            launch=self.launch,
            stop=lambda *order: self.stopped.append(order),
            ready=self.ready,
            held=lambda: list(self.running),
            extend=lambda *order: self.extended.append(order),
            forget=lambda *key: self.forgotten.append(key),
            release=lambda *key: self.released.append(key),
        )
        self.supervisor = supervisor
        self.reconciler = Reconciler(
            node_id="id-a",
            source=StateAssignments(
                machine,
                member_id="id-a",
                name=lambda: "a",
                url=lambda: "http://a",
                credential_of=lambda *_: "credential",
            ),
            clock=ManualClock(),
            submit=self.submit,
            supervisor=supervisor,
        )

    def launch(self, spec: AttemptSpec, lost_after_s: float) -> None:
        self.launched.append((spec.run_id, spec.token))
        self.running[spec.run_id, spec.token] = spec

    def submit(self, command: Command, timeout_s: float) -> Future[Verdict]:
        if not self.has_leader:
            raise NoLeader
        self.reports.append(command)
        answer: Future[Verdict] = asyncio.get_running_loop().create_future()
        answer.set_result(self.refusals.pop() if self.refusals else apply(self.state, command, NOW + 2_000))
        return answer

    def start(self, key: tuple[str, int]) -> None:
        self.reconciler.started(*key, NOW + 1_500)

    def finish(self, key: tuple[str, int]) -> None:
        del self.running[key]
        self.reconciler.finished(AttemptResult(*key, AttemptState.SUCCEEDED, 0, NOW + 1_500, NOW + 1_600, ""))


async def settled(stage: Stage) -> list[type]:
    await stage.reconciler.settle(5)
    return [type(report) for report in stage.reports]


async def test_a_short_attempt_needs_one_report_that_has_its_start_too(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    stage = Stage(1)
    (key,) = stage.running
    stage.start(key)
    _, timer = stage.reconciler._starts[key]
    stage.finish(key)
    assert timer.cancelled()
    assert await settled(stage) == [AttemptFinished]
    logged = [(record.message, record.__dict__["outcome"]) for record in caplog.records]
    assert logged == [("attempt_finished", "succeeded")]
    (ended,) = stage.state.ended_runs.values()
    assert b"1001500" in ended[0]


async def test_a_longer_attempt_reports_its_start(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dispatching, "SHORT_S", 0)
    stage = Stage(1)
    (key,) = stage.running
    stage.start(key)
    assert await settled(stage) == [AttemptStarted]
    assert stage.state.runs[key[0]].attempts[0].started_ms == NOW + 1_500


@pytest.mark.parametrize("guarantee", Guarantee)
async def test_a_rate_learns_of_the_real_start_at_once_also_after_a_refusal(guarantee, monkeypatch) -> None:
    monkeypatch.setattr(dispatching, "SHORT_S", 3_600)
    monkeypatch.setattr(dispatching, "REPORT_PAUSE_S", 0)
    stage = Stage(1, pool="api", guarantee=guarantee)
    (key,) = stage.running
    stage.running[key] = stage.reconciler._source.spec(key, held=False)
    if guarantee is Guarantee.AT_MOST_ONCE:
        apply(stage.state, AttemptStarted(*key, NOW), NOW)
    stage.refusals.append(Refused(0, Refusal.STALE_SESSION, ""))
    stage.start(key)
    await until_idle()
    assert (len(stage.reports), stage.state.pool_starts) == (2, {"api": {0: NOW + 2_000}})


async def test_a_start_is_reported_until_the_cluster_knows_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """Until the report arrives, the attempt counts as unstarted. A node gets only NODE_UNSTARTED_MAX such attempts."""
    monkeypatch.setattr(dispatching, "SHORT_S", 0)
    monkeypatch.setattr(dispatching, "REPORT_PAUSE_S", 0)
    stage = Stage(1)
    (key,) = stage.running
    stage.has_leader = False
    stage.start(key)
    await until_idle()
    assert stage.reports == []
    stage.has_leader = True
    assert await settled(stage) == [AttemptStarted]


async def test_starts_are_reported_sooner_while_the_node_is_full(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dispatching, "SHORT_WITHOUT_ROOM_S", 0)
    stage = Stage(NODE_UNSTARTED_MAX)
    first, second, *_ = stage.running
    for key in (first, second):
        stage.start(key)
        await until_idle()
    assert [type(report) for report in stage.reports] == [AttemptStarted]
    stage.reconciler.close()


@pytest.mark.parametrize(
    ("changes", "runs", "delay_s"),
    [
        ({}, NODE_UNSTARTED_MAX - 1, 0.25),
        ({}, NODE_UNSTARTED_MAX, 0.02),
        ({"task": HttpTask("GET", "http://localhost/")}, CALLS_PER_UNSTARTED * NODE_UNSTARTED_MAX - 1, 0.25),
        ({"task": HttpTask("GET", "http://localhost/")}, CALLS_PER_UNSTARTED * NODE_UNSTARTED_MAX, 0.08),
    ],
)
def test_the_delay_of_a_reported_start_depends_on_the_room_that_it_makes(changes, runs, delay_s) -> None:
    async def test() -> None:
        stage = Stage(runs, **changes)
        stage.start(next(iter(stage.running)))
        await asyncio.sleep(delay_s - 0.001)
        assert stage.reports == []
        await asyncio.sleep(0.002)
        assert [type(report) for report in stage.reports] == [AttemptStarted]

    run_in_manual_time(test())


@pytest.mark.parametrize(
    ("iteration_s", "reports"), [(0.01, [AttemptFinished]), (0.2, [AttemptStarted, AttemptFinished])]
)
async def test_a_call_that_only_the_busy_loop_delays_needs_one_report_unless_the_loop_crawls(
    monkeypatch, iteration_s, reports
) -> None:
    monkeypatch.setattr(dispatching, "SHORT_WITHOUT_ROOM_S", 0)
    stage = Stage(CALLS_PER_UNSTARTED * NODE_UNSTARTED_MAX, task=HttpTask("GET", "http://localhost/"))
    key = next(iter(stage.running))
    stage.start(key)
    for _ in range(12):
        stage.reconciler._clock.advance(iteration_s)
        await asyncio.sleep(0)
    stage.finish(key)
    assert await settled(stage) == reports


async def test_a_stopping_node_gives_back_an_at_most_once_run_that_it_has_not_started() -> None:
    """The node has already reported the start, but has not started a process. So it reports the attempt as lost."""
    stage = Stage(1, guarantee=Guarantee.AT_MOST_ONCE)
    (key,) = stage.running
    stage.running.clear()
    stage.reconciler.extend_lease(1, 0)
    stage.reconciler.after_turn(1)
    await asyncio.sleep(0)
    stage.reconciler.stopping = True
    # The second turn comes before the report of the first has arrived. It must not report the attempt again.
    for name in ("x", "y"):
        stage.reconciler.after_turn(1)
        put(stage.state, name)
    assert await settled(stage) == [AttemptStarted, AttemptFinished]
    run = stage.state.runs[key[0]]
    assert (run.attempts[0].state, run.attempts[0].started_ms) == (AttemptState.LOST, None)


@pytest.mark.parametrize("mode", [Mode.SINGLE, Mode.CONTEND])
async def test_a_stopping_node_leaves_other_runs_to_the_next_node(mode: Mode) -> None:
    stage = Stage(1, mode=mode)
    stage.running.clear()
    stage.reconciler.extend_lease(1, 0)
    stage.reconciler.stopping = True
    stage.reconciler.after_turn(1)
    assert await settled(stage) == []
    assert stage.launched == []


@pytest.mark.parametrize(
    ("changes", "report"), [({"guarantee": Guarantee.AT_MOST_ONCE}, AttemptStarted), ({"mode": Mode.CONTEND}, Contend)]
)
async def test_a_report_on_its_way_is_not_sent_again(changes: dict[str, Any], report: type[Command]) -> None:
    """The state may change many times before the cluster has decided about the report."""
    stage = Stage(1, **changes)
    stage.running.clear()
    stage.reconciler.extend_lease(1, 0)
    for name in ("x", "y", "z"):
        stage.reconciler.after_turn(1)
        put(stage.state, name)
    assert await settled(stage) == [report]


async def test_a_prepared_attempt_starts_after_it_was_reported_as_ready() -> None:
    stage = Stage(1, mode=Mode.PARALLEL, sync=True)
    (key,) = stage.running
    stage.reconciler.extend_lease(1, 0)
    for name in ("x", "y"):
        stage.reconciler.after_turn(1)
        put(stage.state, name)
    assert await settled(stage) == []
    stage.ready.add(key)
    stage.reconciler.after_turn(1)
    stage.supervisor.on_ready(*key)  # the supervisor also reports that the attempt is ready
    assert await settled(stage) == [AttemptReady]
    assert stage.released == []
    stage.reconciler.after_turn(1)
    assert stage.released == [key]


async def test_without_a_lease_no_start_is_reported() -> None:
    """An at-most-once run is never started again after its start was reported. Without a lease, the node itself cannot
    start it either, so the run would be lost.
    """
    stage = Stage(1, guarantee=Guarantee.AT_MOST_ONCE)
    stage.running.clear()
    stage.reconciler.after_turn(1)
    assert await settled(stage) == []
    stage.reconciler.extend_lease(1, 0)
    stage.reconciler.after_turn(1)
    assert await settled(stage) == [AttemptStarted]


async def test_nothing_starts_under_a_lease_that_has_missed_a_renewal() -> None:
    """Such a lease may end soon. An attempt that starts just before that would be killed at once."""
    stage = Stage(1, guarantee=Guarantee.AT_MOST_ONCE)
    stage.running.clear()
    stage.reconciler.extend_lease(0.9, renew_s=0.9)
    stage.reconciler.after_turn(1)
    assert await settled(stage) == []
    stage.reconciler.extend_lease(0.9, renew_s=0.3)
    stage.reconciler.after_turn(1)
    assert await settled(stage) == [AttemptStarted]


async def test_ends_that_follow_shortly_after_another_are_reported_together(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dispatching, "ENDS_GATHERED_S", 3_600)
    stage = Stage(3)
    for key in tuple(stage.running):
        stage.finish(key)
        await until_idle()
    assert len(stage.reports) == 1
    timer = stage.reconciler._ends_timer
    assert await settled(stage) == [AttemptFinished] * 3
    assert timer is not None
    assert timer.cancelled(), "the reports that it was set for are sent"
    stage.reconciler.close()


async def test_the_ends_of_few_attempts_do_not_wait_for_each_other(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dispatching, "ENDS_GATHERED_S", 3_600)
    stage = Stage(2)
    for key in tuple(stage.running):
        stage.finish(key)
        await until_idle()
    assert len(stage.reports) == 2


async def test_a_node_that_stops_without_a_leader_does_not_wait_for_ever_to_deliver_its_reports() -> None:
    stage = Stage(1)
    stage.has_leader = False
    (key,) = stage.running
    stage.finish(key)
    async with asyncio.timeout(10):
        await stage.reconciler.settle(0.01)
    assert stage.reports == []
    stage.reconciler.close()


async def test_an_attempt_that_is_ready_is_reported_at_once() -> None:
    """All shards start together, so the other nodes wait for this report."""
    stage = Stage(1, mode=Mode.PARALLEL, sync=True)
    (key,) = stage.running
    stage.supervisor.on_ready(*key)
    assert await settled(stage) == [AttemptReady]


def launched_stage() -> tuple[Stage, tuple[str, int]]:
    """Return a stage whose reconciler has launched its only attempt, and the key of this attempt."""
    stage = Stage(1)
    stage.running.clear()
    stage.reconciler.extend_lease(1, 0)
    for name in ("x", "y"):  # the state changes while the attempt runs
        stage.reconciler.after_turn(1)
        put(stage.state, name)
    (key,) = stage.launched
    return stage, key


async def test_an_ended_attempt_does_not_start_again_before_the_cluster_knows_its_end() -> None:
    stage, key = launched_stage()
    stage.has_leader = False
    stage.finish(key)
    await asyncio.sleep(0)
    stage.reconciler.after_turn(1)
    assert stage.launched == [key]
    stage.reconciler.close()
    await until_idle()
    assert not stage.reconciler._tasks, "a closed reconciler reports nothing"


async def test_an_attempt_that_runs_is_told_once_to_stop() -> None:
    for ended in (False, True):
        stage, key = launched_stage()
        stage.has_leader = False
        if ended:
            stage.finish(key)
        apply(stage.state, CancelRun(key[0]), NOW + 2_000)
        for name in ("v", "w"):
            stage.reconciler.after_turn(1)
            put(stage.state, name)
        assert [order[:2] for order in stage.stopped] == ([] if ended else [key])
        stage.reconciler.close()


async def test_the_cancellation_of_an_attempt_that_has_not_started_is_reported_once() -> None:
    """This node has no lease, so it starts no attempts. It still reports the cancellation."""
    stage = Stage(1)
    stage.running.clear()
    ((run_id, token),) = stage.state.live_attempts["id-a"].items()
    apply(stage.state, CancelRun(run_id), NOW + 2_000)
    for name in ("x", "y"):
        stage.reconciler.after_turn(1)
        put(stage.state, name)
    assert await settled(stage) == [AttemptFinished]
    (report,) = stage.reports
    assert isinstance(report, AttemptFinished)
    assert (report.run_id, report.token, report.outcome) == (run_id, token, AttemptState.CANCELLED)
    assert report.reason
    assert (stage.launched, stage.stopped, run_id in stage.state.runs) == ([], [], False)


async def test_a_lost_report_is_sent_again_though_the_state_has_not_changed() -> None:
    stage = Stage(1, guarantee=Guarantee.AT_MOST_ONCE)
    stage.running.clear()
    stage.reconciler.extend_lease(1, 0)
    stage.has_leader = False
    stage.reconciler.after_turn(1)
    assert await settled(stage) == []
    stage.has_leader = True
    stage.reconciler.after_turn(1)
    assert await settled(stage) == [AttemptStarted]
    stage.reconciler.after_turn(1)
    assert len(stage.launched) == 1, "the start is recorded, so the process may start"


async def test_a_lost_report_that_an_attempt_is_ready_is_sent_again() -> None:
    stage = Stage(1, mode=Mode.PARALLEL, sync=True)
    stage.running.clear()
    stage.reconciler.extend_lease(1, 0)
    stage.reconciler.after_turn(1)
    (key,) = stage.launched
    stage.has_leader = False
    stage.ready.add(key)
    stage.supervisor.on_ready(*key)
    assert await settled(stage) == []
    stage.has_leader = True
    stage.reconciler.after_turn(1)
    assert await settled(stage) == [AttemptReady]


async def test_a_closed_reconciler_leaves_no_timer_and_an_ended_attempt_no_entry() -> None:
    stage = Stage(3)
    first, second, third = tuple(stage.running)
    stage.start(first)
    stage.finish(second)
    stage.finish(third)
    timers = [stage.reconciler._starts[first][1], stage.reconciler._ends_timer]
    stage.reconciler.close()
    assert [timer is not None and timer.cancelled() for timer in timers] == [True, True]
    stage, key = launched_stage()
    stage.finish(key)
    assert await settled(stage) == [AttemptFinished]
    stage.reconciler.after_turn(1)
    assert not stage.reconciler._launched


@pytest.mark.parametrize(("code", "reports"), [(Refusal.STALE_TOKEN, 1), (Refusal.INTERNAL, 2)])
async def test_a_refused_end_is_reported_again_unless_the_cluster_has_decided(
    monkeypatch: pytest.MonkeyPatch, code: Refusal, reports: int
) -> None:
    monkeypatch.setattr(dispatching, "REFUSED_PAUSE_S", 0)
    stage = Stage(1)
    stage.refusals = [Refused(1, code, "no")]
    (key,) = stage.running
    stage.finish(key)
    assert await settled(stage) == [AttemptFinished] * reports


async def test_an_end_is_reported_again_if_the_session_has_just_ended(monkeypatch: pytest.MonkeyPatch) -> None:
    """The next session adopts the attempt. Without the report, the attempt would stay live for ever."""
    monkeypatch.setattr(dispatching, "REPORT_PAUSE_S", 0)
    stage = Stage(1)
    (key,) = stage.running
    stage.reconciler.inherit()
    stage.refusals.append(Refused(1, Refusal.STALE_SESSION, ""))
    stage.reconciler.after_turn(1)
    stage.finish(key)
    assert (stage.launched, stage.reconciler.held, stage.forgotten) == ([], (key,), [])
    assert await settled(stage) == [AttemptFinished, AttemptFinished]
    stage.reconciler.after_turn(1)
    assert (stage.reconciler.held, stage.forgotten) == ((), [key])


async def test_an_attempt_waits_until_the_one_before_it_is_dead_on_this_node() -> None:
    """After a wrong `confirm-down`, the returning node has both the lost attempt and the next one."""
    stage = Stage(1)
    (first,) = stage.running
    stage.reconciler.inherit()
    stage.reconciler.extend_lease(1, 0)
    apply(stage.state, OpenSession(stage.state.members["id-a"].info, 2), NOW + 2_000)
    (second,) = stage.state.live_attempts["id-a"].items()
    stage.reconciler.after_turn(2)
    assert (second[0], [order[:2] for order in stage.stopped], stage.launched) == (first[0], [first], [])
    del stage.running[first]
    stage.reconciler.after_turn(2)
    assert stage.launched == [second]


async def test_a_filled_disk_is_reported() -> None:
    stage = Stage(1)
    key, _ = stage.running.popitem()
    stage.reconciler.finished(AttemptResult(*key, AttemptState.FAILED, 1, NOW, NOW, "", has_filled_disk=True))
    await asyncio.sleep(0)
    assert stage.reports[0].has_filled_disk


async def test_the_retry_after_of_an_http_job_is_reported() -> None:
    stage = Stage(1, task=HttpTask("GET", "http://shop/"))
    key, _ = stage.running.popitem()
    stage.reconciler.finished(
        AttemptResult(*key, AttemptState.FAILED, None, NOW, NOW, "HTTP 429", retry_after_ms=90_000)
    )
    assert await settled(stage) == [AttemptFinished]
    assert stage.reports[0].retry_after_ms == 90_000
