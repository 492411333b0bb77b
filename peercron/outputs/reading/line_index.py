"""Knows how many lines each segment of an output has, so that a line is found without reading all before it."""

from __future__ import annotations

from typing import Final, NamedTuple

from peercron.core.limits import OUTPUT_SEGMENT_BYTES
from peercron.formats.outputs.pieces import TIME_RECORD, Piece

#: The index holds the bytes of this many of the newest segments. A follower and the error line need no others.
HELD_SEGMENTS: Final = 2


class Segment(NamedTuple):
    """The kept bytes of one segment."""

    offset: int
    end: int
    line_feeds_before: int
    line_feeds: int
    ends_line: bool


def joined(first: Piece, second: Piece) -> Piece:
    """Return two consecutive pieces of a segment as one."""
    times = first.times + second.times[TIME_RECORD.size :] if first.times and second.times else b""
    return Piece(first.offset, first.data + second.data, times)


class LineIndex:
    """The segments of an output. Old segments are dropped in order, so there is at most one gap: after the first.

    Only damage leaves further ones.
    """

    def __init__(self) -> None:
        self.segments: list[Segment] = []
        #: The newest segments, by their offsets.
        self.held: dict[int, Piece] = {}
        #: The offset after each damaged part -> why the part is lost.
        self.losses: dict[int, str] = {}
        #: Why the part after the last segment is lost. Empty: no damage has taken the end.
        self.damaged_end = ""

    @property
    def size(self) -> int:
        return self.segments[-1].end if self.segments else 0

    def add(self, piece: Piece) -> None:
        """Add the next kept bytes."""
        last = self.segments[-1] if self.segments else None
        line_feeds, before = piece.data.count(b"\n"), last.line_feeds_before + last.line_feeds if last else 0
        if piece.offset > self.size:
            self.held.clear()
            if not self.losses:
                self.drop_before(piece.offset)
            before = max(before, piece.line_feeds_before_segment or 0)
        elif last is not None and piece.offset % OUTPUT_SEGMENT_BYTES:
            line_feeds, before = line_feeds + last.line_feeds, last.line_feeds_before
            piece = joined(self.held[self.segments.pop().offset], piece)
        self.segments.append(Segment(piece.offset, piece.end, before, line_feeds, piece.data.endswith(b"\n")))
        self.held[piece.offset] = piece
        if len(self.held) > HELD_SEGMENTS:
            del self.held[min(self.held)]

    def drop_before(self, offset: int) -> None:
        """Forget the segments between the first and this offset, because their source has dropped them."""
        offset = min([offset, *self.held.keys() - {0}])
        self.segments = [each for each in self.segments if not 0 < each.offset < offset]

    def replace_newest(self, piece: Piece) -> None:
        """Replace the newest segment, of which this piece is the beginning, by the piece."""
        before = self.segments.pop().line_feeds_before
        self.segments.append(
            Segment(piece.offset, piece.end, before, piece.data.count(b"\n"), piece.data.endswith(b"\n"))
        )
        self.held[piece.offset] = piece
