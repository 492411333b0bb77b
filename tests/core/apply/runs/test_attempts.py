"""Attempts: each report of a node counts once. The late result of a lost attempt is only noted in that attempt."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.runs import (
    NEVER_STARTED,
    AttemptFinished,
    AttemptReady,
    AttemptStarted,
    CancelRun,
    Checkpoint,
    RunJob,
)
from peercron.core.limits import CHECKPOINT_BYTES_MAX, OUTPUT_TAIL_BYTES_MAX, RESULT_BYTES_MAX
from peercron.core.model.runs import Attempt, AttemptState, Run, RunState
from peercron.core.model.task_kinds import ClassTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.reasons import coded
from tests.core.builders import (
    NOW,
    SECOND,
    attempt_of,
    cluster,
    done,
    finished,
    info,
    node_of,
    only_run,
    place,
    put,
    refused,
    run_row,
)

LATER = NOW + 60 * SECOND


def running(*nodes: str) -> tuple[ClusterState, Run]:
    state = cluster(*(nodes or ("a",)))
    put(state, trigger=ManualTrigger())
    done(state, RunJob("default/job"))
    return state, only_run(state)


def test_the_first_report_of_a_start_counts() -> None:
    state, run = running()
    token = attempt_of(run).token
    for started_ms in (NOW + 5, NOW + 7):
        assert done(state, AttemptStarted(run.id, token, started_ms)).value == token
        assert attempt_of(only_run(state)).started_ms == NOW + 5
    done(state, finished(run, started_ms=NOW + 9))
    assert run_row(state, run.id).attempts[0].started_ms == NOW + 5


@pytest.mark.parametrize(("reported_ms", "started_ms"), [(NOW + 3, NOW + 3), (0, None), (NEVER_STARTED, None)])
def test_a_result_can_report_the_start_too(reported_ms: int, started_ms: int | None) -> None:
    state, run = running()
    done(state, finished(run, started_ms=reported_ms))
    assert run_row(state, run.id).attempts[0].started_ms == started_ms


def test_an_ended_attempt_has_all_that_its_node_has_reported() -> None:
    state, run = running()
    token = attempt_of(run).token
    report = AttemptFinished(
        run.id,
        token,
        AttemptState.FAILED,
        NOW + 9,
        3,
        "why",
        "said",
        started_ms=NOW + 1,
        result="7",
        cpu_ms=5,
        peak_bytes=6,
    )
    assert done(state, report, LATER).value == token
    (ended,) = run_row(state, run.id).attempts
    assert ended == Attempt(
        1,
        "id-a",
        1,
        token,
        AttemptState.FAILED,
        NOW,
        NOW + 1,
        NOW + 9,
        3,
        "why",
        "said",
        why=ended.why,
        result="7",
        cpu_ms=5,
        peak_bytes=6,
    )


def test_an_output_and_a_result_are_kept_up_to_their_limits() -> None:
    for longer, kept in ((0, "7" * RESULT_BYTES_MAX), (1, "")):
        state, run = running()
        tail = "é" + "x" * (OUTPUT_TAIL_BYTES_MAX - 2 + longer)
        done(state, finished(run, result="7" * (RESULT_BYTES_MAX + longer), output_tail=tail))
        (ended,) = run_row(state, run.id).attempts
        assert (ended.result, ended.output_tail) == (kept, tail[longer:])


def test_the_size_of_a_checkpoint_is_limited() -> None:
    state, run = running()
    token = attempt_of(run).token
    assert done(state, Checkpoint(run.id, token, bytes(CHECKPOINT_BYTES_MAX))).value == token
    assert refused(state, Checkpoint(run.id, token, bytes(CHECKPOINT_BYTES_MAX + 1))) is Refusal.LIMIT
    assert only_run(state).checkpoint == bytes(CHECKPOINT_BYTES_MAX)


def test_a_late_result_is_noted_in_the_ended_run_and_in_no_other() -> None:
    state, run = running()
    done(state, ExpireSession("id-a", 1))
    done(state, OpenSession(info("a"), 2), LATER)
    place(state)
    done(state, finished(only_run(state)))
    done(state, RunJob("default/job"))
    done(state, finished(only_run(state)))
    before = dict(state.ended_runs)
    (uid,) = before
    state.changed_jobs = {}
    assert refused(state, finished(run, AttemptState.LOST)) is Refusal.STALE_TOKEN
    assert (state.ended_runs, state.changed_jobs) == (before, {})
    assert refused(state, finished(run, AttemptState.FAILED)) is Refusal.STALE_TOKEN
    first, last = run_row(state, run.id).attempts
    assert (first.note, last.note) == (coded("late_result", "failed"), "")
    assert state.ended_runs[uid][1:] == before[uid][1:]
    assert list(state.changed_jobs) == [uid]


@pytest.mark.parametrize(
    "report",
    [
        AttemptReady("", 0),
        AttemptStarted("", 0, NOW),
        AttemptFinished("", 0, AttemptState.SUCCEEDED, NOW),
        Checkpoint("", 0, b"half"),
    ],
    ids=lambda report: type(report).__name__,
)
def test_only_the_live_attempt_of_a_run_can_report(
    report: AttemptReady | AttemptStarted | AttemptFinished | Checkpoint,
) -> None:
    state, run = running()
    token = attempt_of(run).token
    for run_id, other in ((run.id, token + 1), ("1/gone", token)):
        verdict = apply(state, replace(report, run_id=run_id, token=other), NOW)
        assert verdict == Refused(state.index, Refusal.STALE_TOKEN, coded("stale_attempt", other, run_id))
        assert only_run(state) == run
    assert done(state, replace(report, run_id=run.id, token=token)).value == token


@pytest.mark.parametrize(("cancelled", "outcome"), [(False, RunState.FAILED), (True, RunState.CANCELLED)])
def test_a_refused_run_is_tried_on_each_node_unless_it_was_cancelled(cancelled: bool, outcome: RunState) -> None:
    state = cluster("a", "b")
    put(state, trigger=ManualTrigger(), task=ClassTask("acme.jobs:Report"))
    run_id = str(done(state, RunJob("default/job")).value)
    first = node_of(state, only_run(state))
    if cancelled:
        done(state, CancelRun(run_id))
    else:
        done(state, finished(only_run(state), AttemptState.REFUSED, reason="no module named acme"))
        assert node_of(state, only_run(state)) != first
    done(state, finished(only_run(state), AttemptState.REFUSED, reason="no module named acme"))
    run = run_row(state, run_id)
    assert (run.state, len(run.attempts)) == (outcome, 1 if cancelled else 2)
