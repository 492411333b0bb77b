"""Failover between nodes: how long one request waits for each address, and which error it reports in the end."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from peercron.client.errors import more_informative
from peercron.errors import PeercronError, Unreachable

#: Pause between two rounds over all addresses.
PAUSE_S: Final = 0.1
#: How long a node may take to report that there is no leader.
ANSWER_S: Final = 1.5
#: An address that fails faster than this counts as refusing connections. `Failover.share_s` leaves such addresses out
#: when it divides the remaining time.
_AT_ONCE_S: Final = 0.2


class Failover:
    """Tracks the attempts to send one request. The client tries all addresses in turn, round after round.

    Times are seconds of the caller's monotonic clock.

    Args:
        now_s: when the request starts.
        timeout_s: time limit for all attempts together.
    """

    def __init__(self, now_s: float, timeout_s: float) -> None:
        self.deadline_s: float = now_s + timeout_s
        self._error: PeercronError | None = None
        #: After an error response, the client retries only if more than this many seconds are left. A later retry would
        #: probably time out, and a timeout is less informative than the error response.
        self._reserve_s = min(ANSWER_S, timeout_s / 2)
        self._alive: set[str] = set()
        self._refusing: set[str] = set()

    @property
    def error(self) -> PeercronError:
        """The most informative error of all rounds. The client raises it if no node carries out the request."""
        if self._error is None:
            self._error = Unreachable()
        return self._error

    @property
    def no_node_answered(self) -> bool:
        return isinstance(self.error, Unreachable)

    def share_s(self, remaining: Sequence[str], now_s: float, parts: int) -> float:
        """Return how long to wait for the first address in `remaining`.

        The time that is left is divided into equal shares. So a node that hangs leaves time for the next ones. A node
        that answered in an earlier round gets at least ANSWER_S. No time is reserved for addresses that refuse
        connections.

        Args:
            remaining: the addresses that this round has not tried yet.
            now_s: the current time.
            parts: maximum number of shares.
        """
        left_s = max(0.05, self.deadline_s - now_s)
        share_s = left_s / min(1 + sum(address not in self._refusing for address in remaining[1:]), parts)
        return min(left_s, max(share_s, ANSWER_S)) if remaining[0] in self._alive else share_s

    def record(self, address: str, error: PeercronError, took_s: float) -> None:
        """Record that the node at this address has not carried out the request."""
        self._error = more_informative(self.error, error)
        self._alive.discard(address)
        self._refusing.discard(address)
        if not isinstance(error, Unreachable):
            self._alive.add(address)
        elif took_s < _AT_ONCE_S:
            self._refusing.add(address)

    def is_hopeless(self, addresses: Sequence[str]) -> bool:
        """Return whether all addresses refuse connections. A node that only timed out may answer in the next round."""
        return self.no_node_answered and self._refusing.issuperset(addresses)

    def is_over(self, now_s: float) -> bool:
        """Return whether too little time is left to ask another node."""
        return now_s >= self.deadline_s - (0.0 if self.no_node_answered else self._reserve_s)
