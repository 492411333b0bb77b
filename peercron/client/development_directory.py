"""The files through which processes on macOS and Windows find the scheduler for development of their application.

They have a folder of their own in the data directory, which a node in a container may use too.

    scheduling  locked by the process that schedules
    serving     locked for as long as the URL of the record may be used
    node.json   the `NodeRecord`
    scratch/    the secret, the history and the output of runs; deleted at each start and end

The locks are those of empty SQLite databases. SQLite has one interface to the file locks of all systems, and can test a
lock without taking it. The system releases a lock however its process ends.
"""

from __future__ import annotations

import errno
import json
import sqlite3
from contextlib import closing
from dataclasses import asdict
from pathlib import Path
from typing import Final

from peercron.client import node_directory
from peercron.client.node_directory import DEVELOPMENT, RECORD, NodeRecord
from peercron.system.host.file_status import exists

SCHEDULING, SERVING, SCRATCH = "scheduling", "serving", "scratch"
#: A test of a lock holds a shared lock for a moment. `try_lock` waits this long for such tests.
TESTS_S: Final = 0.1


def try_lock(folder: Path, name: str) -> sqlite3.Connection | None:
    """Take a lock until the returned object is closed. Returns None if another has it. Raises OSError."""
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    (folder / DEVELOPMENT).mkdir(mode=0o700, exist_ok=True)
    path, lock = folder / DEVELOPMENT / name, None
    try:
        lock = sqlite3.connect(path, timeout=TESTS_S, isolation_level=None, check_same_thread=False)
        lock.execute("PRAGMA journal_mode = MEMORY")
        lock.execute("BEGIN EXCLUSIVE")
    except sqlite3.Error as error:
        if lock is not None:
            lock.close()
        if error.sqlite_errorcode == sqlite3.SQLITE_BUSY:
            return None
        raise OSError(errno.ENOLCK, f"cannot lock {path}: {error}") from None
    return lock


def _is_locked(folder: Path, name: str) -> bool:
    path = folder / DEVELOPMENT / name
    try:
        if exists(path):
            with closing(sqlite3.connect(path, timeout=0)) as probe:
                probe.execute("PRAGMA schema_version")
    except sqlite3.Error as error:
        return error.sqlite_errorcode == sqlite3.SQLITE_BUSY
    except OSError:  # this user cannot read the folder
        return False
    return False


def is_starting(folder: Path) -> bool:
    """Return whether a process schedules, or is about to."""
    return _is_locked(folder, SCHEDULING)


def read_record(folder: Path) -> tuple[NodeRecord | None, bool]:
    """Return the record, or None if there is no readable one, and whether its URL may be used now."""
    serves = _is_locked(folder, SERVING)  # first, because the record is written before this lock is taken
    record = node_directory.read_record(folder / DEVELOPMENT)[0]
    return record, serves and record is not None


def write_record(folder: Path, record: NodeRecord) -> None:
    """Write the record in place, because Windows cannot replace a file that a client is reading. Raises OSError."""
    (folder / DEVELOPMENT / RECORD).write_text(json.dumps(asdict(record), indent=1), encoding="utf-8")
