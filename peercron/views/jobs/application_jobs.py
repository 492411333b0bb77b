"""Makes the JSON of application jobs for their schedulers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.application_jobs import ENDED
from peercron.core.queries.jobs.application_jobs import changed_since, count_servers, deleted_since, is_held, task_of
from peercron.first_use import lazy_pattern

if TYPE_CHECKING:
    from peercron.formats.api.application_jobs import ApplicationJob, Changes

#: A page of changes ends after this many jobs of any namespace, or this many characters of stored jobs.
PAGE_JOBS_MAX: Final = 2_000
PAGE_CHARACTERS_MAX: Final = 1 << 20
_POSITION: Final = lazy_pattern(r"([0-9]{1,18})\.([0-9]{1,18})\.([0-9]{1,18})")


def application_job(state: ClusterState, key: str) -> ApplicationJob | None:
    """Return the JSON of the application job with this key, or None if there is none."""
    uid = state.job_uids.get(key, "")
    if uid not in state.application_jobs:
        return None
    job, cursor = state.jobs[uid], state.cursors[uid]
    task = task_of(job)
    return {
        "name": job.definition.name,
        "change": state.application_jobs[uid].change,
        "schedule": task.schedule,
        "version": task.version,
        "store": task.store,
        "data": task.data,
        "held": is_held(state, job),
        "paused": job.paused,
        "ended": cursor.next_ms == ENDED,
        "last_ms": cursor.after_ms,
        "next_ms": None if cursor.next_ms == ENDED else cursor.next_ms,
    }


def changes(state: ClusterState, namespace: str, *, position: str, scheduler: int) -> Changes:
    """Return a page of the changes in a namespace after `position`, which an earlier page has returned.

    A position has the cluster's generation, the number of the last change that the reader knows, and the number up to
    which the reader needs no deletions, because it has begun to read later.
    """
    found = _POSITION.fullmatch(position)
    generation, after, begun = map(int, found.groups()) if found else (0, 0, 0)
    is_known = state.application_changes_floor <= max(after, begun) <= state.application_changes
    reset = generation != state.generation or not is_known
    if reset:
        after, begun = 0, state.application_changes
    prefix = f"{namespace}/"
    jobs: list[ApplicationJob] = []
    uids, size, through = changed_since(state, after), 0, state.application_changes
    for seen, uid in enumerate(uids):
        if seen >= PAGE_JOBS_MAX or size >= PAGE_CHARACTERS_MAX:
            through = state.application_jobs[uids[seen - 1]].change
            break
        if (key := state.jobs[uid].key).startswith(prefix) and (view := application_job(state, key)):
            jobs.append(view)
            size += len(view["data"])
    gone = [key for key in deleted_since(state, max(after, begun)) if not application_job(state, key)]
    return {
        "jobs": jobs,
        "deleted": [key.removeprefix(prefix) for key in gone if key.startswith(prefix)],
        "position": f"{state.generation}.{through}.{begun}",
        "reset": reset,
        "more": through < state.application_changes,
        "runs": list(state.claimed_runs.get(scheduler, ())),
        "servers": count_servers(state, namespace),
    }
