"""Under random failures, edits and repairs, each element of a list succeeds once, and its result has its position."""

from __future__ import annotations

import json
from collections import Counter
from random import Random

import pytest

from peercron.core.apply import apply
from peercron.core.commands.jobs import Fire, PutJob
from peercron.core.commands.members import OpenSession
from peercron.core.commands.runs import CancelRun, RetryFlow, RunJob
from peercron.core.model.policies import Concurrency, MaxFailures, Overlap, Retry
from peercron.core.model.runs import AttemptState
from peercron.core.planner.planner import Planner
from peercron.core.queries.runs.lookups import runs_of
from peercron.formats.wire.snapshot import blocks, freeze, read_snapshot
from tests.core.apply.flows.part_cluster import CONVERT, PartCluster, converted
from tests.core.builders import definition, finished, info, internal_error, job
from tests.core.part_invariants import part_violations

EDITS = {
    "concurrency": Concurrency(per_job=2),
    "max_failures": MaxFailures(0),
    "overlap": Overlap.QUEUE_ALL,
    "retry": Retry(max=1),
    "nodes": ("away",),
    "jitter_ms": 500,
}
LOCKED = {"lock": "default/file", "lock_per": "file"}


class Play(PartCluster):
    """One planner follows the changes, as that of a leader does. A follower starts again from snapshots."""

    def __init__(self, seed):
        super().__init__()
        self.dice, self.now_ms, self.planner = Random(seed), self.state.now_ms, Planner(self.state)
        self.follower = read_snapshot(blocks(freeze(self.state)))
        self.listed, self.succeeded, self.files, self.published = Counter(), Counter(), [], None

    def apply(self, command):
        verdict = apply(self.state, command, self.now_ms)
        if error := internal_error(self.state, verdict):
            raise error
        assert (apply(self.follower, command, self.now_ms), self.follower) == (verdict, self.state)
        assert list(part_violations(self.state)) == []
        return verdict

    def plan(self):
        for _ in range(100):
            self.planner.observe()
            if not (commands := self.planner.plan(self.now_ms)):
                return
            for command in commands:
                if not isinstance(command, Fire):
                    self.planner.settle(command, self.apply(command))
        pytest.fail("the planner does not rest")

    def finish_one(self, outcomes):
        if not (live := [run for run in self.state.runs.values() if run.live_attempt]):
            return
        run, outcome, result = self.dice.choice(live), AttemptState.SUCCEEDED, {}
        if run.parent:
            outcome, result = self.dice.choice(outcomes), {"made": self.file_of(run)}
            self.succeeded[result["made"]] += outcome is AttemptState.SUCCEEDED
            assert self.succeeded <= self.listed
        elif run.job_key == "default/list":
            self.files = [f"{self.state.index}-{self.dice.randrange(4)}" for _ in range(self.dice.randrange(8))]
            self.listed.update(self.files)
            result = {"files": self.files}
        else:
            self.published = json.loads(self.spec(run).results).get("convert")
        self.apply(finished(run, outcome, result=json.dumps(result)))

    def disturb(self):
        dice, state = self.dice, self.state
        edits = {key: value for key, value in EDITS.items() if dice.random() < 0.3} | dice.choice(({}, LOCKED))
        runs = [run.id for run in runs_of(state, job(state, "convert").uid)] or ["none/1"]
        live = [run.id for run in state.runs.values() if run.job_key == "default/convert"] or ["none/1"]
        commands = (
            PutJob(definition("convert", **CONVERT | edits)),
            RetryFlow(self.flow),
            RetryFlow(self.flow, "default/list" * (dice.random() < 0.4)),
            RunJob("default/convert", again=dice.choice(runs), failed_only=True),
            CancelRun(dice.choice(live)),
            OpenSession(info("n1"), state.index),
        )
        self.apply(dice.choice(commands))


@pytest.mark.parametrize("seed", range(40))
def test_each_element_succeeds_once_and_the_last_step_gets_the_results_of_the_last_list(seed):
    play = Play(seed)
    for step in range(80):
        play.now_ms += play.dice.choice((0, 1, 700))
        if play.dice.random() < 0.4:
            play.disturb()
        else:
            play.finish_one((AttemptState.SUCCEEDED, AttemptState.SUCCEEDED, AttemptState.FAILED, AttemptState.LOST))
        if play.dice.random() < 0.7:
            play.plan()
        if step % 20 == 0:
            play.follower = read_snapshot(blocks(freeze(play.state)))
    play.apply(PutJob(definition("convert", **CONVERT)))
    for _ in range(60):
        play.now_ms += 60_000
        play.apply(RetryFlow(play.flow))
        play.plan()
        play.finish_one((AttemptState.SUCCEEDED,))
    assert play.state.runs == {}
    assert Counter(play.files) <= play.succeeded
    assert play.published == converted(*play.files)
