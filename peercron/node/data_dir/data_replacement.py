"""Replaces the log and the identity in a data directory as one step, and keeps the old files.

The new files are written to `damaged-TIME/unfinished`. Renaming that folder to `replacement` commits them. After a
crash before this, the old data is unchanged. After a later one, the next start or `peercron recover` does the rest.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from itertools import count
from pathlib import Path
from typing import Final

from peercron.node.data_dir.data_dir import RETIRED, RETIRED_STEPS, STATE_COPIED
from peercron.node.membership.rejoin import ENDED
from peercron.system.host.atomic_files import make_folders, sync_folder
from peercron.system.host.file_status import exists

KEPT_PREFIX: Final = "damaged-"
_UNFINISHED, _COMMITTED = "unfinished", "replacement"
#: These notes are about the old data, so they go with it.
_OLD_NOTES: Final = (RETIRED, RETIRED_STEPS, ENDED, STATE_COPIED)


@contextmanager
def replacement(data_dir: Path, now_ms: int) -> Iterator[Path]:
    """Return an empty folder in the one that keeps the old files. The caller must hold the lock of `data_dir`.

    When the block ends, its files and folders replace those of the same names. It must have made them durable.
    """
    for left in data_dir.glob(f"{KEPT_PREFIX}*/{_UNFINISHED}"):
        shutil.rmtree(left.parent)
    name = f"{KEPT_PREFIX}{datetime.fromtimestamp(now_ms // 1_000, UTC):%Y%m%dT%H%M%SZ}"
    kept = next(path for n in count(1) if not exists(path := data_dir / (name if n == 1 else f"{name}-{n}")))
    make_folders(kept, mode=0o700)
    make_folders(kept / _UNFINISHED, mode=0o700)
    yield kept / _UNFINISHED
    restore_owner(data_dir)  # the node must be able to do the rest
    os.rename(kept / _UNFINISHED, kept / _COMMITTED)
    sync_folder(kept)
    finish_replacement(data_dir)


def finish_replacement(data_dir: Path) -> None:
    """Move the files of a committed replacement to their places, if there is one. Raises OSError."""
    for new in sorted(data_dir.glob(f"{KEPT_PREFIX}*/{_COMMITTED}")):
        names = sorted(os.listdir(new))
        for name in (*_OLD_NOTES, *names) if names else ():
            if os.path.lexists(data_dir / name):
                os.rename(data_dir / name, new.parent / name)
        sync_folder(new.parent)
        for name in names:
            os.rename(new / name, data_dir / name)
        sync_folder(data_dir)
        new.rmdir()
        sync_folder(new.parent)


def last_kept(data_dir: Path) -> Path | None:
    """Return the folder with the files that the last replacement has kept."""
    logs = data_dir.glob(f"{KEPT_PREFIX}*/log")
    return max((log.parent for log in logs), key=lambda kept: (kept.stat().st_mtime_ns, kept), default=None)


def is_being_replaced(data_dir: Path) -> bool:
    return any(data_dir.glob(f"{KEPT_PREFIX}*/{_COMMITTED}"))


def restore_owner(folder: Path) -> None:
    """Chown the root-owned files in the data directory to the directory's owner, so that the node can read them.

    Does nothing if this process does not run as root.
    """
    owner = folder.stat()
    if os.geteuid() != 0 or owner.st_uid == 0:
        return
    for path in folder.rglob("*"):
        if path.lstat().st_uid == 0:
            os.chown(path, owner.st_uid, owner.st_gid, follow_symlinks=False)
