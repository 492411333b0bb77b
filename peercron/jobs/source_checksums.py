"""Checksums of the files that define jobs. Nodes compare them to find out whether they have the same code."""

from __future__ import annotations

import functools
import os
import sys
import zlib
from typing import Final

#: The checksums of so many files are remembered, because a file may define thousands of jobs.
FILES_KEPT: Final = 64


def source_checksum(module: str) -> int:
    """Return the checksum of a module's file. 0: it has no readable file, or belongs to peercron."""
    path = getattr(sys.modules.get(module), "__file__", None)
    if not isinstance(path, str) or module.startswith("peercron."):
        return 0
    try:
        status = os.stat(path)
        return _checksum(path, (status.st_ctime_ns, status.st_size))
    except OSError:
        return 0


@functools.lru_cache(maxsize=FILES_KEPT)
def _checksum(path: str, _version: tuple[int, int]) -> int:
    with open(path, "rb") as file:
        return zlib.crc32(file.read())
