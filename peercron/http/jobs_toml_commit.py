"""Commits job files: small ones as one command, large ones in parts that the cluster applies together."""

from __future__ import annotations

import hashlib
import secrets
from collections.abc import Iterator

from aiohttp import web

from peercron.core.command_result import Done
from peercron.core.commands import AdoptJobs, ApplyJobs, StageJobs
from peercron.core.feature_level import SINCE
from peercron.core.model.job_file_uploads import JobsPart
from peercron.core.model.jobs import Definition
from peercron.http.commit import commit, idempotency_key
from peercron.http.interfaces import node_of
from peercron.http.response import list_cooperatively

#: Maximum number of jobs in one part of a job file. Checking this many takes a few milliseconds. A check that blocked
#: the node for an election timeout would make the cluster elect a new leader.
JOBS_PER_PART = 250
#: Maximum size of a part, which must fit into one entry of the log.
PART_BYTES_MAX = 512 * 1024


async def commit_job_file(request: web.Request, command: ApplyJobs) -> Done:
    """Apply a job file, and wait until this node has applied it. The result has the number of changed jobs.

    If the cluster's feature level does not support StageJobs yet, the whole file must fit into one command.
    """
    parts = await list_cooperatively(_parts(command))
    if len(parts) < 2 or node_of(request).state.level < SINCE[StageJobs]:
        return await commit(request, command)
    key = idempotency_key(request)
    # The id is derived from the Idempotency-Key. So a client that sends the request again, to any node, continues the
    # upload of the same file.
    file_id = hashlib.blake2b(key.encode(), digest_size=16).hexdigest() if key else secrets.token_hex(16)
    for part in parts:
        await commit(request, StageJobs(file_id, part))
    return await commit(request, AdoptJobs(file_id, len(parts), command.prune_owner))


def _parts(command: ApplyJobs) -> Iterator[JobsPart]:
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
