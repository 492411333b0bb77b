"""A simulated disk: it can lose unsynced data, tear the last write, be full or broken, and crash in any operation."""

from __future__ import annotations

import errno
import random
from collections.abc import Callable

from peercron.consensus.file_operations import Reserved


class Crash(BaseException):
    """The process is killed at this point."""


class SimDisk:
    """Implements `peercron.consensus.file_operations.Disk` in memory."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self.files: dict[str, bytearray] = {}
        self.synced: dict[str, int] = {}
        self.full = False
        #: True: no file can be created.
        self.lacks_inodes = self._stays_full = False
        #: The largest reserve of a file. 0: the file system cannot reserve.
        self.reserve_max = 0
        #: File -> where its allocated space ends.
        self.allocated: dict[str, int] = {}
        #: True: the next sync fails. As on Linux, later syncs succeed without writing the data of the failed one.
        self.sync_fails = False
        #: File -> (begin, end) of data that only the page cache has, because its sync has failed. Later syncs skip this
        #: data.
        self.only_cached: dict[str, list[tuple[int, int]]] = {}
        #: File -> (offset, earlier bytes) of an overwrite whose sync has not ended.
        self._overwritten: dict[str, tuple[int, bytes]] = {}
        #: Called before each operation that changes a file, and after some of them. May raise Crash.
        self.before: Callable[[str], None] = lambda _: None

    def repair(self) -> None:
        """End the faults that a restart of the process ends."""
        self.before = lambda _: None
        self.sync_fails = False
        self.full = self.full and self._stays_full

    def fill(self, rng: random.Random) -> None:
        """Take all free bytes, all free inodes, or both, until `free`. A restart of the process changes nothing."""
        self.full, self.lacks_inodes = rng.choice(((True, False), (False, True), (True, True)))
        self._stays_full = True

    def free(self) -> None:
        self.full = self.lacks_inodes = self._stays_full = False

    def names(self) -> list[str]:
        return sorted(self.files)

    def size(self, name: str) -> int:
        return len(self.files[name])

    def read(self, name: str, offset: int = 0, length: int = -1) -> bytes:
        end = None if length < 0 else offset + length
        return bytes(self.files[name][offset:end])

    def append(self, name: str, data: bytes) -> None:
        if self.lacks_inodes and name not in self.files:
            raise _no_space()
        if self.full and len(data) > self._left(name):
            self.files.setdefault(name, bytearray()).extend(data[: self._rng.randint(0, len(data) - 1)])
            raise _no_space()
        self.before("append")
        self.files.setdefault(name, bytearray()).extend(data)
        self.before("appended")

    def sync(self, name: str) -> None:
        self.before("sync")
        begin, end = self.synced.get(name, 0), len(self.files[name])
        self.synced[name] = end
        if self.sync_fails:
            self.sync_fails = False
            self.only_cached.setdefault(name, []).append((begin, end))
            raise OSError(errno.EIO, "Input/output error")

    def truncate(self, name: str, size: int) -> None:
        self.before("truncate")
        del self.files[name][size:]
        self.synced[name] = size
        self.allocated.pop(name, None)

    def overwrite(self, name: str, offset: int, data: bytes) -> None:
        content, end = self.files[name], offset + len(data)
        if self.full and end > len(content) + self._left(name):
            raise _no_space()
        self.before("overwrite")
        self._overwritten[name] = offset, bytes(content[offset:end])
        content[offset:end] = data
        self.before("overwritten")
        del self._overwritten[name]
        lost = self.only_cached.get(name, ())
        rest = [part for begin, stop in lost for part in ((begin, min(stop, offset)), (max(begin, end), stop))]
        self.only_cached[name] = [(begin, stop) for begin, stop in rest if begin < stop]
        self.synced[name] = len(content)

    def reserve(self, name: str, size: int, *, at_least: int = 0) -> Reserved:
        wanted = min(size, self.reserve_max)
        if not self.full:
            self.allocated[name] = len(self.files[name]) + max(wanted, self._left(name))
        if self._left(name) < at_least:
            raise _no_space()
        return Reserved(self._left(name))

    def _left(self, name: str) -> int:
        return max(0, self.allocated.get(name, 0) - len(self.files.get(name, b"")))

    def publish(self, name: str, final: str) -> None:
        self.before("publish")
        self.files[final] = self.files.pop(name)
        self.synced[final] = self.synced.pop(name, 0)
        self.only_cached[final] = self.only_cached.pop(name, [])
        self.allocated[final] = self.allocated.pop(name, 0)
        self._overwritten.pop(final, None)
        self.before("published")

    def remove(self, name: str) -> None:
        self.before("remove")
        if self.files.pop(name, None) is None:
            raise FileNotFoundError(errno.ENOENT, "No such file or directory", name)
        self.synced.pop(name, None)
        self.allocated.pop(name, None)
        self._overwritten.pop(name, None)
        self.only_cached.pop(name, None)

    def close(self) -> None:
        """Do nothing, because there are no open files."""

    def lose_all_unsynced(self) -> None:
        """Do the worst that a power failure can do."""
        self.files = {name: data[:size] for name, data in self.files.items() if (size := self.synced.get(name))}

    def lose_power(self) -> None:
        """Drop a random part of the unsynced data of each file, and perhaps damage the last byte of the rest.

        Data whose sync has failed becomes zeros. Of an interrupted overwrite, a random part is undone.
        """
        for name, content in list(self.files.items()):
            if name in self._overwritten:
                offset, earlier = self._overwritten.pop(name)
                begin, end = sorted(self._rng.randint(0, len(earlier)) for _ in range(2))
                content[offset + begin : offset + end] = earlier[begin:end]
            for begin, end in self.only_cached.pop(name, ()):
                content[begin:end] = bytes(len(content[begin:end]))
            synced = self.synced.get(name, 0)
            if len(content) > synced:
                del content[self._rng.randint(synced, len(content)) :]
                if len(content) > synced and self._rng.random() < 0.5:
                    content[-1] ^= 0xFF
            if not content:
                del self.files[name]
                self.allocated.pop(name, None)


def _no_space() -> OSError:
    return OSError(errno.ENOSPC, "No space left on device")
