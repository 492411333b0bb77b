"""Reads what this node has of an attempt's output: a file, or the tail in the replicated state."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import AsyncIterator, Iterator
from enum import Enum
from pathlib import Path
from typing import NamedTuple

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import OUTPUT_TAIL_BYTES_MAX
from peercron.core.model.runs import LIVE_ATTEMPT_STATES, Attempt, AttemptState, Run
from peercron.core.queries.runs.counted_shards import is_one_of_many
from peercron.execution.outputs.copies import archive_path, read_checked
from peercron.execution.outputs.output import split_tail
from peercron.formats.outputs.frames import Note
from peercron.formats.outputs.pieces import Incomplete, Loss, Piece, split_at_segments
from peercron.outputs.reading.reader import Reader
from peercron.system.host.file_status import is_file
from peercron.units import counted

#: Request header of a forwarded request. A node that receives it does not forward the request again.
FORWARDED = "Peercron-Forwarded"
#: Response header that says where the text comes from: from the "file", or from the "tail" in the replicated state.
LOG_SOURCE = "Peercron-Log"
#: With this value of LOG_SOURCE in its request, a node asks another for the worker's own output, and not for a copy.
ORIGINAL = "original"
#: Response header that passes on `OutputPiece.may_be_lost` to another member.
MAY_BE_LOST = "Peercron-May-Be-Lost"


class Absent(Enum):
    """Why there are no pieces. The value is the header LOG_SOURCE of a member's answer to another."""

    #: No source was reached. From the node that ran the attempt: it has no file.
    SOURCE = "tail"
    #: The worker has no output of this attempt.
    FILE = "none"


class Missing(NamedTuple):
    """Why the output cannot be read from its file."""

    cause: str
    #: True: another node ran the attempt, and did not send the output. An empty output in the replicated state then
    #: does not prove that the attempt wrote nothing.
    elsewhere: bool
    loss: Loss = Loss.NONE


def copy_paths(reader: Reader, run: Run, token: int) -> Iterator[Path]:
    """Yield the copies of an output on this node and in the archive; see `outputs.copies.output_sender`."""
    if (path := reader.copies.path(run.id, token)) is not None:
        yield path
    archive = reader.node.settings.archive
    if archive is not None and is_file(archived := archive_path(archive, run, token)):
        yield archived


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


def rest_from_tail(run: Run, attempt: Attempt, offset: int, missing: Missing) -> list[Piece | Note]:
    """Return what the replicated state has of an output from `offset` on, after a note if a part is missing."""
    before, text = split_tail(attempt.output_tail)
    data, cause, note = text.encode(errors="replace"), missing.cause, ""
    may_have_written = attempt.state in {*LIVE_ATTEMPT_STATES, AttemptState.LOST} or is_one_of_many(run)
    if missing.loss and not text:
        what, verb = (
            "\n... the rest of the" if offset else "... the",
            "is" if missing.loss is Loss.CERTAIN else "may be",
        )
        note = f"{what} output {verb} missing: {cause} ...\n"
    elif missing.loss and not offset and not before and "\N{REPLACEMENT CHARACTER}" in text:
        note = f"... the bytes that were no text are missing: {cause} ...\n"
    elif not offset and (text or not missing.elsewhere or not may_have_written):
        note = marked_tail(attempt, missing).removesuffix(text)
    elif not offset:
        note = f"... the output is missing: {cause} ...\n"
    elif text and offset < before:
        note = (
            f"\n... {counted(before - offset, 'byte before this is', 'bytes before this are')} missing: {cause} ...\n"
        )
    elif text and "\N{REPLACEMENT CHARACTER}" not in text:  # otherwise the tail has other bytes than the output
        data = data[offset - before :]
    else:
        note, data = f"\n... the rest of the output is missing: {cause} ...\n", b""
    start = max(offset, before) if data else offset
    return [*([Note(start, note.encode(), missing.loss)] if note else []), *split_at_segments(start, data)]


def is_live(state: ClusterState, run_id: str, attempt: Attempt) -> bool:
    run = state.runs.get(run_id)
    return run is not None and run.live_attempt is not None and run.live_attempt.token == attempt.token


async def file_pieces(path: Path, offset: int) -> AsyncIterator[Piece]:
    """Yield the pieces of an output or a copy, from `offset` to its present end.

    Raises:
        FileNotFoundError: the output was removed while it was being sent.
        Incomplete: the rest is lost.
    """
    pieces = read_checked(path, offset)
    try:
        while (piece := await asyncio.to_thread(next, pieces, None)) is not None:
            yield piece
    except OSError as error:
        if error.errno == errno.EIO:
            raise Incomplete("its disk cannot read it") from None
        raise
