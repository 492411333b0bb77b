"""Reads the revisions of a job, and who has made them."""

from __future__ import annotations

from typing import NamedTuple

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.revisions import Revision
from peercron.core.model.runs import Run, RunState
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.queries.runs.lookups import live_runs
from peercron.core.row_copies import replace


class Change(NamedTuple):
    """When a revision was made, and by whom."""

    #: Number of the revision. The job was created with number 1.
    number: int
    #: None: unknown, because an earlier release has made the change.
    at_ms: int | None
    #: Name of the token, or another caller as the audit log names it. Empty: unknown.
    author: str
    #: The job's owner, if the revision came with a file of jobs. Otherwise empty.
    source: str


def last_change(job: Job) -> Change:
    """Return the newest change of the job's definition. This reads only the job's own row."""
    return change_of(job, current_revision(job))


def change_of(job: Job, revision: Revision) -> Change:
    """Return the change that made this revision of the job."""
    is_creation = job.uid.partition("-")[0] == f"{revision.index:x}"  # a uid begins with the index of the creation
    at_ms = revision.changed_ms or (job.created_ms if is_creation else None)
    by = revision.changed_by
    author = by if by == "token root" else by.removeprefix("token ")  # "root" is the holder of the cluster secret
    return Change(revision.number, at_ms, author, revision.definition.owner if revision.is_applied else "")


def current_revision(job: Job) -> Revision:
    """Return the job's definition as a revision. It lacks the `data` that an application keeps in its job."""
    definition, task = job.definition, job.definition.task
    if isinstance(task, ApplicationTask) and task.data:
        definition = replace(definition, task=replace(task, data=""))
    return Revision(
        job.revision_number, job.revision, definition, job.changed_ms, job.changed_by, job.is_applied, job.restored
    )


def revisions_of(state: ClusterState, job: Job) -> tuple[Revision, ...]:
    """Return the kept revisions of the job, oldest first. The last one is the current one."""
    return (*state.revisions.get(job.uid, ()), current_revision(job))


def find_revision(state: ClusterState, job: Job, number: int) -> Revision | None:
    """Return the revision with this number, or None if it is not kept."""
    return next((each for each in revisions_of(state, job) if each.number == number), None)


def restored_definition(job: Job, revision: Revision) -> Definition:
    """Return the definition that the job gets if this revision is restored.

    The job keeps its name. It also keeps its owner, because the file of a former owner would prune it. The task of an
    application job belongs to the application, so only its other settings go back.
    """
    present = job.definition
    definition = replace(revision.definition, name=present.name, namespace=present.namespace, owner=present.owner)
    if isinstance(present.task, ApplicationTask):
        return replace(definition, task=present.task, description=present.description)
    return definition


def has_other_task(state: ClusterState, run: Run, definition: Definition) -> bool:
    """Return whether the run began with another task than this definition has. Default params count as the task."""
    own = run.definition
    if own is None or own is definition or state.level not in rules.OWN_HOSTS:
        return False
    return (own.task, own.params) != (definition.task, definition.params)


def waiting_on_own_revision(state: ClusterState, job: Job, definition: Definition) -> int:
    """Return how many runs wait for an attempt, and keep their own task and hosts if the job gets this definition."""
    return sum(has_other_task(state, run, definition) and _waits(state, run) for run in live_runs(state, job.uid))


def _waits(state: ClusterState, run: Run) -> bool:
    parts = (state.runs.get(f"{run.id}#{n}") for n in reversed(range(run.shards)))
    return run.state is RunState.QUEUED or any(part is not None and part.state is RunState.QUEUED for part in parts)


def number_for_run(state: ClusterState, job: Job, run: Run | None = None) -> int:
    """Return the `Run.revision_number` of a run that gets an attempt now. A run that has begun keeps its own."""
    if run is not None and run.definition is not None:
        return run.revision_number
    return job.revision_number if state.level in rules.REVISIONS else 0
