"""Commits job files: small ones as one command, large ones in parts that the cluster applies together."""

from __future__ import annotations

import hashlib
import secrets

from aiohttp import web

from peercron.core.command_result import Done
from peercron.core.commands.jobs import AdoptJobs, ApplyJobs, StageJobs
from peercron.formats.jobspec.commands import parts_of
from peercron.http_api.writes.commit import commit, stored_key
from peercron.system.cooperative_iteration import list_cooperatively


async def commit_job_file(request: web.Request, command: ApplyJobs) -> Done:
    """Apply a job file, and wait until this node has applied it. The result has the number of changed jobs."""
    parts = await list_cooperatively(parts_of(command))
    if len(parts) < 2:
        return await commit(request, command)
    key = await stored_key(request)
    # The id is derived from the Idempotency-Key. So a client that sends the request again, to any node, continues the
    # upload of the same file.
    file_id = hashlib.blake2b(key.encode(), digest_size=16).hexdigest() if key else secrets.token_hex(16)
    for part in parts:
        await commit(request, StageJobs(file_id, part))
    adopt = AdoptJobs(
        file_id,
        len(parts),
        command.prune_owner,
        command.more_prune_owners,
        is_file=command.is_file,
        take_over=command.take_over,
        prune_namespaces=command.prune_namespaces,
        released=command.released,
    )
    return await commit(request, adopt)
