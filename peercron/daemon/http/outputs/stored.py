"""Reads what this node has of an attempt's output: a file, or the tail in the replicated state."""

from __future__ import annotations

import gzip
from pathlib import Path
from typing import NamedTuple

from aiohttp import web

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import OUTPUT_TAIL_BYTES_MAX
from peercron.core.model.runs import Attempt, AttemptState, Run
from peercron.daemon.http.interfaces import OUTPUT_COPIES, node_of
from peercron.execution.outputs.copies import SUFFIX, archive_path
from peercron.execution.outputs.output import split_tail
from peercron.system.host.file_status import is_file
from peercron.units import counted

#: Request header of a forwarded request. A node that receives it does not forward the request again.
FORWARDED = "Peercron-Forwarded"
#: Response header that says where the text comes from: from the "file", or from the "tail" in the replicated state.
LOG_SOURCE = "Peercron-Log"


class Missing(NamedTuple):
    """Why the output cannot be read from its file."""

    cause: str
    #: True: another node ran the attempt, and did not send the output. An empty output in the replicated state then
    #: does not prove that the attempt wrote nothing.
    elsewhere: bool


def forwarded_query(request: web.Request, attempt: int, offset: int) -> dict[str, str]:
    """Return the query with which another node is asked for an output. Nodes of every release know its parameters."""
    kept = {name: request.query[name] for name in ("consistency", "follow") if name in request.query}
    return {**kept, "attempt": str(attempt), "offset": str(offset)}


def output_path(request: web.Request, run: Run, token: int) -> Path | None:
    """Return the path of an attempt's output file, or None if there is no such file.

    The file may be the original, a copy on this node, or a copy in the archive.
    `daemon.background.output_sender` makes the copies.
    """
    node = node_of(request)
    path = node.run_log_path(run.id, token) or request.app[OUTPUT_COPIES].path(run.id, token)
    if path is not None or node.settings.archive is None:
        return path
    archived = archive_path(node.settings.archive, run, token)
    return archived if is_file(archived) else None


def is_cut(attempt: Attempt) -> bool:
    """Return whether the tail in the replicated state is only the end of the output."""
    before, text = split_tail(attempt.output_tail)
    # Release 0.2.0 cut long outputs without marking them. So treat a text of about the maximum length as cut.
    return bool(before) or len(text.encode()) > OUTPUT_TAIL_BYTES_MAX - 4


def marked_tail(attempt: Attempt, missing: Missing) -> str:
    """Return the end of the output, which the replicated state keeps. If output is missing, the first line says why."""
    before, text = split_tail(attempt.output_tail)
    if before:
        part = counted(before, "byte before this is", "bytes before this are")
        return f"... {part} missing: {missing.cause} ...\n{text}"
    if is_cut(attempt):
        return f"... the output before this is missing: {missing.cause} ...\n{text}"
    if not text and missing.elsewhere and attempt.state is AttemptState.LOST:
        return f"... the output is missing: {missing.cause} ...\n"
    return text


def is_live(state: ClusterState, run_id: str, attempt: Attempt) -> bool:
    run = state.runs.get(run_id)
    return run is not None and run.live_attempt is not None and run.live_attempt.token == attempt.token


def read_chunk(path: Path | None, offset: int, size: int) -> bytes:
    """Return the next bytes of an output, or b"" at its end.

    Raises:
        FileNotFoundError: the output was removed while it was being sent.
    """
    if path is None:
        return b""
    with gzip.open(path) if path.suffix == SUFFIX else path.open("rb") as file:
        file.seek(offset)
        return file.read(size)
