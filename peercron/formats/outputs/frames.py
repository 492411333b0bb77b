"""The framed form of an output on the log route. A reader asks for it with the header `Accept: MEDIA_TYPE`.

A frame is a kind (1 byte), an offset (8), the size of the times (4) and that of the data (4), all little-endian, and
then the times and the data. A reader skips a kind that it does not know.

| kind | frame                                                                                                    |
|------|----------------------------------------------------------------------------------------------------------|
| 1    | A `Piece`. One without data only says that the source is alive.                                          |
| 2    | A `Note`: output is missing, because no source has sent it. The data is the note, and the offset is that |
|      | of the next piece. If a part is lost, one byte with the `Loss` stands in the place of the times.         |
| 3    | The end. A response without it has broken off.                                                           |
"""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from peercron.core.limits import OUTPUT_SEGMENT_BYTES
from peercron.formats.outputs.pieces import TIMES_BYTES_MAX, Loss, Piece, check_piece

MEDIA_TYPE: Final = "application/vnd.peercron.output"

_HEADER: Final = struct.Struct("<BQII")
_PIECE, _NOTE, _END = 1, 2, 3
END_FRAME: Final = _HEADER.pack(_END, 0, 0, 0)


class Note(NamedTuple):
    """A line that stands for output which no source has sent. The output goes on at `offset`."""

    offset: int
    text: bytes
    loss: Loss = Loss.NONE


def frame_of(part: Piece | Note) -> bytes:
    if isinstance(part, Note):
        loss = bytes([part.loss]) if part.loss else b""
        return _HEADER.pack(_NOTE, part.offset, len(loss), len(part.text)) + loss + part.text
    return _HEADER.pack(_PIECE, part.offset, len(part.times), len(part.data)) + part.times + part.data


class FrameReader:
    """Decodes the frames of one response, which begins at `offset` of the output.

    >>> FrameReader(0).feed(frame_of(Piece(5, b"ab")) + END_FRAME)
    [Piece(offset=5, data=b'ab', times=b'')]
    """

    def __init__(self, offset: int) -> None:
        self._offset = offset
        self._buffer = bytearray()
        self.has_ended = False

    def feed(self, data: bytes) -> list[Piece | Note]:
        """Take the next bytes, and return what they complete. Raises ValueError if a frame is invalid."""
        buffer, parts = self._buffer, list[Piece | Note]()
        buffer += data
        while len(buffer) >= _HEADER.size and not self.has_ended:
            kind, offset, times_size, data_size = _HEADER.unpack_from(buffer)
            if times_size > TIMES_BYTES_MAX or data_size > OUTPUT_SEGMENT_BYTES:
                raise ValueError("a frame of the output is too long")
            middle = _HEADER.size + times_size
            if len(buffer) < middle + data_size:
                break
            piece = Piece(offset, bytes(buffer[middle : middle + data_size]), bytes(buffer[_HEADER.size : middle]))
            del buffer[: middle + data_size]
            if kind == _PIECE:
                check_piece(piece, self._offset)
                parts.append(piece)
                self._offset = piece.end
            elif kind == _NOTE:
                self._offset = max(self._offset, offset)
                parts.append(
                    Note(self._offset, piece.data, Loss(min(piece.times[0], Loss.CERTAIN) if piece.times else 0))
                )
            self.has_ended = kind == _END
        return parts
