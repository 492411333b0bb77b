"""The backups in a folder: snapshot files whose names say when, and from which data directory, they were saved.

Several members, also of several clusters, may share a folder. Files with other names are no backups.
"""

from __future__ import annotations

import hashlib
import os
import re
from collections import defaultdict
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Final

from peercron.errors import SnapshotDamaged
from peercron.formats.wire.snapshot_file import Header, SnapshotFileReader
from peercron.system.host.file_status import is_file

if TYPE_CHECKING:
    from peercron.formats.api.snapshots import BackupView

#: The default folder, in the data directory.
FOLDER: Final = "backups"
NODE_LENGTH_MAX: Final = 64
PIECE_BYTES: Final = 256 * 1024
_HEADER_PIECE_BYTES: Final = 1024
_YEAR_10000_MS: Final = 253_402_300_800_000
_NAME: Final = re.compile(
    rf"[0-9]{{8}}T[0-9]{{6}}Z-(?P<node>[A-Za-z0-9._-]{{1,{NODE_LENGTH_MAX}}})-(?P<origin>[0-9a-f]{{8}})\.snapshot"
)


@dataclass(frozen=True, slots=True)
class Backup:
    """A file with the name and the header of a backup. Only `verify` tells whether the rest of it is intact."""

    path: Path
    size: int
    header: Header
    #: The name of the member that has saved it.
    node: str
    #: Stands for that member's data directory; see `origin_of`.
    origin: str

    @property
    def saved_ms(self) -> int:
        return self.header.created_ms


def backup_folder(data_dir: Path, backup_dir: Path | None) -> Path:
    """Return the folder of a node with these settings."""
    return (backup_dir or data_dir / FOLDER).absolute()


def origin_of(incarnation: str) -> str:
    """Return the mark of a data directory. A new cluster has new marks, even if it has the old names and addresses."""
    return hashlib.sha256(incarnation.encode()).hexdigest()[:8]


def backup_name(saved_ms: int, node: str, origin: str) -> str:
    """Return the name of a file.

    >>> backup_name(86_400_000, "[::1]:7700", "0123abcd")
    '19700102T000000Z-___1__7700-0123abcd.snapshot'
    """
    plain = re.sub(r"[^A-Za-z0-9._-]", "_", node)[:NODE_LENGTH_MAX]
    return f"{datetime.fromtimestamp(saved_ms // 1_000, UTC):%Y%m%dT%H%M%SZ}-{plain}-{origin}.snapshot"


def is_backup_name(name: str) -> bool:
    return _NAME.fullmatch(name) is not None


def list_backups(folder: Path) -> list[Backup]:
    """Return the backups in a folder, newest first. A missing folder has none. Raises OSError.

    Those of one data directory are in the order of their states, even if its clock was wrong for a while.
    """
    return read_folder(folder)[0]


def read_folder(folder: Path, origin: str = "") -> tuple[list[Backup], list[str]]:
    """Like `list_backups`, but also return a sentence on each unreadable backup: of all, or of this origin."""
    try:
        names = sorted(filter(is_backup_name, os.listdir(folder)))
    except FileNotFoundError:
        return [], []
    found, problems = [], []
    for name in names:
        if (backup := read_backup(folder / name)) is not None:
            found.append(backup)
        elif name.endswith(f"{origin}.snapshot") and os.path.lexists(folder / name):
            problems.append(f"{folder / name} is damaged, or belongs to another user")
    return newest_first(found), problems


def newest_first(backups: list[Backup]) -> list[Backup]:
    """Sort by time. Then let the backups of each origin change places, so that they are sorted by index."""
    by_time = sorted(backups, key=lambda each: (each.saved_ms, each.path))
    by_index: defaultdict[str, list[Backup]] = defaultdict(list)
    for backup in sorted(by_time, key=lambda each: each.header.index):
        by_index[backup.origin].append(backup)
    return [by_index[each.origin].pop() for each in reversed(by_time)]


def read_backup(path: Path) -> Backup | None:
    """Return None if the file is no backup, has just been deleted, belongs to another user, or lacks its header."""
    name, reader = _NAME.fullmatch(path.name), SnapshotFileReader()
    try:
        if name is None or path.is_symlink() or not is_file(path):
            return None
        with path.open("rb") as file:
            while reader.header is None and (piece := file.read(_HEADER_PIECE_BYTES)):
                reader.feed(piece)
            size = os.fstat(file.fileno()).st_size
    except (FileNotFoundError, PermissionError, SnapshotDamaged):
        return None
    if reader.header is None or not 0 <= reader.header.created_ms < _YEAR_10000_MS:
        return None
    return Backup(path, size, reader.header, name["node"], name["origin"])


def backup_view(backup: Backup) -> BackupView:
    header, (seconds, ms) = backup.header, divmod(backup.saved_ms, 1_000)
    return {
        "name": backup.path.name,
        "path": str(backup.path),
        "saved_at": f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}.{ms:03}Z",
        "saved_by": backup.node,
        "cluster": header.cluster,
        "size": backup.size,
        "index": header.index,
        "jobs": header.jobs,
        "runs": header.runs,
        "keys": header.keys,
    }


def verify(path: Path) -> Header:
    """Read a whole snapshot file, and return its header. Raises OSError, SnapshotDamaged or SnapshotTooNew."""
    reader = SnapshotFileReader()
    with path.open("rb") as file:
        while piece := file.read(PIECE_BYTES):
            reader.feed(piece)
    return reader.finish()
