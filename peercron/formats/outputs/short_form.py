"""The short form of an output: its beginning and its end in at most 1 MiB. It is for mails and slow links."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from peercron.core.limits import OUTPUT_TAIL_BYTES_MAX
from peercron.first_use import lazy_pattern
from peercron.formats.outputs.pieces import Piece, gap_note, split_at_segments

#: Maximum sizes of the short form and its three parts: the beginning of the output (HEAD), a line that says how many
#: bytes were dropped (GAP_LINE), and the end of the output (END).
SHORT_BYTES_MAX: Final = 1024 * 1024
END_BYTES_MAX: Final = 64 * 1024
GAP_LINE_BYTES_MAX: Final = 256
HEAD_BYTES_MAX: Final = SHORT_BYTES_MAX - END_BYTES_MAX - GAP_LINE_BYTES_MAX

_GAP_LINE: Final = lazy_pattern(rb"\n\.\.\. ([1-9][0-9]{0,17}) bytes dropped \.\.\.\n")

assert OUTPUT_TAIL_BYTES_MAX <= END_BYTES_MAX < HEAD_BYTES_MAX


def shortened(pieces: Iterable[Piece]) -> bytes:
    """Return the short form of the pieces of an ended output."""
    first, end, size = b"", b"", 0
    for piece in pieces:
        first += piece.data if piece.offset == len(first) < SHORT_BYTES_MAX else b""
        end, size = ((end if piece.offset == size else b"") + piece.data)[-END_BYTES_MAX:], piece.end
    if size == len(first) <= SHORT_BYTES_MAX:
        return first
    head = first[:HEAD_BYTES_MAX]
    return head + gap_note(size - len(end) - len(head)) + end


class ShortFormReader:
    """Turns a short form back into pieces, from `offset` on.

    Only the offsets in the head are true. The rest is therefore read as a whole, and held back until `finish`.
    """

    def __init__(self, offset: int) -> None:
        self._offset = offset
        #: The position in the short form from which `feed` needs the next bytes.
        self.position = min(offset, HEAD_BYTES_MAX)
        self._rest = b""

    def feed(self, data: bytes) -> list[Piece]:
        """Take the next bytes, and return those of the head. Raises ValueError if there are too many."""
        start, self.position = self.position, self.position + len(data)
        if self.position > SHORT_BYTES_MAX:
            raise ValueError(f"an output without frames must have at most {SHORT_BYTES_MAX} bytes")
        head = data[: max(0, HEAD_BYTES_MAX - start)]
        self._rest += data[len(head) :]
        return [Piece(start, head)] if head else []

    def finish(self) -> list[Piece]:
        """Return the pieces after the head."""
        gap = _GAP_LINE.match(self._rest)
        start, data = (HEAD_BYTES_MAX + int(gap[1]), self._rest[gap.end() :]) if gap else (HEAD_BYTES_MAX, self._rest)
        skipped = max(0, self._offset - start)
        return split_at_segments(start + skipped, data[skipped:])


def pieces_of_short_form(text: bytes, offset: int) -> list[Piece]:
    """Return the pieces of a whole short form from `offset` on. Raises ValueError if the text is too long."""
    reader = ShortFormReader(offset)
    return reader.feed(text[reader.position :]) + reader.finish()
