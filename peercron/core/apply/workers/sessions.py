"""Sessions and reports of workers, and how workers join and are removed. Their attempts end as those of members do."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.apply.alerts.worker_problems import note_return, note_session_end, stop_missing
from peercron.core.apply.declaration import APPLY, applies
from peercron.core.apply.members.health_results import drop_passing_results_of_member, drop_results_of_session
from peercron.core.apply.runs.attempts import stale_attempt
from peercron.core.apply.runs.disconnected_attempts import adopt, lose_or_disconnect
from peercron.core.apply.runs.placement_history import note_ended, note_opened
from peercron.core.apply.workers.rows import forget_if_gone, has_lost_name, rename_worker, store
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.workers import (
    OpenWorkerSession,
    RemoveOfflineWorkers,
    RemoveWorker,
    SetFaults,
    WorkerReport,
)
from peercron.core.limits import (
    REASON_LENGTH_MAX,
    REMOVED_WORKERS_KEPT,
    WORKER_LEASE_MS_MAX,
    WORKER_LEASE_MS_MIN,
    WORKERS_MAX,
    WORKERS_REMOVED_AT_ONCE,
)
from peercron.core.model.runs import LIVE_ATTEMPT_STATES
from peercron.core.model.tokens import DIGEST_BYTES, Token
from peercron.core.model.workers import Worker
from peercron.core.names import is_valid_worker_id
from peercron.core.queries.nodes.member_names_and_sessions import has_open_session, name_of
from peercron.core.queries.nodes.workers import worker_named, workers_of
from peercron.core.queries.runs.counted_shards import find_for_report
from peercron.core.reasons import coded
from peercron.core.row_copies import replace
from peercron.core.validation.members import flaw_of_info


@applies(OpenWorkerSession)
def open_worker_session(state: ClusterState, command: OpenWorkerSession) -> Verdict:
    """Open the session of a worker. Returns the session's number."""
    info, known, token = command.info, state.workers.get(command.info.id), _token(state, command)
    if (refused := refusal_to_open(state, command)) is not None:
        return refused
    if known is not None and _is_repeated(command, known):
        if known.info.lost_after_max_ms is None and known.info != info:
            store(state, replace(known, info=info))
        return Done(state.index, command.session)
    group, token_name = (known.group, known.token_name) if known else (token.group, token.name) if token else ("", "")
    _take_name(state, command)
    opened = Worker(
        info=info,
        session=command.session,
        open=True,
        opened_ms=state.now_ms,
        group=group,
        key_digest=command.key_digest,
        token_name=token_name,
        lease_ms=command.lease_ms,
        ephemeral=command.ephemeral,
    )
    # Open the new session first: this worker may be the only one that can take over the runs of its old session.
    store(state, opened)
    if known is None:
        _record_join(state, opened)
    else:
        note_return(state, known, opened)
    note_opened(state, opened, known)
    drop_passing_results_of_member(state, info.id)
    state.lacking.pop(info.id, None)
    if known is not None:
        adopt(state, opened, command.adopt)
        lose_or_disconnect(state, known, coded("session_replaced", known.session, info.name), successor=info)
    return Done(state.index, command.session)


def refusal_to_open(state: ClusterState, command: OpenWorkerSession) -> Refused | None:
    """Return why the command is refused in this state, or None. Changes nothing, so a voter can ask beforehand."""
    known, token = state.workers.get(command.info.id), _token(state, command)
    refused = _flaw(state, command) or _stranger(state, command, known, token)
    if refused is not None or _is_repeated(command, known):
        return refused
    group = known.group if known else token.group if token else ""
    return _old_session(state, command, known) or _no_place(state, command, group)


def _is_repeated(command: OpenWorkerSession, known: Worker | None) -> bool:
    """Return whether the session is open already. If it is from an older feature level, it lacks two fields."""
    if known is None or not known.open or known.session != command.session:
        return False
    return (
        replace(known.info, lost_after_max_ms=command.info.lost_after_max_ms, account=command.info.account)
        == command.info
    )


def end_session(state: ClusterState, worker: Worker) -> None:
    """End the open session of a worker."""
    info = worker.info
    ended = replace(
        worker, open=False, expired_ms=state.now_ms, stopping=False, suspect=False, lost=not worker.stopping
    )
    store(state, ended)
    note_session_end(state, ended)
    note_ended(state, worker)
    drop_results_of_session(state, info.id)
    state.lacking.pop(info.id, None)
    lose_or_disconnect(state, worker, coded("session_expired", worker.session, info.name), successor=None)
    forget_if_gone(state, info.id)


@applies(SetFaults)
def set_faults(state: ClusterState, command: SetFaults) -> Verdict:
    """Store the faults of an open session."""
    worker, faults = state.workers.get(command.worker), command.faults
    if worker is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_worker", command.worker)
    if worker.session != command.session or not worker.open:
        return refuse(state.index, Refusal.STALE_SESSION, "session_not_open", command.session, worker.info.name)
    if any(len(each.cause) > REASON_LENGTH_MAX for each in faults):
        return refuse(state.index, Refusal.INVALID, "chars_max", "cause", REASON_LENGTH_MAX)
    store(state, replace(worker, faults=tuple({each.kind: each for each in faults}.values())))
    return Done(state.index, command.session)


@applies(RemoveWorker)
def remove_worker(state: ClusterState, command: RemoveWorker) -> Verdict:
    """Remove a worker. Returns its name."""
    worker = state.workers.get(command.member)
    if worker is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_worker", command.member)
    if not worker.removed:
        state.record_event("worker", "left", worker.info.name, group=worker.group)
        _remove(state, worker)
    return Done(state.index, worker.info.name)


@applies(RemoveOfflineWorkers)
def remove_offline_workers(state: ClusterState, command: RemoveOfflineWorkers) -> Verdict:
    """Remove offline workers of a group. Returns their number."""
    offline = [worker for worker in workers_of(state, (command.group,)) if not (worker.open or worker.removed)]
    del offline[WORKERS_REMOVED_AT_ONCE:]
    if offline:
        state.record_event("group", "pruned", command.group, removed=len(offline))
    for worker in offline:
        _remove(state, worker)
    return Done(state.index, len(offline))


def _remove(state: ClusterState, worker: Worker, *, is_replaced: bool = False) -> None:
    store(state, replace(worker, removed=True))
    state.removed_workers[worker.info.id] = worker.info.name
    if len(state.removed_workers) > REMOVED_WORKERS_KEPT:
        del state.removed_workers[next(iter(state.removed_workers))]
    stop_missing(state, worker, is_back=is_replaced)
    forget_if_gone(state, worker.info.id)


def _take_name(state: ClusterState, command: OpenWorkerSession) -> None:
    """Remove the worker whose name the new one takes. A host that was drained before its reinstallation stays so."""
    other = worker_named(state, command.info.name)
    if other is None or other.info.id == command.info.id:
        return
    if not other.removed:
        if other.info.id in state.drained and not other.ephemeral:
            state.drained[command.info.id] = state.index
        state.record_event("worker", "left", other.info.name, group=other.group)
        _remove(state, other, is_replaced=True)
    rename_worker(state, command.info.name, "removed")  # so that `confirm-down` can tell the two hosts apart


def _record_join(state: ClusterState, worker: Worker) -> None:
    name = worker.info.name
    state.record_event("worker", "joined", name, group=worker.group, token=worker.token_name)
    state.record_change("add_worker", name, "", f"token {worker.token_name}", is_data=worker.ephemeral)


def _token(state: ClusterState, command: OpenWorkerSession) -> Token | None:
    """Return the valid worker token that the worker has shown, or None."""
    token = state.tokens.get(command.token_digest)
    return token if token is not None and token.group and token.alive(state.now_ms) else None


def _flaw(state: ClusterState, command: OpenWorkerSession) -> Refused | None:
    worker_id = command.info.id
    if flaw := flaw_of_info(command.info, command.session):
        return Refused(state.index, Refusal.INVALID, flaw)
    is_of_member = any(worker_id in ids for ids in (state.members, state.seats, state.removed, state.former_names))
    if is_of_member or not is_valid_worker_id(worker_id):
        return refuse(state.index, Refusal.INVALID, "invalid_worker_id", worker_id)
    if len(command.key_digest) != DIGEST_BYTES:
        return refuse(state.index, Refusal.INVALID, "token_digest", DIGEST_BYTES)
    if not WORKER_LEASE_MS_MIN <= command.lease_ms <= WORKER_LEASE_MS_MAX:
        return refuse(state.index, Refusal.INVALID, "ms_range", "lease", WORKER_LEASE_MS_MIN, WORKER_LEASE_MS_MAX)
    return None


def _stranger(
    state: ClusterState, command: OpenWorkerSession, known: Worker | None, token: Token | None
) -> Refused | None:
    """Return why neither the key nor the token admits the worker, or None."""
    info = command.info
    if known is not None and known.key_digest != command.key_digest:
        return refuse(state.index, Refusal.WIPED, "worker_key_differs", info.id)
    if info.id in state.removed_workers or (known is not None and known.removed):
        return refuse(state.index, Refusal.REMOVED, "worker_was_removed", info.name)
    if known is None and token is None:
        return refuse(state.index, Refusal.REMOVED, "worker_needs_token", info.name)
    if known is not None and token is not None and token.group != known.group:
        return refuse(state.index, Refusal.INVALID, "worker_of_other_group", info.name, known.group, token.group)
    return None


def _old_session(state: ClusterState, command: OpenWorkerSession, known: Worker | None) -> Refused | None:
    session = command.session
    if known is None:
        return None
    if session > known.session:
        is_restart = bool(known.info.place) and known.info.place == command.info.place
        # Otherwise two copies of a data directory would take the session from each other for ever.
        may_open = is_restart or not known.open
        return None if may_open else refuse(state.index, Refusal.NOT_READY, "worker_open_elsewhere", known.info.name)
    if session < known.session:
        return refuse(state.index, Refusal.STALE_SESSION, "session_older", session, known.info.name, known.session)
    if known.open:
        return refuse(state.index, Refusal.CONFLICT, "session_details", session, known.info.name)
    return refuse(state.index, Refusal.STALE_SESSION, "session_has_expired", session, known.info.name)


def _no_place(state: ClusterState, command: OpenWorkerSession, group: str) -> Refused | None:
    """Return why the worker cannot have its name or a row, or None."""
    name, is_new = command.info.name, command.info.id not in state.workers
    of_members = [member.info.name for member in state.members.values()]
    of_members += [seat.name for seat in state.seats.values()] + [each.name for each in state.invitations.values()]
    if name in of_members:
        # A conflict ends the worker for good. But if it had the name first, the member is the one to be corrected.
        known = state.workers.get(command.info.id)
        had_name = known is not None and (known.info.name == name or has_lost_name(known, name))
        waits = had_name and state.level in rules.WORKER_NAME_RETURN
        return refuse(state.index, Refusal.NOT_READY if waits else Refusal.CONFLICT, "name_of_member", name)
    other = worker_named(state, name)
    if other is not None and other.info.id != command.info.id and not other.removed:
        if other.group != group:
            return refuse(state.index, Refusal.CONFLICT, "name_in_other_group", name)
        if other.open:
            return refuse(state.index, Refusal.NOT_READY, "name_of_online_worker", name)
    frees_row = other is not None and not other.open and other.info.id not in state.live_attempts
    if is_new and len(state.workers) - frees_row >= WORKERS_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_workers", WORKERS_MAX)
    return None


# Reports of workers. A worker can report only about itself, and about the attempts of its open session.


@applies(WorkerReport)
def worker_report(state: ClusterState, command: WorkerReport) -> Verdict:
    """Apply the report if the worker may make it."""
    report, worker_id = command.report, command.worker
    if worker_id not in state.workers or not has_open_session(state, worker_id, command.session):
        name = name_of(state, worker_id)
        return refuse(state.index, Refusal.STALE_SESSION, "session_not_open", command.session, name)
    if isinstance(report, ReportHealth):
        return APPLY[ReportHealth](state, replace(report, observer=worker_id, session=command.session))
    run = find_for_report(state, report.run_id)
    attempt = next((each for each in run.attempts if each.token == report.token), None) if run is not None else None
    if attempt is None or attempt.member != worker_id:
        return stale_attempt(state, report.run_id, report.token)
    if attempt.state in LIVE_ATTEMPT_STATES and attempt.session != command.session:  # it may run on a clone's original
        return stale_attempt(state, report.run_id, report.token)
    return APPLY[type(report)](state, report)
