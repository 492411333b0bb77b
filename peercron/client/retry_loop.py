"""The retry loop of both connections: decides which node gets a request next, and when to give up. It has no IO."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from peercron.client.failover import PAUSE_S, Failover
from peercron.client.request_encoding import Request
from peercron.errors import Busy, NoLeader, OutcomeUnknown, PeercronError, Unreachable

#: Errors that mean: the node has not carried out the request, so another node may be asked.
WITHOUT_EFFECT: Final = (Unreachable, NoLeader, Busy)
#: The address of a node, and how many seconds to wait for its answer.
Try = tuple[str, float]


class RetryLoop:
    """The tries of one request. The caller makes each try, and reports a failed one before it takes the next.

    `now_s` reads a monotonic clock. `timeout_s` limits all tries together.
    """

    def __init__(self, now_s: Callable[[], float], timeout_s: float) -> None:
        self._now_s = now_s
        #: The address of the current try, and when the try began.
        self._address, self._began_s = "", now_s()
        self.failover = Failover(self._began_s, timeout_s)
        self._unknown: OutcomeUnknown | None = None

    def round(self, addresses: Sequence[str], parts: Callable[[], int]) -> Iterator[Try]:
        """Yield one try for each address. `parts` returns how many nodes, at most, share the time that is left."""
        for place, address in enumerate(addresses):
            self._address, self._began_s = address, self._now_s()
            yield address, self.failover.share_s(addresses[place:], self._began_s, parts())

    def rounds(
        self, order: Callable[[], Sequence[str]], parts: Callable[[], int], *, waits_for_start: bool
    ) -> Iterator[Try | None]:
        """Yield tries, round after round. None tells the caller to pause for PAUSE_S between two rounds.

        Args:
            order: returns the addresses for the next round.
            parts: see `round`.
            waits_for_start: go on even if no node is running, because one may start before the timeout.

        Raises:
            PeercronError: the most informative error of all tries, when no further try makes sense.
        """
        failover = self.failover
        while True:
            addresses = order()
            for each in self.round(addresses, parts):
                yield each
                if failover.is_over(self._now_s()):
                    break
            all_down = failover.is_hopeless(addresses) or (failover.no_node_answered and self._unknown is not None)
            if (all_down and not waits_for_start) or failover.is_over(self._now_s() + PAUSE_S):
                raise self._unknown or failover.error
            yield None

    def record(self, error: PeercronError) -> None:
        """Record that the current try has failed with one of WITHOUT_EFFECT."""
        self.failover.record(self._address, error, self._now_s() - self._began_s)

    def record_unknown(self, error: OutcomeUnknown, request: Request, retry_headers: Mapping[str, str]) -> Request:
        """Record that the current try may have been carried out. Returns the request for the further tries."""
        self._unknown = error
        return replace(request, headers={**request.headers, **retry_headers})
