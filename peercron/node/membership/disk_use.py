"""Knows how full the disk of each member's data directory is.

The numbers are not part of the replicated state, because an idle cluster writes nothing. Each member sends its own to
the members that it is connected to.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from peercron.consensus.driver import Driver

if TYPE_CHECKING:
    from peercron.formats.api.members import MemberView

#: The type of the messages.
MAIL: Final = "disk"
#: How long the numbers of a member are shown after its last message. Each member sends them every two seconds.
FRESH_S: Final = 10.0


class DiskUse(NamedTuple):
    """The numbers of `df`. Space that is reserved for root is in neither."""

    used_bytes: int
    free_bytes: int


def measure(folder: Path) -> DiskUse | None:
    """Return the use of the disk with this folder, or None if it cannot be read."""
    try:
        usage = shutil.disk_usage(folder)
    except OSError:
        return None
    return DiskUse(usage.used, usage.free)


class MemberDisks:
    """The disks of all members. `own` measures that of this node, and `now_s` returns monotonic seconds."""

    def __init__(self, driver: Driver, own: Callable[[], DiskUse | None], now_s: Callable[[], float]) -> None:
        self._driver, self._own, self._now_s = driver, own, now_s
        #: Member id -> when its numbers arrived, and the numbers.
        self._received: dict[str, tuple[float, DiskUse]] = {}

    def send(self) -> None:
        """Send the use of this node's disk to the other members, and forget outdated numbers."""
        self._received = self._fresh()
        if self._driver.connected and (use := self._own()) is not None:
            for peer in sorted(self._driver.connected):
                self._driver.replica.mail(peer, MAIL, tuple(use))

    def on_mail(self, peer: str, body: Any) -> None:
        """Store the numbers of another member. Raises TypeError or ValueError if they are malformed."""
        used_bytes, free_bytes = (max(0, int(number)) for number in body[:2])
        self._received[peer] = self._now_s(), DiskUse(used_bytes, free_bytes)

    def add_to(self, members: Iterable[MemberView]) -> None:
        """Add the numbers to the rows of those members of which they are known."""
        known: dict[str | None, DiskUse | None] = {peer: use for peer, (_, use) in self._fresh().items()}
        known[self._driver.replica.me] = self._own()
        for row in members:
            if (use := known.get(row["id"])) is not None:
                row["disk_used_bytes"], row["disk_free_bytes"] = use

    def _fresh(self) -> dict[str, tuple[float, DiskUse]]:
        since_s = self._now_s() - FRESH_S
        return {peer: found for peer, found in self._received.items() if found[0] > since_s}
