"""Keeps the rows of deleted jobs within limits, and restores these rows when a deleted job is created again."""

from __future__ import annotations

from bisect import insort
from copy import copy

from peercron.core import rules
from peercron.core.apply.flows.unrepaired import release_job
from peercron.core.apply.jobs.revisions import ROW_BYTES, weight
from peercron.core.apply.slots.calendars import after_edit
from peercron.core.cluster_state import ClusterState
from peercron.core.copy_on_write_table import Table
from peercron.core.limits import (
    BACKLOGS_MAX,
    RETURN_MS_MAX,
    RETURNABLE_JOBS_BYTES,
    RETURNABLE_JOBS_MAX,
    REVISIONS_KEPT_BYTES,
)
from peercron.core.model.deleted_jobs import DeletedJob, return_key
from peercron.core.model.jobs import Backlog, Job
from peercron.core.model.slice_mode import is_leaderless
from peercron.core.queries.flows.job_keys import creation_of, current_key
from peercron.core.queries.jobs.deleted_jobs import can_return
from peercron.core.queries.jobs.revisions import current_revision
from peercron.core.row_copies import replace


def keep_for_return(state: ClusterState, job: Job) -> None:
    """Keep the rows of a job that is about to be deleted, and drop those of earlier jobs beyond the limits."""
    if state.level not in rules.RETURNING_JOBS:
        return
    uid, definition, revisions = job.uid, job.definition, state.revisions.get(job.uid, ())
    if can_return(definition, is_applied=job.is_applied or any(each.is_applied for each in revisions)):
        if earlier := state.returnable_uids.get(return_key(definition)):
            _forget(state, earlier)
            release_job(state, earlier)
        deleted = DeletedJob(
            job,
            state.cursors[uid],
            state.now_ms,
            revisions,
            ended_flows=state.ended_flows.get(uid, ()),
            join_slots=state.nights.get(uid, ()),
            upstream_ends=state.upstream_ends.get(uid, ()),
            calendars=tuple([(name, state.calendars[name]) for name in (*definition.include, *definition.exclude)]),
        )
        deleted = state.returnable_jobs[uid] = replace(deleted, weight=_weight(state, deleted))
        state.returnable_uids[return_key(definition)] = uid
        state.returnable_weight += deleted.weight
    else:
        release_job(state, uid)
    while (oldest := next(iter(state.returnable_jobs.values()), None)) is not None and _is_excess(state, oldest):
        _forget(state, oldest.job.uid)
        release_job(state, oldest.job.uid)


def disown_deleted_jobs(state: ClusterState, namespace: str) -> None:
    """Move the deleted jobs of a purged namespace to "NAME (purged)", which is not a valid namespace.

    So none of these jobs can be brought back, and no team can see their runs.
    """
    for uid, key in list(state.deleted_jobs.items()):
        if key.startswith(f"{namespace}/"):
            state.deleted_jobs[uid] = f"{namespace} (purged){key.removeprefix(namespace)}"
            if uid in state.returnable_jobs:
                _forget(state, uid)
                release_job(state, uid)


def _is_excess(state: ClusterState, oldest: DeletedJob) -> bool:
    is_full = len(state.returnable_jobs) > RETURNABLE_JOBS_MAX or state.returnable_weight > RETURNABLE_JOBS_BYTES
    return is_full or state.now_ms - oldest.deleted_ms > RETURN_MS_MAX


def _weight(state: ClusterState, deleted: DeletedJob) -> int:
    job = deleted.job
    packed = (*state.ledger.get(job.uid, ()), *state.ended_runs.get(job.uid, ()), *deleted.ended_flows)
    ends = (*deleted.upstream_ends, *[end for join_slot in deleted.join_slots for end in join_slot.ends])
    return (
        sum(map(weight, (*deleted.revisions, current_revision(job))))
        + sum(map(len, packed))
        + sum([len(result) for end in ends for _, result in end.results])
        + sum([sum(map(len, days)) for _, days in deleted.calendars])
        + ROW_BYTES * (len(ends) + len(job.former_calendars))
    )


def _forget(state: ClusterState, uid: str) -> None:
    deleted = state.returnable_jobs.pop(uid)
    del state.returnable_uids[return_key(deleted.job.definition)]
    state.returnable_weight -= deleted.weight


def bring_back(state: ClusterState, deleted: DeletedJob) -> Job:
    """Put the rows of a deleted job back. Returns the job, which the caller must store and index."""
    uid, revisions = deleted.job.uid, deleted.revisions
    _forget(state, uid)
    del state.deleted_jobs[uid]
    if revisions:
        has_room = state.revisions_weight + sum(map(weight, revisions)) <= REVISIONS_KEPT_BYTES
        state.revisions[uid] = revisions if has_room else revisions[-1:]
        state.revisions_weight += sum(map(weight, state.revisions[uid]))
    if deleted.ended_flows:
        state.ended_flows[uid] = deleted.ended_flows
    if deleted.join_slots:
        state.nights.setdefault(uid, deleted.join_slots)
    if ends := [replace(end, job_key=current_key(state, end.run_id, end.job_key)) for end in deleted.upstream_ends]:
        state.upstream_ends[uid] = tuple(ends)
    return _continue_schedule(state, deleted)


def _continue_schedule(state: ClusterState, deleted: DeletedJob) -> Job:
    """Store the cursor, so that the leader records the slots of the absence. Returns the job."""
    job, cursor, now_ms = replace(deleted.job, returned_ms=state.now_ms), deleted.cursor, state.now_ms
    if is_leaderless(job.definition):  # its cursor does not follow the slots that the nodes have run
        absence = [Backlog(job.definition.trigger, deleted.deleted_ms, now_ms)] if deleted.deleted_ms < now_ms else []
        cursor = replace(cursor, after_ms=now_ms, backlogs=(*cursor.backlogs, *absence)[-BACKLOGS_MAX:])
    state.cursors[job.uid] = cursor
    if any(state.calendars.get(name) != days for name, days in deleted.calendars):
        then = copy(state)
        then.calendars = dict(deleted.calendars)
        job, cursor = after_edit(then, job, job.definition, state.calendars, now_ms)
        state.cursors[job.uid] = replace(cursor, next_ms=None, calendars_index=state.index)
    return job


def restore_job_order(state: ClusterState, sorted_count: int) -> None:
    """Bring `state.jobs` into the order of creation again. Only its first `sorted_count` jobs are in order."""
    uids = list(state.jobs)
    in_order = uids[:sorted_count]
    for uid in uids[sorted_count:]:
        if in_order and creation_of(uid) < creation_of(in_order[-1]):
            insort(in_order, uid, key=creation_of)
        else:
            in_order.append(uid)
    if in_order != uids:
        state.jobs, state.job_order = Table({uid: state.jobs[uid] for uid in in_order}), None
