"""The planner loop reads the newest state, and tells the planner since when this node leads."""

from __future__ import annotations

import asyncio
from asyncio import Future
from types import SimpleNamespace
from typing import Any, cast

import pytest

from peercron.clock import ManualClock
from peercron.consensus.clock_offsets import ClockOffsets
from peercron.core.command_result import Verdict
from peercron.core.commands import Command
from peercron.core.commands.jobs import Fire
from peercron.core.commands.members import DrainMember
from peercron.core.commands.message_queues import PutItem, TakeItem
from peercron.core.commands.runs import PlaceRun, RunJob
from peercron.core.model.policies import Concurrency
from peercron.core.model.task_kinds import ClassTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.planner.planner import Planner
from peercron.errors import Busy, OutcomeUnknown
from peercron.execution.attached.declarations import Declaration
from peercron.execution.attached.processes import AttachedProcesses
from peercron.node.leader import planner_loop
from peercron.node.leader.cluster_clock import ClusterClock
from peercron.node.leader.planner_loop import PlannerLoop
from peercron.node.replication.state_machine import StateMachine
from tests.core.builders import NOW, cluster, done, put
from tests.polling import until, until_idle

pytestmark = pytest.mark.usefixtures("idle_time")

#: Written out instead of imported, so that these tests fail if the code changes a value.
SLEEP_S_MAX = 1.0


class Stage:
    """A planner loop. The test answers its proposals."""

    def __init__(self) -> None:
        self.machine = StateMachine("id-a")
        self.machine.state = cluster("a")
        self.clock = ManualClock(wall_ms=NOW)
        self.proposed: list[Command] = []
        self.answers: list[Future[Verdict]] = []
        #: How many more proposals this node accepts.
        self.room = 99
        self.refused = 0
        self.loop = PlannerLoop(self.machine, self.submit, ClusterClock(ClockOffsets(), self.clock))

    def submit(self, command: Command, timeout_s: float) -> Future[Verdict]:
        if not self.room:
            self.refused += 1
            raise Busy
        self.room -= 1
        self.proposed.append(command)
        self.answers.append(asyncio.get_running_loop().create_future())
        return self.answers[-1]

    def turn(self) -> None:
        self.loop.lead()
        self.loop.after_turn()

    async def decide(self) -> None:
        """Apply the proposed commands, and answer them."""
        commands, self.proposed = self.proposed, []
        for command, answer in zip(commands, self.answers, strict=True):
            answer.set_result(done(self.machine.state, command))
        self.answers = []
        await until_idle()

    def fire(self) -> Fire:
        (command,) = self.proposed
        assert isinstance(command, Fire)
        return command


async def test_slots_between_a_snapshot_and_its_restore_count_as_due_without_a_leader() -> None:
    stage = Stage()
    stage.turn()
    stage.clock.advance(10)
    put(restored := cluster("a"))
    stage.machine.take_over(restored)
    stage.turn()
    assert stage.fire().leaderless_through_ms == NOW + 10_000
    stage.loop.stop()


async def test_slots_before_this_node_led_count_as_due_without_a_leader() -> None:
    stage = Stage()
    put(stage.machine.state)
    stage.clock.advance(3)
    stage.turn()
    assert stage.fire().leaderless_through_ms == NOW + 3_000
    stage.loop.stop()


async def test_a_command_that_waits_for_its_answer_is_not_proposed_again() -> None:
    stage = Stage()
    put(stage.machine.state)
    stage.clock.advance(3)
    for _ in range(3):
        stage.turn()
    assert stage.fire().slots[0] == NOW + 1_000
    stage.loop.stop()


async def test_a_node_that_leads_again_plans_what_was_due_in_between() -> None:
    stage = Stage()
    put(stage.machine.state)
    stage.turn()
    await stage.decide()
    assert stage.loop.due_ms == NOW + 1_000
    stage.loop.stop()
    assert stage.loop.due_ms is None
    stage.clock.advance(3)
    stage.loop.after_turn()
    assert stage.proposed == [], "this node does not lead"
    stage.turn()
    assert stage.fire().leaderless_through_ms == NOW + 3_000
    stage.loop.stop()


async def test_a_plan_that_was_refused_as_busy_is_proposed_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(planner_loop, "BUSY_PAUSE_S", 0)
    stage = Stage()
    put(stage.machine.state)
    stage.clock.advance(3)
    stage.room = 0
    stage.turn()
    assert stage.proposed == []
    stage.room = 9
    async with asyncio.timeout(10):
        while not stage.proposed:  # noqa: ASYNC110 - a timer of the planner loop ends the waiting
            await asyncio.sleep(0)
    assert stage.fire().slots[0] == NOW + 1_000
    stage.loop.stop()


async def test_a_node_with_a_wrong_clock_plans_nothing_until_it_is_right() -> None:
    stage = Stage()
    put(stage.machine.state)
    stage.clock.advance(3)
    offsets: Any = SimpleNamespace(suspect=True, read=lambda *_: None, stamp_ms=lambda _: stage.clock.wall_ms())
    stage.loop._clock._offsets = offsets
    stage.turn()
    assert stage.proposed == []
    offsets.suspect = False
    stage.turn()
    assert stage.fire().slots[0] == NOW + 1_000
    stage.loop.stop()


async def test_waiting_runs_are_placed_although_the_clock_was_set_back() -> None:
    """The time of the log never goes back, so the clock may be behind it for a long time."""
    stage = Stage()
    stage.turn()
    state = stage.machine.state
    put(state, trigger=ManualTrigger())
    done(state, DrainMember("id-a"))
    run_id = done(state, RunJob("default/job"), NOW + 3_600_000).value
    done(state, DrainMember("id-a", drained=False), NOW + 3_600_000)
    stage.turn()
    assert PlaceRun(str(run_id)) in stage.proposed
    stage.loop.stop()


@pytest.mark.parametrize("cancelled", [False, True])
async def test_a_proposal_without_an_answer_is_made_again_though_nothing_has_changed(cancelled: bool) -> None:
    stage = Stage()
    put(stage.machine.state)
    stage.clock.advance(3)
    stage.turn()
    for proposals in (2, 3, 4):
        if cancelled:
            stage.answers[-1].cancel()
        else:
            stage.answers[-1].set_exception(OutcomeUnknown())
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        assert [type(command) for command in stage.proposed] == [Fire] * proposals
    stage.loop.stop()


async def test_answers_that_arrive_together_are_followed_by_one_plan(monkeypatch: pytest.MonkeyPatch) -> None:
    stage = Stage()
    for name in ("x", "y", "z"):
        put(stage.machine.state, name)
    stage.clock.advance(3)
    stage.turn()
    assert len(stage.answers) == 3
    plans = []
    plan = Planner.plan
    monkeypatch.setattr(Planner, "plan", lambda planner, now_ms: plans.append(now_ms) or plan(planner, now_ms))
    for answer in stage.answers:
        answer.set_exception(OutcomeUnknown())
    await until_idle()
    assert (len(plans), len(stage.proposed)) == (1, 6)
    stage.loop.stop()


async def test_commands_for_which_there_was_no_room_are_proposed_later(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(planner_loop, "BUSY_PAUSE_S", 0)
    stage = Stage()
    for name in ("x", "y", "z"):
        put(stage.machine.state, name)
    stage.clock.advance(3)
    stage.room = 1
    stage.turn()
    assert (len(stage.proposed), stage.refused) == (1, 1), "after a refusal, the others wait too"
    stage.room = 9
    await until(lambda: len(stage.proposed) == 3)
    assert len({command.job_uid for command in stage.proposed if isinstance(command, Fire)}) == 3
    stage.loop.stop()


@pytest.mark.parametrize(("due_in_s", "sleeps_s"), [(0.4, 0.4), (3_600, SLEEP_S_MAX), (-1, 0.0)])
async def test_the_planner_wakes_up_when_the_next_command_is_due(
    due_in_s: float, sleeps_s: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(planner_loop, "BUSY_PAUSE_S", 3_600)
    stage = Stage()
    stage.loop.lead()
    due_ms = NOW + round(due_in_s * 1_000)
    plans: list[int] = []
    planner: Any = SimpleNamespace(
        next_due_ms=lambda: due_ms, plan=lambda now_ms: plans.append(now_ms) or [], close=lambda: None
    )
    stage.loop._planner = planner
    stage.loop.after_turn()
    timer = stage.loop._timer
    stage.loop.after_turn()
    assert stage.loop._timer is timer, "without a change of the state there is nothing new to plan"
    assert plans == ([NOW] if due_in_s < 0 else [])
    assert timer is not None
    assert timer.when() - asyncio.get_running_loop().time() == pytest.approx(sleeps_s, abs=0.1)
    stage.loop.stop()
    assert timer.cancelled()


async def test_a_slot_waits_for_a_process_of_the_application_and_starts_as_soon_as_one_serves() -> None:
    stage, processes = Stage(), AttachedProcesses()
    stage.loop.wait_for(processes)
    put(stage.machine.state, task=ClassTask("shop:refresh"))
    stage.clock.advance(3)
    stage.turn()
    assert stage.proposed == []
    process = processes.attach(1, lambda _: None)
    process.declaration = cast("Declaration", {"loaded_s": 0.0})
    processes.add(process)
    assert len(stage.fire().slots) == 3
    stage.loop.stop()


@pytest.mark.parametrize("obstacle", ["", "not leading", "held", "wrong clock", "full log"])
async def test_a_take_follows_a_put_only_while_this_node_may_plan(obstacle: str, monkeypatch) -> None:
    stage = Stage()
    job = put(stage.machine.state, trigger=ManualTrigger(), queue="default/q", concurrency=Concurrency(1))
    stage.turn()
    await stage.decide()
    if obstacle == "not leading":
        stage.loop.stop()
    with monkeypatch.context() as patch:
        patch.setattr(stage.loop, "is_held", obstacle == "held")
        patch.setattr(ClusterClock, "is_trusted", lambda _: obstacle != "wrong clock")
        patch.setattr(stage, "room", 0 if obstacle == "full log" else 99)
        stage.loop.follow(command := PutItem("default", "q", b"1"))
    assert stage.proposed == ([] if obstacle else [TakeItem(job.uid)])
    done(stage.machine.state, command)
    stage.turn()
    assert stage.proposed == [TakeItem(job.uid)], "the item is taken, and only once"
    stage.loop.stop()
