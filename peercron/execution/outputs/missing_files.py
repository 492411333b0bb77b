"""Finds signs that an attempt without a file was not silent, where no record of a removal tells."""

from __future__ import annotations

import os
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from peercron.core.model.policies import Keep
from peercron.execution.constants import OUTPUT_FILES_MAX
from peercron.execution.outputs.search import attempt_of

#: A folder that uses this share of a limit may have been pruned.
FULL_SHARE: Final = 0.75


class FolderUse(NamedTuple):
    """The state of a folder of outputs. Release 0.5 has recorded no removals, so they are inferred from this."""

    #: The age limit of the node. 0: none.
    keep_ms: int
    is_full: bool
    #: Uid of a job -> time of its oldest output.
    oldest_ms: dict[str, int]

    def may_have_removed(self, uid: str, limits: Keep, *, written_ms: int, now_ms: int) -> bool:
        """Return whether a limit may have taken an output. A job loses its oldest first, and its last only by age."""
        if 0 < (limits.output_ms or self.keep_ms) < now_ms - written_ms:
            return True
        return (self.is_full or limits.output_bytes_max > 0) and written_ms < self.oldest_ms.get(uid, 0)


def folder_use(folder: Path, *, keep_ms: int, bytes_max: int) -> FolderUse:
    outputs, size, oldest_ms = 0, 0, dict[str, int]()
    with suppress(OSError), os.scandir(folder) as entries:
        for entry in entries:
            with suppress(FileNotFoundError):
                status, (token, run_id) = entry.stat(), attempt_of(entry.name)
                size += status.st_size
                if token >= 0:
                    uid, at_ms = run_id.partition("/")[0], status.st_mtime_ns // 1_000_000
                    outputs, oldest_ms[uid] = outputs + 1, min(at_ms, oldest_ms.get(uid, at_ms))
    return FolderUse(keep_ms, outputs >= FULL_SHARE * OUTPUT_FILES_MAX or size >= FULL_SHARE * bytes_max, oldest_ms)


def is_writable(folder: Path) -> bool:
    """Return whether a new output could be written now."""
    with suppress(OSError), tempfile.TemporaryFile(dir=folder, buffering=0) as file:
        return bool(file.write(b"\n"))
    return False
