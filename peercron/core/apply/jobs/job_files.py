"""Stores what a job file has besides its jobs: calendars, pools, channels, namespaces, and links to other owners."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

from peercron.core import rules
from peercron.core.apply.administration.namespaces import store_namespace
from peercron.core.apply.alerts.channels import store_channel
from peercron.core.apply.pools.pools import store_pool
from peercron.core.apply.slots.calendars import store_calendars
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused, refuse
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.limits import (
    CALENDARS_MAX,
    CHANNELS_MAX,
    LINKED_OWNERS_MAX,
    NAME_LENGTH_MAX,
    NAMESPACES_MAX,
    POOLS_MAX,
    REVISIONS_KEPT_PER_JOB,
)
from peercron.core.model.jobs import Job
from peercron.core.model.namespaces import Namespace
from peercron.core.model.resources import NOUNS, DeclaredCalendar, DeclaredChannel, DeclaredPool, Resource
from peercron.core.queries.jobs.owners import absent_teams, is_from_file
from peercron.core.queries.jobs.resources import present_resource
from peercron.core.row_copies import replace
from peercron.core.validation.resources import flaw_of_resource

# Stores what an applied file tells about jobs besides their definitions. `plan` and `apply` make notes from it.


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


# The calendars, pools, channels and namespaces of a job file. They change in the same command as its jobs.


def refusal_of_resource(state: ClusterState, resource: Resource) -> Refused | None:
    """Return why the resource is invalid, or None."""
    if len(resource.owner) > NAME_LENGTH_MAX:
        return refuse(state.index, Refusal.INVALID, "chars_max", "owner", NAME_LENGTH_MAX)
    if not (problem := flaw_of_resource(resource, state.level)):
        return None
    label = f"{NOUNS[type(resource)]} {resource.name[:NAME_LENGTH_MAX]}"
    return refuse(state.index, Refusal.INVALID, "labelled", label, problem)


def refusal_of_count(state: ClusterState, resources: Sequence[Resource]) -> Refused | None:
    """Return a refusal if a name is repeated, or if the cluster would have too many resources of a kind."""
    for kind, present, most in (
        (DeclaredCalendar, state.calendars, CALENDARS_MAX),
        (DeclaredPool, state.pools, POOLS_MAX),
        (DeclaredChannel, state.channels, CHANNELS_MAX),
        (Namespace, state.namespaces, NAMESPACES_MAX),
    ):
        names = Counter(each.name for each in resources if isinstance(each, kind))
        if repeated := [name for name, count in names.items() if count > 1]:
            return refuse(state.index, Refusal.INVALID, "repeated_resource", NOUNS[kind], repeated[0])
        if (total := len(present.keys() | names.keys())) > most:
            return refuse(state.index, Refusal.LIMIT, "too_many_resources", NOUNS[kind], total, most)
    return None


def store_resources(state: ClusterState, resources: Sequence[Resource], *, only_new: bool) -> None:
    """Create or replace the resources, and leave equal ones alone. `only_new`: replace none."""
    calendars = {}
    for resource in resources:
        present = present_resource(state, resource)
        if present == resource or (only_new and present is not None):
            continue
        if isinstance(resource, DeclaredCalendar):
            calendars[resource.name] = resource.rules
        elif isinstance(resource, DeclaredPool):
            store_pool(state, resource.name, resource.size, resource.rate)
        elif isinstance(resource, Namespace):
            store_namespace(state, resource)
        else:
            store_channel(state, resource)
    store_calendars(state, calendars)


def store_owners(state: ClusterState, owners: Mapping[str, str]) -> None:
    """Store the result of `queries.jobs.owners.new_resource_owners`."""
    for key, owner in owners.items():
        if owner:
            state.resource_owners[key] = owner
        else:
            del state.resource_owners[key]
