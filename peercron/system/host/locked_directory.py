"""The data directory of a member or a worker: its lock, its small durable files, and what tells it from a copy."""

from __future__ import annotations

import errno
import hashlib
import os
import secrets
import threading
from contextlib import suppress
from pathlib import Path
from typing import Final

from peercron.errors import DataDirError, DataDirInUse
from peercron.system.host.atomic_files import make_folders, overwrite_text, write_atomically
from peercron.system.host.file_status import exists
from peercron.system.host.full_disk_errors import disk_full, is_no_room
from peercron.system.host.machine import machine_identity
from peercron.system.service_steps import STOP, advised

#: A session number is `count * SESSION_STEP + random part`, where `count` is the number of sessions so far. Because of
#: the random part, two processes that start from copies of one directory almost certainly get different numbers.
SESSION_STEP: Final = 1_000_000
#: At each boot, the kernel puts a new random id into this file.
BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")
#: Maximum number of tries to lock the node's directory, and the pause between two tries. One try is not enough: the
#: node of an application takes this lock for a moment to test whether another node still runs.
LOCK_TRIES, LOCK_PAUSE_S = 10, 0.02


class LockedDirectory:
    """A data directory, locked for this process.

    Args:
        path: the directory. It is created if it does not exist.

    Raises:
        DataDirError: it cannot be used, or another process uses it.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        try:
            make_folders(path, mode=0o700)
            self._lock = open_lock(path / "lock")
            _take_lock(self._lock)
        except BlockingIOError:
            os.close(self._lock)
            reason = f"{path} is in use by another peercron node; each node needs its own --data-dir"
            raise DataDirInUse(advised(reason, STOP)) from None
        except OSError as error:
            raise disk_full(error, path) or DataDirError(f"{path} cannot be used: {error.strerror}") from error

    def close(self) -> None:
        os.close(self._lock)

    def place(self) -> str:
        """Return `MemberInfo.place`. Without the id of the boot it is unknown, because a clone has the same inodes."""
        place = self._place()
        return "" if place.startswith(" ") else _digest(place)

    def machine(self) -> str:
        """Return `MemberInfo.machine`, or "" if the hardware is unknown."""
        return _digest(machine) if (machine := self._machine()) else ""

    def session_after(self, session: int) -> int:
        """Return a larger session number; see `SESSION_STEP`."""
        return (session // SESSION_STEP + 1) * SESSION_STEP + self._random_below(SESSION_STEP)

    def read_note(self, name: str) -> str | None:
        """Return the content of a small file in the directory; None if there is no such file.

        Zeros count as no content, and damaged characters are replaced.
        """
        try:
            return (self.path / name).read_text(encoding="utf-8", errors="replace").strip("\0")
        except FileNotFoundError:
            return None

    def write_note(self, name: str, text: str) -> None:
        """Write a small file durably. Raises DataDirError if that fails."""
        self._store(text, name)

    def remove_note(self, name: str) -> None:
        (self.path / name).unlink(missing_ok=True)

    # Methods for randomness and files. The simulator overrides them.

    def _place(self) -> str:
        """Return a text that changes when the machine restarts, and when the directory is copied."""
        try:
            boot = BOOT_ID.read_text(encoding="ascii").strip()
        except OSError:
            boot = ""
        file = os.fstat(self._lock)
        return f"{boot} {file.st_dev}:{file.st_ino}"

    def _machine(self) -> str:
        """Return a text that a restart of the machine keeps, and a copy of the directory changes. Empty: unknown."""
        hardware = machine_identity()
        return hardware and f"{hardware} {os.fstat(self._lock).st_ino}"

    def _random_below(self, limit: int) -> int:
        return secrets.randbelow(limit)

    def _store(self, text: str, name: str) -> None:
        """Write a file atomically and durably. Only its owner can read it."""
        try:
            write_atomically(self.path / name, text.encode(), durable=True)
        except OSError as error:
            if is_no_room(error) and self._store_in_place(text, name):
                return
            cannot = DataDirError(f"{self.path} cannot be written: {error.strerror}")
            raise disk_full(error, self.path) or cannot from error

    def _store_in_place(self, text: str, name: str) -> bool:
        """Write a file on a full disk, if a crash meanwhile can do no harm. Returns whether it is written."""
        with suppress(OSError):
            if self._may_overwrite(text, name):
                overwrite_text(self.path / name, text.encode())
                return True
        return False

    def _may_overwrite(self, text: str, name: str) -> bool:
        return self.read_note(name) == text


def open_lock(path: Path) -> int:
    """Open or create a lock file, and return its descriptor. An existing one also serves on a read-only disk."""
    try:
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except OSError as error:
        if error.errno != errno.EROFS or not exists(path):
            raise
        return os.open(path, os.O_RDONLY | os.O_CLOEXEC)


def _digest(text: str) -> str:
    """Return a short digest. The machine ID is confidential, so it must not enter the replicated state."""
    return hashlib.blake2b(text.encode(), digest_size=16, person=b"peercron").hexdigest()


def _take_lock(descriptor: int) -> None:
    """Lock an open file. Raises BlockingIOError if another process holds the lock."""
    import fcntl  # not on Windows

    for left in reversed(range(LOCK_TRIES)):
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            if not left:
                raise
            threading.Event().wait(LOCK_PAUSE_S)
        else:
            return
