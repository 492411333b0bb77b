"""Numbers the changes of application jobs, so that a scheduler can ask for the changes that it has not seen."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import DELETED_APPLICATION_JOBS_KEPT
from peercron.core.model.application_jobs import Declaration
from peercron.core.model.jobs import Job
from peercron.core.queries.jobs.application_jobs import is_application_job


def note_change(state: ClusterState, job: Job, scheduler: int = 0, *, has_new_task: bool = False) -> None:
    """Record a change of the job or its cursor. Other jobs are ignored.

    `scheduler`: a session that has the job. `has_new_task`: the session that was known has an older version.
    """
    if not is_application_job(job):
        return
    known = state.application_jobs.pop(job.uid, None)
    state.application_changes += 1
    holder = scheduler or (known.scheduler if known is not None and not has_new_task else 0)
    state.application_jobs[job.uid] = Declaration(state.application_changes, holder, state.now_ms)


def note_deletion(state: ClusterState, job: Job) -> None:
    """Record that the job is gone. Other jobs are ignored."""
    if state.application_jobs.pop(job.uid, None) is None:
        return
    deleted = state.deleted_application_jobs
    state.application_changes += 1
    deleted.pop(job.key, None)
    deleted[job.key] = state.application_changes
    if len(deleted) > DELETED_APPLICATION_JOBS_KEPT:
        state.application_changes_floor = deleted.pop(next(iter(deleted)))
