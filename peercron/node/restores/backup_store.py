"""Writes the backups of one member, and thins them out. All of this blocks, so call it in a thread.

No rule here reads a clock. Hours, days and weeks count only if they have a backup, so a downtime or a jump of the clock
deletes nothing. A file is deleted only after a newer one has been written, synced and read back.
"""

from __future__ import annotations

import errno
import json
import os
import shutil
from collections.abc import Collection, Sequence
from contextlib import suppress
from itertools import groupby
from pathlib import Path
from typing import Final, NamedTuple

from peercron.client.backup_files import Backup, backup_name, is_backup_name, list_backups, origin_of, verify
from peercron.core.limits import RESTORE_BYTES_MAX
from peercron.errors import SnapshotDamaged, SnapshotTooNew
from peercron.formats.wire.snapshot_file import Header
from peercron.system.host.atomic_files import atomic_file, make_folders, write_atomically

#: A member keeps its NEWEST_KEPT newest backups, and the last one of each of so many hours, days and weeks (UTC).
NEWEST_KEPT: Final = 3
HOURS_KEPT: Final = 12
DAYS_KEPT: Final = 8
WEEKS_KEPT: Final = 5
#: The newest backup is also the last one of its hour, day and week.
BACKUPS_MAX: Final = NEWEST_KEPT + HOURS_KEPT + DAYS_KEPT + WEEKS_KEPT - 3
#: A member's backups have at most this size together, and at most this share of their disk. The newest always stays.
BACKUP_BYTES_MAX: Final = 1 << 30
DISK_SHARE_MAX: Final = 0.1
#: A backup leaves this much of the disk free, or this share of a small one, because the log may be on the same disk.
FREE_BYTES_MIN: Final = 1 << 30
FREE_SHARE_MIN: Final = 0.2
#: The file in the data directory with the name and the content digest of the last backup.
NOTE: Final = "last-backup"
HOUR_MS: Final = 3_600_000
DAY_MS: Final = 24 * HOUR_MS
#: Weeks begin on Monday, and 1970 began on a Thursday.
_WEEK_OFFSET_MS: Final = 3 * DAY_MS

assert RESTORE_BYTES_MAX <= BACKUP_BYTES_MAX, "each backup that can be restored must fit"


class Last(NamedTuple):
    """The backup that this member has saved last."""

    backup: Backup
    #: The digest of its content. Empty: unknown.
    digest: str


def to_keep(backups: Sequence[Backup], bytes_max: int) -> list[Backup]:
    """Return those of these backups, given newest first, that stay. The most valuable ones come first."""

    def last_of_each(period_ms: int, count: int) -> list[Backup]:
        periods = groupby(backups, lambda each: (each.saved_ms + _WEEK_OFFSET_MS) // period_ms)
        return [next(of_period) for _, of_period in periods][:count]

    days, weeks = last_of_each(DAY_MS, DAYS_KEPT), last_of_each(7 * DAY_MS, WEEKS_KEPT)
    ranked = [*days[:2], *weeks[:3], *days, *weeks, *last_of_each(HOUR_MS, HOURS_KEPT), *backups[:NEWEST_KEPT]]
    kept: list[Backup] = []
    for backup in dict.fromkeys(ranked):
        if not kept or backup.size <= bytes_max:
            kept.append(backup)
            bytes_max -= backup.size
    return kept


class BackupStore:
    """The backups of the member with this data directory, in a folder that others may use too."""

    def __init__(self, folder: Path, data_dir: Path) -> None:
        self.folder, self._data_dir = folder, data_dir

    def origin(self) -> str:
        """Return the mark of this member's files, or "" if the data directory has no identity. Raises OSError."""
        try:
            return origin_of(json.loads((self._data_dir / "identity.json").read_bytes())["incarnation"])
        except (FileNotFoundError, ValueError, KeyError, TypeError):
            return ""

    def last(self, origin: str) -> Last | None:
        """Return the last intact backup of this member, or None. Raises OSError."""
        name, digest = "", ""
        with suppress(OSError, ValueError):  # without the note, one more backup is saved
            name, digest = (self._data_dir / NOTE).read_text(encoding="ascii").split()
        own = [each for each in list_backups(self.folder) if each.origin == origin]
        for backup in sorted(own, key=lambda each: each.path.name != name):
            with suppress(FileNotFoundError, SnapshotDamaged, SnapshotTooNew):
                verify(backup.path)
                return Last(backup, digest if backup.path.name == name else "")
        return None

    def prepare(self, origin: str, size: int) -> None:
        """Create the folder, and remove what a crash has left. Raises OSError, also if a file of this size must not be
        written.
        """
        make_folders(self.folder, mode=0o700)
        for name in os.listdir(self.folder):
            meant = name.removeprefix(".").rsplit(".", 2)[0]
            if name.endswith(".new") and is_backup_name(meant) and meant.endswith(f"-{origin}.snapshot"):
                (self.folder / name).unlink(missing_ok=True)
        disk = shutil.disk_usage(self.folder)
        reserve = min(FREE_BYTES_MIN, int(disk.total * FREE_SHARE_MIN))
        if disk.total and disk.free - size < reserve:
            raise OSError(errno.ENOSPC, f"{disk.free >> 20} MiB are free, and a backup must leave {reserve >> 20} MiB")

    def save(self, origin: str, node: str, header: Header, pieces: Sequence[bytes], digest: str) -> Last:
        """Write a backup durably. Raises OSError, or SnapshotDamaged if the disk returns other bytes."""
        size, named_ms = sum(map(len, pieces)), header.created_ms
        self.prepare(origin, size)
        while os.path.lexists(path := self.folder / backup_name(named_ms, node, origin)):  # the clock has gone back
            named_ms += 1_000
        with atomic_file(path, durable=True, shared_folder=True) as file:
            file.writelines(pieces)
            file.flush()
            verify(Path(file.name))
        with suppress(OSError):
            write_atomically(self._data_dir / NOTE, f"{path.name} {digest}\n".encode("ascii"))
        return Last(Backup(path, size, header, node, origin), digest)

    def thin_out(self, newest: Backup, adopted: Collection[str]) -> None:
        """Delete the older backups that need not stay. Raises OSError.

        Args:
            newest: the backup that was just saved.
            adopted: the origins of members that have left this cluster. Their backups count as this member's.
        """
        older = [
            each
            for each in list_backups(self.folder)
            if (each.origin == newest.origin or each.origin in adopted) and each.path != newest.path
        ]
        older.sort(key=lambda each: each.header.index, reverse=True)
        total = shutil.disk_usage(self.folder).total  # 0 on some mounts of object stores
        bytes_max = min(BACKUP_BYTES_MAX, int(total * DISK_SHARE_MAX) or BACKUP_BYTES_MAX)
        for backup in set(older).difference(to_keep([newest, *older], bytes_max)):
            backup.path.unlink(missing_ok=True)
