"""Reads an output from a node of release 0.4, which sends text without offsets.

If such a node finds no file, it sends the tail from the replicated state instead. It then ignores the requested offset,
and its headers may still promise a file. So the client asks for some bytes that it already has: a tail is too short to
have them all.
"""

from __future__ import annotations

import re
from typing import Final

from peercron.core.limits import OUTPUT_TAIL_BYTES_MAX
from peercron.formats.outputs.frames import Note
from peercron.formats.outputs.pieces import Piece
from peercron.formats.outputs.short_form import ShortFormReader
from peercron.units import counted

#: The client asks for this many bytes again. A tail with its note has fewer.
OVERLAP_BYTES: Final = 2 * OUTPUT_TAIL_BYTES_MAX

#: The node says only in the text that output is missing.
_NOTE: Final = re.compile(
    rb"(?:^|(?P<break>\n))\.\.\. (?:(?P<count>[0-9,]{1,25}(?<=[0-9])) bytes? before this|[^\n]*?) (?:is|are) missing: "
    rb"(?P<cause>[^\n]*) \.\.\.\n"
)
_REPLACED: Final = "\N{REPLACEMENT CHARACTER}".encode()


def offset_to_ask(offset: int) -> int:
    """Return the offset of the request with which a reader goes on at this offset of the output."""
    return max(0, ShortFormReader(offset).position - OVERLAP_BYTES)


class OldResponse:
    """Turns the response to a request with `offset_to_ask` into the parts from `offset` on.

    `beginning`: the first bytes of the output, as far as the reader has them; OVERLAP_BYTES are enough. `is_tail`: the
    headers say that the node has no file.
    """

    def __init__(self, offset: int, beginning: bytes, *, is_tail: bool) -> None:
        self._offset, self._asked_at, self._reader = offset, offset_to_ask(offset), ShortFormReader(offset)
        self._overlap = self._reader.position - self._asked_at
        #: A response that begins with these bytes comes from a file. None: only its length can tell.
        self._expected = beginning if len(beginning) == offset and not is_tail else None
        #: The response, while it may be a tail. None: it is not.
        self._held: bytes | None = b""
        self._end = b""

    @property
    def has_late_note(self) -> bool:
        """True: the response began with a file, and then says that a part is missing."""
        return _NOTE.search(self._end) is not None

    def feed(self, chunk: bytes) -> list[Piece | Note]:
        """Take the next bytes. Raises ValueError if there are too many."""
        if self._held is not None:
            held = self._held = self._held + chunk
            if len(held) < OVERLAP_BYTES and (self._expected is None or not held.startswith(self._expected)):
                return []
            self._held, chunk = None, held[self._overlap :]
        self._end = (self._end + chunk)[-OVERLAP_BYTES:]
        return [*self._reader.feed(chunk)]

    def finish(self) -> list[Piece | Note]:
        """Return the last parts of a response that has ended."""
        return [*self._reader.finish()] if self._held is None else self._rest_of_tail(self._held)

    def _rest_of_tail(self, body: bytes) -> list[Piece | Note]:
        offset, note = self._offset, _NOTE.match(body)
        text, start = body[note.end() :] if note else body, 0
        if note and note["count"]:
            # For a worker, the node counts from the requested offset, and begins the note with a line feed.
            start = int(note["count"].replace(b",", b"")) + (self._asked_at if note["break"] else 0)
        if not offset:
            return [*([Note(start, note[0])] if note else []), Piece(start, text)]
        cause = note["cause"].decode(errors="replace") if note else "the node has only the end of the output"
        if start > offset:
            part = counted(start - offset, "byte before this is", "bytes before this are")
            return [Note(start, f"\n... {part} missing: {cause} ...\n".encode()), Piece(start, text)]
        # In a tail, a replacement character stands for an unknown number of bytes.
        is_placed = (note is None or note["count"]) and _REPLACED not in text[: offset - start + len(_REPLACED) - 1]
        if is_placed and offset <= start + len(text):
            return [Piece(offset, text[offset - start :])]
        return [Note(offset, f"\n... the rest of the output is missing: {cause} ...\n".encode())]
