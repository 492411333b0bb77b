"""Attempts that outlive their session: how their `lost_after` grows, and how they are adopted or lost."""

from __future__ import annotations

from collections.abc import Iterable

from peercron.core import rules
from peercron.core.apply.declaration import applies
from peercron.core.apply.members.raft_configuration import forget_if_removed
from peercron.core.apply.runs.attempt_grants import record_step
from peercron.core.apply.runs.attempts import live_attempt, lose_attempt, lost_after_in_range, stale_attempt
from peercron.core.apply.runs.runs import use_room
from peercron.core.apply.workers.rows import forget_if_gone
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.members import ConfirmDown
from peercron.core.commands.runs import ExpireAttempt, ExtendAttempt
from peercron.core.model.jobs import Definition
from peercron.core.model.members import Member, MemberInfo
from peercron.core.model.policies import Guarantee, Mode
from peercron.core.model.runs import Attempt, AttemptState, Run
from peercron.core.placement.shard_actions import at_barrier, live_shards, needed_at_barrier, substitute_for
from peercron.core.queries.attempts.uncertain_attempts import (
    disconnected_on,
    is_disconnected,
    is_of_old_cluster,
    is_only_member,
)
from peercron.core.queries.nodes.member_names_and_sessions import find_node, name_of, node_of
from peercron.core.reasons import coded
from peercron.core.reconciler.lost_after import lost_after_range
from peercron.core.row_copies import replace


@applies(ExtendAttempt)
def extend_attempt(state: ClusterState, command: ExtendAttempt) -> Verdict:
    """Raise the `lost_after` of a started attempt. Returns the value that the attempt has now."""
    run, attempt = live_attempt(state, command.run_id, command.token)
    if run is None or attempt is None:
        return stale_attempt(state, command.run_id, command.token)
    if is_disconnected(state, attempt):  # the leader already counts with the old value
        name = name_of(state, attempt.member)
        return refuse(state.index, Refusal.STALE_SESSION, "session_not_open", attempt.session, name)
    if attempt.state is not AttemptState.STARTED:
        return refuse(state.index, Refusal.NOT_READY, "attempt_not_started", attempt.n, run.id)
    lost_after_ms = max(attempt.lost_after_ms, lost_after_in_range(command.lost_after_ms))
    _store(state, run, replace(attempt, lost_after_ms=lost_after_ms))
    return Done(state.index, lost_after_ms)


@applies(ExpireAttempt)
def expire_attempt(state: ClusterState, command: ExpireAttempt) -> Verdict:
    """Lose an attempt that is still disconnected from the same session."""
    run, attempt = live_attempt(state, command.run_id, command.token)
    if run is None or attempt is None:
        return stale_attempt(state, command.run_id, command.token)
    if not _is_disconnected_from(state, attempt, command.session):
        return refuse(state.index, Refusal.STALE_PLAN, "attempt_not_disconnected", attempt.n, run.id, command.session)
    lose_attempt(state, run, coded("lost_after_over", name_of(state, attempt.member), attempt.lost_after_ms))
    _after_losses(state, attempt.member)
    return Done(state.index, command.token)


@applies(ConfirmDown)
def confirm_down(state: ClusterState, command: ConfirmDown) -> Verdict:
    """Lose the disconnected attempts of a member at once. Returns their number."""
    member = find_node(state, command.member)
    if member is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_member", command.member)
    disconnected = disconnected_on(state, command.member)
    if member.open and not disconnected:
        return refuse(state.index, Refusal.CONFLICT, "member_not_down", member.info.name)
    for run, _ in disconnected:
        lose_attempt(state, state.runs[run.id], coded("confirmed_down", member.info.name))
    _after_losses(state, command.member)
    return Done(state.index, len(disconnected))


def adopt(state: ClusterState, member: Member, held: Iterable[tuple[str, int]]) -> None:
    """Move attempts to the member's new session. Entries of `held` that are no live attempts of it are ignored."""
    for run_id, token in held:
        run, attempt = live_attempt(state, run_id, token)
        if run is None or attempt is None or attempt.member != member.info.id or attempt.session == member.session:
            continue
        if _must_prepare_again(state, run):
            continue
        _store(state, run, replace(attempt, session=member.session))
        _record(state, "adopted", run, attempt)


def lose_or_disconnect(state: ClusterState, ended: Member, reason: str, *, successor: MemberInfo | None) -> None:
    """Lose the attempts of an ended session that are certainly dead. The others stay live, and are disconnected.

    `ended`: the member as it was before the command. `successor`: the node that has replaced the session, after it has
    adopted all that it holds. None: the session has expired.
    """
    are_dead = successor is not None and is_same_host(ended.info, successor)
    # If the only member has not adopted an attempt, the attempt counts as dead, even if the member is in a new
    # container. A clone of that member cannot have sent the command, because the clone would be a cluster of its own.
    is_alone = successor is not None and state.level in rules.PATIENCE and is_only_member(state, successor.id)
    for listed, attempt in disconnected_on(state, ended.info.id):
        if not _is_of(ended, attempt):
            continue
        run = state.runs[listed.id]  # the loss of another shard may have changed the row
        if is_of_old_cluster(state, attempt):
            lost_after_ms = possible_lost_after_ms(state, run)
        elif is_alone or (successor is not None and _must_prepare_again(state, run)):
            lost_after_ms = 0
        else:
            lost_after_ms = attempt.lost_after_ms if _is_worth_a_wait(state, run) else 0
        if are_dead or not lost_after_ms:
            lose_attempt(state, run, reason)
        elif ended.open:
            if lost_after_ms != attempt.lost_after_ms:
                _store(state, run, replace(attempt, lost_after_ms=lost_after_ms))
            _record(state, "disconnected", run, attempt, lost_after_ms=lost_after_ms)
            state.touch(run.job_uid)


def possible_lost_after_ms(state: ClusterState, run: Run) -> int:
    """Return the `lost_after` that the run's live attempt may have got by now, in writes that this cluster lacks."""
    attempt, restarts = run.attempts[-1], state.level in rules.UNKNOWN_RESTARTS
    wanted_ms = lost_after_range(state, run).wanted_ms(state.now_ms - attempt.assigned_ms, restarts=restarts)
    return max(attempt.lost_after_ms, wanted_ms)


def _is_worth_a_wait(state: ClusterState, run: Run) -> bool:
    """Return whether to wait for a disconnected attempt. False: the attempt cannot have started, so lose it at once.

    An attempt with at_most_once starts only after the log has its start, and a shard at a barrier only after its
    release. The cluster still waits for two kinds of unstarted shards: a shard that is pinned to its node, because no
    other node would do its work, and a shard at a barrier if the quorum cannot be reached without it.
    """
    attempt, definition = run.attempts[-1], run.definition
    if attempt.state is AttemptState.STARTED or definition is None:
        return True
    if at_barrier(state, run):
        return _is_needed_at_barrier(state, run, definition)
    stays = run.is_pinned_shard and definition.mode is Mode.PARALLEL
    return stays or definition.guarantee is not Guarantee.AT_MOST_ONCE or attempt.state is not AttemptState.ASSIGNED


def _is_needed_at_barrier(state: ClusterState, shard: Run, definition: Definition) -> bool:
    """Return whether the loss of this shard would leave too few for the quorum."""
    parent = state.runs[shard.parent]
    others = [each for each in live_shards(state, parent) if each.id != shard.id]
    is_short = len(others) < needed_at_barrier(parent, definition)
    return is_short and not shard.cancel_requested and not substitute_for(state, shard)


def _must_prepare_again(state: ClusterState, run: Run) -> bool:
    """Return whether the live attempt surely waits at a barrier. A command that waits there dies with the lease.

    The barrier of an old cluster may have opened in lost writes, so its attempts may run.
    """
    attempt = run.attempts[-1]
    if state.level not in rules.PATIENCE or attempt.started_ms is not None or is_of_old_cluster(state, attempt):
        return False
    return at_barrier(state, run)


def _is_of(member: Member, attempt: Attempt) -> bool:
    """Return whether the attempt belongs to the member's last session. An older one may have run on another host."""
    return attempt.session == member.session


def is_same_host(old: MemberInfo, new: MemberInfo) -> bool:
    """Return whether both sessions are of one host. If not, the new one may be a clone whose original still runs."""
    return bool((old.place and old.place == new.place) or (old.machine and old.machine == new.machine))


def _is_disconnected_from(state: ClusterState, attempt: Attempt, session: int) -> bool:
    return attempt.session == session and is_disconnected(state, attempt)


def _after_losses(state: ClusterState, member_id: str) -> None:
    if node_of(state, member_id).open:
        use_room(state, member_id)
    (forget_if_gone if member_id in state.workers else forget_if_removed)(state, member_id)


def _store(state: ClusterState, run: Run, attempt: Attempt) -> None:
    state.runs[run.id] = replace(run, attempts=(*run.attempts[:-1], attempt))
    state.touch(run.job_uid)
    state.touch_worker(attempt.member)


def _record(state: ClusterState, what: str, run: Run, attempt: Attempt, **facts: int) -> None:
    node = name_of(state, attempt.member)
    record_step(state, run, what, node=node, attempt=attempt.n, token=attempt.token, **facts)
