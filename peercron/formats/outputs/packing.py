"""The packed form of an output, for copies and the archive: its text with a note for each gap, compressed with gzip.

The offsets and the times are an index in the extra field of the gzip header, which `zcat` and release 0.4 skip. An
index that is too long for one field begins in empty gzip members. A file without an index has the short form.
A question mark after the index says that the output may have been longer.
"""

from __future__ import annotations

import gzip
import struct
import zlib
from collections.abc import Iterator, Sequence
from typing import Final

from peercron.core.limits import ATTEMPT_OUTPUT_BYTES, OUTPUT_SEGMENT_BYTES
from peercron.formats.outputs.pieces import Piece, as_text, check_piece, gap_note, times_within
from peercron.formats.outputs.short_form import SHORT_BYTES_MAX, pieces_of_short_form, shortened

#: A copy has as many pieces as an attempt keeps by default: its full segments, and the last one.
PIECES_MAX: Final = ATTEMPT_OUTPUT_BYTES // OUTPUT_SEGMENT_BYTES + 1
#: A copy keeps this many bytes of times, which is enough for half a million different ones. The newest have priority.
TIMES_BYTES_MAX: Final = 4 << 20
#: Compression can make bytes a little longer.
PACKED_BYTES_MAX: Final = (PIECES_MAX * OUTPUT_SEGMENT_BYTES + TIMES_BYTES_MAX) * 101 // 100
#: The same for the short form.
SHORT_PACKED_BYTES_MAX: Final = SHORT_BYTES_MAX + SHORT_BYTES_MAX // 100

#: The index is compressed with zlib. For each piece it has the offset, the sizes of data and times, and the times.
_ENTRY: Final = struct.Struct("<QII")
_INDEX_BYTES_MAX: Final = TIMES_BYTES_MAX + PIECES_MAX * (_ENTRY.size + 8)
#: The header of a member with an extra field: its fixed bytes, the field's size, and the id and size of its one part.
_HEADER: Final = struct.Struct("<10sH2sH")
_FIXED, _PART_ID = b"\x1f\x8b\x08\x04\0\0\0\0\0\xff", b"Pc"
_PART_BYTES_MAX: Final = 0xFFFF - 4
#: The compressed data and the trailer of an empty member.
_NOTHING: Final = b"\x03\0" + bytes(8)
_UNKNOWN_END: Final = b"?"
_LEVEL: Final = 6
_STEP_BYTES: Final = 64 * 1024


def pack(pieces: Sequence[Piece], *, is_end_known: bool = True) -> bytes:
    """Return the packed form of at most PIECES_MAX pieces."""
    entries, room = [], TIMES_BYTES_MAX
    for piece in reversed(pieces):
        room -= len(piece.times)
        times = piece.times if room >= 0 else piece.times[:8]  # the first record has the number of the first line
        entries.append(_ENTRY.pack(piece.offset, len(piece.data), len(times)) + times)
    index = zlib.compress(b"".join(reversed(entries))) + (b"" if is_end_known else _UNKNOWN_END)
    parts = [index[start : start + _PART_BYTES_MAX] for start in range(0, len(index), _PART_BYTES_MAX)]
    headers = [_HEADER.pack(_FIXED, len(part) + 4, _PART_ID, len(part)) + part for part in parts]
    return _NOTHING.join(headers) + gzip.compress(b"".join(as_text(pieces)), _LEVEL, mtime=0)[len(_FIXED) :]


def unpack(packed: bytes, offset: int = 0) -> Iterator[Piece]:
    """Yield the pieces from `offset` on. Raises ValueError unless the bytes are one packed output, and nothing more."""
    try:
        index, start, _ = _read_index(packed)
        text = _Text(memoryview(packed)[start:])
        if index is None:
            whole = text.read(SHORT_BYTES_MAX)
            text.check_end(f"must be complete, and at most {SHORT_BYTES_MAX} bytes long when unpacked")
            yield from pieces_of_short_form(whole, offset)
            return
        end = 0
        for at, size, times in _entries(index):
            note = gap_note(at - end) if at > end else b""
            if text.read(len(note)) != note or len(data := text.read(size)) != size:
                raise ValueError("must have the text that its index describes")
            check_piece(Piece(at, data, times), end)
            end = at + size
            if (skipped := max(0, offset - at)) < size:
                yield Piece(at + skipped, data[skipped:], times_within(times, at + skipped, size - skipped))
        text.check_end("must be complete, and have only the text that its index describes")
    except (zlib.error, struct.error):
        raise ValueError("must be compressed with gzip") from None


def has_known_end(packed: bytes) -> bool:
    """Return False if the output may have been longer than this valid copy."""
    return _read_index(packed)[2]


def short_copy(packed: bytes) -> bytes:
    """Return a copy for a slow link: the compressed short form. A short copy without times stays as it is."""
    pieces = list(unpack(packed))
    is_short = sum(map(len, as_text(pieces))) <= SHORT_BYTES_MAX and len(packed) <= SHORT_PACKED_BYTES_MAX
    return packed if is_short and not _read_index(packed)[1] else gzip.compress(shortened(pieces), _LEVEL, mtime=0)


def _read_index(packed: bytes) -> tuple[bytes | None, int, bool]:
    """Return the index, the position of the member with the text, and whether the end of the output is known."""
    parts, start = [], 0
    while packed.startswith(_FIXED, start) and packed.startswith(_PART_ID, start + len(_FIXED) + 2):
        size = _HEADER.unpack_from(packed, start)[3]
        end = start + _HEADER.size + size
        parts.append(packed[end - size : end])
        if size < _PART_BYTES_MAX or not packed.startswith(_NOTHING + _FIXED, end):
            break
        start = end + len(_NOTHING)
    if not parts:
        return None, 0, True
    decompressor = zlib.decompressobj()
    index = decompressor.decompress(b"".join(parts), _INDEX_BYTES_MAX + 1)
    if not decompressor.eof:
        raise ValueError("must have a complete index")
    return index, start, decompressor.unused_data != _UNKNOWN_END


def _entries(index: bytes) -> list[tuple[int, int, bytes]]:
    entries, start = list[tuple[int, int, bytes]](), 0
    while start < len(index):
        offset, size, times_size = _ENTRY.unpack_from(index, start)
        start += _ENTRY.size + times_size
        if len(entries) == PIECES_MAX or not 0 < size <= OUTPUT_SEGMENT_BYTES or start > len(index):
            raise ValueError(f"must have at most {PIECES_MAX} pieces, each of at most {OUTPUT_SEGMENT_BYTES} bytes")
        entries.append((offset, size, index[start - times_size : start]))
    return entries


class _Text:
    """Unpacks one gzip member, and never more of it than is asked for."""

    def __init__(self, member: memoryview) -> None:
        self._input, self._gzip = member, zlib.decompressobj(wbits=31)

    def read(self, size: int) -> bytes:
        text = bytearray()
        while len(text) < size and not self._gzip.eof:
            if not (data := self._gzip.unconsumed_tail):
                data, self._input = bytes(self._input[:_STEP_BYTES]), self._input[_STEP_BYTES:]
            text += (more := self._gzip.decompress(data, size - len(text)))
            if not data and not more:
                break
        return bytes(text)

    def check_end(self, problem: str) -> None:
        if self.read(1) or not self._gzip.eof or self._gzip.unused_data or self._input:
            raise ValueError(problem)
