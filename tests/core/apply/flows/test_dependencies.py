"""Jobs that run after other jobs. Each outcome of an upstream job starts at most one run of each later job."""

from __future__ import annotations

from itertools import pairwise
from random import Random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused
from peercron.core.commands.cluster_pause import PauseCluster
from peercron.core.commands.jobs import ApplyJobs, DeleteJob, PauseJob, PutJob
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.runs import CancelRun, RunJob
from peercron.core.limits import AFTER_MAX, FOLLOWERS_MAX
from peercron.core.model.dependencies import cycle
from peercron.core.model.policies import Guarantee, Overlap, Require
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.triggers import EveryTrigger, ManualTrigger
from peercron.core.planner.planner import Planner
from peercron.core.queries.runs.lookups import entries_of, find_run
from peercron.core.reasons import words
from tests.core.builders import (
    NOW,
    cluster,
    complaint,
    definition,
    done,
    finished,
    info,
    job,
    only_run,
    put,
    refused,
    started,
)
from tests.core.invariants import History


def chain(*jobs: tuple[str, tuple[str, ...]], **changes: Any) -> ClusterState:
    state = cluster("a")
    for name, after in jobs:
        add(state, name, *after, **changes)
    return state


def add(state: ClusterState, name: str, *after: str, **changes: Any) -> None:
    put(state, name, trigger=ManualTrigger(), after=tuple(f"default/{key}" for key in after), **changes)


def run_to_end(state: ClusterState, name: str, outcome: AttemptState = AttemptState.SUCCEEDED) -> None:
    """Start a run of the job by hand, and end it with this outcome."""
    done(state, RunJob(f"default/{name}"))
    grant(state)
    done(state, finished(only_run(state, name), outcome))
    grant(state)


def grant(state: ClusterState) -> None:
    """Place the runs that wait for a node, as the leader does."""
    planner = Planner(state)
    while commands := planner.plan(state.now_ms):
        for command in commands:
            planner.settle(command, apply(state, command, state.now_ms))


def ledger_of(state: ClusterState, name: str) -> list[tuple[str, str]]:
    """Return the job's ledger: outcome and reason of each entry."""
    return [(entry.outcome.value, words(entry.reason)) for entry in entries_of(state, job(state, name).uid)]


def test_a_job_runs_after_its_upstream_job() -> None:
    state = chain(("a", ()), ("b", ("a",)))
    run_to_end(state, "a")
    run = only_run(state, "b")
    assert (run.state, run.manual) == (RunState.RUNNING, False)
    assert run.id.startswith(f"{job(state, 'b').uid}/e")
    done(state, finished(run))
    assert ledger_of(state, "b") == [("succeeded", "")]
    assert find_run(state, run.id).id == run.id  # type: ignore[union-attr]
    assert state.joins == {}


def test_the_run_id_has_the_index_at_which_the_upstream_run_ended() -> None:
    state = chain(("a", ()), ("b", ("a",)))
    done(state, RunJob("default/a"))
    verdict = done(state, finished(only_run(state, "a")))
    assert only_run(state, "b").id == f"{job(state, 'b').uid}/e{verdict.index}"


@pytest.mark.parametrize(
    ("require", "first", "second", "runs"),
    [
        (Require.ALL_SUCCEEDED, "succeeded", "succeeded", 1),
        (Require.ALL_SUCCEEDED, "failed", "succeeded", 0),
        (Require.ALL_SUCCEEDED, "succeeded", "timed_out", 0),
        (Require.ALL_DONE, "failed", "succeeded", 1),
        (Require.ALL_DONE, "failed", "cancelled", 1),
        (Require.ANY_SUCCEEDED, "succeeded", "failed", 1),
        (Require.ANY_SUCCEEDED, "failed", "failed", 0),
        (Require.ANY_SUCCEEDED, "succeeded", "succeeded", 2),
    ],
)
def test_each_requirement_decides_whether_the_job_runs(require: Require, first: str, second: str, runs: int) -> None:
    state = chain(("a", ()), ("b", ()))
    add(state, "c", "a", "b", require=require, overlap=Overlap.ALLOW)
    run_to_end(state, "a", AttemptState(first))
    early = require is Require.ANY_SUCCEEDED and first == "succeeded"
    assert len(state.live_runs.get(job(state, "c").uid, ())) == early
    run_to_end(state, "b", AttemptState(second))
    assert len(state.live_runs.get(job(state, "c").uid, ())) == runs
    assert state.joins == {}


def test_the_reason_of_a_skip_names_the_upstream_job_that_failed() -> None:
    state = chain(("a", ()), ("b", ()), ("c", ("a", "b")))
    run_to_end(state, "a", AttemptState.FAILED)
    assert ledger_of(state, "c") == []
    run_to_end(state, "b")
    assert ledger_of(state, "c") == [("skipped", "a failed (require = all_succeeded)")]


def test_a_skip_is_passed_down_the_chain() -> None:
    state = chain(("a", ()), ("b", ("a",)), ("c", ("b",)), ("d", ("c",)))
    add(state, "tidy", "c", require=Require.ALL_DONE)
    run_to_end(state, "a", AttemptState.FAILED)
    began = "(require = all_succeeded); the first cause: a failed"
    assert ledger_of(state, "c") == [("skipped", f"b skipped {began}")]
    assert ledger_of(state, "d") == [("skipped", f"c skipped {began}")]
    assert only_run(state, "tidy").state is RunState.RUNNING


def test_a_newer_outcome_replaces_the_older_one() -> None:
    state = chain(("a", ()), ("b", ()), ("c", ("a", "b")))
    run_to_end(state, "a", AttemptState.FAILED)
    run_to_end(state, "a")
    run_to_end(state, "b")
    done(state, finished(only_run(state, "c")))
    assert ledger_of(state, "c") == [("succeeded", "")]
    run_to_end(state, "b")
    assert "c" not in {run.job_key for run in state.runs.values()}
    assert len(state.upstream_ends) == 1


@pytest.mark.parametrize("upstream", [("a",), ("a", "b")], ids=["step of a flow", "after two flows"])
def test_a_paused_job_is_skipped_when_its_upstream_jobs_have_ended(upstream: tuple[str, ...]) -> None:
    state = chain(*[(name, ()) for name in upstream], ("last", upstream), is_forbid_explicit=True)
    done(state, PauseJob("default/last"))
    for name in upstream:
        run_to_end(state, name)
    assert ledger_of(state, "last") == [("skipped", "the job was paused")]


def test_the_overlap_policy_applies_to_runs_after_other_jobs() -> None:
    state = chain(("a", ()), ("b", ("a",)), is_forbid_explicit=True)
    run_to_end(state, "a")
    run_to_end(state, "a")
    assert ledger_of(state, "b")[0][0] == "skipped"
    assert "overlap = forbid" in ledger_of(state, "b")[0][1]


def test_a_lost_run_counts_as_an_outcome() -> None:
    state = cluster("a")
    add(state, "a", guarantee=Guarantee.AT_MOST_ONCE)
    add(state, "b", "a", require=Require.ALL_DONE)
    done(state, RunJob("default/a"))
    done(state, started(only_run(state, "a")))
    done(state, ExpireSession("id-a", 1))
    assert only_run(state, "b").state is RunState.QUEUED
    done(state, OpenSession(info("a"), 2))
    grant(state)
    assert only_run(state, "b").state is RunState.RUNNING


def test_several_outcomes_of_an_upstream_job_start_as_many_runs() -> None:
    state = chain(("a", ()), overlap=Overlap.QUEUE_ALL)
    add(state, "b", "a", require=Require.ALL_DONE, overlap=Overlap.ALLOW)
    for _ in range(3):
        done(state, RunJob("default/a"))
    first, second, third = state.live_runs[job(state, "a").uid]
    done(state, CancelRun(second))
    done(state, CancelRun(third))
    done(state, finished(state.runs[first]))
    assert len(state.live_runs[job(state, "b").uid]) == 3


def test_a_skip_passes_through_a_long_chain_without_recursion() -> None:
    state = cluster("a")
    names = [f"j{n}" for n in range(2_000)]
    rows = [definition(names[0], trigger=ManualTrigger())]
    rows += [definition(n, trigger=ManualTrigger(), after=(f"default/{b}",)) for b, n in pairwise(names)]
    done(state, ApplyJobs(tuple(reversed(rows))))
    run_to_end(state, names[0], AttemptState.FAILED)
    assert ledger_of(state, names[-1])[0][0] == "skipped"


def test_a_cycle_is_refused_and_its_jobs_are_named() -> None:
    state = chain(("a", ()), ("b", ("a",)), ("c", ("b",)))
    verdict = apply(state, PutJob(definition("a", trigger=ManualTrigger(), after=("default/c",))), NOW)
    assert isinstance(verdict, Refused)
    assert verdict.code is Refusal.INVALID
    assert words(verdict.detail) == (
        "after: these jobs wait for each other: default/a after default/c after default/b after default/a"
    )
    assert job(state, "a").definition.after == ()


def test_a_cycle_across_namespaces_within_one_file_is_found() -> None:
    state = cluster("a")
    rows = (
        definition("a", trigger=ManualTrigger(), after=("ops/b",)),
        definition("b", namespace="ops", trigger=ManualTrigger(), after=("default/a",)),
    )
    verdict = apply(state, ApplyJobs(rows), NOW)
    assert isinstance(verdict, Refused)
    assert "default/a after ops/b after default/a" in words(verdict.detail)
    assert state.jobs == {}


def test_a_job_cannot_run_after_itself_or_after_a_missing_job() -> None:
    state = cluster("a")
    assert complaint(state, PutJob(definition(trigger=ManualTrigger(), after=("default/job",)))) == "after"
    assert complaint(state, PutJob(definition(trigger=ManualTrigger(), after=("default/nobody",)))) == "after"


def test_a_file_can_list_its_jobs_in_any_order() -> None:
    state = cluster("a")
    rows = [definition("b", trigger=ManualTrigger(), after=("default/a",)), definition("a", trigger=ManualTrigger())]
    done(state, ApplyJobs(tuple(rows)))
    run_to_end(state, "a")
    assert only_run(state, "b").state is RunState.RUNNING


def test_an_upstream_job_cannot_be_deleted_alone() -> None:
    state = chain(("a", ()), ("b", ("a",)), owner="file")
    assert refused(state, DeleteJob("default/a")) is Refusal.CONFLICT
    rest = (definition("b", trigger=ManualTrigger(), after=("default/a",), owner="file"),)
    verdict = apply(state, ApplyJobs(rest, prune_owner="file"), NOW)
    assert isinstance(verdict, Refused)
    assert words(verdict.detail) == "after: job default/b is set to run after job default/a, which does not exist"
    done(state, ApplyJobs((), prune_owner="file"))
    assert (state.jobs, state.followers) == ({}, {})
    state = chain(("a", ()), ("b", ("a",)))
    done(state, DeleteJob("default/b"))
    done(state, DeleteJob("default/a"))


def test_editing_the_dependencies_drops_the_outcomes_so_far() -> None:
    state = chain(("a", ()), ("b", ()), ("c", ("a", "b")))
    run_to_end(state, "a")
    add(state, "c", "b", "a")
    assert state.joins == {}
    add(state, "c", "b")
    assert list(state.followers) == ["default/b"]
    run_to_end(state, "b")
    assert only_run(state, "c").state is RunState.RUNNING


def test_an_edit_of_other_settings_keeps_the_outcomes_so_far() -> None:
    state = chain(("a", ()), ("b", ()), ("c", ("a", "b")))
    run_to_end(state, "a")
    add(state, "c", "a", "b", timeout_ms=7)
    run_to_end(state, "b")
    assert only_run(state, "c").definition == job(state, "c").definition


def test_a_run_of_a_deleted_job_with_the_same_name_does_not_count() -> None:
    state = chain(("a", ()))
    done(state, RunJob("default/a"))
    old = only_run(state, "a")
    done(state, DeleteJob("default/a"))
    add(state, "a")
    add(state, "b", "a", require=Require.ALL_DONE)
    done(state, finished(old, AttemptState.CANCELLED))
    assert job(state, "b").uid not in state.live_runs


@pytest.mark.parametrize(
    ("changes", "field"),
    [
        ({"after": ("default/a",), "trigger": EveryTrigger(1_000)}, "after"),
        ({"after": ("default/a", "default/a")}, "after"),
        ({"after": ("a",)}, "after"),
        ({"after": ("default/a b",)}, "after"),
        ({"after": tuple(f"default/a{n}" for n in range(AFTER_MAX + 1))}, "after"),
        ({"require": Require.ALL_DONE}, "require"),
    ],
)
def test_a_refusal_names_the_invalid_field(changes: dict[str, Any], field: str) -> None:
    state = chain(("a", ()))
    assert complaint(state, PutJob(definition("b", **{"trigger": ManualTrigger()} | changes))) == field


def test_the_number_of_jobs_after_one_job_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.core.apply.flows.dependency_index.FOLLOWERS_MAX", 2)
    state = chain(("a", ()), ("b", ("a",)), ("c", ("a",)))
    assert complaint(state, PutJob(definition("d", trigger=ManualTrigger(), after=("default/a",)))) == "after"
    add(state, "c", "a", "b")
    assert FOLLOWERS_MAX == 1_000


def naive_cycle(edges: dict[int, tuple[int, ...]]) -> bool:
    """Return whether there is a cycle.

    Removes the jobs that wait for no other job, again and again. If some jobs can never be removed, there is a cycle.
    """
    left = dict(edges)
    while gone := [key for key, after in left.items() if not any(up in left for up in after)]:
        for key in gone:
            del left[key]
    return bool(left)


@given(st.dictionaries(st.integers(0, 6), st.lists(st.integers(0, 6), max_size=3).map(tuple)))
def test_the_search_for_cycles_agrees_with_a_naive_search(edges: dict[int, tuple[int, ...]]) -> None:
    whole = {key: edges.get(key, ()) for key in range(7)}
    found = cycle([str(key) for key in whole], lambda key: tuple(map(str, whole[int(key)])))
    assert bool(found) == naive_cycle(whole)
    if found:
        assert found[0] == found[-1]
        assert all(int(later) in whole[int(earlier)] for earlier, later in pairwise(found))


@settings(max_examples=40)
@given(st.randoms(use_true_random=False))
def test_each_outcome_counts_once(dice: Random) -> None:
    """Job c runs after the jobs a and b, whose runs end in random order. A simple count predicts how often c runs."""
    state = chain(("a", ()), ("b", ()))
    add(state, "c", "a", "b", require=Require.ALL_DONE, overlap=Overlap.ALLOW)
    history, received, rounds = History(), set[str](), 0
    for _ in range(12):
        name = dice.choice("ab")
        run_to_end(state, name, dice.choice((AttemptState.SUCCEEDED, AttemptState.FAILED)))
        assert history.violations(state) == []
        received.add(name)
        if len(received) == 2:
            received, rounds = set(), rounds + 1
    assert len(state.live_runs.get(job(state, "c").uid, ())) == rounds


def test_at_feature_level_2_a_skip_is_passed_down_too() -> None:
    state = chain(("a", ()), ("b", ("a",)), ("c", ("b",)))
    state.level = 2
    run_to_end(state, "a", AttemptState.FAILED)
    assert [outcome for name in "bc" for outcome, _ in ledger_of(state, name)] == ["skipped", "skipped"]
    assert state.flows == {}


def test_while_the_cluster_is_paused_no_job_runs_after_another() -> None:
    state = chain(("a", ()), ("b", ()), ("c", ("a", "b")), ("d", ("a",)))
    done(state, PauseCluster())
    run_to_end(state, "a")
    run_to_end(state, "b")
    assert [(run.job_key, run.is_held) for run in state.runs.values()] == [("default/d", True), ("default/c", True)]
