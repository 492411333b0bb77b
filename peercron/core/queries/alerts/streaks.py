"""Reads how a job has fared lately: its last success, its newest slot, and whether it is flapping."""

from __future__ import annotations

from itertools import pairwise
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import JOBS_MAX, LEDGER_KEPT
from peercron.core.model.alerts import FAILURE, TOO_SLOW, OpenAlert, ProblemKind, Streak, problem_id
from peercron.core.model.jobs import Job
from peercron.core.model.runs import RunState
from peercron.core.queries.runs.packed_runs import decided_ms_of, has_outcome, outcome_and_times, slot_ms_of
from peercron.core.queries.slots.rewinds import is_of_false_future

#: A job is flapping if its last FLAPPING_WINDOW outcomes have FLAPPING_CHANGES changes between success and failure.
FLAPPING_WINDOW: Final = 10
FLAPPING_CHANGES: Final = 5
#: It is stable again after this many equal outcomes in a row.
STABLE_OUTCOMES: Final = 5
assert STABLE_OUTCOMES <= FLAPPING_WINDOW
#: A ledger with fewer entries has dropped none.
_ENTRIES_KEPT_MIN: Final = LEDGER_KEPT // JOBS_MAX


def problem_of(state: ClusterState, kind: ProblemKind, subject: str) -> OpenAlert | None:
    """Return the open problem of this kind, or None."""
    return state.problems.get(problem_id(kind, subject))


def streak_of(state: ClusterState, job: Job) -> Streak:
    """Return the job's streak. If the job has no such row, make one from its ledger and its ended runs."""
    known = state.streaks.get(job.uid)
    if known is not None:
        return known
    slots = map(slot_ms_of, state.ended_runs.get(job.uid, ()))
    slot_ms = max([each for each in slots if not is_of_false_future(state, each)], default=0)
    return Streak(success_ms=last_success_ms(state, job), slot_ms=slot_ms)


def last_success_ms(state: ClusterState, job: Job) -> int:
    """Return when the job last succeeded, or 0 if it never did.

    Below feature level 4 the state may have dropped that success. Then return the earliest time after which the job
    has certainly not succeeded.
    """
    if (known := state.streaks.get(job.uid)) is not None:
        return known.success_ms
    entries = state.ledger.get(job.uid, ())
    success = next((packed for packed in reversed(entries) if has_outcome(packed, RunState.SUCCEEDED)), None)
    if success is not None:
        return decided_ms_of(success)
    if len(entries) < _ENTRIES_KEPT_MIN:
        return 0
    oldest_ms = 0
    for packed in reversed(state.ended_runs.get(job.uid, ())):  # skipped slots push out ledger entries, but no runs
        outcome, _, oldest_ms = outcome_and_times(packed)
        if outcome is RunState.SUCCEEDED:
            return oldest_ms
    failing = problem_of(state, ProblemKind.FAILED, job.key)
    return min(decided_ms_of(entries[0]), oldest_ms, failing.since_ms if failing is not None else oldest_ms)


def resumed_ms(state: ClusterState, job: Job) -> int:
    """Return when the last pause of the job or the cluster ended, or 0 if there was none."""
    return max(state.paused_through_ms, state.cursors[job.uid].paused_through_ms)


def is_flapping(outcomes: str) -> bool:
    """Return whether these outcomes change often enough to be flapping. A success is assumed before them.

    >>> is_flapping("x.x.x"), is_flapping("xx..xx")
    (True, False)
    """
    outcomes = outcomes.replace(TOO_SLOW, FAILURE)
    changes = sum(before != after for before, after in pairwise("." + outcomes))
    return outcomes.endswith(FAILURE) and changes >= FLAPPING_CHANGES
