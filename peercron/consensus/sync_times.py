"""Sync times: whether this member syncs its journal slowly, and which peers do much better.

A member reports its times only while they are long, so healthy disks cause no message. A peer without a report counts
as fast.
"""

from __future__ import annotations

from collections import deque
from statistics import median_low
from typing import Final

MAIL: Final = "sync_ms"
#: Number of recent syncs that count.
SYNCS_KEPT: Final = 5
#: A member is slow if most of its recent syncs took longer than this many heartbeat intervals.
SLOW_HEARTBEATS: Final = 2
#: A peer does better if its *longest* recent sync is this many times shorter than this member's *median* one. So two
#: members cannot each find the other one better, and the chance delays of a shared machine rarely count.
BETTER_FACTOR: Final = 4


class SyncTimes:
    """The durations of this member's recent syncs, and the reports of its peers."""

    def __init__(self, heartbeat_ms: int) -> None:
        self._limit_ms = SLOW_HEARTBEATS * heartbeat_ms
        self._recent_ms = deque([0] * SYNCS_KEPT, maxlen=SYNCS_KEPT)
        self._reports_ms: dict[str, int] = {}
        #: The median of the recent syncs. 0: this member is not slow.
        self.slow_ms = 0
        #: The longest recent sync, as reported to the peers. 0: the syncs are so short that this member does better
        #: than any slow member.
        self.report_ms = 0

    def record(self, seconds: float) -> bool:
        """Record a sync of this member. Returns whether `report_ms` has changed."""
        self._recent_ms.append(round(seconds * 1000))
        before_ms, longest_ms, median_ms = self.report_ms, max(self._recent_ms), median_low(self._recent_ms)
        self.slow_ms = median_ms if median_ms > self._limit_ms else 0
        self.report_ms = longest_ms if longest_ms * BETTER_FACTOR > self._limit_ms else 0
        return self.report_ms != before_ms

    def on_report(self, peer: str, body: object) -> None:
        if isinstance(body, int) and body >= 0:
            self._reports_ms[peer] = body

    def forget(self, peer: str) -> None:
        self._reports_ms.pop(peer, None)

    def reported_ms(self, peer: str) -> int:
        return self._reports_ms.get(peer, 0)

    def does_better(self, peer: str) -> bool:
        """Return whether this member is slow, and the peer is much faster."""
        return self.reported_ms(peer) * BETTER_FACTOR < self.slow_ms
