"""A simulated disk: it can lose unsynced data, tear the last write, be full or broken, and crash in any operation."""

from __future__ import annotations

import errno
import random
from collections.abc import Callable


class Crash(BaseException):
    """The process is killed at this point."""


class SimDisk:
    """Implements `peercron.consensus.file_operations.Disk` in memory."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self.files: dict[str, bytearray] = {}
        self.synced: dict[str, int] = {}
        self.full = False
        #: True: the next sync fails. As on Linux, later syncs succeed without writing the data of the failed one.
        self.sync_fails = False
        #: File -> (begin, end) of data that only the page cache has, because its sync has failed. Later syncs skip this
        #: data.
        self.only_cached: dict[str, list[tuple[int, int]]] = {}
        #: Called before each operation that changes a file, and after some of them. May raise Crash.
        self.before: Callable[[str], None] = lambda _: None

    def names(self) -> list[str]:
        return sorted(self.files)

    def size(self, name: str) -> int:
        return len(self.files[name])

    def read(self, name: str, offset: int = 0, length: int = -1) -> bytes:
        end = None if length < 0 else offset + length
        return bytes(self.files[name][offset:end])

    def append(self, name: str, data: bytes) -> None:
        if self.full:
            self.files.setdefault(name, bytearray()).extend(data[: self._rng.randint(0, len(data) - 1)])
            raise OSError(errno.ENOSPC, "No space left on device")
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

    def publish(self, name: str, final: str) -> None:
        self.before("publish")
        self.files[final] = self.files.pop(name)
        self.synced[final] = self.synced.pop(name, 0)
        self.only_cached[final] = self.only_cached.pop(name, [])
        self.before("published")

    def remove(self, name: str) -> None:
        self.before("remove")
        del self.files[name]
        self.synced.pop(name, None)
        self.only_cached.pop(name, None)

    def close(self) -> None:
        """Do nothing, because there are no open files."""

    def lose_all_unsynced(self) -> None:
        """Do the worst that a power failure can do."""
        self.files = {name: data[:size] for name, data in self.files.items() if (size := self.synced.get(name))}

    def lose_power(self) -> None:
        """Drop a random part of the unsynced data of each file, and perhaps damage the last byte of the rest.

        Data whose sync has failed becomes zeros.
        """
        for name, content in list(self.files.items()):
            for begin, end in self.only_cached.pop(name, ()):
                content[begin:end] = bytes(len(content[begin:end]))
            synced = self.synced.get(name, 0)
            if len(content) > synced:
                del content[self._rng.randint(synced, len(content)) :]
                if len(content) > synced and self._rng.random() < 0.5:
                    content[-1] ^= 0xFF
            if not content:
                del self.files[name]
