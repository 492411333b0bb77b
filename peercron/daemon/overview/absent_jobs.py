"""Names the jobs and resources that the files of a change may have had, and that stay in the cluster without them."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable, Sequence
from typing import Final, NamedTuple

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.namespaces import Namespace
from peercron.core.model.resources import NOUNS, DeclaredChannel, resource_key
from peercron.core.names import short_name
from peercron.core.queries.jobs.former_owners import former_owners
from peercron.core.queries.jobs.owners import own_moves, pruned_owners
from peercron.core.queries.jobs.resources import all_resources, resources_of
from peercron.formats.jobspec.parse import JobsDocument
from peercron.node.cooperative_iteration import iterate_cooperatively
from peercron.units import counted
from peercron.views.sight import sight_of

#: One command releases at most this many jobs. The next ones release the others.
RELEASED_JOBS_MAX: Final = 1_000


class Absent(NamedTuple):
    notes: list[str]
    #: As `ApplyJobs.released`.
    released: tuple[tuple[str, str], ...]


async def absent_jobs(
    state: ClusterState,
    jobs: Sequence[Job],
    document: JobsDocument,
    command: ApplyJobs,
    *,
    owners: set[str],
    before: set[str],
) -> Absent:
    """Return what stays without a file. `jobs`: those with an owner or a file. See `owner_links` for the owners."""
    wanted, pruned, ours = {each.key: each for each in command.definitions}, pruned_owners(command), owners | before
    listed = {spec.key for spec in document.specs}.union(old for old, _ in own_moves(state, command, wanted))
    releasing = {"", *pruned} & owners  # without --prune, some files of an owner may be missing
    left, given = dict[str, list[str]](), dict[str, list[str]]()
    released, staying = list[tuple[str, str]](), list(wanted.values())
    async for job in iterate_cooperatively(jobs):
        if job.key in listed or (owner := job.definition.owner) in pruned:
            continue
        staying.append(job.definition)
        formers = former_owners(state, job) & ours
        released += [(job.key, former) for former in sorted(formers & releasing)]
        if owner in ours or not ours.isdisjoint(job.linked_owners):
            left.setdefault(owner, []).append(job.key)
        elif formers:
            given.setdefault(owner, []).append(job.key)
    prunable = set() if "" in owners else {document.owner, *document.more_owners} - {""}
    notes = [_note_on_jobs(left[owner], owner, can_prune=owner in prunable) for owner in sorted(left)]
    notes += [_note_on_given(given[owner], owner, is_final=bool(releasing)) for owner in sorted(given)]
    notes += await _notes_on_resources(state, document, (ours | left.keys()) - {""}, staying)
    return Absent(notes, tuple(released[:RELEASED_JOBS_MAX]))


def _note_on_jobs(keys: Sequence[str], owner: str, *, can_prune: bool) -> str:
    names, whose = [short_name(key) for key in sorted(keys)], f"of the owner {owner}" if owner else "without an owner"
    command = f"`peercron job rm {shlex.join(names)}`" + " or --prune" * can_prune
    subject = f"{counted(len(names), 'job') if names[1:] else f'job {names[0]}'} {whose}"
    if len(names) == 1:
        return f"{subject} is in none of these files, and stays; if no other file has it, {command} deletes it"
    return f"{subject} are in none of these files, and stay; if no other file has them, {command} deletes them"


def _note_on_given(keys: Sequence[str], owner: str, *, is_final: bool) -> str:
    names, whose = ", ".join(map(short_name, sorted(keys))), f"with the owner {owner}" if owner else "without an owner"
    fact = (
        f"job {names} has left these files, and runs"
        if len(keys) == 1
        else f"jobs {names} have left these files, and run"
    )
    return f"{fact} on {whose}" + ("" if is_final else "; an apply with --prune ends this note")


async def _notes_on_resources(
    state: ClusterState, document: JobsDocument, owners: Collection[str], staying: Iterable[Definition]
) -> list[str]:
    """Return a note for each resource of these owners that is in no file, but still has an effect."""
    declared = {(type(each), each.name) for each in document.resources}
    owned = [each for each in all_resources(state) if each.owner in owners and sight_of(state).owns(each)]
    absent, notes = [each for each in owned if (type(each), each.name) not in declared], list[str]()
    used = {each async for job in iterate_cooperatively(staying if absent else ()) for each in resources_of(job)}
    for each in absent:
        works_alone = isinstance(each, Namespace) or (isinstance(each, DeclaredChannel) and each.cluster)
        if works_alone or (type(each), each.name) in used:
            fact = f"{resource_key(type(each), each.name)} of the owner {each.owner} is in none of these files"
            command = f"peercron {NOUNS[type(each)]} rm {shlex.quote(each.name)}"
            notes.append(f"{fact}, and stays in use; declare it again, or end its use and enter `{command}`")
    return notes
