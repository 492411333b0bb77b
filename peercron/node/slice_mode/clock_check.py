"""Decides whether this node's wall clock is good enough to run slices. In mode slice, each node checks itself.

With three or more clocks, a clock is wrong if it differs from their median by more than CLOCK_BOUND_MS.

With two clocks, their difference does not show which one is wrong. So the node looks at what has happened since they
last agreed:

- This node's clock was set: this node stops its slices.
- The other clock jumped and this node's was not set: this node continues.
- Both clocks jumped, or they drifted apart, or they never agreed: both nodes stop their slices.

A node without a connected peer estimates how far its clock is from the others. The estimate is the last known
difference plus all adjustments of its own clock since then. The node keeps running its slices while the estimate is at
most CLOCK_BOUND_MS, because isolation alone must not stop its work.

A clock is also wrong if it is more than CLOCK_BOUND_MS behind the newest log entry that this node has applied. For
example, a machine with a dead clock battery may boot with a date that is years in the past.
"""

from __future__ import annotations

from peercron.consensus.clock_offsets import ClockOffsets, MovedClock
from peercron.core.limits import CLOCK_BOUND_MS
from peercron.core.model.rewinds import Rewind


class ClockCheck:
    """Checks this node's clock. `problem` must be called at least every few seconds.

    Args:
        clocks: the offsets between the members' clocks, measured by the consensus.
    """

    def __init__(self, clocks: ClockOffsets) -> None:
        self._clocks = clocks
        #: (ms that this node's clock was ahead of the others, `ClockOffsets.set_ms`) at the last check with a peer.
        #: While no peer is connected, `problem` uses this pair to estimate how far the clock is off.
        #: If there was only one peer and its clock jumped, the pair dates from when the two clocks last agreed.
        self._last = (0, 0)
        self._rewind: Rewind | None = None

    def follow(self, rewind: Rewind | None) -> None:
        """Trust the clock of a lone node again if the cluster's time has just been taken back to it."""
        if rewind != self._rewind:
            self._last = (0, self._clocks.set_ms)
        self._rewind = rewind

    def problem(self, now_ms: int, seen_ms: int) -> str:
        """Return a sentence that says why this node's clock is not trusted, or "" if it is trusted.

        Args:
            now_ms: this node's wall clock.
            seen_ms: the time of the newest log entry that this node has applied.
        """
        clocks = self._clocks
        if clocks.peers == 0:
            apart_ms = self._last[0] + clocks.set_ms - self._last[1]
            problem = (
                f"its clock is {apart_ms} ms off the last known time of the other nodes"
                if abs(apart_ms) > CLOCK_BOUND_MS
                else ""
            )
        else:
            problem = self._problem_with_peers(clocks.apart_ms())
        behind_ms = seen_ms - now_ms
        return problem or (
            f"its clock is {behind_ms} ms behind the time of the newest entry in its log"
            if behind_ms > CLOCK_BOUND_MS
            else ""
        )

    def _problem_with_peers(self, apart_ms: int) -> str:
        clocks, moved = self._clocks, self._clocks.moved()
        other = clocks.only_other
        if moved is MovedClock.THEIRS and other is not None and other.agreed is not None:
            self._last = other.agreed
            return ""
        self._last = (apart_ms, clocks.set_ms)
        if abs(apart_ms) <= CLOCK_BOUND_MS:
            return ""
        if moved is None:
            return f"its clock is {apart_ms} ms off the median of all clocks"
        which = "was set, and is now" if moved is MovedClock.OURS else "may be wrong: it is"
        return f"its clock {which} {abs(apart_ms)} ms off the clock of the only other node"
