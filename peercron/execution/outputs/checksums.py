"""Checksums of the files of an ended output. They show a flipped bit, and what a power cut has taken.

The checksum of a segment is three more records at the end of its file of times: the size of the whole output, the
CRC-32 of the segment, and that of the times and of these two records. Each has the last offset of a segment, and a time
after the year 2490. Files of release 0.5 have no checksum, and are taken as they are.
"""

from __future__ import annotations

import os
import zlib
from collections.abc import Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from peercron.core.limits import OUTPUT_SEGMENT_BYTES
from peercron.execution.outputs.pieces import segments_of, size_of
from peercron.execution.outputs.segments import (
    CHECKSUM_BYTES,
    CHECKSUM_MARK,
    TIMES_FILE_BYTES_MAX,
    TIMES_SUFFIX,
    expects_checksum,
    segment_path,
    without_checksum,
)
from peercron.execution.outputs.short_form import end_of, read_any_piece
from peercron.formats.outputs.pieces import TIME_RECORD, Incomplete, Piece, unknown_end
from peercron.formats.outputs.short_form import shortened

#: The bits of a record that carry a value. So a size counts modulo 1 TiB.
_VALUE: Final = ~CHECKSUM_MARK % 2**64
#: This bit stands beside the CRC of the segment.
_INTERRUPTED: Final = 1 << 32
#: A file system may show zeros in place of what it has not written before a power cut.
_UNWRITTEN: Final = bytes(64)


class Checksum(NamedTuple):
    crc: int
    #: The size of the whole output. None: the times are damaged, so neither they nor this size count.
    size: int | None
    #: True: a later start of the node has made the checksum. It covers only what the disk had by then.
    was_interrupted: bool


def add_checksums(path: str | os.PathLike[str], *, was_interrupted: bool = False) -> list[str]:
    """Give each segment of an ended output a checksum, unless it has one. Returns the files to sync. Raises OSError."""
    path, files = os.fspath(path), []
    size = size_of(path)
    for number in segments_of(path):
        segment = segment_path(path, number)
        with suppress(FileNotFoundError), open(segment + TIMES_SUFFIX, "r+b", buffering=0) as file:
            status = os.fstat(file.fileno())
            times = file.read(min(status.st_size, TIMES_FILE_BYTES_MAX))
            if _parse(times) is None:
                times = without_checksum(times)
                crc = zlib.crc32(_read(segment)) | (_INTERRUPTED if was_interrupted else 0)
                records = _record(size & _VALUE) + _record(crc)
                file.seek(len(times))
                file.write(records + _record(zlib.crc32(records, zlib.crc32(times))))
                # The age of an output is that of its last byte.
                os.utime(segment + TIMES_SUFFIX, ns=(status.st_atime_ns, status.st_mtime_ns))
            files += [segment, segment + TIMES_SUFFIX]
    return files


def lacks_checksum(path: str | os.PathLike[str]) -> bool:
    """Return whether an output should have checksums, but has not all of them. Raises OSError."""
    path = os.fspath(path)
    for number in segments_of(path):
        with suppress(FileNotFoundError):
            times = _read(segment_path(path, number) + TIMES_SUFFIX)
            if expects_checksum(times) and _parse(times) is None:
                return True
    return False


def checked_pieces(path: str | os.PathLike[str], offset: int = 0) -> Iterator[Piece]:
    """Yield an output from `offset` to its present end. Raises Incomplete in place of a lost part, and OSError."""
    piece = read_any_piece(path, offset)
    end = end_of(path, piece)
    while piece.data:
        good = checked(path, piece)
        yield good
        if len(good.data) < len(piece.data):
            raise unknown_end()
        if piece.end >= end:
            break
        piece = read_any_piece(path, piece.end)
    check_end(path, piece.end)


def checked(path: str | os.PathLike[str], piece: Piece) -> Piece:
    """Return as much of a piece as can be trusted. Raises Incomplete if that is nothing, and OSError."""
    number, inside = divmod(piece.offset, OUTPUT_SEGMENT_BYTES)
    if (checksum := _checksum_of(path, number)) is None:
        return piece
    try:
        data = _read(segment_path(os.fspath(path), number))
    except FileNotFoundError:  # it was just removed for a limit
        return piece
    size = len(data) if checksum.size is None else (checksum.size - number * OUTPUT_SEGMENT_BYTES) & _VALUE
    if zlib.crc32(data[:size]) != checksum.crc:  # the process of a lost attempt may have added more
        raise Incomplete("its file does not match its checksum")
    if checksum.was_interrupted:
        data = data.partition(_UNWRITTEN)[0].rstrip(b"\0")
    if not (data := data[inside : inside + len(piece.data)]):
        raise unknown_end()
    return Piece(piece.offset, data, b"" if checksum.size is None else piece.times)


def check_end(path: str | os.PathLike[str], end: int) -> None:
    """Raise Incomplete unless an output, of which no more could be read, may really end at this offset."""
    if (checksum := _checksum_of(path, max(0, end - 1) // OUTPUT_SEGMENT_BYTES)) is None:
        return
    if checksum.was_interrupted:
        raise unknown_end()
    if end & _VALUE < (checksum.size or 0):
        raise Incomplete("its file has lost its end")


def text_to_mail(path: str | os.PathLike[str]) -> bytes:
    """Return the short form of an ended output. A last line names a loss. Raises OSError."""
    notes = []

    def pieces() -> Iterator[Piece]:
        try:
            yield from checked_pieces(path)
        except Incomplete as error:
            notes.append(f"\n... the rest of the output may be missing: {error} ...\n".encode())

    return shortened(pieces()) + b"".join(notes)


def _checksum_of(path: str | os.PathLike[str], number: int) -> Checksum | None:
    try:
        return _parse(_read(segment_path(os.fspath(path), number) + TIMES_SUFFIX))
    except FileNotFoundError:
        return None


def _parse(times: bytes) -> Checksum | None:
    if len(times) % TIME_RECORD.size or len(times) - len(without_checksum(times)) < CHECKSUM_BYTES:
        return None
    size, crc, own_crc = (record & _VALUE for (record,) in TIME_RECORD.iter_unpack(times[-CHECKSUM_BYTES:]))
    is_intact = zlib.crc32(times[: -TIME_RECORD.size]) == own_crc
    return Checksum(crc % _INTERRUPTED, size if is_intact else None, crc >= _INTERRUPTED)


def _record(value: int) -> bytes:
    return TIME_RECORD.pack(CHECKSUM_MARK | value)


def _read(path: str) -> bytes:
    with open(path, "rb", buffering=0) as file:
        return file.read(min(os.fstat(file.fileno()).st_size, TIMES_FILE_BYTES_MAX))
