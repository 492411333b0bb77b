"""Each guardian has a folder with its lock, its attempt records, and its socket while it waits for a node.

A guardian's folder is the data directory itself, where all releases look for it. If an earlier guardian still uses that
one, it is `guardians/1` in the data directory, or the next free number. If the disk takes no further folder, it is in
memory; see `memory_folder`.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import socket
import struct
from collections.abc import Container, Iterator
from pathlib import Path
from typing import Final

from peercron.execution.memory_folder import create_memory_folder, find_memory_folder
from peercron.system.host.file_status import exists

SOCKET_NAME: Final = "guardian.socket"
LOCK_NAME: Final = "guardian.lock"
_FURTHER: Final = "guardians"


def guardian_folders(data_dir: Path) -> list[Path]:
    """Return the folders that guardians may be using."""
    parents = filter(None, (data_dir, find_memory_folder(data_dir)))
    further = [path for parent in parents for path in sorted(parent.glob(f"{_FURTHER}/*"))]
    # Skip a folder without a lock file: the disk may have been too full to create it.
    return [data_dir, *(path for path in further if exists(path / LOCK_NAME))]


def free_folder(data_dir: Path, used: Container[Path]) -> Path:
    """Return the first folder that is not in `used`. Creates it if it is missing, and raises OSError if that fails."""
    if data_dir not in used:
        return data_dir
    try:
        return _further_folder(data_dir, used)
    except OSError:
        with contextlib.suppress(OSError):
            return _further_folder(create_memory_folder(data_dir), used)
        raise


def _further_folder(parent: Path, used: Container[Path]) -> Path:
    folder = next(folder for n in itertools.count(1) if (folder := parent / _FURTHER / str(n)) not in used)
    for path in (folder.parent, folder, folder / "attempts"):
        path.mkdir(mode=0o700, exist_ok=True)
    if not exists(lock := folder / LOCK_NAME) or not lock.stat().st_size:
        with open(lock, "ab", opener=lambda path, flags: os.open(path, flags, 0o600)) as file:
            # Allocate a block now, so that the guardian can write its identity here even if the disk fills up.
            file.write(b"\n")
    return folder


def abstract_address(lock: os.stat_result) -> bytes:
    """Return where the guardian with this lock file listens if its folder takes no socket. This needs no disk.

    Any user can reach such an address, so both ends must check `is_own_user`.
    """
    return f"\0peercron-guardian-{lock.st_dev}-{lock.st_ino}".encode()


def is_own_user(connection: socket.socket) -> bool:
    """Return whether the other end has this process's user, or is root. Raises OSError."""
    _, user, _ = struct.unpack("iII", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
    return user in (0, os.geteuid())


@contextlib.contextmanager
def socket_address(folder: str | Path) -> Iterator[str]:
    """Yield a short path to the socket in a folder. The whole path may exceed the 107 bytes of an address."""
    descriptor = os.open(folder, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield f"/proc/self/fd/{descriptor}/{SOCKET_NAME}"
    finally:
        os.close(descriptor)
