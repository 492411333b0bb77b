"""Turns a job file into the command that applies it, and splits a large command into parts."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from peercron.core.commands.jobs import ApplyJobs
from peercron.core.model.job_file_uploads import JobsPart
from peercron.core.model.jobs import Definition
from peercron.core.model.resources import Resource
from peercron.core.row_copies import replace
from peercron.errors import ConfigError
from peercron.formats.jobspec.jobs_toml import open_jobs_file
from peercron.formats.jobspec.parse import JobsDocument, read_document
from peercron.formats.jobspec.problem_locations import located

#: Maximum number of jobs in one part of a job file. Checking this many takes a few milliseconds. A check that blocked
#: the node for an election timeout would make the cluster elect a new leader.
JOBS_PER_PART = 250
#: Maximum size of a part, which must fit into one entry of the log.
PART_BYTES_MAX = 512 * 1024
#: Each byte of a resource counts as this many, because the short rules of a calendar take long to check.
RESOURCE_WEIGHT = 8
#: The same for each character of a param's pattern, which the cluster parses.
PATTERN_WEIGHT = 64


def apply_command(document: JobsDocument, prune: bool, *, take_over: bool = False) -> ApplyJobs:
    return ApplyJobs(
        document.definitions,
        document.owner if prune else None,
        paused=tuple((spec.key, spec.paused) for spec in document.specs if spec.paused is not None),
        statuses=tuple((spec.key, spec.status) for spec in document.specs if spec.status is not None),
        resources=document.resources,
        more_prune_owners=document.more_owners if prune else (),
        moves=document.moves,
        is_file=True,
        take_over=take_over,
    )


def seed_command(path: Path) -> ApplyJobs:
    """Return the command for --seed, which creates what a file declares if the cluster has no jobs.

    Raises ConfigError if the file is invalid.
    """
    jobs = open_jobs_file(str(path))
    try:
        document = read_document(jobs.document)
    except ConfigError as error:
        raise located(error, jobs) from None
    return replace(apply_command(document, prune=False), only_if_empty=True, moves=())


def parts_of(command: ApplyJobs) -> Iterator[JobsPart]:
    """Split the resources and the jobs of a file into parts, each with a limited number of entries and bytes."""
    paused, statuses = dict(command.paused), dict(command.statuses)
    former_keys: dict[str, list[str]] = {}
    for old, new in command.moves:
        former_keys.setdefault(new, []).append(old)

    def moves_of(key: str) -> list[tuple[str, str]]:
        return [(old, key) for old in former_keys.get(key, ())]

    def part() -> JobsPart:
        jobs = tuple([entry for entry in entries if isinstance(entry, Definition)])
        return JobsPart(
            number,
            jobs,
            tuple([(job.key, paused[job.key]) for job in jobs if job.key in paused]),
            tuple([(job.key, statuses[job.key]) for job in jobs if job.key in statuses]),
            tuple([entry for entry in entries if not isinstance(entry, Definition)]),
            tuple([move for job in jobs for move in moves_of(job.key)]),
        )

    entries, size, number = list[Resource | Definition](), 0, 0
    # The resources of a request depend on the state. They come last, so a second try has each job in the same part.
    for entry in (*command.definitions, *command.resources):
        added = (
            _size((entry, statuses.get(entry.key), moves_of(entry.key)))
            + PATTERN_WEIGHT * sum([len(declared.pattern) for declared in entry.declared_params])
            if isinstance(entry, Definition)
            else _size(entry) * RESOURCE_WEIGHT
        )
        if entries and (len(entries) == JOBS_PER_PART or size + added > PART_BYTES_MAX):
            yield part()
            entries, size, number = [], 0, number + 1
        entries.append(entry)
        size += added
    yield part()


def _size(value: object) -> int:
    """Estimate the size from the repr. That is safe, because the encoded value is shorter."""
    return len(repr(value).encode("utf-8", "surrogatepass"))
