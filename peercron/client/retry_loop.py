"""The retry loop of both connections: decides which node gets a request next, and when to give up. It has no IO."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from peercron.client.errors import ResultDropped, more_informative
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


# Failover between nodes: how long one request waits for each address, and which error it reports in the end.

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
