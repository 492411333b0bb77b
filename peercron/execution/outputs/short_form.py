"""Reads the files of an output, also those of release 0.4, which have the short form."""

from __future__ import annotations

import os
from pathlib import Path

from peercron.core.limits import OUTPUT_SEGMENT_BYTES
from peercron.execution.outputs.pieces import read_piece, size_of
from peercron.execution.outputs.segments import TIMES_SUFFIX
from peercron.formats.outputs.pieces import Piece
from peercron.formats.outputs.short_form import (
    HEAD_BYTES_MAX,
    SHORT_BYTES_MAX,
    pieces_of_short_form,
)
from peercron.system.host.file_status import is_file


def read_any_piece(path: str | os.PathLike[str], offset: int, bytes_max: int = OUTPUT_SEGMENT_BYTES) -> Piece:
    """Like `read_piece`, but the end of a long output of release 0.4 also gets its true offset."""
    if offset + bytes_max <= HEAD_BYTES_MAX or not _is_long_short_form(path):
        return read_piece(path, offset, bytes_max)
    first = next(iter(pieces_of_short_form(read_piece(path, 0).data, offset)), Piece(offset, b""))
    return Piece(first.offset, first.data[:bytes_max])


def end_of(path: str | os.PathLike[str], last: Piece, bytes_max: int = OUTPUT_SEGMENT_BYTES) -> int:
    """Return the offset at which an output ends, just after `read_any_piece` has returned `last`. Raises OSError."""
    if _is_long_short_form(path):
        return pieces_of_short_form(read_piece(path, 0).data, 0)[-1].end
    is_last = not last.data or (len(last.data) < bytes_max and last.end % OUTPUT_SEGMENT_BYTES)
    return last.end if is_last else size_of(path)  # `size_of` lists the folder, which is too slow for each poll


def _is_long_short_form(path: str | os.PathLike[str]) -> bool:
    return HEAD_BYTES_MAX < os.stat(path).st_size < SHORT_BYTES_MAX and not is_file(Path(f"{path}{TIMES_SUFFIX}"))
