"""Sentences about disconnected attempts: where they may still run, when they move, and which runs wait for them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime

from peercron.access.sight import sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import INSTANT_MS_MAX
from peercron.core.model.policies import Guarantee
from peercron.core.model.runs import Attempt, Run, RunState
from peercron.core.placement.shard_actions import live_shards
from peercron.core.queries.attempts.uncertain_attempts import disconnected_on, is_disconnected, moves_at_ms
from peercron.core.queries.locks import lock_of
from peercron.core.queries.nodes.member_names_and_sessions import node_of
from peercron.core.reasons import code_of
from peercron.units import counted, span
from peercron.views.problems.repairs import ConfirmDown
from peercron.views.runs.waiting_runs import wait_of

#: The leader waits this many percent longer than an attempt's `lost_after`, because clocks differ in speed.
CLOCK_RATE_PERCENT = 2
#: `earliest_move_ms` leaves out the lease. An attempt that is still there this long after it is late for another cause.
OVERDUE_MS = 10_000
WORKERS_AWAITED = "after the recovery or restore, jobs with workers, a lock or a pool wait for the workers to return"


def earliest_move_ms(state: ClusterState, attempt: Attempt) -> int:
    """Return the instant before which the leader does not lose a disconnected attempt by itself."""
    return min(moves_at_ms(state, attempt) + attempt.lost_after_ms * CLOCK_RATE_PERCENT // 100, INSTANT_MS_MAX)


def when_it_moves(state: ClusterState, attempt: Attempt, now_ms: int | None = None) -> str:
    """Return when a disconnected attempt moves: as a distance from `now_ms`, or without it as a time in UTC."""
    at_ms = earliest_move_ms(state, attempt)
    if now_ms is None:
        return f"at {datetime.fromtimestamp(at_ms // 1000, UTC):%Y-%m-%d %H:%M:%S} UTC at the earliest"
    if now_ms - at_ms > OVERDUE_MS:
        return f"about {span(attempt.lost_after_ms)} after the last election"
    return f"in about {span(at_ms - now_ms)}" if at_ms - now_ms >= 1_000 else "in a few seconds"


def disconnection(state: ClusterState, run: Run, now_ms: int | None = None) -> str:
    """Return a sentence on the disconnected attempt that the run has or waits for, or "" if there is none."""
    is_queued = run.state is RunState.QUEUED
    found = _first_disconnected(state, _awaited(state, run) if is_queued else _with_shards(state, run))
    if found is None:
        return ""
    if not sight_of(state).key(found.job_key):
        return "it waits for a run of another namespace, whose host is unreachable"
    attempt = found.attempts[-1]
    which = f"attempt {attempt.n}" if found is run else f"attempt {attempt.n} of run {found.id}"
    when = when_it_moves(state, attempt, now_ms)
    if found.cancel_requested:
        fate = f"the cancel takes effect when the node returns, or else {when}"
    elif found.definition is not None and found.definition.guarantee is Guarantee.AT_MOST_ONCE:
        fate = f"counts as lost {when}"
    else:
        fate = f"moves {when}"
    member = attempt.member
    return f"{_cause(state, member)}: {which} may still run there, and {fate}; {confirm_down_advice(state, member)}"


def visible_disconnected(state: ClusterState, member_id: str) -> list[tuple[Run, Attempt]]:
    """Return those disconnected attempts of a member or a worker that the reader sees."""
    sees = sight_of(state).key
    return [(run, attempt) for run, attempt in disconnected_on(state, member_id) if sees(run.job_key)]


def member_disconnection(state: ClusterState, member_id: str, now_ms: int | None = None) -> str:
    """Return a sentence on all disconnected attempts of the member, or "" if it has none."""
    attempts = [attempt for _, attempt in visible_disconnected(state, member_id)]
    if not attempts:
        return ""
    when = when_it_moves(state, min(attempts, key=lambda attempt: attempt.lost_after_ms), now_ms)
    fate = f"and moves {when}" if len(attempts) == 1 else f"and the first moves {when}"
    return f"{_cause(state, member_id)}: {counted(len(attempts), 'disconnected attempt')} may still run there, {fate}"


def member_notes(state: ClusterState) -> Iterator[str]:
    """Yield a sentence with advice for each member that has disconnected attempts."""
    for member_id in state.live_attempts:
        if member_id in state.members and (what := member_disconnection(state, member_id)):
            yield f"{what}; {confirm_down_advice(state, member_id)}"


def confirm_down_advice(state: ClusterState, member_id: str) -> str:
    member = node_of(state, member_id)
    host = "that host" if member.open else member.info.name
    who = "" if sight_of(state).is_whole else "ask an administrator to "
    return f"if {host} is off, {who}run `{ConfirmDown.of(state, member_id).command}`"


def _cause(state: ClusterState, member_id: str) -> str:
    member = node_of(state, member_id)
    return (
        f"the earlier host of {member.info.name} is unreachable"
        if member.open
        else f"{member.info.name} is unreachable"
    )


def _with_shards(state: ClusterState, run: Run) -> Iterable[Run]:
    return (run,) if run.parent else (run, *live_shards(state, run))


def _first_disconnected(state: ClusterState, runs: Iterable[Run]) -> Run | None:
    return next((run for run in runs if run.live_attempt and is_disconnected(state, run.live_attempt)), None)


def _awaited(state: ClusterState, run: Run) -> Iterator[Run]:
    """Yield the runs whose end a queued run waits for: holders of its lock or its pool, or earlier runs of its job."""
    job = state.jobs.get(run.job_uid)
    if job is None:
        return
    # For a pool, the stored reason may be stale: the obstacle alternates between the pool's size and its rate.
    wait = wait_of(state, run) if job.definition.pool else None
    code = code_of(run.reason) if wait is None else wait.code
    ids: Iterable[str] = ()
    if code in ("lock_held", "lock_queue"):
        ids = (grant.claim.run_id for grant in state.lock_grants.get(lock_of(state, job, run), {}).values())
    elif code == "pool_full":
        busy = sight_of(state).state.live_attempts
        offline = (member_id for member_id in busy if not node_of(state, member_id).open)
        held = (state.runs[run_id] for member_id in offline for run_id in state.live_attempts.get(member_id, ()))
        ids = (other.id for other in held if other.definition and other.definition.pool == job.definition.pool)
    elif code == "pool_rate":  # an attempt counts against the rate until its start is recorded
        ids = state.pool_grants.get(job.definition.pool, ())
    elif code in ("waits_for_run", "job_full"):
        ids = state.live_runs.get(job.uid, ())
    for run_id in ids:
        if (other := state.runs.get(run_id)) is not None:
            yield from _with_shards(state, other)
