"""Applies the reports that nodes send about attempts, and retries a run after a failed or lost attempt."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.apply.alerts.pings import note_start
from peercron.core.apply.coordination.locks import free_locks_of_attempt
from peercron.core.apply.declaration import applies
from peercron.core.apply.flows.results import checked_end
from peercron.core.apply.pools.pool_queues import count_start
from peercron.core.apply.queues.queue_item_runs import return_item_of_run
from peercron.core.apply.runs.attempt_grants import record_step
from peercron.core.apply.runs.runs import advance, end, end_too_late, settle_shard, take_turn, use_room
from peercron.core.apply.runs.shards import with_attempts_of
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.runs import NEVER_STARTED, AttemptFinished, AttemptReady, AttemptStarted, Checkpoint, PinRun
from peercron.core.limits import (
    ATTEMPTS_MAX,
    CHECKPOINT_BYTES_MAX,
    DELAY_MS_MAX,
    ERROR_OUTPUT_BYTES_MAX,
    LOST_AFTER_MS_MAX,
    OUTPUT_TAIL_BYTES_MAX,
    REASON_LENGTH_MAX,
    RESULT_BYTES_MAX,
    USUAL_PAUSE,
)
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Guarantee, Mode
from peercron.core.model.runs import LIVE_ATTEMPT_STATES, Attempt, AttemptState, Run, RunState
from peercron.core.placement.failure_budget import is_over_budget
from peercron.core.placement.missing_job_classes import add_missing_class, class_missing_everywhere, target_of
from peercron.core.placement.shard_actions import at_barrier, does_work_of_slot, substitute_for
from peercron.core.queries.attempts import retries
from peercron.core.queries.attempts.retries import due_ms
from peercron.core.queries.flows.elements import element_fact, element_of
from peercron.core.queries.nodes.member_names_and_sessions import find_node
from peercron.core.queries.pools.capacity import count_as_started, release
from peercron.core.queries.queues.call_retries import call_of_run, waits_after_loss
from peercron.core.queries.queues.calls import keep_result_ms
from peercron.core.queries.runs.counted_shards import find_for_report
from peercron.core.queries.runs.lookups import find_run
from peercron.core.queries.runs.packed_runs import is_of, pack_run
from peercron.core.queries.slots.late_starts import why_too_late
from peercron.core.queries.slots.lost_time import MAY_HAVE_STARTED
from peercron.core.reasons import coded, free_text, shortened, stored
from peercron.core.row_copies import replace

#: Outcome of the last attempt -> outcome of the run. LOST and REFUSED are not included, because `_retry` and
#: `_try_other_node` decide what follows them.
OUTCOMES = {
    AttemptState.SUCCEEDED: RunState.SUCCEEDED,
    AttemptState.FAILED: RunState.FAILED,
    AttemptState.TIMED_OUT: RunState.TIMED_OUT,
    AttemptState.CANCELLED: RunState.CANCELLED,
}

#: States of a live attempt whose start was not reported yet.
UNSTARTED = frozenset({AttemptState.ASSIGNED, AttemptState.READY})

assert OUTCOMES.keys() | {AttemptState.LOST, AttemptState.REFUSED} | LIVE_ATTEMPT_STATES == set(AttemptState)


@applies(AttemptReady)
def attempt_ready(state: ClusterState, command: AttemptReady) -> Verdict:
    """Record that the attempt's process waits at the barrier of a parallel run."""
    run, attempt = live_attempt(state, command.run_id, command.token)
    if run is None or attempt is None:
        return stale_attempt(state, command.run_id, command.token)
    if attempt.state is AttemptState.ASSIGNED:
        count_as_started(state, run)
        state.touch_worker(attempt.member)
        ready = replace(attempt, state=AttemptState.READY)
        state.runs[run.id] = replace(run, attempts=(*run.attempts[:-1], ready))
        advance(state, run.job_uid)
        state.touch(run.job_uid)
        use_room(state, attempt.member)
    return Done(state.index, command.token)


@applies(AttemptStarted)
def attempt_started(state: ClusterState, command: AttemptStarted) -> Verdict:
    """Record the start of an attempt."""
    run, attempt = live_attempt(state, command.run_id, command.token)
    if run is None or attempt is None:
        return stale_attempt(state, command.run_id, command.token)
    if command.waits_for:
        if attempt.state is not AttemptState.STARTED:
            return refuse(state.index, Refusal.NOT_READY, "attempt_not_started", attempt.n, run.id)
        attempt = replace(attempt, waits_for=command.waits_for[:REASON_LENGTH_MAX])
        _store(state, replace(run, attempts=(*run.attempts[:-1], attempt)))
        state.touch(run.job_uid)
        return Done(state.index, command.token)
    if command.is_running or (run.definition is not None and run.definition.guarantee is not Guarantee.AT_MOST_ONCE):
        count_start(state, run)
    if attempt.state in UNSTARTED:
        if command.lost_after_ms:
            lost_after_ms = max(attempt.lost_after_ms, lost_after_in_range(command.lost_after_ms))
            attempt = replace(attempt, lost_after_ms=lost_after_ms)
        _start(state, run, attempt, command.started_ms)
        use_room(state, attempt.member)
    return Done(state.index, command.token)


def _start(state: ClusterState, run: Run, attempt: Attempt, started_ms: int) -> tuple[Run, Attempt]:
    """Record the start of the attempt. Returns the new rows of the run and the attempt."""
    count_as_started(state, run)
    note_start(state, run)
    started = replace(attempt, state=AttemptState.STARTED, started_ms=started_ms)
    run = state.runs[run.id] = replace(run, attempts=(*run.attempts[:-1], started))
    state.touch(run.job_uid)
    state.touch_worker(attempt.member)
    record_step(state, run, "started", attempt=started.n, token=started.token)
    if state.statistics is not None:
        state.statistics.started(run, started, due_ms(state, run))
    return run, started


@applies(AttemptFinished)
def attempt_finished(state: ClusterState, command: AttemptFinished) -> Verdict:
    """Record the outcome of an attempt, then end the run or retry it."""
    if command.outcome in LIVE_ATTEMPT_STATES:
        return refuse(state.index, Refusal.INVALID, "not_an_outcome", command.outcome.value)
    run, attempt = live_attempt(state, command.run_id, command.token)
    if run is None or attempt is None:
        note_late_result(state, command)
        return stale_attempt(state, command.run_id, command.token)
    reported, command = command.outcome, checked_end(state, run, command)
    if command.has_filled_disk:
        run = _pin(state, run, attempt)
    released = command.started_ms != NEVER_STARTED and _is_released(state, run, attempt)
    if command.started_ms == NEVER_STARTED:
        attempt = replace(attempt, started_ms=None)
    elif command.started_ms and attempt.state in UNSTARTED:
        run, attempt = _start(state, run, attempt, command.started_ms)
    # Shorten long texts instead of refusing the report: a refusal would leave the attempt live.
    reason = free_text(state.level, command.reason)[:REASON_LENGTH_MAX]
    if command.outcome is not reported:
        reason = stored(state.level, shortened(command.reason, REASON_LENGTH_MAX))
    run = _end_attempt(
        state,
        run,
        replace(
            attempt,
            state=command.outcome,
            finished_ms=command.finished_ms,
            exit_code=command.exit_code,
            reason=reason,
            output_tail=clipped(command.output_tail),
            error_output=clipped(command.error_output, ERROR_OUTPUT_BYTES_MAX),
            cpu_ms=command.cpu_ms,
            peak_bytes=command.peak_bytes,
            result=_result_for_flow(state, run, command),
            retry_after_ms=_retry_after_ms(command),
        ),
    )
    if state.lacking and command.outcome is AttemptState.SUCCEEDED and state.level in rules.CODE_VERSIONS:
        _forget_missing_class(state, run, attempt.member)
    if command.outcome is AttemptState.LOST:
        _retry(state, run, released=released)
    elif command.outcome is AttemptState.REFUSED:
        _try_other_node(state, run)
    elif command.outcome in retries.FAILURES and retries.may_retry(run, state.level) and not call_of_run(state, run):
        _queue_again(state, run, retries.pause_after_failure_ms(run, state.level))
    else:
        # A cancelled run keeps the reason of the cancel request. The node does not know that reason.
        asked = run.cancel_requested and command.outcome is AttemptState.CANCELLED
        if run.posted and command.outcome in retries.FAILURES:
            return_item_of_run(state, run, OUTCOMES[command.outcome], reason)
        else:
            end(
                state,
                run,
                OUTCOMES[command.outcome],
                run.reason if asked else reason,
                command.result,
                command.result_dropped,
            )
    # Without this first call, the job's next run would get the room before those that wait for it.
    if attempt.member in state.workers and not (state.pool_ranks and _ends_step(state, run)):
        use_room(state, attempt.member)
    advance(state, run.job_uid)
    use_room(state, attempt.member)
    return Done(state.index, command.token)


@applies(PinRun)
def pin_run(state: ClusterState, command: PinRun) -> Verdict:
    """Let no other node take the run. The attempt may be lost already, but no later one may exist."""
    run = state.runs.get(command.run_id)
    if run is None or not run.attempts or run.attempts[-1].token != command.token or run.attempts[-1].scheduler:
        return stale_attempt(state, command.run_id, command.token)
    state.touch_run(_pin(state, run, run.attempts[-1]))
    state.touch(run.job_uid)
    return Done(state.index, command.token)


def _pin(state: ClusterState, run: Run, attempt: Attempt) -> Run:
    if run.definition is not None and does_work_of_slot(run, run.definition):  # another shard would take over
        state.runs[run.parent] = replace(state.runs[run.parent], stays_on=attempt.member)
    pinned = state.runs[run.id] = replace(run, stays_on=attempt.member)
    return pinned


def _ends_step(state: ClusterState, shard: Run) -> bool:
    """Return whether `advance` will end the shard's run, whose followers must then get their ranks first."""
    run = state.runs.get(shard.parent)
    return run is not None and len(run.ended) == run.shards and run.job_key in state.followers


def _retry_after_ms(command: AttemptFinished) -> int:
    """Return the command's `retry_after_ms`, clamped to the allowed range, or 0 unless the attempt has failed.

    An invalid value is clamped, because refusing the command would leave the attempt live.
    """
    return max(USUAL_PAUSE, min(command.retry_after_ms, DELAY_MS_MAX)) if command.outcome is AttemptState.FAILED else 0


def _result_for_flow(state: ClusterState, run: Run, command: AttemptFinished) -> str:
    """Return the result that the attempt keeps for later steps. A call also reports other values, and exceptions."""
    if command.outcome is not AttemptState.SUCCEEDED and element_of(state, run) is not None:
        return ""  # a Python part reports its exception as a call does
    is_value = command.result.startswith("{") or (command.result != "null" and state.level in rules.STEP_VALUES)
    is_for_flow = bool(run.flow) and command.outcome is AttemptState.SUCCEEDED and is_value
    if len(command.result) > RESULT_BYTES_MAX or (not is_for_flow and keep_result_ms(state, run)):
        return ""
    return command.result


@applies(Checkpoint)
def checkpoint(state: ClusterState, command: Checkpoint) -> Verdict:
    """Save the progress of a run for its next attempt. Only the live attempt may do this."""
    run, attempt = live_attempt(state, command.run_id, command.token)
    if run is None or attempt is None:
        return stale_attempt(state, command.run_id, command.token)
    if len(command.data) > CHECKPOINT_BYTES_MAX:
        return refuse(state.index, Refusal.LIMIT, "checkpoint_too_large", len(command.data), CHECKPOINT_BYTES_MAX)
    # In mode contend with losers = skip, one node does the work of the whole slot. Keep the checkpoint in the parent
    # run, so that a node that takes over continues from there.
    assert run.definition is not None, "a run has a definition from its first attempt on"
    kept = state.runs[run.parent] if does_work_of_slot(run, run.definition) else run
    state.runs[kept.id] = replace(kept, checkpoint=command.data)
    return Done(state.index, command.token)


def lose_attempt(state: ClusterState, run: Run, reason: str) -> None:
    """End the live attempt of the run as lost. The run is retried if its policies allow it."""
    attempt = run.live_attempt
    assert attempt is not None, "only a live attempt can be lost"
    released = _is_released(state, run, attempt)
    _retry(state, end_as_lost(state, run, reason), released=released)
    advance(state, run.job_uid)


def end_as_lost(state: ClusterState, run: Run, reason: str) -> Run:
    """End the live attempt of the run as lost. The caller must end the returned run or queue it again."""
    kept = stored(state.level, reason)
    lost = replace(run.attempts[-1], state=AttemptState.LOST, finished_ms=state.now_ms, reason=kept)
    return _end_attempt(state, run, lost)


def lost_after_in_range(lost_after_ms: int) -> int:
    """Return the nearest allowed value. The node relies on what the state says, not on what it has asked for."""
    return max(0, min(lost_after_ms, LOST_AFTER_MS_MAX))


def clipped(output: str, bytes_max: int = OUTPUT_TAIL_BYTES_MAX) -> str:
    """Return the tail of a process's output: at most `bytes_max` bytes of whole UTF-8 characters."""
    if len(output) * 4 <= bytes_max:
        return output
    return output.encode("utf-8", "replace")[-bytes_max:].decode("utf-8", "ignore")


def live_attempt(state: ClusterState, run_id: str, token: int) -> tuple[Run | None, Attempt | None]:
    """Return (run, live attempt). The attempt is None unless a node has a live attempt with this token."""
    run = state.runs.get(run_id)
    attempt = run.live_attempt if run is not None else None
    return run, attempt if attempt is not None and attempt.token == token and not attempt.scheduler else None


def stale_attempt(state: ClusterState, run_id: str, token: int) -> Refused:
    return refuse(state.index, Refusal.STALE_TOKEN, "stale_attempt", token, run_id)


def note_late_result(state: ClusterState, command: AttemptFinished) -> None:
    """If the attempt was recorded as lost, note the result that its node has reported too late."""
    run = find_for_report(state, command.run_id)
    if run is None or command.outcome is AttemptState.LOST:
        return
    for at, attempt in enumerate(run.attempts):
        if attempt.token == command.token and attempt.state is AttemptState.LOST and not attempt.note:
            noted = replace(attempt, note=stored(state.level, coded("late_result", command.outcome.value)))
            _store(state, replace(run, attempts=(*run.attempts[:at], noted, *run.attempts[at + 1 :])))
            state.touch(run.job_uid)


def _store(state: ClusterState, run: Run) -> None:
    """Replace the stored run, whether it is live or ended."""
    if run.id in state.runs:
        state.runs[run.id] = run
    elif run.parent:
        parent = find_run(state, run.parent)
        assert parent is not None, "an ended shard is stored in its parent"
        _store(state, with_attempts_of(parent, run))
    else:
        ended, packed = state.ended_runs[run.job_uid], pack_run(run)
        state.ended_runs[run.job_uid] = tuple([packed if is_of(run.id, each) else each for each in ended])
        if run.id in state.unrepaired_runs.get(run.job_uid, ()):
            state.unrepaired_runs[run.job_uid][run.id] = packed


def _end_attempt(state: ClusterState, run: Run, ended: Attempt) -> Run:
    """End the live attempt and release what it holds. The caller must end the returned run or queue it again."""
    held = state.live_attempts[ended.member]
    del held[run.id]
    if not held:
        del state.live_attempts[ended.member]
    free_locks_of_attempt(state, run.id, ended.token, lost=ended.state is AttemptState.LOST)
    release(state, run, ended.member)
    state.shard_tokens.pop(ended.token, None)
    state.touch_worker(ended.member)
    if state.statistics is not None:
        state.statistics.ended(ended)
    if run.definition is not None and run.definition.pool:
        count_start(state, run)
        state.touch_pool(run.definition.pool)
    state.touch(run.job_uid)
    return replace(run, attempts=(*run.attempts[:-1], replace(ended, waits_for="") if ended.waits_for else ended))


def _is_released(state: ClusterState, run: Run, attempt: Attempt) -> bool:
    """Return whether the attempt has waited at a barrier that is open now.

    If so, the attempt's process may be running already, although the node has not reported the start.
    """
    return state.level in rules.SHARD_TAKEOVER and attempt.state is AttemptState.READY and not at_barrier(state, run)


def _retry(state: ClusterState, run: Run, *, released: bool) -> None:
    """After a lost attempt, end the run or queue it for another attempt.

    `released`: True if the attempt waited at a barrier that has opened. The attempt then counts as started, even if its
    node reported no start.
    """
    lost, definition = run.attempts[-1], run.definition
    assert definition is not None, "a run has a definition from its first attempt on"
    started = released or lost.started_ms is not None
    if run.cancel_requested:
        end(state, run, RunState.CANCELLED, run.reason)
    elif run.parent and (definition.mode is not Mode.PARALLEL or state.level not in rules.SHARD_TAKEOVER):
        end(state, run, RunState.LOST, lost.reason)  # the other shards go on without this one
    elif definition.guarantee is Guarantee.AT_MOST_ONCE and started:
        end(state, run, RunState.LOST, coded("lost_at_most_once", lost.reason))
    elif definition.guarantee is Guarantee.AT_MOST_ONCE and lost.assigned_ms < state.lost_through_ms:
        end(state, run, RunState.LOST, MAY_HAVE_STARTED)
    elif len(run.attempts) >= ATTEMPTS_MAX:
        end(state, run, RunState.LOST, coded("last_attempt", lost.reason, ATTEMPTS_MAX))
    elif waits_after_loss(state, run):
        end(state, run, RunState.LOST, lost.reason)
    elif why := why_too_late(state, state.jobs[run.job_uid], run, state.now_ms):
        end_too_late(state, run, why)
    elif run.is_pinned_shard:
        _queue_lost_shard(state, run)
    else:
        _queue_again(
            state, run, retries.pause_after_loss_ms(run, state.level) if state.level in rules.PAUSE_AFTER_LOSSES else 0
        )


def _queue_lost_shard(state: ClusterState, shard: Run) -> None:
    """Queue a lost shard of a parallel run for another attempt.

    If `substitute` names another node, the shard moves there. Otherwise the shard stays on its node. If that node is
    offline, the shard waits one retry pause for each retry that it has left. If the node is still offline after the
    last pause, `settle` ends the shard as lost.
    """
    pause_ms = retries.pause_after_loss_ms(shard, state.level)
    member = find_node(state, shard.member)
    if other := substitute_for(state, shard):
        shard = replace(shard, member=other)
    elif member is not None and not member.open:
        pause_ms = max(0, retries.node_awaited_until_ms(shard, state.now_ms) - state.now_ms)
    _queue_again(state, shard, pause_ms)


def _forget_missing_class(state: ClusterState, run: Run, node_id: str) -> None:
    """Remove the node's mark for the class of a run that has succeeded there."""
    target = target_of(run.definition) if run.definition is not None else ""
    if left := tuple([each for each in state.lacking.get(node_id, ()) if each != target]):
        state.lacking[node_id] = left
    else:
        state.lacking.pop(node_id, None)


def _try_other_node(state: ClusterState, run: Run) -> None:
    """After a node has refused the run, queue the run for another node at once, or end the run.

    A node refuses a run if it does not have the job class or the application that the run needs.
    """
    refused, definition = run.attempts[-1], run.definition
    assert definition is not None, "a run has a definition from its first attempt on"
    if target := target_of(definition):
        state.lacking[refused.member] = add_missing_class(state.lacking.get(refused.member, ()), target)
    if run.cancel_requested:
        end(state, run, RunState.CANCELLED, run.reason)
    elif run.is_pinned_shard:
        _move_refused_shard(state, run, definition)
    elif why := class_missing_everywhere(state, definition, run):
        end(state, run, RunState.FAILED, shortened(why, REASON_LENGTH_MAX))
    elif len(run.attempts) >= ATTEMPTS_MAX:
        end(state, run, RunState.FAILED, coded("last_attempt", refused.reason, ATTEMPTS_MAX))
    else:
        _queue_again(state, run, 0)


def _move_refused_shard(state: ClusterState, shard: Run, definition: Definition) -> None:
    """Move a refused shard to another node. If the shard cannot move, end it as lost."""
    other = ""
    if definition.mode is Mode.PARALLEL and len(shard.attempts) < ATTEMPTS_MAX:
        other = substitute_for(state, shard)
    if other:
        _queue_again(state, replace(shard, member=other), 0)
    else:
        end(state, shard, RunState.LOST, shard.attempts[-1].reason)


def _queue_again(state: ClusterState, run: Run, pause_ms: int) -> None:
    """Queue the run for its next attempt, which starts after this pause at the earliest."""
    last = run.attempts[-1]
    reason = last.reason
    if pause_ms:
        reason = coded("retry_pause", last.reason or last.state.value, last.n + 1, pause_ms)
    queued = replace(
        run,
        state=RunState.QUEUED,
        reason=stored(state.level, reason),
        not_before_ms=state.now_ms + pause_ms if pause_ms else 0,
    )
    state.runs[run.id] = queued
    ended = coded("labelled", last.state.value, reason)
    state.record_event(
        "run", "retrying", run.job_key, run=run.id, attempt=last.n, reason=ended, **element_fact(state, run)
    )
    if state.statistics is not None:
        state.statistics.retried(last)
    # A lost or refused shard is started by `advance` once it is due. All callers call `advance` after this function.
    if run.parent in state.shard_counts:
        settle_shard(state, queued)
    elif not run.parent or (last.state in retries.FAILURES and not is_over_budget(state, state.runs[run.parent])):
        take_turn(state, state.jobs[run.job_uid], queued)
