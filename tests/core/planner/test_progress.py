"""The planner looks only at rows that are marked as changed. It still starts all that can start."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

import pytest

from peercron.core.apply import apply
from peercron.core.apply.flows import downstream_jobs
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.locks import AcquireLock, ForsakeLock, ReleaseLock
from peercron.core.commands.members import OpenSession
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import Backfill, PlaceRun, RunJob
from peercron.core.model.locks import Claim
from peercron.core.model.policies import Overlap
from peercron.core.model.runs import RunState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.planner.constants import REST_MS
from peercron.core.planner.planner import Planner
from peercron.core.queries import locks
from peercron.doctor.cluster.stalled_runs import STALLED_MS, of_stalled_run
from tests.core.builders import HOUR, NOW, SECOND, cluster, done, finished, info, job, only_run, outcomes, put
from tests.core.progress import begins_flows_unmarked, overlooked
from tests.core.random_commands import some_command
from tests.core.random_long_runs import some_command_with_long_runs
from tests.core.random_pools import some_pool_command
from tests.core.random_schedules import some_command_with_schedules
from tests.core.random_waits import first_commands, some_waiting_command

#: A planner that proposes commands in more rounds than this, while nothing else happens, never comes to rest.
ROUNDS_MAX = 200
Some = Callable[[Random, ClusterState], Command]


def work_off(state: ClusterState, planner: Planner, *, newest_first: bool) -> None:
    """Let one planner place the runs, and let each of them succeed, until none is running."""
    while True:
        while places := [command for command in planner.plan(NOW) if isinstance(command, PlaceRun)]:
            for command in places:
                planner.settle(command, apply(state, command, NOW))
        running = [run for run in state.runs.values() if run.state is RunState.RUNNING]
        if not running:
            return
        done(state, finished(running[-1 if newest_first else 0]))


@pytest.mark.parametrize("newest_first", [False, True])
@pytest.mark.parametrize("overlap", [Overlap.FORBID, Overlap.QUEUE_ALL, Overlap.ALLOW])
def test_each_flow_of_a_backfill_starts_after_an_earlier_one_has_ended(overlap: Overlap, newest_first: bool) -> None:
    state = cluster("a", "b")
    put(state, "extract", overlap=overlap)
    put(state, "load", trigger=ManualTrigger(), after=("default/extract",))
    slots = tuple(NOW - n * SECOND for n in (4, 3, 2, 1))
    planner = Planner(state)
    done(state, Backfill("default/extract", slots, at_once=2))
    work_off(state, planner, newest_first=newest_first)
    assert outcomes(state, "load") == dict.fromkeys(slots, "succeeded")


class Leader:
    """One planner that lives as long as its state. Its commands arrive late, between those of others."""

    def __init__(self, dice: Random) -> None:
        self.dice, self.now_ms, self.state = dice, NOW, ClusterState()
        self.planner = Planner(self.state)
        self.proposed: list[Command] = []

    def plan(self) -> bool:
        """Plan only if the planner asks for it, as the loop of a node does. Return whether it has asked."""
        due_ms = self.planner.next_due_ms()
        if due_ms is None or due_ms > self.now_ms:
            return False
        self.proposed += self.planner.plan(self.now_ms)
        return True

    def commit(self, count: int) -> None:
        batch, self.proposed = self.proposed[:count], self.proposed[count:]
        verdicts = [apply(self.state, command, self.now_ms) for command in batch]
        if self.dice.random() < 0.5:
            self.planner.observe()
        for command, verdict in zip(batch, verdicts, strict=True):
            self.planner.settle(command, verdict)

    def stalled(self) -> list[str]:
        """Return the doctor's findings on runs that are due, as if they had waited for long."""
        due = [run.id for run in self.state.runs.values() if run.not_before_ms <= self.now_ms]
        findings = [of_stalled_run(self.state, run_id, self.now_ms + STALLED_MS) for run_id in due]
        return [f"doctor: {finding.what}" for finding in findings if finding is not None]

    def come_to_rest(self) -> list[str]:
        """Commit all that the planner proposes, and return what it has overlooked."""
        for _ in range(ROUNDS_MAX):
            if not self.plan() and not self.proposed:
                return overlooked(self.state, self.now_ms) + self.stalled()
            self.commit(len(self.proposed))
        return [f"the planner does not come to rest: {self.planner.plan(self.now_ms)}"]


def first_overlooked(seed: int, some: Some = some_waiting_command, steps: int = 150) -> str:
    """Apply random commands beside a leader. Return the first thing that the leader overlooks, or an empty text."""
    dice = Random(seed)
    leader, rests = Leader(dice), dice.choice((1.0, 0.3))
    for command in first_commands(dice):
        apply(leader.state, command, NOW)
    for step in range(steps):
        leader.now_ms += dice.choice((0, 0, 1, 400, 1_000))
        command = some(dice, leader.state)
        apply(leader.state, command, leader.now_ms)
        if dice.random() >= rests:
            leader.plan()
            leader.commit(dice.randrange(3))
        elif found := leader.come_to_rest():
            return f"step {step}, {command}: {found}"
    return ""


SEEDS = [*range(2), *(pytest.param(seed, marks=pytest.mark.exhaustive) for seed in range(2, 60))]


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(
    "some",
    [some_waiting_command, some_command, some_command_with_long_runs, some_command_with_schedules, some_pool_command],
)
def test_nothing_that_could_start_stays_waiting(seed: int, some: Some) -> None:
    assert first_overlooked(seed, some) == ""


def a_flow_ends_while_its_last_job_has_another_run(state):
    put(state, "extract", trigger=ManualTrigger())
    put(state, "load", trigger=ManualTrigger(), after=("default/extract",), overlap=Overlap.QUEUE_ALL)
    yield Backfill("default/extract", (1, 2, 3), at_once=2)
    for name in ("extract", "extract", "load"):
        yield finished(state.runs[state.live_runs[job(state, name).uid][0]])


def two_runs_share_one_place(state):
    yield SetPool("db", 1)
    for name in ("first", "second"):
        yield RunJob(put(state, name, trigger=ManualTrigger(), pool="db").key)


def a_place_becomes_free(state):
    yield from two_runs_share_one_place(state)
    yield finished(only_run(state, "first"))


def a_full_pool_grows(state):
    yield from two_runs_share_one_place(state)
    yield SetPool("db", 2)


def overlooked_in(scene) -> str:
    leader = Leader(Random(0))
    done(leader.state, OpenSession(info("a"), 1))
    for command in scene(leader.state):
        done(leader.state, command)
        if found := leader.come_to_rest():
            return str(found)
    return ""


#: Error -> (module, function, replacement that causes the error, the scene that shows it).
MUTATIONS = {
    "the end of a flow": (
        downstream_jobs,
        "begin_waiting_flows",
        begins_flows_unmarked,
        a_flow_ends_while_its_last_job_has_another_run,
    ),
    "the end of an attempt in a pool": (ClusterState, "touch_pool", lambda *_: None, a_place_becomes_free),
    "a change of a pool": (ClusterState, "touch_pool", lambda *_: None, a_full_pool_grows),
}


@pytest.mark.parametrize("event", MUTATIONS)
def test_the_oracles_and_the_doctor_notice_an_event_that_does_not_wake_the_planner(
    event: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    module, name, instead, scene = MUTATIONS[event]
    assert overlooked_in(scene) == ""
    monkeypatch.setattr(module, name, instead)
    found = overlooked_in(scene)
    assert "would make progress" in found
    assert "doctor: " in found


def leader_with_taken_lock() -> tuple[Leader, int]:
    """Return a leader whose two jobs need a lock that a client holds, and the client's token."""
    leader = Leader(Random(0))
    done(leader.state, OpenSession(info("a"), 1))
    for name in ("first", "second"):
        put(leader.state, name, trigger=ManualTrigger(), lock="default/m")
    return leader, done(leader.state, AcquireLock("default", "m", Claim("client", HOUR, "q"))).index


def test_a_run_that_is_removed_from_the_queue_of_its_lock_joins_it_again() -> None:
    leader, token = leader_with_taken_lock()
    waiter = done(leader.state, RunJob("default/first")).index
    assert leader.come_to_rest() == []
    done(leader.state, ForsakeLock("default", "m", waiter, waiter, False))
    assert leader.come_to_rest() == []
    done(leader.state, ReleaseLock("default", "m", token))
    assert leader.come_to_rest() == []
    assert only_run(leader.state, "first").state is RunState.RUNNING


def test_a_run_that_finds_the_queue_of_its_lock_full_starts_later(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(locks, "LOCK_WAITERS_MAX", 1)
    leader, token = leader_with_taken_lock()
    done(leader.state, RunJob("default/first"))
    done(leader.state, RunJob("default/second"))
    leader.come_to_rest()
    index = leader.state.index
    leader.now_ms += REST_MS
    leader.come_to_rest()
    assert leader.state.index == index, "the wait writes nothing"
    done(leader.state, ReleaseLock("default", "m", token))
    leader.come_to_rest()
    done(leader.state, finished(only_run(leader.state, "first")))
    leader.now_ms += REST_MS
    assert leader.come_to_rest() == []
    assert only_run(leader.state, "second").state is RunState.RUNNING
