"""Retries: whether a run gets another attempt after a failure or a loss, when, and on which nodes.

A pause depends only on the run and the number of the attempt, so that all members compute the same pause.
"""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import blake2b

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.item_pauses import default_item_pause_ms
from peercron.core.limits import ATTEMPTS_MAX, ATTEMPTS_PER_ITEM, NO_RETRY
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.members import Member
from peercron.core.model.policies import Backoff, ExitCodes, Guarantee, Retry, RetryOn
from peercron.core.model.runs import Attempt, AttemptState, Run, RunState
from peercron.core.model.task_kinds import HttpTask
from peercron.core.queries.attempts.uncertain_attempts import unknown_attempts_end_ms, waits_for_workers
from peercron.core.reasons import coded

FAILURES = frozenset({AttemptState.FAILED, AttemptState.TIMED_OUT})
#: Limits of the pause after an attempt was lost. After a run's first loss there is no pause, so that failover is fast.
#: After the second loss, the pause is at most LOST_BASE_MS. Each further loss doubles this limit, up to LOST_CAP_MS.
LOST_BASE_MS = 1_000
LOST_CAP_MS = 60_000
#: A run can lose this many unstarted attempts without doubling its pause. Further losses double the pause, because the
#: node or the cluster probably has a lasting problem.
UNSTARTED_FREE = 6


def may_retry(run: Run, level: int) -> bool:
    """Return whether the job's `retry` allows the run another attempt after the last one failed."""
    assert run.definition is not None, "a run has a definition from its first attempt on"
    if run.cancel_requested or run.definition.guarantee is Guarantee.AT_MOST_ONCE or has_failed_for_good(run):
        return False
    asks = bool(asked_pause_ms(run)) and not only_delays(run, level)
    most = run.definition.retry.max or (ATTEMPTS_PER_ITEM - 1 if asks else 0)
    return failures(run) <= most and len(run.attempts) < ATTEMPTS_MAX


def asked_pause_ms(run: Run) -> int:
    """Return the pause that the last attempt has asked for, or USUAL_PAUSE. 0: it has asked for no retry."""
    asked_ms = run.attempts[-1].retry_after_ms if run.attempts else 0
    return 0 if asked_ms == NO_RETRY else asked_ms


def only_delays(run: Run, level: int) -> bool:
    """Return whether an asked pause is the `Retry-After` of a server, which adds no retry, and shortens no pause."""
    return run.definition is not None and isinstance(run.definition.task, HttpTask) and level in rules.HTTP_RETRY_AFTER


def has_failed_for_good(run: Run) -> bool:
    """Return whether the run ends with an exit code that its job calls not worth a retry, or with DoNotRetry.

    A run with shards does so if that holds for each shard that has not succeeded.
    """
    if run.definition is None:
        return False
    tries = [shard.attempts for shard in run.ended if shard.state is not RunState.SUCCEEDED] or [run.attempts]
    return all(each and _is_final(each[-1], run.definition.exit_codes) for each in tries)


def _is_final(attempt: Attempt, codes: ExitCodes) -> bool:
    if attempt.state is not AttemptState.FAILED:
        return False
    return attempt.retry_after_ms == NO_RETRY if attempt.retry_after_ms else codes.is_final(attempt.exit_code)


def failures(run: Run) -> int:
    return sum(attempt.state in FAILURES for attempt in run.attempts)


def prefer_by_policy(run: Run, candidates: Sequence[Member], definition: Definition | None = None) -> Sequence[Member]:
    """Return the candidates that the job's `retry.on` prefers for a retry after a failed attempt.

    Return all candidates if the run has not just failed, or if none of them is preferred. `definition`: that of the
    job, for the retry of a call, whose run has none before its first attempt.
    """
    definition = run.definition or definition
    failed_on = [*run.failed_on, *[attempt.member for attempt in run.attempts if attempt.state in FAILURES]]
    if definition is None or not failed_on or (run.attempts and run.attempts[-1].state not in FAILURES):
        return candidates
    match definition.retry.on:
        case RetryOn.OTHER_NODE:
            untried = [member for member in candidates if member.info.id not in failed_on]
            wanted = untried or [member for member in candidates if member.info.id != failed_on[-1]]
        case RetryOn.SAME_NODE:
            wanted = [member for member in candidates if member.info.id == failed_on[-1]]
        case RetryOn.ANY:
            return candidates
    return wanted or candidates


def pause_after_failure_ms(run: Run, level: int = rules.NEWEST) -> int:
    """Return the pause before the next attempt, after the last one failed."""
    assert run.definition is not None, "a run has a definition from its first attempt on"
    return pause_as_asked_ms(
        run, nth_pause_ms(run.definition.retry, failures(run), f"{run.id}\n{len(run.attempts)}"), level
    )


def pause_as_asked_ms(run: Run, usual_ms: int, level: int) -> int:
    """Return the pause after a failure: the usual one of the job, unless the last attempt has asked for another."""
    if (asked_ms := asked_pause_ms(run)) <= 0:
        return usual_ms
    return max(asked_ms, usual_ms) if only_delays(run, level) else asked_ms


def nth_pause_ms(retry: Retry, nth: int, seed: str) -> int:
    """Return the pause after the nth failure."""
    pause_ms = min(retry.cap_ms, _growing_ms(retry, nth))
    return jittered_pause(pause_ms, seed) if retry.jitter else pause_ms


def item_pause_ms(retry: Retry, deliveries: int) -> int:
    """Return how long a queue item waits after a run for it has failed. `deliveries`: how often it was delivered.

    If the job's `retry` has pauses of its own, they apply. Otherwise the default pauses do.

    >>> [item_pause_ms(Retry(), n) for n in (1, 4, 99)], item_pause_ms(Retry(base_ms=100), 3)
    ([5000, 900000, 900000], 400)
    """
    nth, usual = max(1, deliveries), Retry()
    if (retry.backoff, retry.base_ms, retry.cap_ms) == (usual.backoff, usual.base_ms, usual.cap_ms):
        return default_item_pause_ms(nth)
    return min(retry.cap_ms, _growing_ms(retry, nth))


def pause_after_loss_ms(run: Run, level: int) -> int:
    """Return the pause before the next attempt, after the last one was lost.

    A run can crash each node that it runs on, and the pause slows such a run down. An attempt that was lost before it
    started cannot have crashed its node, so the first UNSTARTED_FREE of these losses do not count.

    `level`: the cluster's feature level.
    """
    lost = [attempt for attempt in run.attempts if attempt.state is AttemptState.LOST]
    unstarted = sum(attempt.started_ms is None for attempt in lost) if level in rules.UNSTARTED_LOSSES else 0
    losses = len(lost) - min(unstarted, UNSTARTED_FREE)
    if unstarted > 1 and lost[-1].started_ms is None:
        losses = max(2, losses)  # without a pause, two nodes could pass the run back and forth very fast
    return pause_after_losses_ms(losses, f"{run.id}\n{len(run.attempts)}")


def pause_after_losses_ms(losses: int, seed: str) -> int:
    return jittered_pause(min(LOST_CAP_MS, LOST_BASE_MS << (losses - 2)), seed) if losses > 1 else 0


def node_awaited_until_ms(shard: Run, now_ms: int) -> int:
    """Return when the shard's current retry pause ends, or 0 if the shard is not waiting for its node.

    A shard whose attempt was lost waits for its node to come back. It waits one pause for each retry that it has left.
    At the end of each pause, the shard runs again if its node is back.
    """
    assert shard.definition is not None, "a shard has a definition from its creation on"
    last = shard.attempts[-1] if shard.attempts else None
    if last is None or last.state is not AttemptState.LOST or last.finished_ms is None:
        return 0
    retry, until_ms = shard.definition.retry, min(last.finished_ms, now_ms)
    # Count only started attempts: a node that is shutting down can be given one more attempt, which is lost unstarted.
    losses = sum(attempt.state is AttemptState.LOST and attempt.started_ms is not None for attempt in shard.attempts)
    for nth in range(max(1, losses), retry.max + 1):
        until_ms += min(retry.cap_ms, _growing_ms(retry, nth))
        if until_ms > now_ms:
            return until_ms
    return 0


def jittered_start_ms(job: Job, slot_ms: int) -> int:
    """Return the time of the slot plus a jitter delay, or 0 if the job has no jitter.

    The delay depends only on the job and the slot.
    """
    jitter_ms = job.definition.jitter_ms
    return slot_ms + hash_below(f"{job.uid}\n{slot_ms}", jitter_ms + 1) if jitter_ms else 0


def due_ms(state: ClusterState, run: Run) -> int:
    """Return when a run is due to start, with the jitter of its job."""
    job, since_ms = state.jobs.get(run.job_uid), _wanted_since_ms(run)
    return max(since_ms, jittered_start_ms(job, since_ms)) if job is not None else since_ms


def _wanted_since_ms(run: Run) -> int:
    """Return when the run became due: at its slot, or, for a later step of a flow, when the run was created."""
    return run.created_ms if run.flow and run.flow != run.id else run.slot_ms


def start_delay(state: ClusterState, job: Job, run: Run) -> str:
    """Return why the run must not start yet (a retry pause, jitter or a recovery), or "" if it may start."""
    if waits_for_workers(state, run.definition or job.definition):
        return coded("workers_awaited")
    if state.now_ms >= run.not_before_ms:
        return coded("old_attempts_awaited") if unknown_attempts_end_ms(state, job, run) else ""
    return run.reason if run.attempts else coded("jitter", run.not_before_ms - _wanted_since_ms(run))


def jittered_pause(pause_ms: int, seed: str) -> int:
    """Return 50% to 100% of `pause_ms`, so that runs that failed together retry at different times."""
    half_ms = pause_ms // 2
    return pause_ms - half_ms + hash_below(seed, half_ms + 1)


def hash_below(seed: str, below: int) -> int:
    """Return a number from 0 to `below` - 1. The number depends only on the seed, and all numbers are equally likely.

    `hash()` cannot be used, because its results differ between processes.
    """
    return int.from_bytes(blake2b(seed.encode("utf-8", "surrogatepass"), digest_size=8).digest(), "big") % below


def _growing_ms(retry: Retry, nth: int) -> int:
    match retry.backoff:
        case Backoff.FIXED:
            return retry.base_ms
        case Backoff.LINEAR:
            return retry.base_ms * nth
        case Backoff.EXPONENTIAL:
            return retry.base_ms << min(nth - 1, 63)  # an item of a queue can fail any number of times
