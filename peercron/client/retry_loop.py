"""The retry loop of both connections: decides which node gets a request next, and when to give up. It has no IO."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from peercron.client.errors import ResultDropped
from peercron.client.failover import PAUSE_S, Failover
from peercron.client.idempotency import RepeatRule
from peercron.errors import Busy, NoLeader, OutcomeUnknown, PeercronError, Unreachable

#: Errors that mean: the node has not carried out the request, so another node may be asked.
WITHOUT_EFFECT: Final = (Unreachable, NoLeader, Busy)
#: The address of a node, and how many seconds to wait for its answer.
Try = tuple[str, float]


class RetryLoop:
    """The tries of one request. The caller makes each try, and reports a failed one before it takes the next.

    `now_s` reads a monotonic clock. `timeout_s` limits all tries together.
    """

    def __init__(self, now_s: Callable[[], float], timeout_s: float, rule: RepeatRule) -> None:
        self._rule = rule
        self._now_s, self._timeout_s = now_s, timeout_s
        #: True: when the timeout is over, it begins again, unless the nodes have answered that they are busy.
        self.is_endless = False
        self._was_extended = False
        #: The address of the current try, and when the try began.
        self._address, self._began_s = "", now_s()
        self.failover = Failover(self._began_s, timeout_s)
        #: The addresses of the current round, and those that it has not tried yet. Empty: no round is under way.
        self._round: Sequence[str] = ()
        self._left: Sequence[str] = ()

    def search(self, addresses: Sequence[str]) -> Iterator[Try]:
        """Yield one try for each address, to find a node that answers. The nodes share the time equally."""
        return (self._begin(addresses[place:], len(addresses)) for place in range(len(addresses)))

    def next_try(self, order: Sequence[str], *, waits_for_start: bool) -> Try | None:
        """Return the next try. None tells the caller to pause for PAUSE_S, because a round is over.

        Args:
            order: the addresses to try, if a new round begins now.
            waits_for_start: go on even if no node is running, because one may start before the timeout.

        Raises:
            PeercronError: the most informative error of all tries, when no further try makes sense.
        """
        failover, is_new_round = self.failover, not self._round
        if is_new_round:
            self._round = self._left = order
        if (left := self._left) and (is_new_round or not failover.is_over(self._now_s())):
            self._left = left[1:]
            return self._begin(left, self._parts())
        all_down = failover.is_hopeless(self._round) or (failover.no_node_answered and self._rule.unknown is not None)
        if (all_down and not waits_for_start) or failover.is_over(self._now_s() + PAUSE_S):
            if not self.is_endless or isinstance(failover.error, Busy):
                raise self._rule.unknown or failover.error
            self.failover = Failover(self._now_s(), self._timeout_s)
        self._round = ()
        return None

    def extend(self) -> None:
        """Let the timeout begin again, because the request has waited for a node to start. It does so only once."""
        if not self._was_extended:
            self._was_extended, self.failover = True, Failover(self._now_s(), self._timeout_s)

    def _parts(self) -> int:
        """Return how many nodes, at most, share the time that is left."""
        if self._rule.is_harmless:
            return len(self._round)
        # The first node gets half of a write's time, because it has just answered and is unlikely to hang. It gets all
        # of it if the write must not go to a second node.
        return 2 if self._rule.is_recognized else 1

    def _begin(self, left: Sequence[str], parts: int) -> Try:
        self._address, self._began_s = left[0], self._now_s()
        return left[0], self.failover.share_s(left, self._began_s, parts)

    def record(self, error: PeercronError) -> None:
        """Record that the current try has failed. Raises the error of the request if no other try may follow."""
        if isinstance(error, WITHOUT_EFFECT):
            self.failover.record(self._address, error, self._now_s() - self._began_s)
            return
        if not isinstance(error, OutcomeUnknown):
            raise self._rule.record_refusal(error) from None
        self._rule.record_unknown(error)
        if self._rule.may_send:
            return
        if len(self._round) == 1 or isinstance(error, ResultDropped):
            raise error
        why = "the client asked no other node, so that the request is not carried out twice"
        raise OutcomeUnknown(f"{error}; {why}") from None
