"""Random commands about workers keep the invariants, mark what they change, and never leave work lying."""

from __future__ import annotations

import copy
from dataclasses import fields
from random import Random

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import Fire
from peercron.core.commands.locks import AcquireLock
from peercron.core.commands.runs import RunJob
from peercron.core.model.locks import Claim
from peercron.core.model.policies import Concurrency, Mode, Overlap, Retry
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.planner.blocked_shards import BlockedShards
from peercron.core.planner.planner import Planner
from peercron.core.planner.workers import WorkerPlanner
from peercron.core.reconciler.assignments import assignments
from tests.core.apply.restores.test_snapshot_restore import restored
from tests.core.builders import NOW, finished, internal_error, place, put
from tests.core.invariants import History, violations
from tests.core.progress import overlooked
from tests.core.random_workers import some_command_with_workers
from tests.core.worker_builders import by_worker, opening, with_workers

PLANS_MAX = 200


def seen_by_workers(state):
    return {
        worker_id: (worker, assignments(state, worker_id, worker.session)._replace(state_index=0))
        for worker_id, worker in state.workers.items()
    }


def as_from_snapshot(state):
    replicated = [field.name for field in fields(state) if not field.metadata.get("transient")]
    return ClusterState(**copy.deepcopy({name: getattr(state, name) for name in replicated}))


class Play:
    """A leader with one planner, and a follower that now and then starts again from a snapshot."""

    def __init__(self, seed):
        self.dice, self.now_ms, self.history = Random(seed), NOW, History()
        self.state = with_workers("p", "q", "r", runs_max=1)
        self.follower, self.planner = as_from_snapshot(self.state), Planner(self.state)
        self.problems = []

    def apply(self, command):
        state, before = self.state, seen_by_workers(self.state)
        state.changed_workers = {}
        verdict = apply(state, command, self.now_ms)
        if error := internal_error(state, verdict):
            raise error
        problems, after = self.history.violations(state, command), seen_by_workers(state)
        if {each for each in before | after if before.get(each) != after.get(each)} - state.changed_workers.keys():
            problems.append("a changed worker is not marked")
        if apply(self.follower, command, self.now_ms) != verdict or self.follower != state:
            problems.append("the follower differs")
        self.problems += [f"{command}: {problem}" for problem in problems]
        return verdict

    def plan(self):
        """Follow the planner until it rests. Other commands overtake its plans, and their results come late."""
        for _ in range(PLANS_MAX):
            due_ms = self.planner.next_due_ms()
            if due_ms is None or due_ms > self.now_ms:
                return
            for command in self.planner.plan(self.now_ms):
                self.interfere()
                verdict = self.apply(command)
                self.interfere()
                self.planner.settle(command, verdict)
        self.problems.append("the planner does not rest")

    def interfere(self):
        if self.dice.random() < 0.1:
            self.apply(some_command_with_workers(self.dice, self.state))
            self.planner.observe()


def first_problem(seed, steps=150):
    play = Play(seed)
    for step in range(steps):
        play.now_ms += play.dice.choice((0, 0, 1, 400))
        command = some_command_with_workers(play.dice, play.state)
        if not isinstance(command, Fire):
            play.apply(command)
        if step % 40 == 39:
            play.follower = as_from_snapshot(play.state)
        if play.dice.random() < 0.6:
            play.planner.observe()
            play.plan()
            play.problems += overlooked(play.state, play.now_ms)
        if play.problems:
            return f"seed {seed}, step {step}: {play.problems[:3]}"
    return ""


@pytest.mark.parametrize("seed", [0, *[pytest.param(n, marks=pytest.mark.exhaustive) for n in range(1, 30)]])
def test_random_commands_keep_the_invariants_and_all_work_starts(seed):
    assert first_problem(seed) == ""


@pytest.mark.parametrize("seed", [*range(3), *(pytest.param(n, marks=pytest.mark.exhaustive) for n in range(3, 30))])
def test_a_snapshot_with_live_work_goes_on_with_other_workers(seed):
    dice, old = Random(seed), with_workers("p", "q", "r", runs_max=1)
    for _ in range(100):
        apply(old, some_command_with_workers(dice, old), NOW)
    state = restored(as_from_snapshot(old), with_workers("q", "u", runs_max=1))
    assert violations(state) == []
    place(state)
    assert violations(state) == []
    assert [problem for problem in overlooked(state, NOW) if problem.startswith("PlaceRun")] == []


def the_first_worker_of_a_group_joins(state):
    yield RunJob(put(state, trigger=ManualTrigger(), workers=("db",)).key)
    yield opening("d", group="db")


def end_of_an_attempt(state, *outcome):
    run = next(run for run in state.runs.values() if run.live_attempt)
    return by_worker(run, finished(run, *outcome))


def one_of_the_full_workers_gets_room(state):
    """The end grants a lock to a client, so it cannot also give its room away."""
    for name in "wxyz":
        yield RunJob(put(state, name, trigger=ManualTrigger(), workers=("web",), lock="default/m" * (name == "w")).key)
    yield AcquireLock("default", "m", Claim("client", 60_000, "1"), wait=True, member="id-a", session=1)
    yield end_of_an_attempt(state)


def shards_take_turns_and_one_fails(state):
    keys = {"mode": Mode.PARALLEL, "concurrency": Concurrency(per_job=1), "retry": Retry(1, base_ms=100)}
    yield RunJob(put(state, trigger=ManualTrigger(), workers=("web",), **keys).key)
    for outcome in (AttemptState.SUCCEEDED, AttemptState.SUCCEEDED, AttemptState.FAILED):
        yield end_of_an_attempt(state, outcome)


def shards_wait_for_those_of_another_run(state):
    keys = {"mode": Mode.PARALLEL, "concurrency": Concurrency(per_job=1), "overlap": Overlap.ALLOW}
    key = put(state, trigger=ManualTrigger(), workers=("web",), **keys).key
    yield from (RunJob(key), RunJob(key))
    for _ in range(4):
        yield end_of_an_attempt(state)


def overlooked_in(scene):
    play = Play(0)
    play.interfere = lambda: None
    for command in scene(play.state):
        play.follower = as_from_snapshot(play.state)
        play.apply(command)
        play.now_ms += 1_000
        play.planner.observe()
        play.plan()
        if found := play.problems + overlooked(play.state, play.now_ms):
            return str(found)
    return ""


@pytest.mark.parametrize(
    ("owner", "name", "scene"),
    [
        (WorkerPlanner, "woken_jobs", the_first_worker_of_a_group_joins),
        (WorkerPlanner, "runs_to_place", one_of_the_full_workers_gets_room),
        (BlockedShards, "changed", shards_take_turns_and_one_fails),
        (BlockedShards, "add", shards_wait_for_those_of_another_run),
    ],
)
def test_a_planner_that_misses_a_kind_of_change_is_noticed(owner, name, scene, monkeypatch):
    assert overlooked_in(scene) == ""
    real = getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *args: [] if name == "add" else real(*args)[:0])
    assert "progress" in overlooked_in(scene)
