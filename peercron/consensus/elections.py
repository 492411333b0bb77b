"""Elections: checks messages about votes against `ElectionRules`, and passes the valid ones to pysyncobj."""

from __future__ import annotations

from typing import Final

from peercron.consensus.election_rules import EMPTY_LOG, ElectionRules, LogPosition
from peercron.consensus.messages import Message
from peercron.consensus.own_membership import Membership
from peercron.consensus.raft import Kernel
from peercron.consensus.step_output import Outbox

#: Round number in a "prevote_ok" that a member sends although the peer has not asked for its pre-vote. Real rounds have
#: higher numbers.
OFFER: Final = 0


class Elections:
    """Handles elections for this member: when it campaigns, and for whom it votes."""

    def __init__(self, kernel: Kernel, outbox: Outbox, rules: ElectionRules, membership: Membership) -> None:
        self._kernel, self._outbox, self._rules, self._membership = kernel, outbox, rules, membership
        #: How often this member has campaigned since it started.
        self.campaigns = 0

    def start(self) -> None:
        """Campaign in the first step if this member is the only voter, because no other member can be the leader.

        A member whose journal may be a copy, or may have lost entries, waits as usual: it may not know all voters.
        """
        kernel = self._kernel
        may_be_copy = kernel.now_s < self._rules.may_be_copy_until_s
        has_lost_entries = kernel.journal.incomplete and self._position() != EMPTY_LOG
        if self._membership.votes and not kernel.voters and not may_be_copy and not has_lost_entries:
            kernel.campaign_by(kernel.now_s)

    def may_campaign(self) -> bool:
        """Return whether to request votes now. Starts a pre-vote round if one is needed first."""
        if not self._membership.votes:
            return False
        kernel = self._kernel
        if not kernel.transferring and self._grant_deferred_prevote():
            return False
        if not kernel.transferring and self._rules.abstains(kernel.now_s):
            kernel.forget_leader()
            return False
        ready, round_number = self._rules.may_campaign(kernel.now_s, transferring=kernel.transferring)
        if round_number is not None:
            # Forget the leader now. Otherwise, if no majority can be reached, this member would go on sending proposals
            # and reads to the lost leader.
            kernel.forget_leader()
            term, index = self._position()
            for peer in kernel.voters:
                self._outbox.send(
                    peer,
                    {
                        "type": "prevote",
                        "round": round_number,
                        "term": kernel.term + 1,
                        "last_log_index": index,
                        "last_log_term": term,
                    },
                )
        campaigns = ready and self._would_vote(kernel.me, kernel.term + 1, self._position())
        self.campaigns += campaigns
        return campaigns

    def leader_disconnected(self, leader: str) -> None:
        """Help to elect another leader soon, because the connection to `leader` has broken."""
        kernel, connected = self._kernel, self._outbox.connected
        campaign_at_s, first = self._rules.lost_leader(kernel.me, leader, kernel.now_s, connected)
        kernel.campaign_by(campaign_at_s)
        if self._grant_deferred_prevote() or not self._membership.votes:
            return
        if first == kernel.me:
            self._rules.count_offers(kernel.term + 1, self._position(), kernel.now_s)
        elif not self._may_lack_entries():
            term, index = self._position()
            position = {"last_log_index": index, "last_log_term": term}
            self._outbox.send(first, {"type": "prevote_ok", "round": OFFER, "term": kernel.term + 1, **position})

    def _grant_deferred_prevote(self) -> bool:
        """Reconsider a request for a pre-vote that was refused because this member still heard the leader.

        Returns whether the pre-vote is granted now.
        """
        deferred = self._rules.take_deferred_prevote(self._kernel.now_s)
        return deferred is not None and deferred[0] in self._outbox.connected and self.on_prevote(*deferred)

    def send_position(self, peer: str) -> None:
        """Tell a peer where this member's log ends. A peer with an incomplete journal needs this to decide on votes."""
        term, index = self._position()
        self._outbox.send(peer, {"type": "position", "last_log_index": index, "last_log_term": term})

    def on_request_vote(self, peer: str, message: Message) -> None:
        kernel = self._kernel
        if message["term"] < kernel.term:
            self._outbox.send_term(peer)
            return
        if not message["transfer"] and message["term"] > kernel.term and self._has_leader():
            return
        if not self._would_vote(peer, message["term"], _position_of(message)):
            # Still pass the request to the kernel, or this member would stay in its old term for ever. Replace the
            # peer's log position by one that is older than every log, so that the kernel refuses the vote.
            message = dict(message, last_log_index=0, last_log_term=-1)
        if message["term"] == kernel.term and kernel.role == Kernel.CANDIDATE:
            kernel.campaign_by(self._rules.split_retry_at(kernel.now_s))
        kernel.deliver(peer, message)

    def on_response_vote(self, peer: str, message: Message) -> None:
        counts = peer in self._kernel.voters and message["term"] == self._kernel.term
        if counts and self._rules.count_vote(message["term"], peer):
            self._kernel.deliver(peer, message)

    def on_timeout_now(self, peer: str, message: Message) -> None:
        """Campaign at once, because the leader transfers its leadership. Do nothing if the journal is incomplete."""
        if not self._kernel.journal.incomplete:
            self._kernel.deliver(peer, message)

    def on_prevote(self, peer: str, message: Message) -> bool:
        """Answer a peer that wants to campaign. Returns whether it gets this member's pre-vote."""
        kernel, own, theirs = self._kernel, self._position(), _position_of(message)
        if message["term"] <= kernel.term:
            self._outbox.send_term(peer)
        elif self._has_leader():
            self._rules.defer_prevote(peer, message, kernel.now_s)
            # If the leader stays silent, it counts as lost at `silent_at_s`. This member then reconsiders the request.
            kernel.campaign_by(self._rules.detector.silent_at_s)
        elif theirs < own:
            kernel.campaign_by(kernel.now_s)  # this member's log is newer than the peer's, so it campaigns itself
        elif self._would_vote(peer, message["term"], theirs) and self._rules.yields(
            kernel.me, peer, own, theirs, kernel.now_s
        ):
            self._outbox.send(peer, {"type": "prevote_ok", "round": message["round"]})
            return True
        return False

    def on_prevote_ok(self, peer: str, message: Message) -> None:
        kernel = self._kernel
        if peer not in kernel.voters or kernel.is_leader:
            return
        if message["round"] == OFFER:
            self._on_offer(peer, message)
        elif self._rules.count_prevote(peer, message["round"]):
            kernel.campaign_by(kernel.now_s)

    def _on_offer(self, peer: str, message: Message) -> None:
        """Handle a pre-vote that a peer offers without being asked."""
        kernel = self._kernel
        if not all(isinstance(message.get(name), int) for name in ("term", "last_log_index", "last_log_term")):
            return
        self._rules.add_offer(peer, message["term"], _position_of(message), kernel.now_s)
        lost = not self._has_leader()
        if lost and self._rules.count_offers(kernel.term + 1, self._position(), kernel.now_s):
            kernel.campaign_by(kernel.now_s)

    def on_term_notice(self, peer: str, message: Message) -> None:
        """Advance to the higher term that a peer has reported.

        To do so, give pysyncobj a vote request with this term. pysyncobj adopts the term, but always refuses the vote,
        because the log position in the request is older than every log.
        """
        request = {"type": "request_vote", "term": message["term"], "last_log_index": 0, "last_log_term": -1}
        self._kernel.deliver(peer, request)

    def on_position(self, peer: str, message: Message) -> None:
        self._rules.peer_logs[peer] = (_position_of(message), message["_t"])

    def _would_vote(self, candidate: str, term: int, theirs: LogPosition) -> bool:
        return self._rules.would_vote(candidate, term, self._position(), theirs, incomplete=self._may_lack_entries())

    def _may_lack_entries(self) -> bool:
        """Return whether entries that were acknowledged under this member's id may be missing from its journal."""
        return self._kernel.journal.incomplete or self._kernel.now_s < self._rules.may_be_copy_until_s

    def _has_leader(self) -> bool:
        """Return whether this member hears a leader or, if it leads itself, has recently heard from a majority."""
        if self._kernel.is_leader:
            since_s = self._kernel.now_s - self._rules.detector.max_timeout_s
            return self._kernel.responded_since(since_s) >= self._kernel.quorum
        return self._rules.hears_leader(self._kernel.now_s)

    def _position(self) -> LogPosition:
        index, term = self._kernel.journal.last
        return term, index


def _position_of(message: Message) -> LogPosition:
    return message["last_log_term"], message["last_log_index"]
