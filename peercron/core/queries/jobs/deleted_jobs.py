"""Decides whether a definition brings back a deleted job."""

from __future__ import annotations

from typing import Final

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import RETURN_MS_MAX
from peercron.core.model.deleted_jobs import DeletedJob, return_key
from peercron.core.model.jobs import Definition
from peercron.core.model.one_off_jobs import is_one_off
from peercron.core.model.slice_mode import is_leaderless
from peercron.core.model.task_kinds import ApplicationTask, ClassTask, is_crontab_line, without_script_name
from peercron.core.names import CRONTAB_OWNER

#: The owner of the jobs of `peercron.apscheduler`. In APScheduler, `add_job` after `remove_job` makes a new job.
_APSCHEDULER: Final = "apscheduler"


def can_return(definition: Definition, *, is_applied: bool) -> bool:
    """Return whether storing this definition may bring back a deleted job of the same name.

    A definition without an owner may do so only if `is_applied`: otherwise nothing shows that it is the same job.
    """
    if isinstance(definition.task, ApplicationTask) or definition.owner == _APSCHEDULER or is_one_off(definition):
        return False
    return is_applied or bool(definition.owner)


def returning_job(
    state: ClusterState, definition: Definition, now_ms: int = 0, *, is_applied: bool = True, is_file: bool = True
) -> DeletedJob | None:
    """Return the deleted job that storing this definition brings back, or None.

    `now_ms`: a time after the state's. `is_applied`: a file or an import stores it. `is_file`: a file does.
    """
    uid = state.returnable_uids.get(return_key(definition))
    if uid is None or definition.key in state.job_uids or not can_return(definition, is_applied=is_applied):
        return None
    deleted = state.returnable_jobs[uid]
    if is_leaderless(deleted.job.definition) and not is_leaderless(definition):
        return None  # a deletion is the only way out of that mode
    # Another line of a crontab may get the same name, because a name has nothing of the arguments.
    is_line = is_crontab_line(definition.task) and definition.owner.startswith(CRONTAB_OWNER)
    is_same_job = (is_file and not is_line) or has_had_task(deleted, definition, is_import=is_applied)
    if not is_same_job and state.level in rules.RETURNING_TASKS:
        return None
    return deleted if max(now_ms, state.now_ms) - deleted.deleted_ms <= RETURN_MS_MAX else None


def has_had_task(deleted: DeletedJob, definition: Definition, *, is_import: bool = False) -> bool:
    """Return whether a kept revision has the task of this definition. Default params count as the task.

    An import is known by its function alone, because any deployment may change the directory or a default.
    """

    def task_of(each: Definition) -> object:
        if is_import and isinstance(each.task, ClassTask):
            return each.task.target
        return without_script_name(each.task), each.params

    earlier = [deleted.job.definition, *[each.definition for each in deleted.revisions]]
    return task_of(definition) in map(task_of, earlier)
