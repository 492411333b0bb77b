"""Decides when a watched file has stopped changing, and whether it is then a new file."""

from __future__ import annotations

import os
import stat
from contextlib import suppress
from typing import NamedTuple

from peercron.core.model.health_checks import Check
from peercron.execution.probes.limits import SETTLE_MS


class Content(NamedTuple):
    """The facts that tell one content of a file from another. A folder or a device has only its inode."""

    inode: int
    size: int = 0
    modified_ns: int = 0


def content_of(path: str, status: os.stat_result) -> Content:
    """Return the facts of the file with this `lstat`. Those of a link are the facts of its target, if it has one."""
    if stat.S_ISLNK(status.st_mode):
        with suppress(OSError):
            status = os.stat(path)
    is_regular = stat.S_ISREG(status.st_mode)
    return Content(status.st_ino, status.st_size, status.st_mtime_ns) if is_regular else Content(status.st_ino)


def probes_to_settle(check: Check) -> int:
    """Return how many probes in a row must find the same content."""
    return max(check.rise, 1 + -(-SETTLE_MS // check.interval_ms))


class Settling:
    """Follows the probes of one file. It counts probes instead of time, so a node that was frozen sees no calm."""

    def __init__(self, check: Check) -> None:
        self._needed = probes_to_settle(check)
        self._seen: Content | None = None
        #: How many probes in a row have found `_seen`.
        self._probes = 0
        self._settled: Content | None = None
        #: True: a probe has found something else than the first one.
        self.has_changed = False
        #: How many files have settled.
        self.count = 0

    def has_settled(self, content: Content) -> bool:
        """Return whether this is the content that has last stopped changing."""
        return content == self._settled

    def note(self, content: Content | None) -> bool:
        """Record the result of a probe. Returns whether the file exists and has stopped changing."""
        if content != self._seen:
            self.has_changed = self._probes > 0
            self._seen, self._probes = content, 0
        self._probes = min(self._probes + 1, self._needed)
        if content is None or self._probes < self._needed:
            return False
        # A job may empty its file when it is done. That must not start the job again.
        is_emptied = self._settled is not None and (content.inode, content.size) == (self._settled.inode, 0)
        if content != self._settled and not is_emptied:
            self.count += 1
        self._settled = content
        return True
