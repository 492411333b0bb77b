"""Recognizes a history file that is damaged or was deleted, and sets it aside."""

from __future__ import annotations

import sqlite3
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from peercron.system.host.file_status import exists

#: The database, and the two files that SQLite keeps beside it while it is open.
_SUFFIXES: Final = ("", "-wal", "-shm")
_DAMAGE_CODES: Final = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)


class Loss(NamedTuple):
    """When a node found that its history file was lost, and why: words that follow "the history file"."""

    at_ms: int
    why: str


class Damaged(sqlite3.DatabaseError):
    """The file is lost, although SQLite reports no error. The message has words that follow "the history file"."""


def damage_of(error: BaseException) -> str:
    """Return the damage that an error proves, or "" if the file may be whole, for example on a full disk."""
    if isinstance(error, Damaged):
        return str(error)
    code = getattr(error, "sqlite_errorcode", 0)
    # An emptied file is a valid database without tables. Neither this nor garbled text has an error code of its own.
    messages = ("no such table", "Could not decode", "JSON cannot hold BLOB")
    is_garbled = isinstance(error, sqlite3.Error) and str(error).startswith(messages)
    if is_garbled or code & 0xFF in _DAMAGE_CODES or code == sqlite3.SQLITE_IOERR_SHORT_READ:
        return f"was damaged ({str(error)[:60]})"
    return ""


def check_pages(connection: sqlite3.Connection) -> None:
    """Read all pages of the file. Raises sqlite3.DatabaseError if one is damaged."""
    if connection.execute("PRAGMA quick_check(1)").fetchone() != ("ok",):
        raise Damaged("was damaged (a page is not valid)")


def inodes(path: Path) -> tuple[int | None, ...]:
    """Return the inode of each file of the database, or None for a file that is not there.

    SQLite goes on writing to a file that was deleted or moved. Only the inodes show it.
    """
    return tuple([_inode(file) for file in _files(path)])


def change_marks(path: Path) -> object:
    """Return a value that differs after a file of the database was written, deleted or replaced. Opens no file."""
    with suppress(OSError):
        database, log, shared = (file.stat() for file in _files(path))
        # Each reader may write to the shared memory, so only its inode counts.
        return shared.st_ino, [(each.st_ino, each.st_size, each.st_mtime_ns) for each in (database, log)]
    return object()


def _inode(path: Path) -> int | None:
    try:
        return path.stat().st_ino
    except (FileNotFoundError, NotADirectoryError):
        return None


def stored_bytes(path: Path) -> int:
    """Return the size of a database with its write-ahead log."""
    return sum(file.stat().st_size for file in _files(path)[:2] if exists(file))


def aside_path(path: Path) -> Path:
    """Return where the last damaged file is kept."""
    return path.with_suffix(".damaged.db")


def set_aside(path: Path) -> None:
    """Move a closed database to `aside_path`. It replaces the one that is there, unless it is empty or missing."""
    if exists(path) and path.stat().st_size:
        delete(aside_path(path))
        for file, aside in zip(_files(path), _files(aside_path(path)), strict=True):
            if exists(file):
                file.replace(aside)
    delete(path)


def delete(path: Path) -> None:
    """Delete the files of a closed database."""
    for file in _files(path):
        file.unlink(missing_ok=True)


def _files(path: Path) -> list[Path]:
    return [path.with_name(path.name + suffix) for suffix in _SUFFIXES]
