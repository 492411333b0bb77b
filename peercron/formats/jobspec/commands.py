"""Turns a job file into the command that applies it, and splits a large command into parts."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from peercron.core.commands.jobs import ApplyJobs
from peercron.core.model.job_file_uploads import JobsPart
from peercron.core.model.jobs import Definition
from peercron.errors import ConfigError
from peercron.formats.jobspec.jobs_toml import open_jobs_file
from peercron.formats.jobspec.parse import JobsDocument, read_document
from peercron.formats.jobspec.problem_locations import located

#: Maximum number of jobs in one part of a job file. Checking this many takes a few milliseconds. A check that blocked
#: the node for an election timeout would make the cluster elect a new leader.
JOBS_PER_PART = 250
#: Maximum size of a part, which must fit into one entry of the log.
PART_BYTES_MAX = 512 * 1024


def apply_command(document: JobsDocument, prune: bool) -> ApplyJobs:
    return ApplyJobs(document.definitions, document.owner if prune else None, paused=_paused(document))


def seed_command(path: Path) -> ApplyJobs:
    """Return the command for --seed, which creates the jobs of a file if the cluster has no jobs.

    Raises ConfigError if the file is invalid.
    """
    jobs = open_jobs_file(str(path))
    try:
        document = read_document(jobs.document)
    except ConfigError as error:
        raise located(error, jobs) from None
    return ApplyJobs(document.definitions, only_if_empty=True, paused=_paused(document))


def _paused(document: JobsDocument) -> tuple[tuple[str, bool], ...]:
    return tuple((spec.key, spec.paused) for spec in document.specs if spec.paused is not None)


def parts_of(command: ApplyJobs) -> Iterator[JobsPart]:
    """Split the jobs of a file into parts, each with a limited number of jobs and bytes."""
    paused, jobs, size, number = dict(command.paused), list[Definition](), 0, 0
    for definition in command.definitions:
        # Estimate the size from the repr. That is safe, because the encoded definition is shorter.
        added = len(repr(definition).encode("utf-8", "surrogatepass"))
        if jobs and (len(jobs) == JOBS_PER_PART or size + added > PART_BYTES_MAX):
            yield _part(number, jobs, paused)
            jobs, size, number = [], 0, number + 1
        jobs.append(definition)
        size += added
    yield _part(number, jobs, paused)


def _part(number: int, jobs: list[Definition], paused: dict[str, bool]) -> JobsPart:
    return JobsPart(number, tuple(jobs), tuple([(job.key, paused[job.key]) for job in jobs if job.key in paused]))
