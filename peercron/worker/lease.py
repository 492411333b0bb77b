"""A worker's lease. It counts from the sending of the newest heartbeat that the leader has confirmed."""

from __future__ import annotations

from typing import Final

#: All times of a worker are shares of its lease. With the usual 15 s, a heartbeat goes out every 2 s, and attempts get
#: TERM after 10 s and KILL after 13 s.
HEARTBEAT_SHARE: Final = 2 / 15
STOP_SHARE: Final = 10 / 15
KILL_SHARE: Final = 13 / 15
#: The longest random wait before a worker leaves a silent voter, and its first timeout for the next connection.
FAILOVER_SHARE: Final = 3 / 15
QUICK_CONNECT_SHARE: Final = 2 / 15
#: The oldest unconfirmed heartbeat is forgotten beyond this number. It could no longer extend the lease anyway.
UNCONFIRMED_MAX: Final = 16

assert KILL_SHARE * 1.02 < 1, "the clocks of two machines may run at rates that differ by 2 %"
assert 2 * HEARTBEAT_SHARE + FAILOVER_SHARE + QUICK_CONNECT_SHARE < STOP_SHARE, "the loss of a voter ends no run"
assert UNCONFIRMED_MAX * HEARTBEAT_SHARE > 1


class Lease:
    """The heartbeats of one session. Times are monotonic seconds."""

    def __init__(self) -> None:
        #: When the newest confirmed heartbeat was sent.
        self.begins_s = float("-inf")
        #: The number of the newest heartbeat, and of the newest confirmed one.
        self._sent = self._confirmed = 0
        self._sent_s: dict[int, float] = {}

    @property
    def is_waiting(self) -> bool:
        """Whether the newest heartbeat is unconfirmed."""
        return self._confirmed < self._sent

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
