"""Records of the attempts in attached processes, from which the next node learns what still runs.

The node writes a record before it sends the attempt. The process locks the file before it starts the job, and holds the
lock until the node has the result. The kernel frees the lock when the process exits. So the lock answers whether an
attempt may be alive, also for a process that has no connection or is frozen.

The process may also mark the record right before it starts the job. Unlike a delayed message, the mark is there even if
the job blocks or kills its process at once.
"""

from __future__ import annotations

import json
import os
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from peercron.execution.memory_folder import create_memory_folder, find_memory_folder
from peercron.system.host.full_disk_errors import is_no_room

FOLDER: Final = "attached"
#: White space, so that every release can read a marked record.
MARK: Final = b"\n"


def write_record(path: Path, record: dict[str, Any]) -> None:
    """Raises OSError. The record is not synced to the disk, because no attempt survives a crash of the host."""
    # This runs in the event loop for each attempt, so it makes only three system calls.
    data, flags = json.dumps(record).encode(), os.O_WRONLY | os.O_CREAT | os.O_TRUNC
    try:
        descriptor = os.open(path, flags, 0o666)
    except FileNotFoundError:
        path.parent.mkdir(mode=0o700, exist_ok=True)
        descriptor = os.open(path, flags, 0o666)
    try:
        while data:
            data = data[os.write(descriptor, data) :]
    finally:
        os.close(descriptor)


def write_record_anywhere(data_dir: Path, name: str, record: dict[str, Any]) -> Path:
    """Write a record into the data directory, or into memory if that is full. Returns its path. Raises OSError."""
    path = data_dir / FOLDER / name
    try:
        write_record(path, record)
    except OSError as error:
        if not is_no_room(error):
            raise
        remove_record(path)
        with suppress(OSError):
            write_record(path := create_memory_folder(data_dir) / FOLDER / name, record)
            return path
        raise
    return path


def lock_record(path: str) -> int:
    """Lock a record, and return its descriptor. Raises OSError if a node has given the attempt up."""
    import fcntl  # applications import this module on every system

    descriptor = os.open(path, os.O_RDWR | os.O_APPEND)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        os.stat(path)
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def mark_begun(descriptor: int) -> bool:
    """Note in a locked record that its job starts now. Returns False if that has failed."""
    try:
        return os.write(descriptor, MARK) == len(MARK)
    except OSError:
        return False


def begun_ms(path: Path) -> int | None:
    """Return when a record was marked, in UTC milliseconds, up to a few too early. None: no mark is to be seen."""
    with suppress(OSError):
        if path.read_bytes().endswith(MARK):
            return path.stat().st_mtime_ns // 1_000_000
    return None


def remove_record(path: Path) -> None:
    with suppress(OSError):  # the next node removes it
        path.unlink()


def remove_unless_locked(path: Path) -> bool:
    """Remove a record that no process holds, so that its attempt cannot start any more. Returns False if it is held.

    Raises OSError if that is unknown, for example because this process has too many open files.
    """
    try:
        descriptor = lock_record(str(path))
    except BlockingIOError:
        return False
    except FileNotFoundError:
        return True
    try:
        path.unlink()
    finally:
        os.close(descriptor)
    return True


def held_records(data_dir: Path) -> dict[Path, dict[str, Any]]:
    """Return the records that processes hold, by their paths, and remove the others."""
    found = {}
    for parent in filter(None, (data_dir, find_memory_folder(data_dir))):
        for path in (parent / FOLDER).glob("*.json"):
            with suppress(FileNotFoundError):
                if not remove_unless_locked(path):
                    found[path] = json.loads(path.read_bytes())
    return found
