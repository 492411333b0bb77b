"""Election rules: when a member may campaign, and for whom it may vote. They are checked before pysyncobj acts.

These rules extend those of Raft:

- A member campaigns only after a majority has said that it would vote for this member (PreVote, section 9.6 of the Raft
  dissertation). If the leader transfers its leadership to a member, that member skips the pre-vote round.
- A member "hears" a leader while that leader's messages keep arriving. During this time the member does not vote,
  unless the leader transfers its leadership (sections 4.2.3 and 3.10).
- If a member's connection to the leader breaks, the member counts the leader as lost. So after a crash of the
  leader, the election starts within milliseconds instead of after the election time-out.
- If two members ask each other for pre-votes, the one with the newer log campaigns. If their logs are equal, the one
  that is earlier in a fixed order of the members campaigns. So votes rarely split, even on busy machines.
- A member that lost the tail of its journal may have forgotten a vote or an entry. It votes only for a member whose log
  is the newest of all. A member whose data directory may be a copy does the same in its first seconds; see COPY_S.
"""

from __future__ import annotations

import math
import random
from collections.abc import Collection
from dataclasses import field
from typing import Any, Final

from peercron.first_use import dataclass

# Failure detector: decides how long the leader may be silent before it counts as lost.
#
# On a busy machine heartbeats arrive late, because the leader or this member waits for the processor. So the time-out
# adapts to the delays that this member has measured recently.

#: Time-out = heartbeat interval + DELAYS * the longest recent delay of the leader's messages. The result is clamped
#: between a minimum and a maximum.
DELAYS: Final = 4
#: A measured delay decays exponentially, to half its value after this time.
HALF_LIFE_S: Final = 60.0


@dataclass(slots=True)
class FailureDetector:
    """Measures the delays of one leader's messages. Times are in seconds, on the monotonic clock.

    Args:
        heartbeat_s: the heartbeat interval. If the gap between two messages is longer, the excess counts as a delay.
        min_timeout_s: the time-out while the messages are on time.
        max_timeout_s: the longest time-out.
    """

    heartbeat_s: float
    min_timeout_s: float
    max_timeout_s: float
    _heard_s: float = -math.inf
    #: The longest recent delay of a message of the leader, as of `_heard_s`. A delay counts less as time passes.
    _delay_s: float = 0.0

    @property
    def timeout_s(self) -> float:
        """How long the leader may be silent."""
        return min(self.max_timeout_s, max(self.min_timeout_s, self.heartbeat_s + DELAYS * self._delay_s))

    @property
    def silent_at_s(self) -> float:
        """The time at which the leader counts as lost, unless another message comes before."""
        return self._heard_s + self.timeout_s

    def heard(self, now_s: float) -> None:
        """Record a message of the leader."""
        silence_s = now_s - self._heard_s
        if silence_s < math.inf:
            faded_s = self._delay_s * 0.5 ** (silence_s / HALF_LIFE_S)
            self._delay_s = max(faded_s, min(silence_s, self.max_timeout_s) - self.heartbeat_s)
        self._heard_s = now_s

    def disconnected(self) -> None:
        """Treat the leader as lost until its next message."""
        self._heard_s = -math.inf


# Election rules: when a member may campaign, and for whom it may vote.

#: (term, index) of the last entry of a log. The log with the larger value is newer.
LogPosition = tuple[int, int]

#: The position of a log that holds only the first entry of a new cluster.
EMPTY_LOG: LogPosition = (0, 1)
#: After the leader is lost, the first member in `ElectionRules.order` campaigns at once. Each further member campaigns
#: this much later than the one before it, if there is still no new leader.
RANK_DELAY_S = 0.025
#: Maximum random time that is added to the delay before a member campaigns; see RANK_DELAY_S.
RANK_JITTER_S = 0.003
#: This time is used in two ways:
#: - After granting a pre-vote, a member waits this long before it asks for pre-votes itself.
#: - For this long after asking for pre-votes, a member grants no pre-vote to a peer that has an equal log and comes
#:   later in `ElectionRules.order`.
YIELD_S = 0.05
#: A peer that has lost the leader may offer its pre-vote without being asked. Such an offer counts for this long.
OFFER_S = 0.1
#: Range of the random delay before a candidate campaigns again after a split vote. The candidate does not wait for a
#: whole election time-out.
SPLIT_DELAY_S = (0.005, 0.040)
#: If a pre-vote round wins no majority, the member starts another one after a random delay in this range. The bounds
#: are fractions of the minimum election time-out.
RETRY_SHARE = (0.2, 0.5)
#: Answers to a pre-vote round count for this long, even if the next round has begun, because a busy peer may answer
#: late. Older rounds are discarded when a new one begins.
ROUND_COUNTS_S = 1.0
#: A member refuses a pre-vote while it hears the leader. If it loses the leader within this time after the refusal, it
#: reconsiders the request.
DEFERRED_PREVOTE_S = 0.25
#: If a member's data directory may be a copy, the member votes as if its journal were incomplete for this long after
#: its start. The original member may still run, and may have acknowledged entries that the copy lacks. Within this time
#: the copy connects to all reachable peers, and they disconnect the original.
#: The time is limited because a rebooted member looks like a copy too, and its vote may be needed for a majority.
COPY_S = 5.0
#: A member that is unfit to lead waits this many of the longest election time-outs, so that another member wins. Then
#: it campaigns too, because it may be the only one with the newest log.
ABSTAIN_TIMEOUTS = 2


@dataclass(slots=True)
class ElectionRules:
    """The part of a member's election state that pysyncobj does not keep. Times are monotonic seconds."""

    detector: FailureDetector
    rng: random.Random
    #: The other voters.
    peers: tuple[str, ...] = ()
    #: All voters in the order in which they campaign when the leader is lost. Witnesses are last.
    order: tuple[str, ...] = ()
    #: The last leader that this member heard.
    leader: str = ""
    _leader_term: int = 0
    #: True: this member campaigns because the leader transfers its leadership. Then the other members may vote for this
    #: member although they still hear the leader.
    transfer: bool = False
    #: Peer -> (log position, term) that the peer reported when it connected.
    peer_logs: dict[str, tuple[LogPosition, int]] = field(default_factory=dict)
    #: When the next pre-vote round may begin.
    retry_at_s: float = float("-inf")
    #: Until this time, this member votes as if its journal were incomplete; see COPY_S.
    may_be_copy_until_s: float = float("-inf")
    #: True: this member could not do the work of a leader, or another one would do it much faster.
    is_unfit: bool = False
    #: When an unfit member begins to campaign. None: it has not missed a leader yet.
    _abstains_until_s: float | None = None
    _round: int = 0
    #: When the current pre-vote round began.
    _round_began_s: float = float("-inf")
    #: Round number -> (when the round began, the peers that have granted a pre-vote in it). It holds only the rounds
    #: whose pre-votes still count.
    _prevotes: dict[int, tuple[float, set[str]]] = field(default_factory=dict)
    #: Peer -> (term, position of the peer's log, time) of the last pre-vote that the peer offered without being asked.
    _offers: dict[str, tuple[int, LogPosition, float]] = field(default_factory=dict)
    _won_prevote: bool = False
    #: (term, peer) of the votes that were counted.
    _votes: set[tuple[int, str]] = field(default_factory=set)
    #: The last request for a pre-vote that was refused because this member still heard the leader: (peer, message, time
    #: in seconds).
    _deferred: tuple[str, dict[str, Any], float] | None = None

    def heard_leader(self, leader: str, term: int, now_s: float) -> None:
        """Record that the leader has sent a message. This ends the member's own pre-vote round."""
        if term != self._leader_term:
            self.leader, self._leader_term = leader, term
            self.detector.disconnected()  # the gap between two leaders must not count as a late heartbeat
        self.detector.heard(now_s)
        self._abstains_until_s = None
        self._end_round()

    def lost_leader(self, me: str, leader: str, now_s: float, connected: Collection[str]) -> tuple[float, str]:
        """Record that the connection to the leader broke. From now on this member may vote for others.

        Args:
            me: the id of this member.
            leader: the id of the leader.
            now_s: monotonic seconds.
            connected: the peers that this member can reach.

        Returns:
            (when to campaign, the member that should campaign first)
        """
        self.detector.disconnected()
        candidates = [peer for peer in self.order if peer != leader and (peer == me or peer in connected)]
        rank = candidates.index(me) if me in candidates else len(candidates)
        delay_s = rank * RANK_DELAY_S + self.rng.uniform(0, RANK_JITTER_S) if rank else 0.0
        return now_s + delay_s, candidates[0] if candidates else me

    def election_timeout_s(self, me: str) -> float:
        """Return how long this member waits for a message of the leader before it campaigns.

        A member that knows no leader waits for a random time, because the members may have started together.
        """
        candidates = [peer for peer in self.order if peer != self.leader]
        if not self.leader or me not in candidates:
            return self.rng.uniform(self.detector.timeout_s, self.detector.max_timeout_s)
        delay_s = candidates.index(me) * RANK_DELAY_S + self.rng.uniform(0, RANK_JITTER_S)
        return self.detector.timeout_s + delay_s

    def hears_leader(self, now_s: float) -> bool:
        return now_s < self.detector.silent_at_s

    # Campaigning.

    def abstains(self, now_s: float) -> bool:
        """Return whether this member still leaves the election to others. Call it when its time-out has passed."""
        if not self.is_unfit or not self.peers:
            return False
        if self._abstains_until_s is None:
            self._abstains_until_s = now_s + ABSTAIN_TIMEOUTS * self.detector.max_timeout_s
        if now_s >= self._abstains_until_s:
            return False
        self._end_round()
        self.retry_at_s = self._abstains_until_s
        return True

    def may_campaign(self, now_s: float, *, transferring: bool) -> tuple[bool, int | None]:
        """Decide what to do when the election time-out has passed.

        Returns:
            (whether to campaign now, number of the pre-vote round to start). The number is None if no round is due.
        """
        if not self.peers:
            return True, None
        if transferring:
            self.transfer = True
            return True, None
        if self._won_prevote:
            self.transfer = False
            self._end_round()
            return True, None
        if now_s < self.retry_at_s:
            return False, None
        self._round += 1
        self._round_began_s = now_s
        self.retry_at_s = now_s + self.detector.min_timeout_s * self.rng.uniform(*RETRY_SHARE)
        recent = [(number, row) for number, row in self._prevotes.items() if now_s - row[0] <= ROUND_COUNTS_S]
        self._prevotes = dict(recent) | {self._round: (now_s, set())}
        return False, self._round

    def count_prevote(self, peer: str, round_number: int) -> bool:
        """Count a pre-vote. Returns whether this member may now campaign, because a majority would vote for it."""
        if round_number not in self._prevotes:
            return False
        _, granted = self._prevotes[round_number]
        granted.add(peer)
        self._won_prevote |= self._is_majority(len(granted))
        return self._won_prevote

    def add_offer(self, peer: str, term: int, theirs: LogPosition, now_s: float) -> None:
        """Record the pre-vote that a peer offers because it has lost the leader.

        Args:
            peer: the member id of the peer.
            term: the term of the election.
            theirs: the position of the peer's log.
            now_s: monotonic seconds.
        """
        self._offers[peer] = (term, theirs, now_s)

    def count_offers(self, term: int, own: LogPosition, now_s: float) -> bool:
        """Return whether a majority has offered pre-votes, so that this member may campaign without asking for them."""
        offers = [offer for peer, offer in self._offers.items() if peer in self.peers]
        count = sum(t == term and theirs <= own and now_s - at_s <= OFFER_S for t, theirs, at_s in offers)
        self._won_prevote |= self._is_majority(count)
        return self._won_prevote

    def count_vote(self, term: int, peer: str) -> bool:
        """Count a vote. Returns False if the peer's vote was already counted in this term."""
        self._votes = {(t, p) for t, p in self._votes if t >= term}
        if (term, peer) in self._votes:
            return False
        self._votes.add((term, peer))
        return True

    def split_retry_at(self, now_s: float) -> float:
        """Return when to campaign again after a split vote."""
        return now_s + self.rng.uniform(*SPLIT_DELAY_S)

    def yields(self, me: str, peer: str, own: LogPosition, theirs: LogPosition, now_s: float) -> bool:
        """Return whether this member grants a pre-vote to a peer. If so, the pre-vote round of this member ends.

        Call this only if the peer's log is at least as new as this member's.
        """
        competes = self._won_prevote or now_s - self._round_began_s < YIELD_S
        if competes and not self.is_unfit and own == theirs and self._precedes(me, peer):
            return False
        self._end_round()
        self._round_began_s = float("-inf")
        self.retry_at_s = now_s + YIELD_S
        return True

    def _precedes(self, me: str, peer: str) -> bool:
        return me in self.order and peer in self.order and self.order.index(me) < self.order.index(peer)

    def _is_majority(self, others: int) -> bool:
        """Return whether this member and `others` more voters make a majority."""
        return others + 1 > (len(self.peers) + 1) / 2

    def _end_round(self) -> None:
        self._won_prevote = False
        self._prevotes = {}
        self.retry_at_s = float("-inf")

    # Voting.

    def would_vote(self, candidate: str, term: int, own: LogPosition, theirs: LogPosition, *, incomplete: bool) -> bool:
        """Return whether this member may vote for a candidate.

        Earlier votes are not considered here, because pysyncobj itself refuses a second vote in the same term.

        Args:
            candidate: the member id of the candidate.
            term: the term of the election.
            own: the position of this member's log.
            theirs: the position of the candidate's log.
            incomplete: this member's journal may lack entries or votes; see `Journal.incomplete`.
        """
        if theirs < own:
            return False
        # In a new cluster, every journal counts as incomplete, but a first leader must be elected. So the vote is also
        # allowed if both logs are empty.
        return not incomplete or own == theirs == EMPTY_LOG or self._is_newest(candidate, term, theirs)

    def _is_newest(self, candidate: str, term: int, theirs: LogPosition) -> bool:
        """Return whether the candidate is ahead of all other voters.

        Its log must be at least as new as their logs, and `term` must be later than their terms.

        This member may have forgotten a committed entry, or a vote. Another voter still has that entry, or knows the
        term of that vote. So the result is False until all other voters have reported their log position and term.
        """
        others = [peer for peer in self.peers if peer != candidate]
        return all(
            peer in self.peer_logs and self.peer_logs[peer][0] <= theirs and self.peer_logs[peer][1] < term
            for peer in others
        )

    def defer_prevote(self, peer: str, message: dict[str, Any], now_s: float) -> None:
        """Remember a peer's request for a pre-vote, which is refused because this member still hears the leader."""
        self._deferred = (peer, message, now_s)

    def take_deferred_prevote(self, now_s: float) -> tuple[str, dict[str, Any]] | None:
        """Remove the deferred request. Return it as (peer, message) if it is not older than DEFERRED_PREVOTE_S."""
        deferred, self._deferred = self._deferred, None
        if deferred is None or now_s - deferred[2] > DEFERRED_PREVOTE_S:
            return None
        return deferred[0], deferred[1]
