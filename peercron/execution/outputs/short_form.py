"""The short form of an output: its beginning and its end in at most 1 MiB. Mails and release 0.4 take no more."""

from __future__ import annotations

import os

from peercron.execution.constants import OUTPUT_END_BYTES_MAX, OUTPUT_FILE_BYTES_MAX, OUTPUT_HEAD_BYTES_MAX
from peercron.execution.outputs.pieces import as_text, read_piece, read_pieces, size_of


def short_form(path: str | os.PathLike[str], *, has_ended: bool = True) -> bytes:
    """Return the short form. While the attempt runs, it has only the beginning, so it only grows. Raises OSError."""
    size, first = size_of(path), read_piece(path, 0)
    if has_ended and size <= OUTPUT_FILE_BYTES_MAX:
        return first.data
    head = first.data[:OUTPUT_HEAD_BYTES_MAX]
    if not has_ended:
        return head
    end = read_pieces(path, max(len(head), size - OUTPUT_END_BYTES_MAX))
    return (head + b"".join(as_text(end, len(head))))[:OUTPUT_FILE_BYTES_MAX]
