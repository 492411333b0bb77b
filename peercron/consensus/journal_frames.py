"""Journal frames: how records are stored in a journal file, and which frames are readable."""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterable, Iterator
from typing import Any, Final

MAGIC: Final = b"PCJ1"
HEADER: Final = struct.Struct(">4sII")
#: Maximum length of a payload. If a frame states a larger length, the frame is damaged.
FRAME_BYTES_MAX: Final = 64 << 20
#: A new segment repeats the part of the log that is still needed, which may be large. So this part is split into frames
#: of about this size.
SEGMENT_FRAME_BYTES: Final = 1 << 20
#: `has_flipped_bit` searches payloads up to this length. In longer ones, a torn frame would match too often by chance.
SEARCHED_BYTES_MAX: Final = 64 << 10
_POLYNOMIAL: Final = 0xEDB88320


def frame(payload: bytes) -> bytes:
    """Return the payload with magic, length and CRC-32 in front."""
    assert len(payload) <= FRAME_BYTES_MAX, f"a frame of {len(payload)} bytes could never be read"
    return HEADER.pack(MAGIC, len(payload), zlib.crc32(payload)) + payload


def frame_at(raw: bytes, offset: int) -> bytes | None:
    """Return the payload of the frame at an offset; None if there is no intact frame.

    An empty frame does not count as intact. If only the magic of a frame has reached the disk, the zeros after it look
    like the length 0 with the right checksum.
    """
    if offset + HEADER.size > len(raw):
        return None
    magic, length, crc = HEADER.unpack_from(raw, offset)
    start = offset + HEADER.size
    if magic != MAGIC or not 0 < length <= FRAME_BYTES_MAX or start + length > len(raw):
        return None
    payload = raw[start : start + length]
    return payload if zlib.crc32(payload) == crc else None


def has_frame_after(raw: bytes, offset: int) -> bool:
    """Return whether an intact frame begins at this offset or anywhere after it."""
    while (offset := raw.find(MAGIC, offset)) >= 0:
        if frame_at(raw, offset) is not None:
            return True
        offset += 1
    return False


def has_flipped_bit(raw: bytes) -> bool:
    """Return whether these bytes differ from a whole frame by one bit, in a way that a torn write does not explain."""
    payload = raw[HEADER.size :]
    if not payload:
        return False
    expected = HEADER.pack(MAGIC, len(payload), zlib.crc32(payload))
    difference = int.from_bytes(expected) ^ int.from_bytes(raw[: HEADER.size])
    if difference.bit_count() == 1:
        return True
    if difference >> 32 or len(payload) > SEARCHED_BYTES_MAX:  # the last 32 bits are the CRC
        return False
    # A CRC is linear: a flipped bit changes it by a value that depends only on the bit's distance from the end.
    change, zeros = 1, len(payload) - len(payload.rstrip(b"\0"))
    for distance in range(8 * len(payload)):
        change = (change >> 1) ^ (_POLYNOMIAL if change & 1 else 0)
        if change == difference:
            return distance // 8 >= zeros  # zeros at the end may not have been written
    return False


def split_records(records: Iterable[tuple[Any, ...]]) -> Iterator[list[tuple[Any, ...]]]:
    """Split the records of a new segment into lists that make frames of about SEGMENT_FRAME_BYTES.

    The size of a record is estimated by the length of its last field. For a log entry, this field is the command.
    """
    part: list[tuple[Any, ...]] = []
    size = 0
    for record in records:
        part.append(record)
        size += len(record[-1]) if isinstance(record[-1], bytes) else 0
        if size >= SEGMENT_FRAME_BYTES:
            yield part
            part, size = [], 0
    if part:
        yield part
