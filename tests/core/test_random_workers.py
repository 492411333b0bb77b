"""Random commands about workers keep the invariants, mark what they change, and never leave work lying."""

from __future__ import annotations

import copy
from dataclasses import fields
from random import Random

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import Fire
from peercron.core.planner.blocked_shards import BlockedShards
from peercron.core.planner.planner import Planner
from peercron.core.planner.workers import WorkerPlanner
from peercron.core.reconciler.assignments import assignments
from tests.core.apply.test_snapshot_restore import restored
from tests.core.builders import NOW, internal_error, place
from tests.core.invariants import History, violations
from tests.core.progress import overlooked
from tests.core.random_workers import some_command_with_workers
from tests.core.worker_builders import with_workers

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


@pytest.mark.parametrize(
    ("owner", "name", "first_seed"),
    [
        (WorkerPlanner, "woken_jobs", 7),
        (WorkerPlanner, "runs_to_place", 7),
        (BlockedShards, "changed", 0),
        (BlockedShards, "add", 9),
    ],
)
def test_a_planner_that_misses_a_kind_of_change_is_noticed(owner, name, first_seed, monkeypatch):
    real = getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *args: [] if name == "add" else real(*args)[:0])
    assert any("progress" in first_problem(seed) for seed in range(first_seed, 100))
