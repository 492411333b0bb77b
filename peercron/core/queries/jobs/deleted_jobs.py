"""Decides whether a definition brings back a deleted job."""

from __future__ import annotations

from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import RETURN_MS_MAX
from peercron.core.model.deleted_jobs import DeletedJob, return_key
from peercron.core.model.jobs import Definition
from peercron.core.model.one_off_jobs import is_one_off
from peercron.core.model.slice_mode import is_leaderless
from peercron.core.model.task_kinds import ApplicationTask

#: The owner of the jobs of `peercron.apscheduler`. In APScheduler, `add_job` after `remove_job` makes a new job.
_APSCHEDULER: Final = "apscheduler"


def can_return(definition: Definition, *, is_applied: bool) -> bool:
    """Return whether a job of this kind returns. Without an owner, only a file tells that it is the same job."""
    if isinstance(definition.task, ApplicationTask) or definition.owner == _APSCHEDULER or is_one_off(definition):
        return False
    return is_applied or bool(definition.owner)


def returning_job(
    state: ClusterState, definition: Definition, now_ms: int = 0, *, is_applied: bool = True
) -> DeletedJob | None:
    """Return the deleted job that storing this definition brings back, or None. `now_ms`: a time after the state's."""
    uid = state.returnable_uids.get(return_key(definition))
    if uid is None or definition.key in state.job_uids or not can_return(definition, is_applied=is_applied):
        return None
    deleted = state.returnable_jobs[uid]
    if is_leaderless(deleted.job.definition) and not is_leaderless(definition):
        return None  # a deletion is the only way out of that mode
    return deleted if max(now_ms, state.now_ms) - deleted.deleted_ms <= RETURN_MS_MAX else None
