"""Names the jobs and resources that the files of a change may have had, and that stay in the cluster without them.

The cluster knows files by their owner. Files without one count as those of the owner "". Another owner is linked to
the files if they have taken a job from it, or were applied together with its files. That lasts until it applies files
of its own.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import chain
from typing import Final, NamedTuple

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.limits import LINKED_OWNERS_MAX, PRUNED_OWNERS_MAX
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.namespaces import Namespace
from peercron.core.model.resources import NOUNS, DeclaredChannel, resource_key
from peercron.core.names import short_name
from peercron.core.queries.jobs.former_owners import former_owners, is_from_file
from peercron.core.queries.jobs.owners import own_moves, pruned_owners
from peercron.core.queries.jobs.resources import all_resources, resources_of
from peercron.daemon.overview.rename_preview import without_names
from peercron.formats.jobspec.parse import JobsDocument
from peercron.node.cooperative_iteration import iterate_cooperatively
from peercron.units import counted
from peercron.views.sight import sight_of

#: One command releases at most this many jobs. The next ones release the others.
RELEASED_JOBS_MAX: Final = 1_000


class Absent(NamedTuple):
    """The notes, and the fields of `ApplyJobs` by which the next `apply` gives them again or ends them."""

    notes: list[str]
    linked_owners: tuple[tuple[str, tuple[str, ...]], ...]
    released: tuple[tuple[str, str], ...]


def owners_of_files(document: JobsDocument) -> set[str]:
    owners = {spec.definition.owner for spec in document.specs}.union(document.more_owners)
    return owners | {document.owner} if document.owner or not owners else owners


async def absent_jobs(
    state: ClusterState, jobs: Sequence[Job], document: JobsDocument, owners: set[str], command: ApplyJobs
) -> Absent:
    """Return what stays without a file. `jobs`: all that the sender may define. `owners`: those of the files."""
    wanted, pruned = {each.key: each for each in command.definitions}, pruned_owners(command)
    kept = {spec.key for spec in document.specs}.union(old for old, _ in own_moves(state, command, wanted))
    absent, given, taken_from = dict[str, list[Job]](), dict[tuple[str, str], list[str]](), set[str]()
    async for job in iterate_cooperatively(jobs):
        owner = job.definition.owner
        if not owner and not is_from_file(state, job):
            continue
        if job.key in wanted:
            taken_from.add(owner)
        elif job.key not in kept and owner not in pruned:
            absent.setdefault(owner, []).append(job)
            for former in former_owners(state, job) & owners if owner not in owners else ():
                given.setdefault((former, owner), []).append(job.key)
    unmoved = [spec.definition for spec in document.specs if not spec.moved_from]  # `moved_from` has its own note
    links = await _links(absent, owners, taken_from | await _owners_of_equal_jobs(state, jobs, unmoved, absent))
    notes, prunable = list[str](), set() if "" in owners else {document.owner, *document.more_owners} - {""}
    async for owner in iterate_cooperatively(sorted(absent.keys() & (owners | links.keys()))):
        keys = [job.key for job in absent[owner] if owner in owners or owners.isdisjoint(former_owners(state, job))]
        notes += [_note_on_jobs(keys, owner, can_prune=owner in prunable)] if keys else []
    is_final = {"", *pruned}.__contains__  # without --prune, these may be only some of the owner's files
    notes += [_note_on_given(keys, owner, is_final=is_final(former)) for (former, owner), keys in given.items()]
    staying = chain(wanted.values(), (job.definition for jobs in absent.values() for job in jobs))
    notes += await _notes_on_resources(state, document, (owners | links.keys()) - {""}, staying)
    released = [(key, former) for (former, _), keys in given.items() if is_final(former) for key in keys]
    together = sorted(owners) if document.more_owners else []
    links |= {owner: _first_others(together, owner) for owner in sorted(owners)}
    return Absent(notes, tuple(links.items())[: 2 * PRUNED_OWNERS_MAX], tuple(released[:RELEASED_JOBS_MAX]))


async def _links(absent: Mapping[str, list[Job]], owners: set[str], before: set[str]) -> dict[str, tuple[str, ...]]:
    """Return the other owners that are linked to the files, each with its next `Job.linked_owners`.

    `before`: the owners that the files may have had until now.
    """
    links, first = dict[str, tuple[str, ...]](), sorted(owners)[:LINKED_OWNERS_MAX]
    async for owner, jobs in iterate_cooperatively(absent.items()):
        present = max((job.linked_owners for job in jobs), key=len)
        if owner not in owners and not owners.isdisjoint(present):
            links[owner] = present
        elif owner not in owners and (owner in before or not before.isdisjoint(present)):
            links[owner] = (*first, *present)[:LINKED_OWNERS_MAX]
    return links


async def _owners_of_equal_jobs(
    state: ClusterState, jobs: Sequence[Job], wanted: Sequence[Definition], absent: Mapping[str, list[Job]]
) -> set[str]:
    """Return the owners that have a job like one of a new owner. A commit may have renamed both job and owner."""
    known = {job.definition.owner for job in jobs if job.definition.owner} | absent.keys()
    new = (each for each in wanted if each.owner not in known and each.key not in state.job_uids)
    alike = {without_names(each) async for each in iterate_cooperatively(new if absent else ())}
    others = (job for jobs in absent.values() for job in jobs) if alike else ()
    return {
        job.definition.owner async for job in iterate_cooperatively(others) if without_names(job.definition) in alike
    }


def _first_others(owners: Sequence[str], owner: str) -> tuple[str, ...]:
    return tuple([each for each in owners[: LINKED_OWNERS_MAX + 1] if each != owner][:LINKED_OWNERS_MAX])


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
