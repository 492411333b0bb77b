"""Repeated runs: those whose work began more than once, because an attempt was lost.

A retry after a failure is no such repeat, because the job has asked for it.
"""

from __future__ import annotations

from collections.abc import Sequence

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Guarantee, Losers, Mode
from peercron.core.model.runs import Attempt, AttemptState, Run
from peercron.core.queries.jobs.revisions import find_revision
from peercron.core.reasons.outcomes import outcome_code


def is_repeated(state: ClusterState, run: Run) -> bool | None:
    """Return whether the work of a run, or of one of its ended shards, began again after a loss. None: unknown."""
    if len(run.attempts) < 2 and not run.shards:
        return False
    definition = _definition_of(state, run)
    series = [attempts_at_same_work(state, run, definition), *[shard.attempts for shard in run.ended]]
    whole = state.runs.get(run.parent, run)
    answers = [_began_again(attempts, whole, definition) for attempts in series if len(attempts) > 1]
    return True if True in answers else None if None in answers else False


def attempts_at_same_work(state: ClusterState, run: Run, definition: Definition | None) -> tuple[Attempt, ...]:
    """Return the attempts of a run or a shard, after those of the contenders whose work it has taken over."""
    if definition is None or definition.mode is not Mode.CONTEND or definition.losers is not Losers.SKIP:
        return run.attempts
    parent = state.runs.get(run.parent)
    return run.tries if parent is None else (*parent.tries, *run.attempts)


def has_begun(attempt: Attempt, whole: Run, definition: Definition | None) -> bool | None:
    """Return whether an attempt has begun its work. None: unknown, because it was lost before any report.

    `whole`: the attempt's run, or the parent of its shard.
    """
    if attempt.state is AttemptState.REFUSED:
        return False
    if attempt.started_ms is not None or attempt.state is AttemptState.SUCCEEDED:
        return True
    if attempt.state is not AttemptState.LOST or outcome_code(attempt.state, attempt.reason) == "not_started":
        return False
    # With at_most_once, a node starts the process only after the log has the start.
    is_logged_first = definition is not None and definition.guarantee is Guarantee.AT_MOST_ONCE
    return False if is_logged_first or _was_held(attempt, whole) else None


def _was_held(lost: Attempt, whole: Run) -> bool:
    """Return whether the attempt was lost before the barrier of its run opened."""
    return bool(whole.barrier_by_ms) and (not whole.opened_ms or (lost.finished_ms or 0) < whole.opened_ms)


def _began_again(attempts: Sequence[Attempt], whole: Run, definition: Definition | None) -> bool | None:
    begun = [has_begun(attempt, whole, definition) for attempt in attempts]
    losses = [at for at, attempt in enumerate(attempts) if attempt.state is AttemptState.LOST]
    pairs = [(begun[at], later) for at in losses for later in begun[at + 1 :]]
    return True if (True, True) in pairs else None if any(False not in pair for pair in pairs) else False


def _definition_of(state: ClusterState, run: Run) -> Definition | None:
    """Return the definition with which the run began, or else the job's present one. None: the job is gone."""
    job = state.jobs.get(run.job_uid)
    if run.definition is not None or job is None:
        return run.definition
    return (find_revision(state, job, run.revision_number) or job).definition
