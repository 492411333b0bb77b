"""Fits a job file to what the files of its owner, and those of other owners, have had before."""

from __future__ import annotations

from dataclasses import replace
from typing import Final, NamedTuple

from peercron.core import row_copies
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.model.jobs import Job
from peercron.core.queries.jobs.former_owners import is_from_file
from peercron.core.queries.jobs.owners import absent_teams, owner_conflicts
from peercron.core.reasons import words
from peercron.errors import Refused
from peercron.formats.jobspec.parse import JobsDocument, JobSpec
from peercron.previews.authors import Author
from peercron.previews.job_files.absent_jobs import absent_jobs
from peercron.previews.job_files.handovers import Handovers, earlier_handovers, note_on_revert, note_on_staying
from peercron.previews.job_files.owner_links import next_links, owners_of_files, owners_until_now
from peercron.system.cooperative_iteration import filter_cooperatively, iterate_cooperatively, list_cooperatively

#: One command releases at most this many jobs. The next ones release the others.
RELEASED_JOBS_MAX: Final = 1_000


class FittedFile(NamedTuple):
    document: JobsDocument
    command: ApplyJobs
    #: The notes on what is not in the file.
    notes: list[str]


async def fitted_to_owners(author: Author, document: JobsDocument, command: ApplyJobs) -> FittedFile:
    """Return the file without the jobs that stay with another owner. The command must be authorized."""
    state, owners, allowed = author.visible_state, owners_of_files(document), command.prune_namespaces
    namespaces = None if allowed is None else set(allowed)

    def may_have_file(job: Job) -> bool:
        is_allowed = namespaces is None or job.definition.namespace in namespaces
        return is_allowed and (bool(job.definition.owner) or is_from_file(state, job))

    jobs = await filter_cooperatively(may_have_file, state.jobs.values())
    found = Handovers({}, {})
    if command.is_file and not command.take_over:
        found = await earlier_handovers(state, jobs, document.specs, owners, author.clock.wall_ms())
    elsewhere = absent_teams(author.node.state, command)
    near = await filter_cooperatively(lambda job: job.definition.namespace not in elsewhere, jobs)
    before = await owners_until_now(state, near, document, owners, found.staying)
    # Check for conflicts before the jobs that stay with another owner are taken out of the file. The file might have no
    # jobs afterwards, and a file without jobs may edit any resource.
    if found.staying:
        async for problem in iterate_cooperatively(owner_conflicts(author.node.state, command)):
            if problem:
                raise Refused("conflict", words(problem))
    if found.staying or found.reverted:
        specs = await list_cooperatively(_noted(spec, found) for spec in document.specs)
        document, command = replace(document, specs=tuple(specs)), _without_jobs(command, found.staying)
    absent = await absent_jobs(state, jobs, document, command, owners=owners, before=before, elsewhere=elsewhere)
    if command.is_file:
        links = await next_links(near, document, owners, before)
        command = row_copies.replace(command, linked_owners=links, released=absent.released[:RELEASED_JOBS_MAX])
    return FittedFile(document, command, absent.notes)


def _noted(spec: JobSpec, found: Handovers) -> JobSpec:
    if owner := found.staying.get(spec.key):
        definition = row_copies.replace(spec.definition, owner=owner)
        return replace(spec, definition=definition, notes=(note_on_staying(owner), *spec.notes))
    if owner := found.reverted.get(spec.key):
        return replace(spec, notes=(note_on_revert(owner), *spec.notes))
    return spec


def _without_jobs(command: ApplyJobs, keys: dict[str, str]) -> ApplyJobs:
    return row_copies.replace(
        command,
        definitions=tuple([each for each in command.definitions if each.key not in keys]),
        paused=tuple([pair for pair in command.paused if pair[0] not in keys]),
        statuses=tuple([pair for pair in command.statuses if pair[0] not in keys]),
        moves=tuple([pair for pair in command.moves if pair[1] not in keys]),
    )
