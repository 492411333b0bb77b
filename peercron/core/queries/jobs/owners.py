"""Decides what a job file may do to the jobs and resources of other owners, and which files have had a job."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from itertools import groupby

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.model.job_statuses import JobStatus
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.resources import NOUNS, Resource, resource_key
from peercron.core.model.task_kinds import is_crontab_line, without_script_name
from peercron.core.model.triggers import CronTrigger
from peercron.core.queries.jobs.deleted_jobs import returning_job
from peercron.core.queries.jobs.resources import owner_of, present_resource
from peercron.core.queries.jobs.statuses import pause_after_file, present_pause
from peercron.core.reasons import coded
from peercron.core.row_copies import replace
from peercron.core.schedule.cron import unwrapped


def pruned_owners(command: ApplyJobs) -> set[str]:
    """Return the owners whose jobs the command prunes. The command has all job files of these owners."""
    return set() if command.prune_owner is None else {command.prune_owner, *command.more_prune_owners}


def pruning(command: ApplyJobs) -> Callable[[Job], bool]:
    """Return a predicate: whether the command deletes an existing job if that job is missing from its definitions."""
    owners = pruned_owners(command)
    if command.prune_namespaces is None:
        return lambda job: job.definition.owner in owners
    namespaces = set(command.prune_namespaces)
    return lambda job: job.definition.owner in owners and job.definition.namespace in namespaces


def absent_teams(state: ClusterState, command: ApplyJobs) -> set[str]:
    """Return the team namespaces in which the file defines no job. The file is probably not from these teams.

    Two teams can use the same owner name without knowing it. Returns no teams if the command prunes only one namespace,
    because the sender then cannot mean another team.
    """
    if len(command.prune_namespaces or ()) == 1 or not state.namespaces:
        return set()
    return state.namespaces.keys() - {each.namespace for each in command.definitions}


def overwrites(job: Job, definition: Definition) -> bool:
    """Return whether the definition takes the job from its owner, and changes more than that."""
    owner = job.definition.owner
    if owner in ("", definition.owner):
        return False
    tasks = (definition.task, without_script_name(definition.task))  # release 0.5.0 has stored no name
    forms = (definition, _without_wraps(definition))  # level 6 has stored a range that wraps around as a list
    return all(replace(each, owner=owner, task=task) != job.definition for each in forms for task in tasks)


def _without_wraps(definition: Definition) -> Definition:
    """Return the definition with a list for each range that wraps around."""
    if not isinstance(trigger := definition.trigger, CronTrigger):
        return definition
    expressions = tuple(map(unwrapped, trigger.expressions))
    if expressions == trigger.expressions:
        return definition
    first, *more = dict.fromkeys(expressions)
    return replace(definition, trigger=replace(trigger, expression=first, more=tuple(more)))


def changes_more_than_owner(
    job: Job, definition: Definition, paused: bool | None, status: JobStatus | None, now_ms: int
) -> bool:
    """Return whether the file of another owner changes the job's definition or its pause."""
    return overwrites(job, definition) or pause_after_file(job, paused, status, now_ms) != present_pause(job)


def owner_conflicts(state: ClusterState, command: ApplyJobs) -> Iterator[str]:
    """Yield for each job and resource why it needs `take_over`, or "". The state may change between two steps."""
    if not command.is_file or command.take_over or command.only_if_empty:
        return
    own, paused, statuses = {"", *pruned_owners(command)}, dict(command.paused), dict(command.statuses)
    for definition in command.definitions:
        job = _job(state, key := definition.key)
        if job is None or (owner := job.definition.owner) == definition.owner or owner in own:
            yield ""
            continue
        is_changed = changes_more_than_owner(job, definition, paused.get(key), statuses.get(key), state.now_ms)
        yield coded("other_owner", "job", key, owner) if is_changed else ""
    for each in _claimed_resources(command):
        owner = owner_of(state, each)
        is_changed = owner != each.owner and owner not in own and present_resource(state, each) != each
        yield coded("other_owner", NOUNS[type(each)], each.name, owner) if is_changed else ""


def _claimed_resources(command: ApplyJobs) -> list[Resource]:
    """Return the resources whose ownership the file claims.

    A file that has no owner, no jobs and no `take_over` claims none. It only edits resources, as `pool set` does.
    """
    return [each for each in command.resources if each.owner or command.definitions or command.take_over]


def new_resource_owners(state: ClusterState, command: ApplyJobs) -> dict[str, str]:
    """Return the next owner of each resource whose owner changes, by `resource_key`.

    Several owners may declare a resource with the same settings. The first owner then keeps the resource, unless the
    command takes it over, or also moves jobs from the first owner to the new owner.
    """
    differing = [each for each in _claimed_resources(command) if owner_of(state, each) != each.owner]
    if not differing:
        return {}
    own = {"", *pruned_owners(command)}
    heirs = {(job.definition.owner, each.owner) for each in command.definitions if (job := _job(state, each.key))}
    owners = {}
    for each in differing:
        present, owner = present_resource(state, each), owner_of(state, each)
        is_handed_over = command.take_over or owner in own or (owner, each.owner) in heirs
        if present is None or (not command.only_if_empty and (present != each or is_handed_over)):
            owners[resource_key(type(each), each.name)] = each.owner
    return owners


def own_moves(state: ClusterState, command: ApplyJobs, wanted: Mapping[str, Definition]) -> Iterator[tuple[str, str]]:
    """Yield the moves of a file, without those whose former name is now the job of somebody else."""
    own = {"", *pruned_owners(command)}
    for old, new in command.moves:
        job, definition = _job(state, old), wanted.get(new)
        if command.is_file and job is not None and definition is not None and job.definition.owner != definition.owner:
            is_leftover = new in state.job_uids or returning_job(state, definition) is not None
            # The import of a crontab renames a job in the step in which it takes it over.
            is_taken = command.take_over and is_crontab_line(definition.task)
            if is_leftover or not (is_taken or job.definition.owner in own):
                continue
        yield old, new


def _job(state: ClusterState, key: str) -> Job | None:
    return state.jobs.get(state.job_uids.get(key, ""))


# Reads from the revisions of a job which files have had it.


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
