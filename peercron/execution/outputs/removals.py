"""Records up to where the outputs of each job were removed from a folder. A missing file alone may be a silent run."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from peercron.system.host.atomic_files import atomic_file

#: The record names this many jobs. Those with older removals share the entry ANY_JOB.
JOBS_MAX: Final = 1_000
ANY_JOB: Final = ""
_WRITING: Final = threading.Lock()


class Removal(NamedTuple):
    """The newest time and the highest fencing token of some removed outputs."""

    written_ms: int = 0
    token: int = 0

    def joined(self, other: Removal) -> Removal:
        return Removal(max(self.written_ms, other.written_ms), max(self.token, other.token))


def read_removals(folder: Path) -> dict[str, Removal]:
    """Return the removals by the uid of their job."""
    try:
        return {uid: Removal(*map(int, row)) for uid, row in json.loads(_path(folder).read_bytes()).items()}
    except (OSError, ValueError, TypeError, AttributeError):
        return {}


def record_removals(folder: Path, removed: Iterable[tuple[str, Removal]]) -> None:
    """Add removed outputs, each with the uid of its job."""
    with _WRITING:
        known = read_removals(folder)
        for uid, removal in removed:
            known[uid] = removal.joined(known.get(uid, removal))
        for uid in sorted(known.keys() - {ANY_JOB}, key=known.__getitem__)[:-JOBS_MAX]:
            known[ANY_JOB] = known.pop(uid).joined(known.get(ANY_JOB, Removal()))
        with suppress(OSError), atomic_file(_path(folder)) as file:  # a full disk must not stop the removal
            file.write(json.dumps(known).encode())


def may_be_removed(folder: Path, run_id: str, token: int) -> bool:
    """Return whether the attempt's output may have been removed. False: if it has no file, it has never had one."""
    known = read_removals(folder)
    return any(token <= known[uid].token for uid in (run_id.partition("/")[0], ANY_JOB) if uid in known)


def _path(folder: Path) -> Path:
    return folder.with_name(f"removed-{folder.name}.json")
