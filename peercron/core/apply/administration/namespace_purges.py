"""Ends a team: removes all that it has under the name of its namespace, so that another team can take the name."""

from __future__ import annotations

from peercron.core.apply.administration.namespaces import drop_namespace
from peercron.core.apply.alerts.edited_jobs import follow_former_steps
from peercron.core.apply.alerts.problems import close_problem
from peercron.core.apply.coordination.leases import drop_lease, end_lease
from peercron.core.apply.coordination.shared_state import forget_changes
from peercron.core.apply.declaration import applies
from peercron.core.apply.flows.edited_jobs import note_steps_at_risk
from peercron.core.apply.jobs.deleted_jobs import disown_deleted_jobs
from peercron.core.apply.jobs.jobs import remove_job
from peercron.core.apply.pools.pools import delete_pool
from peercron.core.apply.queues.call_results import drop_results_in
from peercron.core.apply.queues.message_queues import delete_queue, purge_queue
from peercron.core.apply.slots.calendars import delete_calendar
from peercron.core.apply.workers.sessions import end_session, remove_worker
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.calendars import DeleteCalendar
from peercron.core.commands.message_queues import DeleteQueue, PurgeQueue
from peercron.core.commands.namespaces import PurgeNamespace
from peercron.core.commands.pools import DeletePool
from peercron.core.commands.workers import RemoveWorker
from peercron.core.model.alerts import OF_QUEUES
from peercron.core.model.leases import LeaseKind
from peercron.core.model.namespaces import EndedNamespace
from peercron.core.model.tokens import Token
from peercron.core.queries.leftovers import Leftovers, leftovers_of, live_runs_in


@applies(PurgeNamespace)
def purge_namespace(state: ClusterState, command: PurgeNamespace) -> Verdict:
    """Purge a namespace. If it still has live runs, remove only its jobs and callers, and return the number of runs.

    The data and the workers must stay until then: a live run can still write data, and its worker must report its end.
    """
    name = command.name
    if name not in state.namespaces and name not in state.ended_namespaces:
        return refuse(state.index, Refusal.NOT_FOUND, "no_namespace", name)
    found = leftovers_of(state, name)
    followers = [state.jobs[uid] for job in found.jobs for uid in state.followers.get(job.key, ())]
    if foreign := [job.key for job in followers if job.definition.namespace != name]:
        return refuse(state.index, Refusal.CONFLICT, "namespace_followed", name, foreign[0])
    _replace_tokens(state, {digest: rest for digest, rest in found.tokens.items() if not state.tokens[digest].group})
    note_steps_at_risk(state, found.jobs)
    for job in found.jobs:
        remove_job(state, job)
    if found.jobs:
        follow_former_steps(state)
    _close_sessions(state, name)
    if live := live_runs_in(state, name):
        return Done(state.index, live)
    _replace_tokens(state, {digest: rest for digest, rest in found.tokens.items() if _is_of_workers(state, digest)})
    for worker in found.workers:
        _end_worker(state, worker.info.id)
    _drop_keys(state, name)
    _drop_other_data(state, name, found)
    disown_deleted_jobs(state, name)
    drop_namespace(state, name, EndedNamespace(state.now_ms, state.index, is_purged=True))
    return Done(state.index, 0)


def _end_worker(state: ClusterState, worker_id: str) -> None:
    """Remove a worker. An idle one loses its session now, because a later expiry would be an event of the next team."""
    remove_worker(state, RemoveWorker(worker_id))
    worker = state.workers.get(worker_id)
    if worker is not None and worker.open and not state.live_attempts.get(worker_id):
        end_session(state, worker)


def _is_of_workers(state: ClusterState, digest: bytes) -> bool:
    return digest in state.tokens and bool(state.tokens[digest].group)


def _replace_tokens(state: ClusterState, rests: dict[bytes, Token | None]) -> None:
    for digest, rest in rests.items():
        if rest is None:
            state.record_event("token", "revoked", state.tokens.pop(digest).name)
        else:
            state.tokens[digest] = rest


def _close_sessions(state: ClusterState, name: str) -> None:
    """Close the client sessions of the namespace. That frees their locks, and ends the runs that they have claimed."""
    sessions = [(id_, lease) for id_, lease in state.leases.items() if lease.kind is LeaseKind.CLIENT]
    for id_, lease in sessions:
        if name in (lease.namespace, state.schedulers.get(id_)):
            end_lease(state, id_)


def _drop_keys(state: ClusterState, name: str) -> None:
    """Drop the keys, and their earlier values, which a watcher could ask for. That starts no job by its `when`."""
    keys = state.keys.pop(name, {})
    state.key_orders.pop(name, None)
    state.key_count -= len(keys)
    for key, row in keys.items():
        drop_lease(state, row.lease)
        state.notify("key", name, key)
    if keys or any(change.namespace == name for change in state.changes.values()):
        forget_changes(state)


def _drop_other_data(state: ClusterState, name: str, found: Leftovers) -> None:
    for key in [key for key in state.queues if key.startswith(f"{name}/")]:  # a closed session can make dead letters
        purge_queue(state, PurgeQueue(*key.split("/")))
        delete_queue(state, DeleteQueue(name, key.partition("/")[2]))
        for kind in sorted(OF_QUEUES):
            close_problem(state, kind, key)
    drop_results_in(state, name)
    state.secrets_weight -= sum([each.ciphertext.weight for each in state.secrets.pop(name, {}).values()])
    for pool in found.pools:
        delete_pool(state, DeletePool(pool))
    for calendar in found.calendars:
        delete_calendar(state, DeleteCalendar(calendar))
    state.silences = {each: row for each, row in state.silences.items() if each not in found.silences}
