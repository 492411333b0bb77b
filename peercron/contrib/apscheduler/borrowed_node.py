"""The node at which a scheduler claims its slots if it must start none, and was given no address."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from peercron.client import node_directory
from peercron.clock import Clock
from peercron.system.host.systems import is_linux

#: A node that has been down for this long is not being restarted: the processes that were attached to it have ended.
GONE_S: Final = 15.0


class BorrowedNode:
    """The node that other processes of the application keep running in this data directory."""

    def __init__(self, folder: Path, clock: Clock) -> None:
        self._folder, self._clock = folder, clock
        self._down_since_s: float | None = None

    def runs(self) -> bool:
        """Return whether the node serves or is starting."""
        folder = self._folder
        is_up = is_linux() and (node_directory.read_record(folder)[1] or node_directory.is_starting(folder))
        if is_up:
            self._down_since_s = None
        elif self._down_since_s is None:
            self._down_since_s = self._clock.monotonic()
        return is_up

    @property
    def is_gone(self) -> bool:
        """Whether `runs` has been False for GONE_S."""
        since_s = self._down_since_s
        return since_s is not None and self._clock.monotonic() - since_s >= GONE_S
