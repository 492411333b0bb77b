"""The cluster's time as this node measures it, and whether the node's wall clock can be trusted."""

from __future__ import annotations

from peercron.clock import Clock
from peercron.consensus.clock_offsets import ClockOffsets


class ClusterClock:
    """Tells the cluster's time. Every call reads the node's clocks again, because the wall clock may have been set.

    Args:
        offsets: the offsets to the clocks of the other members, measured by the consensus.
        clock: the clocks of this node.
    """

    def __init__(self, offsets: ClockOffsets, clock: Clock) -> None:
        self._offsets, self._clock = offsets, clock

    def now_ms(self) -> int:
        """Return the time of the cluster, in UTC milliseconds.

        The leader stamps log entries with this time, and compares the slots of jobs with it to find those that are due.
        """
        now_s = self.read()
        return self._offsets.stamp_ms(now_s)

    def is_trusted(self) -> bool:
        """Return whether this node's wall clock is close enough to the median of all clocks.

        With fewer than three clocks, every clock is trusted.
        """
        self.read()
        return not self._offsets.suspect

    def read(self) -> float:
        """Take a new reading of this node's clocks. Return the monotonic seconds."""
        now_s = self._clock.monotonic()
        self._offsets.read(self._clock.wall_ms(), now_s)
        return now_s
