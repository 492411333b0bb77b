"""Checkpoints: a live attempt saves its progress, and the next attempt continues from it."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.members import ExpireSession
from peercron.core.commands.runs import CancelRun, Checkpoint, RunJob
from peercron.core.limits import CHECKPOINT_BYTES_MAX
from peercron.core.model.runs import AttemptState, Run
from tests.core.builders import attempt_of, cluster, done, finished, only_run, put, refused, run_row, started


def running(*nodes: str) -> tuple[ClusterState, Run]:
    state = cluster(*nodes)
    put(state)
    done(state, RunJob("default/job"))
    done(state, started(only_run(state)))
    return state, only_run(state)


def checkpoint(run: Run, data: bytes) -> Checkpoint:
    return Checkpoint(run.id, attempt_of(run).token, data)


def test_the_last_checkpoint_counts() -> None:
    state, run = running("a")
    for data in (b"1", b"2"):
        done(state, checkpoint(run, data))
    assert only_run(state).checkpoint == b"2"


def test_the_next_attempt_gets_the_checkpoint() -> None:
    state, run = running("a", "b")
    done(state, checkpoint(run, b"7"))
    done(state, ExpireSession(attempt_of(run).member, 1))
    retried = only_run(state)
    assert (attempt_of(retried).n, retried.checkpoint) == (2, b"7")


def test_a_superseded_attempt_cannot_save_a_checkpoint() -> None:
    state, run = running("a", "b")
    done(state, checkpoint(run, b"7"))
    done(state, ExpireSession(attempt_of(run).member, 1))
    assert refused(state, checkpoint(run, b"stale")) is Refusal.STALE_TOKEN
    done(state, checkpoint(only_run(state), b"8"))
    assert only_run(state).checkpoint == b"8"


def test_the_checkpoint_is_dropped_with_the_run() -> None:
    state, run = running("a")
    done(state, checkpoint(run, b"7"))
    done(state, finished(only_run(state)))
    assert run_row(state, run.id).checkpoint == b""
    assert refused(state, checkpoint(run, b"8")) is Refusal.STALE_TOKEN


def test_a_run_that_is_being_cancelled_can_still_save_a_checkpoint() -> None:
    state, run = running("a")
    done(state, CancelRun(run.id))
    done(state, checkpoint(run, b"7"))
    done(state, finished(only_run(state), AttemptState.CANCELLED))
    assert run_row(state, run.id).state.value == "cancelled"


def test_a_checkpoint_that_is_too_large_is_refused() -> None:
    state, run = running("a")
    done(state, checkpoint(run, b"x" * CHECKPOINT_BYTES_MAX))
    assert refused(state, checkpoint(run, b"x" * (CHECKPOINT_BYTES_MAX + 1))) is Refusal.LIMIT
    assert len(only_run(state).checkpoint) == CHECKPOINT_BYTES_MAX
