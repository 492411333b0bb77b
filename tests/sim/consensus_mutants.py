"""Consensus mutants. Each breaks one rule on purpose, and the simulator or a test must notice the broken rule.

The rules are of this kind:

- There is at most one leader in a term.
- Term and vote are durable before any message that depends on them.
- No entry at or below the commit index is cut.
- A leader commits by counting only entries of its own term.
- A member votes only for a log that is at least as new as its own.
- A configuration acts when it is appended, and only one changes at a time.
- An acknowledged write is durable on a majority.
- Every entry is applied once, in the same order everywhere.
- A read sees every write that was acknowledged before it began. A deposed leader cannot answer it.
- Fencing tokens grow.
- A lease ends for its holder before it ends for the others.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any
from unittest.mock import patch

import msgpack

from peercron.consensus import log_matching, membership_changes
from peercron.consensus import replica as replica_module
from peercron.consensus.configurations import Configurations
from peercron.consensus.election_rules import ElectionRules
from peercron.consensus.elections import Elections
from peercron.consensus.journal import Journal
from peercron.consensus.log_matching import Accept, Answer, Log
from peercron.consensus.log_replication import LeaderReplication
from peercron.consensus.log_storage import LogStorage
from peercron.consensus.messages import Message
from peercron.consensus.raft import Kernel
from peercron.consensus.read_index import ReadIndex
from peercron.consensus.replica import Replica
from peercron.consensus.snapshot_store import SnapshotWriter
from peercron.consensus.step_output import Output
from peercron.core.model.members import Configuration, Seat
from tests.sim import consensus_scenes as scenes
from tests.sim.consensus_cluster import Member


class UnguardedJournal(Journal):
    """A journal that also cuts committed entries."""

    def deleteEntriesFrom(self, position: int) -> None:  # noqa: N802
        commit, self._commit = self._commit, -1
        super().deleteEntriesFrom(position)
        self._commit = commit


class Unguarded(Replica):
    """A replica that passes log entries, acknowledgements and votes to pysyncobj unchecked."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._handlers |= {
            "append_entries": self._append,
            "next_node_idx": self.kernel.deliver,
            "request_vote": self.kernel.deliver,
            "response_vote": self.kernel.deliver,
        }

    def _append(self, peer: str, message: Message) -> None:
        stock = {k: v for k, v in message.items() if message["prevLogIdx"] is not None or not k.startswith("prev")}
        self._outbox.leader_step = message["step"]
        self.kernel.deliver(peer, stock)
        if message["prevLogIdx"] is None:
            self._outbox.acknowledge(peer, self.journal.last[0] + 1, matched=False)

    def may_campaign(self) -> bool:
        return bool(self._outbox.connected)


class SendsBeforeFlush(Member):
    def before_flush(self, out: Output) -> None:
        self.send(out.late)
        out.late.clear()


class CommitsAlone(Replica):
    """A leader commits entries that no other member has."""

    def step(self, now_s: float, wall_ms: int, *, late: bool = False) -> Output:
        if self.kernel.is_leader:
            self.kernel._SyncObj__raftCommitIndex = self.journal.last[0]
        return super().step(now_s, wall_ms, late=late)


class AloneWithOtherVoters(Replica):
    """A leader takes the short cuts of an only member, although there are other voters."""

    @property
    def is_alone(self) -> bool:
        return self.kernel.noop_applied


class ForgetsVotes(Journal):
    """Keeps term and vote only in memory."""

    def setCurrentTerm(self, term: int, vote: str | None) -> None:  # noqa: N802
        self._term, self._vote = term, vote


class VotesTwice(Elections):
    def on_request_vote(self, peer: str, message: Message) -> None:
        if message["term"] == self._kernel.term and not self._kernel.is_leader:
            self._kernel._SyncObj__votedForNodeId = None
        super().on_request_vote(peer, message)


class VotesForOldLogs(Elections):
    def on_request_vote(self, peer: str, message: Message) -> None:
        super().on_request_vote(peer, dict(message, last_log_index=10**9, last_log_term=10**9))

    def on_prevote(self, peer: str, message: Message) -> None:
        super().on_prevote(peer, dict(message, last_log_index=10**9, last_log_term=10**9))


class CommitsOldTermsByCount(Kernel):
    def tick(self) -> None:
        if self.is_leader:
            matches = sorted([self.journal.last[0], *(self.match_index(peer) for peer in self.voters)], reverse=True)
            self._SyncObj__raftCommitIndex = max(self.commit, matches[self.quorum - 1])
        super().tick()


class VotesWithIncompleteJournal(ElectionRules):
    def _is_newest(self, candidate: str, term: int, theirs: tuple[int, int]) -> bool:
        return True


class ReadsUnconfirmed(ReadIndex):
    """A leader answers reads without asking whether it still leads."""

    def proven(self, quorum: int) -> int:
        return self.step


class ReadsBeforeNoOp(Kernel):
    """A leader answers reads before it has committed an entry of its own term."""

    @property
    def noop_applied(self) -> bool:
        return self.is_leader


class CountsAnswersOfOtherTerms(LeaderReplication):
    def on_acknowledgement(self, peer: str, message: Message) -> object:
        return super().on_acknowledgement(peer, dict(message, _t=self._kernel.term))


class DropsLogBeforeSnapshotIsDurable(Member):
    def _snapshot(self, replica: Replica) -> None:
        writer = replica.begin_snapshot()
        replica.journal.drop_old_segments()
        writer.write(msgpack.packb(tuple(self.machine.values)))
        writer.seal()
        writer.sync()
        replica.storage.snapshot_published(writer.publish().index)


class PublishesUnsynced(SnapshotWriter):
    def sync(self) -> None:
        """Do nothing."""


class AppliesSnapshotEntryAgain(Kernel):
    """Applies the last entry of a snapshot a second time."""

    def skip_to(self, index: int) -> None:
        super().skip_to(index)
        self._SyncObj__raftLastApplied = max(1, index - 1)


def forgets_later_configurations(self: LogStorage, index: int, configuration: Configuration) -> Configurations:
    """After a restart, a member ignores the configurations in its journal."""
    return Configurations(index, configuration)


def allows_any_change(before: Configuration, seats: tuple[Seat, ...], leader: str) -> str | None:
    """A leader may change several voters at once."""
    return None if leader in Configuration(seats).voters else "not the leader"


def matches_anything(log: Log, commit: int, message: Message) -> Accept | Answer:
    """A follower does not compare the term of the previous entry."""
    previous = message["prevLogIdx"]
    known = None if previous is None else log.term_at(previous)
    return original_reconcile(log, commit, message if known is None else dict(message, prevLogTerm=known))


def believes_commit(log: Log, commit: int, message: Message) -> Accept | Answer:
    """A follower takes over the leader's commit index even if their logs may differ."""
    return replace(original_reconcile(log, commit, message), commit=message["commit_index"])


def cuts_what_matches(log: Log, commit: int, message: Message) -> Accept | Answer:
    """A follower cuts off entries that match the leader's, and writes them again."""
    decision = original_reconcile(log, commit, message)
    held = message["prevLogIdx"] is not None and log.term_at(message["prevLogIdx"]) == message["prevLogTerm"]
    if isinstance(decision, Answer) and decision.matched and held:
        return Accept(message["prevLogIdx"], message["prevLogTerm"], tuple(message["entries"]), decision.commit)
    return decision


def keeps_what_conflicts(log: Log, commit: int, message: Message) -> Accept | Answer:
    """A follower keeps entries that conflict with the leader's, but acknowledges the entries of the leader."""
    decision = original_reconcile(log, commit, message)
    if isinstance(decision, Accept) and decision.previous < log.last[0]:
        return Answer(decision.commit, decision.entries[-1][1] + 1, matched=True)
    return decision


original_reconcile = log_matching.reconcile


@contextmanager
def instead(owner: Any, name: str, mutant: Any) -> Iterator[dict[str, Any]]:
    """Replace an attribute by a mutant."""
    with patch.object(owner, name, mutant):
        yield {}


@contextmanager
def kinds(**types: type) -> Iterator[dict[str, Any]]:
    """Yield `types`, the mutant classes, as arguments for the simulated cluster."""
    yield types


def part(name: str, mutant: type) -> Any:
    """Return a function that replaces a class that `Replica` uses, such as `Elections`."""
    return lambda: instead(replica_module, name, mutant)


def reconcile(mutant: Any) -> Any:
    return lambda: instead(log_matching, "reconcile", mutant)


#: Name -> (how to break the rule, its scene, the violation there). ForgetsVotes, CommitsOldTermsByCount and
#: CountsAnswersOfOtherTerms have their tests in tests/consensus/test_replica.py.
MUTANTS: dict[str, tuple[Any, Any, str]] = {
    "sends before the flush": (lambda: kinds(member_type=SendsBeforeFlush), scenes.crash_during_a_sync, "stale read"),
    "commits alone": (
        lambda: kinds(replica_type=CommitsAlone),
        scenes.old_leader_misses_two_terms,
        "state machine safety",
    ),
    "takes the only member's short cut with a second voter": (
        lambda: kinds(replica_type=AloneWithOtherVoters),
        scenes.one_of_two_voters_writes_and_is_lost,
        "lost",
    ),
    "votes twice in a term": (part("Elections", VotesTwice), scenes.two_campaign_in_one_term, "election safety"),
    "votes for older logs": (part("Elections", VotesForOldLogs), scenes.only_an_old_log_campaigns, "SafetyViolation"),
    "votes with an incomplete journal": (
        part("ElectionRules", VotesWithIncompleteJournal),
        scenes.the_only_other_copy_is_wiped,
        "stale read",
    ),
    "reads without asking a majority": (
        part("ReadIndex", ReadsUnconfirmed),
        scenes.read_at_a_replaced_leader,
        "stale read",
    ),
    "reads before it has committed an entry of its own term": (
        part("Kernel", ReadsBeforeNoOp),
        scenes.read_at_a_leader_that_has_missed_a_commit,
        "stale read",
    ),
    "drops the log before its snapshot is durable": (
        lambda: kinds(member_type=DropsLogBeforeSnapshotIsDurable),
        scenes.crash_at_each_step_of_a_snapshot,
        "damaged",
    ),
    "publishes a snapshot that is not synced": (
        lambda: instead(SnapshotWriter, "sync", PublishesUnsynced.sync),
        scenes.power_fails_after_a_snapshot,
        "damaged",
    ),
    "applies an entry of the snapshot again": (
        part("Kernel", AppliesSnapshotEntryAgain),
        scenes.power_fails_after_a_snapshot,
        "doubled",
    ),
    "does not compare the previous entry": (
        reconcile(matches_anything),
        scenes.old_leader_misses_two_terms,
        "state machine safety",
    ),
    "trusts every commit index": (
        reconcile(believes_commit),
        scenes.old_leader_misses_two_terms,
        "state machine safety",
    ),
    "cuts off matching entries": (
        reconcile(cuts_what_matches),
        scenes.an_append_is_repeated_after_later_ones,
        "AssertionError",
    ),
    "changes many voters at a time": (
        lambda: instead(membership_changes, "objection", allows_any_change),
        scenes.an_isolated_leader_removes_all_others,
        "state machine safety",
    ),
    "forgets configurations of the journal": (
        lambda: instead(LogStorage, "configurations_from", forgets_later_configurations),
        scenes.removed_members_restart_together,
        "state machine safety",
    ),
    "keeps conflicting entries": (
        reconcile(keeps_what_conflicts),
        scenes.old_leader_misses_two_terms,
        "state machine safety",
    ),
}
