"""Reads from the revisions of a job which files have had it."""

from __future__ import annotations

from itertools import groupby

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job


def is_from_file(state: ClusterState, job: Job) -> bool:
    """Return whether a file has had the job. A change by hand does not take it out of its file."""
    return job.is_applied or any(each.is_applied for each in state.revisions.get(job.uid, ()))


def former_owners(state: ClusterState, job: Job) -> set[str]:
    """Return the owners that have lost the job, and whose files may still have it. "" is a file without an owner."""
    revisions = state.revisions.get(job.uid, ())
    owners = {each.definition.owner for each in revisions if each.definition.owner or each.is_applied}
    return owners - {job.definition.owner, *job.released_by}


def owned_since(state: ClusterState, job: Job) -> int:
    """Return the index at which the job got its present owner, as far as its revisions are kept."""
    since = job.revision
    for each in reversed(state.revisions.get(job.uid, ())):
        if each.definition.owner != job.definition.owner:
            break
        since = each.index
    return since


def has_come_back(state: ClusterState, job: Job) -> bool:
    """Return whether the job has passed from its present owner to another owner, and back again."""
    *earlier, owner = owners_in_turn(state, job)
    return owner in earlier


def owners_in_turn(state: ClusterState, job: Job) -> list[str]:
    """Return the owners that the job has had, one for each handover. The present one is the last."""
    owners = [*(each.definition.owner for each in state.revisions.get(job.uid, ())), job.definition.owner]
    return [owner for owner, _ in groupby(owners)]
