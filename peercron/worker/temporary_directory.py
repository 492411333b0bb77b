"""The data directory of an ephemeral worker, which lasts only as long as its process."""

from __future__ import annotations

import fcntl
import os
import shutil
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Final

from peercron.errors import DataDirError
from peercron.system.host.file_status import exists
from peercron.system.host.locked_directory import LockedDirectory
from peercron.worker import identity

PREFIX: Final = "peercron-ephemeral-"


class TemporaryDirectory(LockedDirectory):
    """A new directory in `parent`, which `close` deletes. Those that killed workers have left there are deleted too."""

    def __init__(self, parent: Path) -> None:
        try:
            parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            for other in parent.glob(f"{PREFIX}*"):
                _delete_if_abandoned(other)
            path = tempfile.mkdtemp(prefix=PREFIX, dir=parent)
        except OSError as error:
            raise DataDirError(f"{parent} cannot be used: {error.strerror}; give another --data-dir") from error
        super().__init__(Path(path))

    def close(self) -> None:
        shutil.rmtree(self.path, ignore_errors=True)
        super().close()


def _delete_if_abandoned(path: Path) -> None:
    with suppress(OSError):
        # A worker writes its identity only after it has taken the lock. Other users may have directories here too.
        if path.lstat().st_uid == os.geteuid() and exists(path / identity.FILE):
            with (path / "lock").open("rb") as lock:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                shutil.rmtree(path)
