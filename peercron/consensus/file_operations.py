"""Disk: the file operations that the journal and the snapshots use. The simulator has its own implementation."""

from __future__ import annotations

import errno
import os
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple, Protocol, TypeVar

from peercron.system.host.atomic_files import make_folders, sync_folder
from peercron.system.host.disk_space import disk_space
from peercron.system.host.full_disk_errors import disk_full, raise_disk_full
from peercron.system.linux import allocate_keeping_size, is_copy_on_write

#: The space of a large removed file is freed in steps of this many bytes.
FREED_AT_ONCE: Final = 4 << 20
#: Pause after each step that frees space.
FREE_PAUSE_S: Final = 0.005
#: How many file descriptors a FolderDisk holds in reserve, to close when no other descriptor is free.
SPARES: Final = 8
#: Errors of a process or a system that has no free file descriptor.
NO_DESCRIPTOR: Final = frozenset({errno.EMFILE, errno.ENFILE})
#: Errors caused by a temporary lack of resources, not by a faulty disk. If `publish` raises one of them, it has changed
#: nothing and can be called again.
TRANSIENT_ERRORS: Final = NO_DESCRIPTOR | {errno.ENOMEM, errno.EAGAIN}
#: The name of a file ends with this until the file is published.
UNFINISHED: Final = ".new"
#: The reserve of a file takes at most this share of its disk.
RESERVED_SHARE_MAX: Final = 0.125
#: A reserve grows by at least this many bytes, so that an idle node writes nothing.
RESERVED_AT_ONCE: Final = 64 << 10
_BLOCK_BYTES: Final = 4096

T = TypeVar("T")


class Reserved(NamedTuple):
    #: The allocated space behind the end of a file.
    left_bytes: int = 0
    #: True: a quota has refused more. The free space of the disk does not show that.
    is_over_quota: bool = False


class Disk(Protocol):
    """Reads and writes the files of one folder.

    If the journal gets an OSError, the node stops, because the log may be incomplete. But if one of the
    TRANSIENT_ERRORS or a lack of room keeps the journal from creating a new segment, the node continues and tries again
    later.
    """

    def names(self) -> list[str]: ...
    def size(self, name: str) -> int: ...
    def read(self, name: str, offset: int = 0, length: int = -1) -> bytes: ...
    def append(self, name: str, data: bytes) -> None:
        """Append to a file. The data is durable after `sync`."""

    def sync(self, name: str) -> None: ...
    def truncate(self, name: str, size: int) -> None:
        """Cut a file to this size, durably. That frees its reserve."""

    def overwrite(self, name: str, offset: int, data: bytes) -> None:
        """Write into a file in place, and wait until the disk has the whole file."""

    def reserve(self, name: str, size: int, *, at_least: int = 0) -> Reserved:
        """Keep up to `size` bytes allocated behind the end of a file. Raises OSError if it cannot keep `at_least`."""

    def publish(self, name: str, final: str) -> None:
        """Rename a synced file to its final name, atomically and durably."""

    def remove(self, name: str) -> None: ...
    def close(self) -> None: ...


class FolderDisk:
    """A folder of the file system.

    Args:
        folder: created if it does not exist.
        durable: if False (--durability memory), `sync` waits only for UNFINISHED files. So a power failure can lose
            what was appended to a file, but never what it had when it was published.

    Its methods raise DiskFull, which is an OSError, if the disk is full.
    """

    def __init__(self, folder: Path, *, durable: bool = True) -> None:
        self._folder = folder
        self._durable = durable
        self._open: dict[str, int] = {}
        self._spares: list[int] = []
        self._has_removed = False
        make_folders(folder, mode=0o700)
        self._refill_spares()

    def names(self) -> list[str]:
        with self._opened(lambda: os.scandir(self._folder)) as entries:
            found = sorted(entry.name for entry in entries if entry.is_file())
        self._refill_spares()
        return found

    def size(self, name: str) -> int:
        return (self._folder / name).stat().st_size

    def read(self, name: str, offset: int = 0, length: int = -1) -> bytes:
        with self._opened(lambda: open(self._folder / name, "rb")) as file:
            file.seek(offset)
            data = file.read(length)
        self._refill_spares()
        return data

    def append(self, name: str, data: bytes) -> None:
        with raise_disk_full(self._folder):
            fd = self._fd(name)
            view = memoryview(data)
            while view:
                view = view[os.write(fd, view) :]

    def sync(self, name: str) -> None:
        fd = self._fd(name)
        if os.fstat(fd).st_nlink == 0:  # the file was deleted, so all writes to it are lost
            raise FileNotFoundError(errno.ENOENT, "the file was removed while this node wrote it", name)
        if self._durable or name.endswith(UNFINISHED):
            with raise_disk_full(self._folder):
                os.fdatasync(fd)

    def truncate(self, name: str, size: int) -> None:
        fd = self._fd(name)
        os.ftruncate(fd, size)
        os.fsync(fd)

    def overwrite(self, name: str, offset: int, data: bytes) -> None:
        with raise_disk_full(self._folder):
            if data:  # not through `_fd`, whose descriptors only append
                with self._opened(lambda: open(self._folder / name, "r+b")) as file:
                    file.seek(offset)
                    file.write(data)
                    file.flush()
                    os.fdatasync(file.fileno())
                self._refill_spares()
            else:
                os.fdatasync(self._fd(name))

    def reserve(self, name: str, size: int, *, at_least: int = 0) -> Reserved:
        """Reserve space behind a file. Beyond `at_least`, it takes none that would make the disk full for others."""
        fd = self._fd(name)
        if sys.platform != "linux" or is_copy_on_write(fd):
            return Reserved()
        space, left = disk_space(fd), _behind_end(fd)
        wanted = min(size, int(space.total_bytes * RESERVED_SHARE_MAX))
        possible = max(at_least, min(wanted, left + space.spare_bytes))
        if at_least > left or possible - left >= RESERVED_AT_ONCE:
            try:
                # An allocation that fails would take all free space for a moment, so do not try one that cannot fit.
                if possible - left > space.free_bytes:
                    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
                allocate_keeping_size(fd, os.fstat(fd).st_size, possible)
            except OSError as error:  # also if this file system cannot reserve
                if at_least and (full := disk_full(error, self._folder)):
                    raise full from error
                return Reserved(_behind_end(fd), error.errno == errno.EDQUOT)
        return Reserved(_behind_end(fd))

    def publish(self, name: str, final: str) -> None:
        # Open the folder before the rename. If no file descriptor is free, this fails before anything has changed.
        folder = self._opened(lambda: os.open(self._folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC))
        try:
            with raise_disk_full(self._folder):
                os.rename(self._folder / name, self._folder / final)
            self._renamed(name, final)
            os.fsync(folder)
            self._has_removed = False
        finally:
            os.close(folder)
            self._refill_spares()

    def _renamed(self, name: str, final: str) -> None:
        replaced = self._open.pop(final, None)
        if replaced is not None:
            os.close(replaced)
        fd = self._open.pop(name, None)
        if fd is not None:
            self._open[final] = fd

    def remove(self, name: str) -> None:
        """Remove a file.

        A thread frees the space of a large file in steps, because freeing it all at once would block the disk.
        """
        fd = self._open.pop(name, None)
        if fd is None:
            fd = self._opened(lambda: os.open(self._folder / name, os.O_WRONLY | os.O_CLOEXEC))
        os.unlink(self._folder / name)
        self._has_removed = True
        status = os.fstat(fd)
        if status.st_size <= FREED_AT_ONCE or status.st_nlink:  # a hard link, as that of a backup, keeps the content
            os.close(fd)
            return
        try:
            threading.Thread(target=_free, args=(fd,), name="free", daemon=True).start()
        except RuntimeError:  # the system allows no more threads
            os.close(fd)

    def close(self) -> None:
        for fd in (*self._open.values(), *self._spares):
            os.close(fd)
        self._open.clear()
        self._spares.clear()
        if self._has_removed:  # a deleted log must not come back beside a new identity
            self._has_removed = False
            with suppress(FileNotFoundError):
                sync_folder(self._folder)

    def _fd(self, name: str) -> int:
        fd = self._open.get(name)
        if fd is None:
            flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC
            fd = self._opened(lambda: os.open(self._folder / name, flags, 0o600))
            self._open[name] = fd
        return fd

    def _opened(self, attempt: Callable[[], T]) -> T:
        """Return the result of `attempt`, which opens a file. If no descriptor is free, close a spare one and retry."""
        while True:
            try:
                return attempt()
            except OSError as error:
                if error.errno not in NO_DESCRIPTOR or not self._spares:
                    raise
                # Another thread may take the free descriptor before the retry. Then the loop closes one more spare.
                os.close(self._spares.pop())

    def _refill_spares(self) -> None:
        with suppress(OSError):
            while len(self._spares) < SPARES:
                self._spares.append(os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC))


def _behind_end(fd: int) -> int:
    """Return how many bytes are allocated beyond the end of a file, rounded down to whole blocks.

    This reads the file's block count, because some file systems accept a reservation and allocate nothing.
    """
    status = os.fstat(fd)
    return max(0, status.st_blocks * 512 - status.st_size) // _BLOCK_BYTES * _BLOCK_BYTES


def _free(fd: int) -> None:
    """Free the disk space of a removed file that is still open: truncate it step by step, then close it."""
    size, pause = os.fstat(fd).st_size, threading.Event()
    while size > 0:
        size = max(0, size - FREED_AT_ONCE)
        os.ftruncate(fd, size)
        pause.wait(FREE_PAUSE_S)
    os.close(fd)
