"""Stores what an applied file tells about jobs besides their definitions. `plan` and `apply` make notes from it."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.limits import LINKED_OWNERS_MAX, REVISIONS_KEPT_PER_JOB
from peercron.core.model.jobs import Job
from peercron.core.queries.jobs.former_owners import is_from_file
from peercron.core.queries.jobs.owners import absent_teams
from peercron.core.row_copies import replace


def store_file_links(state: ClusterState, command: ApplyJobs) -> None:
    """Call this after the definitions are stored. It makes no revision."""
    if not command.is_file or state.level not in rules.FILE_LINKS:
        return
    for definition in command.definitions:
        job = state.jobs[state.job_uids[definition.key]]
        if not definition.owner and not is_from_file(state, job):  # it has come into the file by an export
            _store(state, replace(job, is_applied=True))
    for key, owner in command.released:
        if (uid := state.job_uids.get(key)) is not None and owner not in (job := state.jobs[uid]).released_by:
            _store(state, replace(job, released_by=(*job.released_by, owner)[-REVISIONS_KEPT_PER_JOB:]))
    links = {owner: others[:LINKED_OWNERS_MAX] for owner, others in command.linked_owners}
    namespaces = None if command.prune_namespaces is None else set(command.prune_namespaces)
    absent = absent_teams(state, command)
    for job in list(state.jobs.values()) if links else ():
        linked, namespace = links.get(job.definition.owner, job.linked_owners), job.definition.namespace
        if linked != job.linked_owners and namespace not in absent and (namespaces is None or namespace in namespaces):
            _store(state, replace(job, linked_owners=linked))


def _store(state: ClusterState, job: Job) -> None:
    state.jobs[job.uid] = job
    state.touch(job.uid)


def with_links_for_owner(job: Job, owner_before: str) -> Job:
    """Return the edited job. If it has a new owner, clear `linked_owners`, and drop that owner from `released_by`."""
    if (owner := job.definition.owner) == owner_before:
        return job
    return replace(job, linked_owners=(), released_by=tuple([each for each in job.released_by if each != owner]))
