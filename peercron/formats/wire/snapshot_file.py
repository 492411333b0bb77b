"""Snapshot file: the format of the files in which users keep snapshots. This module does no IO.

    magic (8), format (4) | length (4), header in JSON | length (4), chunk | … | zero (4) | file size (8) | digest (32)

The numbers in parentheses are the lengths of the fields in bytes. Numbers in the file are big-endian. The stream of
`formats.wire.snapshot` blocks is cut into chunks of up to CHUNK_CONTENT_BYTES, regardless of block boundaries.
Each chunk is compressed separately (zlib). A restore uploads each chunk unchanged, as one part.

The digest is the BLAKE2b hash of all bytes before it. Every format version ends with this digest, so a reader can
distinguish an intact file of a newer version from a damaged file.
"""

from __future__ import annotations

import hashlib
import json
import struct
import zlib
from collections.abc import Iterator
from dataclasses import asdict, fields
from typing import Any, Final

from peercron.core.limits import RESTORE_PART_BYTES_MAX
from peercron.errors import SnapshotDamaged, SnapshotTooNew
from peercron.first_use import dataclass
from peercron.units import counted

#: Ends with CR LF to detect a transfer in text mode: such a transfer changes these bytes, so the reader refuses the
#: file.
MAGIC: Final = b"PCSNAP\r\n"
FORMAT: Final = 1
DIGEST_BYTES: Final = 32
CHUNK_CONTENT_BYTES: Final = 120 * 1024
HEADER_BYTES_MAX: Final = 64 * 1024
#: The fastest zlib level. Higher levels make the file only slightly smaller.
COMPRESSION: Final = 1
_HEAD: Final = struct.Struct(">8sII")
_LENGTH: Final = struct.Struct(">I")
_SIZE: Final = struct.Struct(">Q")

assert CHUNK_CONTENT_BYTES + 1024 <= RESTORE_PART_BYTES_MAX, "a chunk must fit in one part, even if zlib enlarges it"


@dataclass(frozen=True, slots=True)
class Header:
    """The header of a snapshot file."""

    cluster: str
    #: `index` and `generation` of the ClusterState.
    index: int
    generation: int
    #: The Raft term in which the snapshot was saved.
    term: int
    #: Milliseconds since 1970, UTC.
    created_ms: int
    #: The version of peercron that wrote the file.
    version: str
    #: How many jobs, runs, ledger entries, keys and members the snapshot contains.
    jobs: int
    runs: int
    ledger: int
    keys: int
    members: int


class SnapshotFileWriter:
    """Makes the bytes of one file. Call `begin`, then `write` for each block, then `end`."""

    def __init__(self) -> None:
        self._hash = hashlib.blake2b(digest_size=DIGEST_BYTES)
        self._content = bytearray()
        self.written = 0

    def begin(self, header: Header) -> bytes:
        text = json.dumps(asdict(header), ensure_ascii=False, separators=(",", ":")).encode()
        return self._counted(_HEAD.pack(MAGIC, FORMAT, len(text)) + text)

    def write(self, block: bytes) -> Iterator[bytes]:
        """Add a block. Returns the chunks that are now full."""
        self._content += block
        while len(self._content) >= CHUNK_CONTENT_BYTES:
            content = bytes(self._content[:CHUNK_CONTENT_BYTES])
            del self._content[:CHUNK_CONTENT_BYTES]
            yield self._chunk(content)

    def end(self) -> bytes:
        last = self._chunk(bytes(self._content)) if self._content else b""
        size = self.written + _LENGTH.size + _SIZE.size + DIGEST_BYTES
        return last + self._counted(_LENGTH.pack(0) + _SIZE.pack(size)) + self._hash.digest()

    def _chunk(self, content: bytes) -> bytes:
        data = zlib.compress(content, COMPRESSION)
        return self._counted(_LENGTH.pack(len(data)) + data)

    def _counted(self, data: bytes) -> bytes:
        self._hash.update(data)
        self.written += len(data)
        return data


class SnapshotFileReader:
    """Reads one file piece by piece. Do not trust the content before `finish` has returned.

    >>> reader = SnapshotFileReader()                            # doctest: +SKIP
    >>> chunks = [c for piece in file for c in reader.feed(piece)]   # doctest: +SKIP
    >>> header = reader.finish()                            # doctest: +SKIP
    """

    def __init__(self) -> None:
        self._hash = hashlib.blake2b(digest_size=DIGEST_BYTES)
        #: The last DIGEST_BYTES bytes that were read. At the end of the file, they are the digest.
        self._tail = b""
        self._buffer = bytearray()
        self._header: Header | None = None
        self._header_length: int | None = None
        self._too_new: int | None = None
        #: The size of the file, as stated in the file after its last chunk.
        self._stated_size: int | None = None
        self.size = 0

    @property
    def header(self) -> Header | None:
        """The header, which no checksum has confirmed yet. None: it is not complete, or its format is unknown."""
        return self._header

    def feed(self, data: bytes) -> list[bytes]:
        """Process the next bytes of the file. Return the chunks that are now complete, still compressed.

        Raises:
            SnapshotDamaged: the bytes are malformed.
        """
        self.size += len(data)
        tail = self._tail + data
        self._hash.update(tail[:-DIGEST_BYTES])
        self._tail = tail[-DIGEST_BYTES:]
        if self._too_new is not None:
            return []
        self._buffer += data
        if self._header is None and not self._read_head():
            return []
        return list(self._chunks())

    def finish(self) -> Header:
        """Return the header. Call this after the last `feed`.

        Raises:
            SnapshotDamaged: the file is incomplete or was changed.
            SnapshotTooNew: the file is intact, but this version does not know its format.
        """
        sound = len(self._tail) == DIGEST_BYTES and self._tail == self._hash.digest()
        if self._too_new is not None and sound:
            raise SnapshotTooNew(f"format {self._too_new}; this version reads up to {FORMAT}")
        if self._too_new is not None:
            raise SnapshotDamaged("its format is unknown, and its checksum is wrong")
        if self._header is None or self._stated_size is None or len(self._buffer) < DIGEST_BYTES:
            raise SnapshotDamaged(f"it is incomplete: it ends after {counted(self.size, 'byte')}")
        if len(self._buffer) > DIGEST_BYTES or self._stated_size != self.size:
            raise SnapshotDamaged(f"it has {self.size} bytes, but was written with {self._stated_size}")
        if not sound:
            raise SnapshotDamaged("its checksum does not match its content")
        return self._header

    def _read_head(self) -> bool:
        """Read the header. Return False if it is not complete yet, or if its format is unknown."""
        if not MAGIC.startswith(self._buffer[: len(MAGIC)]):
            raise SnapshotDamaged("it is not a peercron snapshot")
        if len(self._buffer) < _HEAD.size:
            return False
        _, version, length = _HEAD.unpack_from(self._buffer)
        if version != FORMAT:
            self._too_new = version
            self._buffer.clear()
            return False
        if length > HEADER_BYTES_MAX:
            raise SnapshotDamaged(f"its header is too long: {length} bytes")
        if len(self._buffer) < _HEAD.size + length:
            return False
        self._header = _header(bytes(self._buffer[_HEAD.size : _HEAD.size + length]))
        del self._buffer[: _HEAD.size + length]
        return True

    def _chunks(self) -> Iterator[bytes]:
        while self._stated_size is None and len(self._buffer) >= _LENGTH.size:
            (length,) = _LENGTH.unpack_from(self._buffer)
            if length > RESTORE_PART_BYTES_MAX:
                raise SnapshotDamaged(f"a chunk is too long: {length} bytes")
            end = _LENGTH.size + (length or _SIZE.size)
            if len(self._buffer) < end:
                return
            body = bytes(self._buffer[_LENGTH.size : end])
            del self._buffer[:end]
            if not length:
                (self._stated_size,) = _SIZE.unpack(body)
            else:
                yield body


def decompress_chunk(chunk: bytes) -> bytes:
    """Return the content of a chunk.

    Raises:
        SnapshotDamaged: the chunk is malformed.
    """
    reader = zlib.decompressobj()
    try:
        content = reader.decompress(chunk, CHUNK_CONTENT_BYTES)
    except zlib.error as error:
        raise SnapshotDamaged(f"a chunk cannot be decompressed: {error}") from None
    if not reader.eof or reader.unused_data or reader.unconsumed_tail:
        raise SnapshotDamaged("a chunk has the wrong length")
    return content


def _header(text: bytes) -> Header:
    try:
        data: Any = json.loads(text)
        known = {field.name: data[field.name] for field in fields(Header)}
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise SnapshotDamaged(f"its header is unreadable: {error!r}") from None
    texts = ("cluster", "version")
    if not all(isinstance(value, str) if name in texts else type(value) is int for name, value in known.items()):
        raise SnapshotDamaged("its header is unreadable")
    return Header(**known)
