"""Snapshot store: files that replace the log up to an index. The store keeps the two newest snapshots.

A file holds a header with the members, then the state, then a BLAKE2b digest of both. It is written under a temporary
name, synced, and renamed. So a file under its final name is complete, and the digest shows whether the file was damaged
later.
"""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Callable, Iterable, Iterator
from itertools import chain
from typing import Final

from peercron.consensus.file_operations import Disk
from peercron.core.struct_rows import as_struct
from peercron.first_use import lazy_pattern

#: The store keeps this many snapshots.
GENERATIONS: Final = 2
DIGEST_BYTES: Final = 32
#: Snapshots are read in parts of this many bytes.
READ_BYTES: Final = 1 << 20
#: A writer syncs its file as soon as this many new bytes are written.
SYNC_BYTES: Final = 1 << 20
_HEADER_LENGTH: Final = struct.Struct(">I")
_NAME: Final = lazy_pattern(r"snapshot-(\d{16})-(\d{10})\.pcs")


class SnapshotDamaged(Exception):
    """A snapshot is damaged, or a snapshot that is needed is missing."""


@as_struct
class SnapshotInfo:
    """A snapshot: the last index and term that it covers, the size of its file in bytes, and its digest."""

    index: int
    term: int
    size: int
    digest: bytes

    @property
    def name(self) -> str:
        return f"snapshot-{self.index:016d}-{self.term:010d}.pcs"


def with_header(header: bytes) -> bytes:
    """Return the header with its length in front: the beginning of a snapshot."""
    return _HEADER_LENGTH.pack(len(header)) + header


def split_header(chunks: Iterable[bytes]) -> tuple[bytes, Iterator[bytes]]:
    """Split the contents of a snapshot into (header, state).

    Raises:
        SnapshotDamaged: the snapshot ends within its header.
    """
    rest = iter(chunks)
    begun = b""
    for chunk in rest:
        begun += chunk
        end = header_end(begun)
        if end is not None:
            return begun[_HEADER_LENGTH.size : end], chain([begun[end:]], rest)
    raise SnapshotDamaged("a snapshot ends within its header")


def header_end(begun: bytes) -> int | None:
    """Return where the header ends in a snapshot that begins with `begun`, or None if the header is incomplete."""
    if len(begun) < _HEADER_LENGTH.size:
        return None
    end: int = _HEADER_LENGTH.size + _HEADER_LENGTH.unpack_from(begun)[0]
    return end if len(begun) >= end else None


class SnapshotWriter:
    """Writes one snapshot file in order, from this member's state or from the leader's chunks.

    The methods may run in a thread, one at a time. The writer syncs each time it has written SYNC_BYTES. Without these
    syncs, the next sync of the journal would block the event loop until the whole snapshot is on the disk.
    """

    def __init__(self, disk: Disk, index: int, term: int) -> None:
        self._disk = disk
        self.index, self.term = index, term
        self._digest = hashlib.blake2b(digest_size=DIGEST_BYTES)
        self.written = 0
        self._unsynced = 0
        #: Called with the data of each `write`.
        self.on_write: Callable[[bytes], None] | None = None
        self._name = f"snapshot-{index:016d}-{term:010d}.pcs.new"
        if self._name in disk.names():
            disk.remove(self._name)

    def write(self, data: bytes) -> None:
        self._digest.update(data)
        self._disk.append(self._name, data)
        self.written += len(data)
        self._unsynced += len(data)
        if self._unsynced >= SYNC_BYTES:
            self.sync()
        if self.on_write is not None:
            self.on_write(data)

    def sync(self) -> None:
        """Wait until all that was written is on the disk."""
        self._unsynced = 0
        self._disk.sync(self._name)

    def seal(self) -> None:
        """Write the digest. Nothing may be written after it."""
        self._disk.append(self._name, self._digest.digest())

    def publish(self) -> SnapshotInfo:
        """Rename the sealed and synced file to its final name."""
        info = SnapshotInfo(self.index, self.term, self.written + DIGEST_BYTES, self._digest.digest())
        self._disk.publish(self._name, info.name)
        return info

    def finish(self) -> SnapshotInfo:
        """Seal, sync and publish the file."""
        self.seal()
        self.sync()
        return self.publish()

    def matches(self, info: SnapshotInfo) -> bool:
        """Return whether the bytes written so far are the whole content of the snapshot `info`."""
        return self.written + DIGEST_BYTES == info.size and self._digest.digest() == info.digest

    def discard(self) -> None:
        """Remove the unfinished file."""
        if self._name in self._disk.names():
            self._disk.remove(self._name)


class SnapshotStore:
    """The snapshots in one folder. The constructor removes unfinished files."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._known: dict[str, SnapshotInfo] = {}
        for name in disk.names():
            if name.endswith(".pcs.new"):
                disk.remove(name)

    def all(self) -> list[SnapshotInfo]:
        """Return the snapshots, newest first. Their digests are read from the files, but only `verify` checks them."""
        found = []
        for name in self._disk.names():
            match = _NAME.fullmatch(name)
            if match and name not in self._known:
                size = self._disk.size(name)
                digest = self._disk.read(name, max(0, size - DIGEST_BYTES))
                self._known[name] = SnapshotInfo(int(match[1]), int(match[2]), size, digest)
            if match:
                found.append(self._known[name])
        return sorted(found, key=lambda info: -info.index)

    def verify(self, info: SnapshotInfo) -> None:
        """Raise SnapshotDamaged unless the content matches the digest at the end of the file."""
        digest = hashlib.blake2b(digest_size=DIGEST_BYTES)
        for chunk in self.contents(info):
            digest.update(chunk)
        if digest.digest() != info.digest:
            raise SnapshotDamaged(f"{info.name} does not match its digest")

    def contents(self, info: SnapshotInfo) -> Iterator[bytes]:
        """Return the header and the state in chunks, without the digest."""
        end = info.size - DIGEST_BYTES
        for offset in range(0, end, READ_BYTES):
            yield self._disk.read(info.name, offset, min(READ_BYTES, end - offset))

    def chunk(self, info: SnapshotInfo, offset: int, length: int) -> bytes:
        """Return up to `length` bytes of the contents from `offset` on."""
        return self._disk.read(info.name, offset, max(0, min(length, info.size - DIGEST_BYTES - offset)))

    def writer(self, index: int, term: int) -> SnapshotWriter:
        return SnapshotWriter(self._disk, index, term)

    def prune(self) -> None:
        """Remove all snapshots except the newest GENERATIONS."""
        for info in self.all()[GENERATIONS:]:
            self.remove(info)

    def remove(self, info: SnapshotInfo) -> None:
        self._disk.remove(info.name)
        self._known.pop(info.name, None)
