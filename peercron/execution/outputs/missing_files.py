"""Tells whether the files of a live attempt have all that it has written so far."""

from __future__ import annotations

import os
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Final

from peercron.execution.outputs.segments import TIMES_SUFFIX, segment_path, written_segments

UNWRITTEN: Final = "the host could not write the output"
_DELETED: Final = "a file of the live output was deleted or emptied"


def why_incomplete(path: Path) -> str:
    """Return why a live output may lack something, or "". `path` is that of its first segment, which need not exist."""
    try:
        if (segments := written_segments(str(path))) is None:
            return UNWRITTEN
        if segments:
            return "" if _has_data(str(path)) and _has_data(segment_path(str(path), segments - 1)) else _DELETED
    except OSError as error:
        return f"it is unknown whether the live output is whole: {error.strerror or error}"
    # The writer has not begun, or has just ended.
    has_failed = os.path.exists(f"{path}{TIMES_SUFFIX}") or not _is_writable(path.parent)
    return f"{UNWRITTEN}, if there was any" if has_failed and not _has_data(str(path)) else ""


def _has_data(path: str) -> bool:
    with suppress(OSError):
        return os.path.getsize(path) > 0
    return False


def _is_writable(folder: Path) -> bool:
    with suppress(OSError), tempfile.TemporaryFile(dir=folder, buffering=0) as file:
        return bool(file.write(b"\n"))
    return False
