"""Keeps a service from starting while the disk of its data directory is missing.

Below a missing disk there is an empty folder, in which a lone voter would found a new cluster. RequiresMountsFor= does
not serve: systemd does not know all mounts, and never starts a unit again whose mount has come too late.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from peercron.errors import DataDirNotMounted
from peercron.system.host.atomic_files import write_atomically

#: A file with two lines: the data directory at the last start, and its mount point.
NOTE: Final = "data-mount"


def require_mount(data_dir: Path, state_folder: Path) -> None:
    """Raise DataDirNotMounted if the disk that had `data_dir` at the last start is missing. Otherwise note the disk.

    `state_folder` keeps the note. systemd mounts that folder before the service starts.
    """
    note, before = state_folder / NOTE, list[str]()
    with suppress(OSError):
        before = os.fsdecode(note.read_bytes()).splitlines()
    if len(before) == 2 and before[0] == str(data_dir) and not os.path.ismount(before[1]):
        raise DataDirNotMounted(
            f"{data_dir} cannot be used yet: {before[1]} is not mounted; "
            f"mount it, or delete {note} if the data has left that disk"
        )
    real = Path(os.path.realpath(data_dir))
    mount = next(str(each) for each in (real, *real.parents) if os.path.ismount(each))
    with suppress(OSError):  # a full disk of the system must not keep the service down
        if mount == "/" or data_dir == state_folder:
            note.unlink(missing_ok=True)
        elif before != [str(data_dir), mount]:
            write_atomically(note, os.fsencode(f"{data_dir}\n{mount}\n"), durable=True)
