"""Log replication: handles the leader's append messages, and the followers' acknowledgements of them."""

from __future__ import annotations

from typing import Any, Final

from peercron.consensus import log_matching
from peercron.consensus.election_rules import ElectionRules
from peercron.consensus.leadership_transfer import LeadershipTransfer
from peercron.consensus.linearizable_reads import LinearizableReads
from peercron.consensus.log_matching import SafetyViolation
from peercron.consensus.messages import Message
from peercron.consensus.own_membership import Membership
from peercron.consensus.raft import Kernel
from peercron.consensus.read_index import ReadIndex
from peercron.consensus.step_output import Outbox

#: The handler of a message returns this if the replica need not step at once. Its next regular step is early enough.
NO_STEP: Final = object()


class FollowerReplication:
    """Adds the leader's entries to the log of a follower."""

    def __init__(
        self,
        kernel: Kernel,
        outbox: Outbox,
        election_rules: ElectionRules,
        membership: Membership,
        reads: LinearizableReads,
    ) -> None:
        self._kernel, self._outbox, self._election_rules = kernel, outbox, election_rules
        self._membership, self._reads = membership, reads

    def on_append(self, peer: str, message: Message) -> object:
        """Handle `append_entries`: entries, a heartbeat, or both.

        Raises:
            SafetyViolation: the message contradicts what is committed, or there are two leaders in one term.
        """
        kernel = self._kernel
        if message["term"] < kernel.term:
            self._outbox.send_term(peer)
            return None
        if message["term"] == kernel.term and kernel.is_leader:
            raise SafetyViolation(f"{peer} leads term {kernel.term}, and so does this member")
        self._election_rules.heard_leader(peer, message["term"], kernel.now_s)
        self._outbox.leader_step = message["step"]
        leader, commit = kernel.leader, kernel.commit
        decision = log_matching.reconcile(kernel.journal, commit, message)
        if isinstance(decision, log_matching.Accept):
            self._append(peer, message, decision)
        else:
            self._answer(peer, message, decision)
        if leader != kernel.leader:
            self._reads.fail_forwarded()
            return None
        # If a heartbeat changes nothing and asks for no answer, it only resets the election time-out: skip the step.
        return NO_STEP if message["quiet"] and kernel.commit == commit and not kernel.journal.dirty else None

    def _append(self, peer: str, message: Message, decision: log_matching.Accept) -> None:
        accepted = dict(
            message,
            prevLogIdx=decision.previous,
            prevLogTerm=decision.previous_term,
            entries=decision.entries,
            commit_index=decision.commit,
        )
        self._kernel.deliver(peer, accepted)
        self._membership.log_changed(decision.previous, decision.entries)
        self._check_complete(message)

    def _answer(self, peer: str, message: Message, decision: log_matching.Answer) -> None:
        heartbeat: dict[str, Any] = {"commit_index": decision.commit, "serialized": None}
        self._kernel.deliver(peer, {"type": "append_entries", "term": message["term"], **heartbeat})
        if not (message["quiet"] and decision.matched):
            self._outbox.acknowledge(peer, decision.next_index, matched=decision.matched)
        if decision.matched:
            self._check_complete(message)

    def _check_complete(self, message: Message) -> None:
        """Mark the journal as complete if it has all entries that are committed in the leader's log.

        Such a journal has regained any committed entries that it had lost. But a new leader may not know yet which
        earlier entries are committed. So wait until the last committed entry is of the leader's own term.
        """
        journal, commit = self._kernel.journal, self._kernel.commit
        if commit >= message["commit_index"] and journal.term_at(commit) == message["term"]:
            journal.mark_complete()


class LeaderReplication:
    """Counts the acknowledgements of the followers."""

    def __init__(self, kernel: Kernel, read_index: ReadIndex, transfer: LeadershipTransfer) -> None:
        self._kernel, self._read_index, self._transfer = kernel, read_index, transfer

    def on_acknowledgement(self, peer: str, message: Message) -> object:
        """Handle the message `next_node_idx`, in which a follower says which entry it needs next."""
        kernel = self._kernel
        if message["_t"] != kernel.term or not kernel.is_leader or peer not in kernel.followers:
            return NO_STEP
        self._read_index.acknowledged(peer, message["step"])
        before = kernel.match_index(peer)
        kernel.deliver_ack(peer, message)
        moved = message["reset"] or kernel.match_index(peer) != before
        return None if moved or self._read_index or self._transfer.active else NO_STEP
