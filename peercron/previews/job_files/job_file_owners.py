"""Fits a job file to what the files of its owner, and those of other owners, have had before."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from peercron.access.sight import sight_of
from peercron.core import row_copies
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.model.jobs import Definition, Job
from peercron.core.queries.jobs.deleted_jobs import returning_job
from peercron.core.queries.jobs.owners import (
    absent_teams,
    changes_more_than_owner,
    former_owners,
    has_come_back,
    is_from_file,
    owned_since,
    owner_conflicts,
    pruned_owners,
)
from peercron.core.reasons import words
from peercron.errors import Refused
from peercron.formats.jobspec.parse import JobsDocument, JobSpec
from peercron.previews.authors import Author
from peercron.system.cooperative_iteration import filter_cooperatively, iterate_cooperatively, list_cooperatively

#: One command releases at most this many jobs. The next ones release the others.
RELEASED_JOBS_MAX: Final = 1_000


class FittedFile(NamedTuple):
    document: JobsDocument
    command: ApplyJobs
    #: The notes on the owners of the file's jobs, by key.
    job_notes: dict[str, str]


async def fitted_to_owners(author: Author, document: JobsDocument, command: ApplyJobs) -> FittedFile:
    """Return the file without the jobs that stay with another owner. The command must be authorized."""
    state, owners, allowed = author.visible_state, owners_of_files(document), command.prune_namespaces
    namespaces = None if allowed is None else set(allowed)

    def may_have_file(job: Job) -> bool:
        is_allowed = namespaces is None or job.definition.namespace in namespaces
        return is_allowed and (bool(job.definition.owner) or is_from_file(state, job))

    jobs = await filter_cooperatively(may_have_file, state.jobs.values())
    found = Handovers({}, {})
    if not command.take_over:
        found = await earlier_handovers(state, jobs, document.specs, owners, author.clock.wall_ms())
    # Check for conflicts before the jobs that stay with another owner are taken out of the file. The file might have no
    # jobs afterwards, and a file without jobs may edit any resource.
    if found.staying:
        async for problem in iterate_cooperatively(owner_conflicts(author.node.state, command)):
            if problem:
                raise Refused("conflict", words(problem))
    if found.staying:
        specs = await list_cooperatively(_with_owner(spec, found.staying.get(spec.key)) for spec in document.specs)
        document, command = replace(document, specs=tuple(specs)), _without_jobs(command, found.staying)
    command = row_copies.replace(command, released=await _released(state, jobs, document, command))
    job_notes = {key: note_on_staying(owner) for key, owner in found.staying.items()}
    job_notes |= {key: note_on_revert(owner) for key, owner in found.reverted.items()}
    return FittedFile(document, command, job_notes)


def _with_owner(spec: JobSpec, owner: str | None) -> JobSpec:
    return replace(spec, definition=row_copies.replace(spec.definition, owner=owner)) if owner else spec


def _without_jobs(command: ApplyJobs, keys: dict[str, str]) -> ApplyJobs:
    return row_copies.replace(
        command,
        definitions=tuple([each for each in command.definitions if each.key not in keys]),
        paused=tuple([pair for pair in command.paused if pair[0] not in keys]),
        statuses=tuple([pair for pair in command.statuses if pair[0] not in keys]),
        moves=tuple([pair for pair in command.moves if pair[1] not in keys]),
    )


# Keeps a job with the owner that has copied it, although the files of its former owner still have it.
#
# Otherwise each `apply` would take the job back, and the former owner would delete it with `--prune`.


class Handovers(NamedTuple):
    """The jobs of a file that have gone from its owner to another one. Both tables have that other owner, by key."""

    staying: dict[str, str]
    #: The jobs that go back to the file's owner, because the file reverts a rename of that owner. The sign of a rename:
    #: the other owner took all its jobs at once, and the file has exactly these jobs.
    reverted: dict[str, str]


async def earlier_handovers(
    state: ClusterState, jobs: Sequence[Job], specs: Sequence[JobSpec], owners: Collection[str], now_ms: int
) -> Handovers:
    """Return the jobs that the file would take back. `jobs`: all that its sender may define. `owners`: the file's."""
    claims = dict[tuple[str, str], list[Job]]()
    async for spec in iterate_cooperatively(specs):
        job, owner = state.jobs.get(state.job_uids.get(spec.key, "")), spec.definition.owner
        if job is None or (holder := job.definition.owner) == "" or holder in owners:
            continue
        is_equal = not changes_more_than_owner(job, spec.definition, spec.paused, spec.status, now_ms)
        if is_equal and owner in former_owners(state, job):  # `apply` refuses a file that changes more
            claims.setdefault((owner, holder), []).append(job)
    given, present, listed = Handovers({}, {}), dict[str, list[Job]](), dict[str, set[str]]()
    async for job in iterate_cooperatively(jobs if claims else ()):
        present.setdefault(job.definition.owner, []).append(job)
    async for spec in iterate_cooperatively(specs if claims else ()):
        if not _returns(state, spec.definition, now_ms):
            listed.setdefault(spec.definition.owner, set()).add(spec.key)
    for (owner, holder), claimed in claims.items():
        is_revert = await _is_revert(state, claimed, present.get(holder, ()), listed[owner])
        (given.reverted if is_revert else given.staying).update({job.key: holder for job in claimed})
    return given


async def _is_revert(state: ClusterState, claimed: Sequence[Job], theirs: Sequence[Job], listed: set[str]) -> bool:
    """Return whether a file reverts a rename of its owner: the other owner took all of the file's jobs at once.

    The file may lack a job of the other owner only if that owner has had the job before, as after an earlier revert.
    """
    lacking = [job for job in theirs if job.key not in listed]
    if len(theirs) - len(lacking) < len(listed):
        return False
    if not all(await list_cooperatively(has_come_back(state, job) for job in lacking)):
        return False
    return len(set(await list_cooperatively(owned_since(state, job) for job in (*claimed, *lacking)))) == 1


def _returns(state: ClusterState, definition: Definition, now_ms: int) -> bool:
    return returning_job(sight_of(state).state, definition, now_ms) is not None


def note_on_staying(owner: str) -> str:
    return (
        f"it stays with the owner {owner}, whose files have taken it from these; "
        "remove it here, or take it back with --take-over, as after a rename of the owner"
    )


def note_on_revert(owner: str) -> str:
    return (
        f"it comes back from the owner {owner}, as in the revert of a rename; "
        f"if {owner} is another repository, apply that again, and then remove the job here"
    )


def owners_of_files(document: JobsDocument) -> set[str]:
    owners = {spec.definition.owner for spec in document.specs}.union(document.more_owners)
    return owners | {document.owner} if document.owner or not owners else owners


async def _released(
    state: ClusterState, jobs: Sequence[Job], document: JobsDocument, command: ApplyJobs
) -> tuple[tuple[str, str], ...]:
    """Return `ApplyJobs.released`: the jobs that other owners have taken from the files, and that these now lack."""
    owners, listed = owners_of_files(document), {spec.key for spec in document.specs}
    pruned, elsewhere = pruned_owners(command), absent_teams(sight_of(state).state, command)
    # Without --prune, some files of an owner may be missing.
    releasing, released = pruned | ({""} & owners if command.definitions else set()), list[tuple[str, str]]()
    async for job in iterate_cooperatively(jobs if releasing else ()):
        is_near = job.definition.namespace not in elsewhere and job.definition.owner not in pruned
        if is_near and job.key not in listed and job.revision_number > 1:
            released += [(job.key, former) for former in sorted(former_owners(state, job) & releasing)]
    return tuple(released[:RELEASED_JOBS_MAX])
