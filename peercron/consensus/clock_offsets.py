"""Clock offsets: how far the wall clock of each peer is ahead of this member's.

Every message carries its sender's wall clock. A message takes time, which makes the sender's clock seem to be behind.
So the largest offset among the recent messages is the most accurate one: its message had the shortest delay.

A clock that is far from the median of all clocks is wrong. This rule needs at least three clocks. If there are only two
clocks and they disagree, the one that has jumped is wrong. Only jumps since their last agreement count. If both have
jumped, or neither has, this member cannot tell which one is wrong. Then the earlier one counts, unless it was reset to
before the cluster's time: a time that is behind only delays slots, but one that is ahead uses them up.
"""

from __future__ import annotations

import statistics
from collections.abc import Callable
from dataclasses import field
from enum import Enum
from typing import Final

from peercron.core.limits import CLOCK_BOUND_MS, TIME_AHEAD_MS_MAX
from peercron.first_use import dataclass

#: How long a measurement is valid. During this time, a less accurate one does not replace it.
FRESH_S: Final = 5.0
#: The time that a member gets to read the messages that have waited during its stall.
BACKLOG_S: Final = 1.0
#: If this member's wall clock moves by more than this against the monotonic clock, somebody has set it.
STEP_MS: Final = 100
#: A clock has jumped if it was set forward or back by at least this much. A peer's clock must move that far between two
#: measurements. For this member's own clock, all changes since it last agreed with the peer's are added up.
JUMP_MS: Final = CLOCK_BOUND_MS // 2
#: Maximum number of peers whose `ClockHistory` is kept. If there are more, the least recently updated one is dropped.
HISTORIES_MAX: Final = 64
#: Two clocks may drift apart by this fraction of the elapsed time. Without this allowance, a peer's clock would seem to
#: have jumped after a long gap between two measurements.
DRIFT_SHARE: Final = 0.02
#: A clock that seems this far behind the cluster's time was reset. A smaller lag may come from a delayed message.
RESET_MS: Final = 60_000


class MovedClock(Enum):
    """Which of two clocks has moved since they last agreed."""

    OURS = "ours"
    THEIRS = "theirs"
    #: Both clocks have jumped, or neither has.
    UNKNOWN = "unknown"
    #: The two clocks have not agreed since this process started.
    NEVER_AGREED = "never agreed"


@dataclass(slots=True)
class ClockHistory:
    """How this member's clock and a peer's have moved against each other. The history outlives a connection.

    The history is used only while this member has exactly one peer.
    """

    #: This member's clock minus the peer's, in ms, as if this member's clock had never been set: `ClockOffsets.set_ms`
    #: is subtracted. So if this value changes a lot, it is the peer's clock that was set.
    apart_unset_ms: float
    #: When `apart_unset_ms` was measured, in monotonic seconds.
    seen_s: float
    #: (this member's clock minus the peer's in ms, `ClockOffsets.set_ms`) when the clocks last agreed to within
    #: CLOCK_BOUND_MS. None: they have never agreed.
    agreed: tuple[int, int] | None = None
    #: True: the peer's clock has jumped since the two clocks last agreed.
    jumped: bool = False


@dataclass(slots=True)
class ClockOffsets:
    """The peers' wall clocks relative to this member's. Times in seconds are monotonic."""

    #: Returns the time of the replicated state.
    cluster_ms: Callable[[], int] = int
    _wall_ms: int = 0
    _read_s: float = 0.0
    #: Sum of all jumps of this member's wall clock since the process started. A backward jump is negative.
    set_ms: int = 0
    #: Peer -> (offset in ms, time of the measurement). The offset is the peer's clock minus this member's.
    _offsets: dict[str, tuple[float, float]] = field(default_factory=dict)
    _histories: dict[str, ClockHistory] = field(default_factory=dict)
    #: Cached result of `deviation_ms`. None: it must be computed again, because an offset has changed.
    _deviation_ms: int | None = None
    #: (correction of the wall clock in ms, `set_ms`, monotonic seconds) when this member lost its last peer. The
    #: correction still applies for a while; see `_correction_alone_ms`.
    _last_correction: tuple[int, int, float] = (0, 0, float("-inf"))

    def read(self, wall_ms: int, now_s: float) -> None:
        """Store a new reading of this member's wall clock. If somebody has set the clock, correct all offsets."""
        step_ms = wall_ms - self.wall_ms(now_s)
        if abs(step_ms) > STEP_MS:
            self._deviation_ms = None
            self._offsets = {peer: (offset - step_ms, float("-inf")) for peer, (offset, _) in self._offsets.items()}
            self.set_ms += step_ms if self._wall_ms else 0
        self._wall_ms, self._read_s = wall_ms, now_s

    def wall_ms(self, now_s: float) -> int:
        """Return this member's wall clock now: the last reading plus the time since then."""
        return self._wall_ms + round((now_s - self._read_s) * 1000)

    def observe(self, peer: str, wall_ms: int, now_s: float) -> None:
        """Measure the offset of a peer's clock. `wall_ms` is the time that the peer has put into its message."""
        offset_ms = wall_ms - self.wall_ms(now_s)
        known = self._offsets.get(peer)
        if known is None or offset_ms >= known[0] or now_s - known[1] > FRESH_S:
            self._deviation_ms = None
            self._offsets[peer] = (offset_ms, now_s)
            self._update_history(peer, -offset_ms, now_s)

    def note_stall(self, now_s: float) -> None:
        """Keep the current clock offsets valid for BACKLOG_S after this member has stalled.

        The messages that waited during the stall have old timestamps, so they would make all peers' clocks seem behind.
        """
        for peer, (offset_ms, measured_s) in self._offsets.items():
            if measured_s > float("-inf"):
                self._offsets[peer] = offset_ms, max(measured_s, now_s + BACKLOG_S - FRESH_S)

    def forget(self, peer: str) -> None:
        """Drop the offset of a peer that has no connection any more."""
        if len(self._offsets) == 1 and peer in self._offsets:
            self._last_correction = (self._correction_ms(self._read_s), self.set_ms, self._read_s)
        self._deviation_ms = None
        self._offsets.pop(peer, None)

    def deviation_ms(self) -> int:
        """Return this member's clock minus the median of all clocks, in ms. With fewer than three clocks, return 0."""
        if self._deviation_ms is None:
            offsets_ms = [0.0, *(offset for offset, _ in self._offsets.values())]
            self._deviation_ms = -round(statistics.median(offsets_ms)) if len(offsets_ms) > 2 else 0
        return self._deviation_ms

    @property
    def offsets_ms(self) -> dict[str, float]:
        """Peer -> its clock minus this member's, in ms."""
        return {peer: offset_ms for peer, (offset_ms, _) in self._offsets.items()}

    @property
    def peers(self) -> int:
        """The number of peers whose clock is known."""
        return len(self._offsets)

    def apart_ms(self) -> int:
        """Return this member's clock minus the median of all clocks, in ms.

        With only one peer, return this member's clock minus the peer's. Without a peer, return 0.
        """
        if len(self._offsets) == 1:
            return -round(next(iter(self._offsets.values()))[0])
        return self.deviation_ms()

    @property
    def suspect(self) -> bool:
        """True: this member's clock differs from the median of all clocks by more than CLOCK_BOUND_MS."""
        return abs(self.deviation_ms()) > CLOCK_BOUND_MS

    @property
    def only_other(self) -> ClockHistory | None:
        """The peer's clock history if there is exactly one peer and its history is still kept, otherwise None."""
        return self._histories.get(next(iter(self._offsets))) if len(self._offsets) == 1 else None

    def moved(self) -> MovedClock | None:
        """Compare this member's clock with that of its only peer. Return which has moved since they last agreed.

        Returns None if they still agree within CLOCK_BOUND_MS, or if `only_other` has no history to compare with.
        """
        other, apart_ms = self.only_other, self.apart_ms()
        if other is None or abs(apart_ms) <= CLOCK_BOUND_MS:
            return None
        if other.agreed is None:
            return MovedClock.NEVER_AGREED
        ours = abs(self.set_ms - other.agreed[1]) >= JUMP_MS
        if ours is other.jumped:
            return MovedClock.UNKNOWN
        return MovedClock.OURS if ours else MovedClock.THEIRS

    def stamp_ms(self, now_s: float) -> int:
        """Return the time for log entries and for the planner.

        This is the time of this member's clock, or the time of the peers' clocks if this member's clock is wrong. Only
        a repair takes the cluster's time back, so the time of a clock that jumped ahead must not get into the log.
        """
        return self.wall_ms(now_s) - self._correction_ms(now_s)

    def time_ahead_ms(self, now_s: float) -> int:
        """Return how far the cluster's time is ahead of `stamp_ms`, or 0 if that is at most TIME_AHEAD_MS_MAX."""
        ahead_ms = self.cluster_ms() - self.stamp_ms(now_s)
        return ahead_ms if ahead_ms > TIME_AHEAD_MS_MAX else 0

    def _correction_ms(self, now_s: float) -> int:
        if not self._offsets:
            return self._correction_alone_ms(now_s)
        moved = self.moved()
        if len(self._offsets) % 2 and moved not in (MovedClock.OURS, MovedClock.THEIRS):
            offsets_ms = [0.0, *self.offsets_ms.values()]
            earlier_ms, later_ms = statistics.median_low(offsets_ms), statistics.median_high(offsets_ms)
            if later_ms - earlier_ms > CLOCK_BOUND_MS:
                return -round(self._break_tie(earlier_ms, later_ms, now_s))
        return self.apart_ms() if self.suspect or moved is MovedClock.OURS else 0

    def _break_tie(self, earlier_ms: float, later_ms: float, now_s: float) -> float:
        """Return the offset that counts if one half of the clocks disagrees with the other half."""
        cluster_ms = self.cluster_ms() - self.wall_ms(now_s)
        was_reset = cluster_ms - earlier_ms > min(RESET_MS, later_ms - cluster_ms)
        return later_ms if was_reset else earlier_ms

    def _correction_alone_ms(self, now_s: float) -> int:
        """Return the milliseconds that `stamp_ms` subtracts from the wall clock while no peer is connected.

        For FRESH_S after the last peer was lost, the correction from before the loss still applies. Later it is 0.

        The correction is kept because a leader that has just lost its peers may still append entries. These entries are
        committed when the peers are back, so their time stamps must be right too.
        """
        corrected_ms, set_ms, lost_s = self._last_correction
        correction_ms = corrected_ms + self.set_ms - set_ms
        return correction_ms if now_s - lost_s < FRESH_S and abs(correction_ms) > CLOCK_BOUND_MS else 0

    def _update_history(self, peer: str, apart_ms: float, now_s: float) -> None:
        """Compare a peer's new measurement with its previous one, to see whether the peer's clock has jumped."""
        unset_ms = apart_ms - self.set_ms
        history = self._histories.pop(peer, None) or ClockHistory(unset_ms, now_s)
        self._histories[peer] = history
        if len(self._histories) > HISTORIES_MAX:
            del self._histories[next(iter(self._histories))]
        drift_ms = (now_s - history.seen_s) * 1000 * DRIFT_SHARE
        history.jumped = history.jumped or abs(unset_ms - history.apart_unset_ms) > JUMP_MS + drift_ms
        history.apart_unset_ms, history.seen_s = unset_ms, now_s
        if abs(apart_ms) <= CLOCK_BOUND_MS:
            history.agreed, history.jumped = (round(apart_ms), self.set_ms), False
