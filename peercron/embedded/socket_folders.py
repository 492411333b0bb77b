"""Private folders for the sockets of applications.

An application that is killed leaves its folder behind. An application that starts later removes the folder.
"""

from __future__ import annotations

import fcntl
import os
import shutil
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Final

from peercron.clock import SystemClock

PREFIX: Final = "peercron-app-"
#: If the temporary directory has a longer path than this, the folder is created in /tmp instead. The kernel allows 107
#: bytes in the path of a socket, and the names of the folder and the socket need 34 of them.
PARENT_BYTES_MAX: Final = 73
#: A folder is removed only if it is older than this. A younger one may belong to an application that has not locked it
#: yet.
LEFT_AGE_S: Final = 60.0


class SocketFolder:
    """A new folder that only this user can read. It is locked while this process lives.

    Raises OSError if the folder cannot be created or opened.
    """

    def __init__(self) -> None:
        parent = Path(tempfile.gettempdir())
        if len(os.fsencode(parent)) > PARENT_BYTES_MAX:
            parent = Path("/tmp")  # noqa: S108 - mkdtemp makes the folder safe
        _remove_left_folders(parent)
        self.path = Path(tempfile.mkdtemp(prefix=PREFIX, dir=parent))
        self._lock = _locked(self.path)

    def remove(self) -> None:
        shutil.rmtree(self.path, ignore_errors=True)
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None


def _remove_left_folders(parent: Path) -> None:
    """Remove the folders that killed applications left behind: this user's unlocked folders older than LEFT_AGE_S."""
    now_s = SystemClock().wall_ms() / 1000
    for folder in parent.glob(f"{PREFIX}*"):
        with suppress(OSError):
            found = folder.lstat()
            if found.st_uid != os.getuid() or now_s - found.st_mtime < LEFT_AGE_S:
                continue
            if (lock := _locked(folder)) is not None:
                shutil.rmtree(folder, ignore_errors=True)
                os.close(lock)


def _locked(folder: Path) -> int | None:
    """Lock a folder and return the descriptor that holds the lock, or None if the folder is already locked."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        os.close(descriptor)
        return None
    return descriptor
