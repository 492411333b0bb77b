"""Apply commands to a `ClusterState`.

A refused command has no effect, except in two cases:
- If a node reports the result of an attempt that already counts as lost, the result is still noted on the attempt.
- If a bug stops a command halfway, the changes made until then remain.

The outcome depends only on the state, the command and `now_ms`.

If a command assigns an attempt, grants a lock or delivers a queue item, the command's index becomes the fencing
token. Tokens must be unique, so a command can make only one such grant. Only a PlaceRun of several shards makes more:
it takes one index for each.
"""

from __future__ import annotations

from functools import partial

# These modules have the functions of the commands. Importing them fills APPLY.
import peercron.core.apply.administration.audit
import peercron.core.apply.administration.namespace_purges
import peercron.core.apply.administration.namespaces
import peercron.core.apply.administration.secrets
import peercron.core.apply.administration.tokens
import peercron.core.apply.alerts.channels
import peercron.core.apply.alerts.pings
import peercron.core.apply.alerts.problems
import peercron.core.apply.alerts.reports
import peercron.core.apply.application_jobs.claims
import peercron.core.apply.application_jobs.declarations
import peercron.core.apply.coordination.leases
import peercron.core.apply.coordination.locks
import peercron.core.apply.coordination.shared_state
import peercron.core.apply.flows.dismissal
import peercron.core.apply.flows.joins
import peercron.core.apply.flows.retry_and_cancel
import peercron.core.apply.jobs.job_file_uploads
import peercron.core.apply.jobs.jobs
import peercron.core.apply.jobs.signature_defaults
import peercron.core.apply.members.code_versions
import peercron.core.apply.members.health_results
import peercron.core.apply.members.member_sessions
import peercron.core.apply.members.members
import peercron.core.apply.modes.contend
import peercron.core.apply.modes.slice_mode
import peercron.core.apply.pools.pools
import peercron.core.apply.queues.message_queues
import peercron.core.apply.queues.queue_deliveries
import peercron.core.apply.queues.queue_item_runs
import peercron.core.apply.queues.waiting_items
import peercron.core.apply.restores.awaited_workers
import peercron.core.apply.restores.merged_histories
import peercron.core.apply.restores.snapshot_restore
import peercron.core.apply.rewinds.rewind_time
import peercron.core.apply.runs.attempts
import peercron.core.apply.runs.disconnected_attempts
import peercron.core.apply.runs.placement_history
import peercron.core.apply.runs.placements
import peercron.core.apply.runs.runs
import peercron.core.apply.slots.backfill
import peercron.core.apply.slots.backfill_reviews
import peercron.core.apply.slots.calendars
import peercron.core.apply.slots.cluster_pause
import peercron.core.apply.slots.due_slots
import peercron.core.apply.triggers.events
import peercron.core.apply.triggers.incoming_payloads
import peercron.core.apply.workers.sessions  # noqa: F401
from peercron.core import feature_level as levels
from peercron.core.apply.administration.audit import apply_for
from peercron.core.apply.declaration import APPLY
from peercron.core.apply.flows.downstream_jobs import notify_followers
from peercron.core.apply.idempotency import answer_once
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands import COMMANDS, Command, Proposal
from peercron.core.commands.members import OpenSession
from peercron.core.feature_level import level_of, objection
from peercron.core.limits import RESULTS_PER_SESSION_MAX
from peercron.core.queries.attempts.uncertain_attempts import NOT_YET
from peercron.core.reasons import stored
from peercron.core.row_copies import replace

__all__ = ["apply", "apply_proposal"]


def apply(state: ClusterState, command: Command, now_ms: int) -> Verdict:
    """Apply one command to the state. `now_ms`: the leader's time, in UTC.

    An exception in the command's function becomes a refusal (internal), and `state.internal_error` keeps the exception.
    Only MemoryError is re-raised, because it can happen on one member alone. If that member refused the command, its
    state would differ from that of the other members.

    >>> from peercron.core.commands.shared_state import PutKey
    >>> apply(ClusterState(), PutKey("default", "stock", b"10"), now_ms=1_000)
    Done(index=1, value=1)
    """
    state.index += 1
    if now_ms > state.now_ms:
        state.now_ms = now_ms
    if state.took_over_ms == NOT_YET:
        state.took_over_ms = state.now_ms
    level = state.level  # the command that raises the feature level is itself applied at the old level
    try:
        if level < levels.LEVEL and level_of(command) > level:
            return in_level(Refused(state.index, Refusal.UNSUPPORTED, objection(state, command)), level)
        verdict = APPLY[type(command)](state, command)
        if state.ended or state.rewired or state.steps_at_risk:
            notify_followers(state)
    except MemoryError:
        raise
    except Exception as error:  # noqa: BLE001 apply must not raise: an exception would stop every member for good
        # Some rows may have changed. Drop the indexes, so that they are built from the rows again.
        state.job_order = state.namespace_jobs = state.occupied = state.client_waiters = state.worker_index = None
        state.key_orders.clear()
        state.queue_indexes.clear()
        state.pool_indexes.clear()
        state.ended.clear()
        state.rewired.clear()
        state.steps_at_risk.clear()
        state.flow_graph = state.call_result_index = None
        state.internal_error = error
        return Refused(state.index, Refusal.INTERNAL, type(error).__name__)
    return in_level(verdict, level)


def in_level(verdict: Verdict, level: int) -> Verdict:
    """If the verdict is a refusal, convert its reason to the form used at this feature level: a code or a sentence."""
    if type(verdict) is Refused:
        return replace(verdict, detail=stored(level, verdict.detail))
    return verdict


def apply_proposal(state: ClusterState, proposal: Proposal, now_ms: int) -> Verdict:
    """Apply a command that a member has sent, and store and return the result.

    If the same proposal arrives again, return the stored result without applying the command again.
    """
    if type(proposal.command) is OpenSession:
        return _open_session(state, proposal, proposal.command, now_ms)
    member = state.members.get(proposal.member)
    if member is None or member.session != proposal.session:
        return in_level(_stale_session(state, proposal), state.level)
    results = state.results.get(proposal.member)
    answered = results.get(proposal.seq) if results is not None else None
    if answered is not None:
        return answered
    if not member.open or proposal.seq < state.floors[proposal.member]:
        return in_level(_stale_session(state, proposal), state.level)
    if results is None:
        results = state.results[proposal.member] = {}
    _raise_floor(state, proposal, results)
    if len(results) >= RESULTS_PER_SESSION_MAX:
        return in_level(_too_many_answers(state), state.level)
    command = proposal.command
    change = partial(apply, state, command, now_ms)
    if proposal.once is not None:
        change = partial(answer_once, state, proposal.once, command, change)
    verdict = apply_for(state, proposal.by, command, change)
    results[proposal.seq] = verdict = in_level(verdict, state.level)  # `answer_once` has refusals of its own
    return verdict


def _open_session(state: ClusterState, proposal: Proposal, command: OpenSession, now_ms: int) -> Verdict:
    """Apply the command that opens a session. After a success, a retry of this command gets the same result."""
    if (command.info.id, command.session) != (proposal.member, proposal.session):
        return in_level(refuse(state.index, Refusal.INVALID, "own_session_only"), state.level)
    member = state.members.get(proposal.member)
    if member is not None and member.session == proposal.session:
        results = state.results.get(proposal.member, {})
        if proposal.seq in results:
            return results[proposal.seq]
        if len(results) >= RESULTS_PER_SESSION_MAX:
            return in_level(_too_many_answers(state), state.level)
    verdict = apply(state, command, now_ms)
    if type(verdict) is Done:
        results = state.results.setdefault(proposal.member, {})
        results[proposal.seq] = verdict
        _raise_floor(state, proposal, results)
    return verdict


def _raise_floor(state: ClusterState, proposal: Proposal, results: dict[int, Verdict]) -> None:
    """Drop the results that the sender no longer needs: those with a sequence number below `proposal.floor`.

    The gap between the old and the new floor can be huge. So the function loops over that gap or over the stored
    results, whichever is shorter.
    """
    old, new = state.floors[proposal.member], min(proposal.floor, proposal.seq)
    if new <= old:
        return
    state.floors[proposal.member] = new
    forgotten = range(old, new) if new - old <= len(results) else [seq for seq in results if seq < new]
    for seq in forgotten:
        results.pop(seq, None)


def _too_many_answers(state: ClusterState) -> Refused:
    return refuse(state.index, Refusal.LIMIT, "too_many_results", RESULTS_PER_SESSION_MAX)


def _stale_session(state: ClusterState, proposal: Proposal) -> Refused:
    return refuse(state.index, Refusal.STALE_SESSION, "stale_proposal", proposal.seq, proposal.session, proposal.member)


assert APPLY.keys() == set(COMMANDS), f"no function applies {set(COMMANDS) - APPLY.keys()}: see `applies`"
