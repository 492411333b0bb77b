"""The nodes of a snapshot that is restored into another cluster. Their hosts may still run attempts.

The workers keep their keys, so they can return. Then each attempt is adopted, lost or ended, as after any outage.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from peercron.core.apply.members.raft_configuration import forget_if_removed
from peercron.core.apply.runs.disconnected_attempts import is_same_host, possible_lost_after_ms
from peercron.core.apply.workers.rows import forget_if_gone
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import NAME_LENGTH_MAX, WORKERS_MAX
from peercron.core.model.members import Member
from peercron.core.model.runs import Attempt, Run
from peercron.core.model.workers import Worker
from peercron.core.row_copies import replace

#: The session of an attempt whose node id belongs to a node of the new cluster. No session has this number,
#: and 0 is that of attempts without a session.
OLD_SESSION = -1


def is_same_cluster(state: ClusterState, snapshot: ClusterState) -> bool:
    """Return whether the cluster has taken this snapshot itself. Then it has seen the end of all its attempts.

    A recovery makes another cluster, because the snapshot may be newer than the survivor's log.
    """
    if state.recoveries != snapshot.recoveries:
        return False
    own = {(id_, each.info.incarnation) for id_, each in state.members.items() if each.open or each.info.incarnation}
    return any((id_, member.info.incarnation) in own for id_, member in snapshot.members.items())


def disconnect_attempts(
    restored: ClusterState, members: Mapping[str, Member], workers: Mapping[str, Worker], drained: Mapping[str, int]
) -> list[str]:
    """Add the old nodes to the new cluster's in `restored`, and disconnect their attempts.

    Returns the ids of the runs whose attempts are certainly over: their node has joined the new cluster already, and
    has ended what that did not know.
    """
    present = restored.members | restored.workers
    _add_nodes(restored, members, workers, drained)
    over: list[str] = []
    for node_id, held in restored.live_attempts.items():
        now, before = present.get(node_id), workers.get(node_id) or members.get(node_id)
        if now is not None and before is not None and _has_returned(before, now):
            over += held
            continue
        for run in [restored.runs[run_id] for run_id in held]:
            attempt = run.attempts[-1]
            _disconnect(
                restored, run, attempt.session if now is None or _has_same_session(now, attempt) else OLD_SESSION
            )
    return over


def keep_inherited_attempts(restored: ClusterState, sessions: Mapping[int, int]) -> list[str]:
    """In the cluster's own snapshot, disconnect the attempts in `sessions`. Returns the ids of all other live runs."""
    over = []
    for run in [restored.runs[run_id] for held in restored.live_attempts.values() for run_id in held]:
        if (token := run.attempts[-1].token) in sessions:
            _disconnect(restored, run, sessions[token])
        else:
            over.append(run.id)
    return over


def _disconnect(restored: ClusterState, run: Run, session: int) -> None:
    # Even without a `lost_after`, the attempt lives until its lease ends. The leader adds the lease.
    lost_after_ms = max(1, possible_lost_after_ms(restored, run))
    attempt = replace(run.attempts[-1], session=session, lost_after_ms=lost_after_ms)
    restored.runs[run.id] = replace(run, attempts=(*run.attempts[:-1], attempt))
    restored.restored_attempts[attempt.token] = session


def forget_former_holders(state: ClusterState, node_ids: Iterable[str]) -> None:
    """Drop the rows that stayed only for attempts which the restore has replaced."""
    for node_id in node_ids:
        (forget_if_gone if node_id in state.workers else forget_if_removed)(state, node_id)


def _has_returned(before: Member, now: Member) -> bool:
    """Return whether a node of the snapshot has opened a later session, with the same data directory."""
    if not now.open or now.session <= before.session:
        return False
    if isinstance(before, Worker):
        return is_same_host(before.info, now.info)
    return bool(now.info.incarnation) and now.info.incarnation == before.info.incarnation


def _has_same_session(node: Member, attempt: Attempt) -> bool:
    """Return whether a recovery has kept the attempt's session of a worker. Its next session then decides as usual."""
    return isinstance(node, Worker) and node.session == attempt.session


def _add_nodes(
    restored: ClusterState, members: Mapping[str, Member], workers: Mapping[str, Worker], drained: Mapping[str, int]
) -> None:
    """Add the old workers as stopped ones, and the old members that hold attempts as removed ones."""
    restored.members, restored.workers = dict(restored.members), dict(restored.workers)
    restored.drained, restored.floors = dict(restored.drained), dict(restored.floors)
    nodes = (*restored.members.values(), *restored.workers.values())
    names = {node.info.name for node in nodes} | {seat.name for seat in restored.seats.values()}
    holders_first = sorted({**members, **workers}.items(), key=lambda each: each[0] not in restored.live_attempts)
    for node_id, old in holders_first:
        if node_id in restored.members or node_id in restored.workers:
            continue
        stays = _may_stay(restored, old, names)
        if not stays and node_id not in restored.live_attempts:
            continue
        info = replace(old.info, name=_free_name(old.info.name, names), incarnation="")
        names.add(info.name)
        if isinstance(old, Worker):
            restored.workers[node_id] = Worker(
                info=info,
                session=old.session,
                open=False,
                opened_ms=old.opened_ms,
                expired_ms=restored.now_ms,
                group=old.group,
                key_digest=old.key_digest,
                token_name=old.token_name,
                lease_ms=old.lease_ms,
                ephemeral=old.ephemeral,
                removed=old.removed or node_id in restored.removed_workers or info.name != old.info.name,
            )
            if node_id in drained:
                restored.drained[node_id] = restored.index
        else:
            restored.members[node_id] = Member(info, old.session, False, old.opened_ms, restored.now_ms)
            restored.floors[node_id] = 0


def _may_stay(restored: ClusterState, old: Member, names: set[str]) -> bool:
    """Return whether an old node belongs to the new cluster even if it holds no attempt."""
    if not isinstance(old, Worker) or old.removed or old.ephemeral or old.info.id in restored.removed_workers:
        return False
    return old.info.name not in names and len(restored.workers) < WORKERS_MAX


def _free_name(name: str, taken: set[str]) -> str:
    """Return the name, or else one by which `confirm-down` can tell the old host from the new one."""
    free, number = name, 0
    while free in taken:
        number += 1
        free = name[: NAME_LENGTH_MAX - len(f"-removed-{number}")] + f"-removed-{number}"
    return free
