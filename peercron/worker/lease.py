"""A worker's lease. It counts from the sending of the newest heartbeat that the leader has confirmed."""

from __future__ import annotations

from typing import Final

#: All times of a worker are shares of its lease. With the usual 15 s, a heartbeat goes out every 2 s, and attempts get
#: TERM after 10 s and KILL after 13 s.
HEARTBEAT_SHARE: Final = 2 / 15
STOP_SHARE: Final = 10 / 15
KILL_SHARE: Final = 13 / 15
#: The longest random wait before a worker leaves a silent voter, and the time that this leaves for connecting.
FAILOVER_SHARE: Final = 3 / 15
RECONNECT_SHARE: Final = 2 / 15
#: A voter that sends other messages is busy, and gets one more heartbeat's time. Then the random wait is this short.
LATE_FAILOVER_SHARE: Final = 1.5 / 15
#: A worker stays with a voter whose confirmations keep coming, if they are at most this many heartbeats late.
LATE_HEARTBEATS_MAX: Final = 3
#: Heartbeats leave at whole multiples of this time by the wall clock. So a voter wakes up once for many of them.
GRID_SHARE: Final = 0.5 / 15
#: The oldest unconfirmed heartbeat is forgotten beyond this number. It could no longer extend the lease anyway.
UNCONFIRMED_MAX: Final = 16

assert KILL_SHARE * 1.02 < 1, "the clocks of two machines may run at rates that differ by 2 %"
assert 2 * HEARTBEAT_SHARE + FAILOVER_SHARE + RECONNECT_SHARE < STOP_SHARE, "the loss of a voter ends no run"
assert 3 * HEARTBEAT_SHARE + LATE_FAILOVER_SHARE + RECONNECT_SHARE < STOP_SHARE
assert UNCONFIRMED_MAX * HEARTBEAT_SHARE > 1


def until_next_heartbeat_s(lease_s: float, wall_ms: int) -> float:
    """Return the time until the last instant of the grid that is no later than a heartbeat is due.

    >>> until_next_heartbeat_s(15, 7_300), until_next_heartbeat_s(15, 9_001), until_next_heartbeat_s(15, 10_999)
    (1.7, 1.999, 2.0)
    """
    every_ms, grid_ms = round(lease_s * HEARTBEAT_SHARE * 1000), round(lease_s * GRID_SHARE * 1000)
    past_ms = (wall_ms + every_ms + 1) % grid_ms - 1  # a timer may fire just before its instant
    return (every_ms - max(past_ms, 0)) / 1000


class WorkerLease:
    """The heartbeats of one session. Times are monotonic seconds."""

    def __init__(self) -> None:
        #: When the newest confirmed heartbeat was sent.
        self.begins_s = float("-inf")
        #: The number of the newest heartbeat, and of the newest confirmed one.
        self._sent = self._confirmed = 0
        self._sent_s: dict[int, float] = {}

    @property
    def unconfirmed(self) -> int:
        """The number of heartbeats after the newest confirmed one."""
        return self._sent - self._confirmed

    def heartbeat(self, now_s: float) -> int:
        """Return the number of a heartbeat that is sent now."""
        self._sent += 1
        self._sent_s[self._sent] = now_s
        self._sent_s.pop(self._sent - UNCONFIRMED_MAX, None)
        return self._sent

    def confirm(self, number: int) -> bool:
        """Record a confirmation. Return whether it extends the lease."""
        if number <= self._confirmed or number not in self._sent_s:
            return False
        self._confirmed, self.begins_s = number, self._sent_s[number]
        return True
