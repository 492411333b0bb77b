"""Flows on random graphs. If no job is edited, a simple model predicts the outcome of each step."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.commands.runs import Backfill, PlaceRun, RetryFlow, RunJob
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Overlap, Require
from peercron.core.model.runs import AttemptState, Run, RunState
from peercron.core.model.triggers import EveryTrigger, ManualTrigger
from peercron.core.queries.flows.packed_flows import flows_of
from peercron.core.queries.runs.lookups import entries_of
from tests.core.builders import NOW, SECOND, cluster, definition, done, finished, fire, job
from tests.core.invariants import violations

FLOWS = 3
#: Requirements that any random step can have. ANY_SUCCEEDED is not here, because such a step can run several times in a
#: flow. `some_graph` gives it only to steps that no other step follows.
CHOICES = (Require.ALL_SUCCEEDED, Require.ALL_SUCCEEDED, Require.ALL_DONE, Require.ANY_FAILED)


@dataclass(frozen=True)
class Step:
    after: tuple[int, ...]
    require: Require


@dataclass(frozen=True)
class Expected:
    """The expected end of a step in a flow.

    `needless`: True if the step was skipped because it handles failures and there were none, or because all earlier
    steps were needless.
    `runs`: the number of its runs.
    """

    succeeded: bool
    failed: bool = False
    needless: bool = False
    runs: int = 1


def some_graph(dice: Random) -> list[Step]:
    """Return random steps. Each step except the first one comes after some earlier steps."""
    steps = [Step((), Require.ALL_SUCCEEDED)]
    for n in range(1, dice.randint(2, 7)):
        after = tuple(sorted(dice.sample(range(n), dice.randint(1, min(n, 3)))))
        steps.append(Step(after, dice.choice(CHOICES)))
    used = {upstream for step in steps for upstream in step.after}
    return [
        Step(step.after, Require.ANY_SUCCEEDED) if n not in used and n and dice.random() < 0.3 else step
        for n, step in enumerate(steps)
    ]


def expected(steps: list[Step], fails: set[int]) -> list[Expected]:
    """Return how each step ends if only the runs of the steps in `fails` fail."""
    found: list[Expected] = []
    for n, step in enumerate(steps):
        before = [found[upstream] for upstream in step.after]
        counting = [end for end in before if not end.needless]
        runs = 1
        if step.require is Require.ANY_SUCCEEDED:
            runs = sum(end.succeeded for end in before)
        elif (before and not counting) or (
            step.require is Require.ANY_FAILED and not any(end.failed for end in counting)
        ):
            found.append(Expected(False, needless=True, runs=0))
            continue
        elif step.require is Require.ALL_SUCCEEDED:
            runs = int(all(end.succeeded for end in counting))
        if runs:
            found.append(Expected(n not in fails, failed=n in fails, runs=runs))
        else:
            found.append(Expected(False, failed=any(end.failed for end in counting), runs=0))
    return found


def cluster_with(steps: list[Step]) -> ClusterState:
    state = cluster("a", "b")
    rows = [definition("s0", trigger=EveryTrigger(SECOND), overlap=Overlap.ALLOW)]
    for n, step in enumerate(steps[1:], 1):
        after = tuple(f"default/s{upstream}" for upstream in step.after)
        rows.append(
            definition(f"s{n}", trigger=ManualTrigger(), after=after, require=step.require, overlap=Overlap.QUEUE_ALL)
        )
    done(state, ApplyJobs(tuple(rows)))
    return state


def end_some_run(state: ClusterState, dice: Random, fails: dict[int, set[int]], steps: list[Step]) -> None:
    """Check that a random run did not start too early, and end it with its planned outcome."""
    for run_id in tuple(state.unplaced):
        apply(state, PlaceRun(run_id), state.now_ms)
    run = dice.choice([run for run in state.runs.values() if run.state is RunState.RUNNING])
    check_order(state, run, steps)
    flow, n = (run.slot_ms - NOW) // SECOND, int(run.job_key.removeprefix("default/s"))
    done(state, finished(run, AttemptState.FAILED if n in fails[flow] else AttemptState.SUCCEEDED))


def check_order(state: ClusterState, run: Run, steps: list[Step]) -> None:
    """Check that the upstream steps of a run have ended in its flow. With ANY_SUCCEEDED, one ended step is enough."""
    step = steps[int(run.job_key.removeprefix("default/s"))]
    ended = [
        any(entry.slot_ms == run.slot_ms for entry in entries_of(state, job(state, f"s{upstream}").uid))
        for upstream in step.after
    ]
    assert all(ended) or (step.require is Require.ANY_SUCCEEDED and any(ended))


def entries(state: ClusterState, n: int, flow: int) -> Counter[RunState]:
    """Return outcome -> number of ledger entries of a step in a flow."""
    found = entries_of(state, job(state, f"s{n}").uid)
    return Counter(entry.outcome for entry in found if entry.slot_ms == NOW + flow * SECOND)


@settings(max_examples=40)
@given(st.randoms(use_true_random=False))
def test_three_flows_that_overlap_end_as_each_would_alone(dice: Random) -> None:
    steps = some_graph(dice)
    fails = {flow: {n for n in range(len(steps)) if dice.random() < 0.25} for flow in range(1, FLOWS + 1)}
    state, begun = cluster_with(steps), 0
    while state.runs or begun < FLOWS:
        if begun < FLOWS and (not state.runs or dice.random() < 0.3):
            begun += 1
            done(state, fire(state, NOW + begun * SECOND, name="s0"), NOW + begun * SECOND)
        else:
            end_some_run(state, dice, fails, steps)
        assert violations(state) == []
    for flow, failing in fails.items():
        for n, end in enumerate(expected(steps, failing)):
            found = entries(state, n, flow)
            assert found.total() == max(1, end.runs), f"step {n} of {steps} in flow {flow} with {failing}: {found}"
            assert found[RunState.SKIPPED] == (end.runs == 0)
            assert (found[RunState.SUCCEEDED] > 0) == end.succeeded
    retry_each_flow(state, dice, steps)


def retry_each_flow(state: ClusterState, dice: Random, steps: list[Step]) -> None:
    """Retry each flow that has a failed step. This time, all runs succeed."""
    no_failures = {flow: set[int]() for flow in range(1, FLOWS + 1)}
    for known in list(flows_of(state, job(state, "s0").uid)):
        if all(step.state is RunState.SUCCEEDED or step.needless for step in known.steps.values()):
            continue
        done(state, RetryFlow(known.flow.id))
        while state.runs:
            end_some_run(state, dice, no_failures, steps)
            assert violations(state) == []
    for known in flows_of(state, job(state, "s0").uid):
        ends = expected(steps, set())
        for n, end in enumerate(ends):
            step = known.steps[f"default/s{n}"]
            assert (step.state is RunState.SUCCEEDED, step.needless) == (end.succeeded, end.needless), (steps, n)


def edited_rows(dice: Random) -> tuple[Definition, ...]:
    """Return the jobs of a random graph. Their names count up from s0, s1 or s2.

    The first name is random. So the first job is sometimes deleted when the test replaces the graph with a new one.
    """
    names = [f"s{n}" for n in range(dice.randrange(3), 9)]
    return tuple(
        [
            definition(
                name,
                trigger=ManualTrigger(),
                after=tuple([f"default/{names[upstream]}" for upstream in step.after]),
                require=step.require,
                overlap=dice.choice((Overlap.QUEUE_ALL, Overlap.ALLOW, Overlap.FORBID)),
            )
            for name, step in zip(names, some_graph(dice), strict=False)
        ]
    )


@pytest.mark.parametrize("seed", range(6))
def test_flows_end_whatever_is_edited_or_deleted_meanwhile(seed: int) -> None:
    dice, state = Random(seed), cluster("a", "b")
    for step in range(40):
        if step % 10 == 0:
            done(state, ApplyJobs(edited_rows(dice), prune_owner=""))
        if dice.random() < 0.3:
            first = next(job for job in state.jobs.values() if not job.definition.after)
            slots = tuple(range(NOW - 3 * SECOND, NOW, SECOND))
            done(state, dice.choice((RunJob(first.key), Backfill(first.key, slots, force=True))))
        end_any_run(state, dice)
        assert violations(state) == []
    while state.runs:
        end_any_run(state, dice)
    assert state.flows == state.live_flows == {}


def end_any_run(state: ClusterState, dice: Random) -> None:
    for run_id in tuple(state.unplaced):
        apply(state, PlaceRun(run_id), state.now_ms)
    if running := [run for run in state.runs.values() if run.state is RunState.RUNNING]:
        done(state, finished(dice.choice(running), dice.choice((AttemptState.SUCCEEDED, AttemptState.FAILED))))
