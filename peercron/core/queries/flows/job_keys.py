"""The key under which a flow or a join slot lists a job. The id of each run begins with the uid of its job."""

from __future__ import annotations

from typing import Final

from peercron.core import rules
from peercron.core.cluster_state import ClusterState

#: Follows the key of a deleted job. No name of a job has a space.
_DELETED: Final = " (deleted"


def current_key(state: ClusterState, run_id: str, key: str) -> str:
    """Return the key that the job of a run has now. `key` is the one under which the run was recorded.

    A deleted job keeps its key until another job takes it. It then gets a key that no job can have.
    """
    uid = run_id.partition("/")[0]
    if state.level not in rules.FOLLOW_UIDS or not uid or state.job_uids.get(key) == uid:
        return key
    if (job := state.jobs.get(uid)) is not None:
        return job.key
    return f"{key}{_DELETED}, {uid})" if key in state.job_uids else key


def is_of_deleted_job(state: ClusterState, run_id: str) -> bool:
    """Return whether the job of this run was deleted. Always False below `rules.FOLLOW_UIDS`."""
    return state.level in rules.FOLLOW_UIDS and bool(run_id) and run_id.partition("/")[0] not in state.jobs


def as_deleted(key: str) -> str:
    """Return the key of a deleted job for people. It never equals the key of a job.

    >>> as_deleted(as_deleted("ops/load"))
    'ops/load (deleted)'
    """
    return f"{last_key(key)}{_DELETED})"


def last_key(key: str) -> str:
    """Return the key that a job had before it was deleted, or else `key`.

    >>> last_key("ops/load (deleted, 1f)")
    'ops/load'
    """
    return key.partition(_DELETED)[0]


def creation_of(uid: str) -> tuple[int, int]:
    """Return the index of the command that created the job, and the job's number within that command.

    The number is -1 if the command was of a kind that creates only one job.

    >>> creation_of("ff"), creation_of("ff-12")
    ((255, -1), (255, 12))
    """
    index, _, number = uid.partition("-")
    return int(index, 16), int(number or -1)
