"""Names the jobs and resources that the files of a change may have had, and that stay in the cluster without them."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable, Sequence
from typing import Final, NamedTuple

from peercron.access.sight import sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.namespaces import Namespace
from peercron.core.model.resources import NOUNS, DeclaredChannel, resource_key
from peercron.core.names import short_name
from peercron.core.queries.jobs.owners import former_owners, own_moves, owners_in_turn, pruned_owners
from peercron.core.queries.jobs.resources import all_resources, resources_of
from peercron.formats.jobspec.parse import JobsDocument
from peercron.system.cooperative_iteration import iterate_cooperatively
from peercron.units import counted

#: A note names at most this many jobs of another owner.
LINKED_JOBS_NAMED: Final = 500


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
    elsewhere: Collection[str] = (),
) -> Absent:
    """Return what stays without a file. `jobs`: those with an owner or a file. See `job_file_owners` for the owners.

    `elsewhere`: the teams in which the files have no job. There, only the jobs of the files' named owners count.
    """
    wanted, pruned, ours = {each.key: each for each in command.definitions}, pruned_owners(command), owners | before
    moves = own_moves(sight_of(state).state, command, wanted)
    listed = {spec.key for spec in document.specs}.union(old for old, _ in moves)
    releasing = pruned | ({""} & owners if wanted else set())  # without --prune, some files of an owner may be missing
    left, given, deleted = dict[str, list[str]](), dict[str, list[str]](), list[Job]()
    released, staying, with_jobs = list[tuple[str, str]](), list(wanted.values()), set[str]()
    async for job in iterate_cooperatively(jobs):
        if job.key in listed:
            continue
        if (owner := job.definition.owner) in pruned:
            deleted.append(job)
            continue
        staying.append(job.definition)
        if job.definition.namespace in elsewhere and not (owner and owner in owners):
            continue
        with_jobs.add(owner)
        formers = former_owners(state, job) & ours if job.revision_number > 1 else set()
        released += [(job.key, former) for former in sorted(formers & releasing)]
        if owner in ours or not ours.isdisjoint(job.linked_owners):
            left.setdefault(owner, []).append(job.key)
        elif formers:
            given.setdefault(owner, []).append(job.key)
    notes = [
        _note_on_own(left[owner], owner, document, owners) if owner in owners else _note_on_linked(left[owner], owner)
        for owner in sorted(left)
    ]
    notes += [_note_on_given(given[owner], owner, is_final=bool(pruned) or "" in owners) for owner in sorted(given)]
    notes += await _notes_on_deleted(state, deleted, with_jobs - owners, owners)
    notes += await _notes_on_resources(state, document, owners - {""}, staying)
    return Absent(notes, tuple(released))


def _note_on_own(keys: Sequence[str], owner: str, document: JobsDocument, owners: Collection[str]) -> str:
    """Name the jobs that have an owner of the files. --prune is refused for a team of which they have no job."""
    namespaces = {"default"}.union(spec.definition.namespace for spec in document.specs)
    can_prune = "" not in owners and owner in (document.owner, *document.more_owners)
    can_prune = can_prune and all(key.partition("/")[0] in namespaces for key in keys)
    names = _names(keys)
    command = f"`peercron job rm {shlex.join(names)}`" + " or --prune" * can_prune
    subject = f"{counted(len(names), 'job') if names[1:] else f'job {names[0]}'} {_whose(owner)}"
    are, stay, them = ("are", "stay", "them") if names[1:] else ("is", "stays", "it")
    fact = f"{are} in none of these files, and {stay}"
    otherwise = "" if owner else "; otherwise give each file its own `owner`"
    return f"{subject} {fact}; if no other file has {them}, {command} deletes {them}{otherwise}"


def _note_on_linked(keys: Sequence[str], owner: str) -> str:
    """Name the jobs of another owner. They may be another repository's, so there is no command to paste."""
    names, others = _names(keys), f"{owner} has files of its own" if owner else "another file has them"
    more = f" and {len(names) - LINKED_JOBS_NAMED:,} more" if len(names) > LINKED_JOBS_NAMED else ""
    return (
        f"these files may have had jobs {_whose(owner)}, which stay: {', '.join(names[:LINKED_JOBS_NAMED])}{more}; "
        f"if {others}, there is nothing to do; otherwise delete them with `job rm`"
    )


def _note_on_given(keys: Sequence[str], owner: str, *, is_final: bool) -> str:
    names, whose = ", ".join(_names(keys)), f"with the owner {owner}" if owner else "without an owner"
    fact = f"jobs {names} have left these files, and run" if keys[1:] else f"job {names} has left these files, and runs"
    return f"{fact} on {whose}" + ("" if is_final else "; an apply with --prune ends this note")


async def _notes_on_deleted(
    state: ClusterState, deleted: Sequence[Job], with_jobs: Collection[str], owners: Collection[str]
) -> list[str]:
    """Warn of the pruned jobs that the owner before the present one may still have in its files."""
    shared = dict[str, list[str]]()
    async for job in iterate_cooperatively(deleted):
        *earlier, owner = owners_in_turn(state, job)
        if not earlier or (other := earlier[-1]) in ("", *owners):
            continue
        if other in former_owners(state, job) and (owner in earlier or other in with_jobs):
            shared.setdefault(other, []).append(job.key)
    return [
        f"--prune deletes {', '.join(_names(keys))}, although the files of the owner {other} may still have "
        f"{'them' if keys[1:] else 'it'}; to keep the history, first apply those files with --take-over; "
        "if this is applied already, revert it before that"
        for other, keys in sorted(shared.items())
    ]


def _names(keys: Sequence[str]) -> list[str]:
    return [short_name(key) for key in sorted(keys)]


def _whose(owner: str) -> str:
    return f"of the owner {owner}" if owner else "without an owner"


async def _notes_on_resources(
    state: ClusterState, document: JobsDocument, owners: Collection[str], staying: Iterable[Definition]
) -> list[str]:
    """Return a note for each resource of these owners that is in no file, but still has an effect."""
    declared = {(type(each), each.name) for each in document.resources} | document.if_missing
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
