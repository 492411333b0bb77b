"""The Raft kernel: pysyncobj's elections, votes and commits, driven step by step.

Only this module uses pysyncobj, in version 0.3.17. This module replaces pysyncobj's disk, network, clock and pickle,
starts none of its threads, and overrides some of its private methods. Because it relies on these internals, a node
checks the hash of `syncobj.py` when it starts. `log_matching` and `elections` check the messages of the peers before
pysyncobj sees them.
"""

from __future__ import annotations

import hashlib
import random
import zlib
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final, Protocol

import pysyncobj.syncobj as upstream
from pysyncobj.config import SyncObjConf
from pysyncobj.node import Node
from pysyncobj.transport import Transport

from peercron.consensus.journal import Journal
from peercron.consensus.log_entry import BATCH, CONFIGURATION, NO_OP, Entry
from peercron.errors import TooOld
from peercron.first_use import dataclass

SYNCOBJ_SHA256: Final = "e8bdf06797085d734df86e24ab4802fe87893dff77268565ec036f7ad4a1cfe4"

#: Private methods of pysyncobj that this module relies on. It calls `__onMessageReceived` and overrides the others.
#: test_pysyncobj_seams.py checks that each of them exists.
SEAMS: Final = (
    "_SyncObj__applyLogEntries",
    "_SyncObj__connectedToAnyone",
    "_SyncObj__generateRaftTimeout",
    "_SyncObj__loadDumpFile",
    "_SyncObj__onBecomeLeader",
    "_SyncObj__onMessageReceived",
    "_SyncObj__sendAppendEntries",
    "_SyncObj__tryLogCompaction",
)
#: Names in pysyncobj's module that `_replace_module_globals` replaces.
MODULE_SEAMS: Final = ("createJournal", "createPoller", "monotonicTime", "pickle", "random")

#: Once an append message holds this many bytes of commands, the leader adds no further entry to it.
APPEND_BYTES_MAX: Final = 512 << 10
#: The leader pauses sending entries to a follower while this many bytes of commands await its acknowledgement.
WINDOW_BYTES_MAX: Final = 4 << 20
#: At least one in this many heartbeats must be acknowledged by all followers. The other heartbeats need an
#: acknowledgement only from followers that may lack entries.
ACKNOWLEDGE_EVERY: Final = 4
#: A leader sends a new commit index together with the next entries. If it has no entries to send within this time, it
#: sends the index alone. If a follower waits for a committed entry, the leader sends the index at once.
ANNOUNCE_AFTER_S: Final = 0.002
#: A step stops applying entries after this many bytes, so that the event loop can handle heartbeats and lease renewals.
#: The size of an entry is its length plus the extra bytes that `KernelCallbacks.apply` returns.
APPLY_BYTES_MAX: Final = 16 << 10


class Timing(Protocol):
    """Heartbeat interval and election time-outs in milliseconds."""

    @property
    def heartbeat_ms(self) -> int: ...
    @property
    def election_min_ms(self) -> int: ...
    @property
    def election_max_ms(self) -> int: ...


class KernelCallbacks(Protocol):
    """The functions that the Raft kernel calls. `Replica` implements them."""

    def send(self, peer: str, message: dict[str, Any]) -> None: ...
    def may_campaign(self) -> bool:
        """Return whether to start an election now. Called when the election time-out has passed."""

    def election_timeout_s(self) -> float:
        """Return the length of an election time-out that begins now, for example after a message of the leader."""

    def apply(self, index: int, term: int, command: bytes) -> int:
        """Apply an entry. Return how many bytes to count towards APPLY_BYTES_MAX in addition to the entry's length."""

    def apply_configuration(self, index: int, command: bytes) -> None: ...
    def needs_acknowledgements(self) -> bool:
        """Return whether all followers must acknowledge the next heartbeat."""

    def offer_snapshot(self, peer: str) -> None:
        """Offer a snapshot to a peer that needs entries which are no longer in the log. Called at each heartbeat."""


class KernelMismatch(Exception):
    """The installed pysyncobj is not the version that peercron was tested with."""


@dataclass(slots=True)
class _Globals:
    """The time and the random generator of the kernel that runs now. `Kernel.set_time` sets both."""

    now_s: float = 0.0
    rng: random.Random | None = None


_globals = _Globals()


class _NoPickle:
    """Replaces pickle in pysyncobj's module. Unpickling a peer's data would let the peer run code here."""

    def __getattr__(self, name: str) -> Any:
        raise AssertionError(f"pickle.{name} was called")


class _NoPoller:
    def poll(self, timeout: float) -> None:
        """Do nothing. pysyncobj has no sockets to wait for, because this module replaces its network."""


class _Random:
    @staticmethod
    def random() -> float:
        assert _globals.rng is not None
        return _globals.rng.random()


class PeerNode(Node):  # type: ignore[misc]  # pysyncobj is untyped
    """Represents a member in pysyncobj.

    Its hash is the same in every process, so that a set of members also has the same order in every process.
    """

    def __init__(self, id: str) -> None:  # noqa: A002 - pysyncobj's name
        super().__init__(id)
        self._hash = zlib.crc32(id.encode())

    def __hash__(self) -> int:
        return self._hash

    def __lt__(self, other: PeerNode) -> bool:
        return bool(self.id < other.id)


class _Transport(Transport):  # type: ignore[misc]
    """The transport that pysyncobj gets. It passes the outgoing messages on to the callbacks."""

    ready = True

    def __init__(self, callbacks: KernelCallbacks, me: PeerNode) -> None:
        super().__init__(None, me, [])
        self._callbacks = callbacks

    def tryGetReady(self) -> None:  # noqa: N802 - pysyncobj's name
        """Do nothing: the transport is always ready."""

    def send(self, node: PeerNode, message: dict[str, Any]) -> bool:
        self._callbacks.send(node.id, message)
        return True

    def destroy(self) -> None:
        """Do nothing: there is nothing to close."""


def verify_kernel() -> None:
    """Check that the module `syncobj` of the installed pysyncobj is byte for byte the audited one.

    Raises:
        KernelMismatch: the module differs.
    """
    found = hashlib.sha256(Path(upstream.__file__).read_bytes()).hexdigest()
    if found != SYNCOBJ_SHA256:
        raise KernelMismatch(
            f"the installed pysyncobj is not the tested version 0.3.17 (sha256 {found}, expected {SYNCOBJ_SHA256}); "
            f"install pysyncobj==0.3.17 again"
        )


def _replace_module_globals() -> None:
    upstream.createJournal = lambda journal: journal
    upstream.createPoller = lambda _: _NoPoller()
    upstream.monotonicTime = lambda: _globals.now_s
    upstream.random = _Random()
    upstream.pickle = _NoPickle()


_replace_module_globals()


class Kernel(upstream.SyncObj):  # type: ignore[misc]
    """The Raft state of one member.

    The kernel reads no clock. Call `set_time` before each message, each change of a connection and each `tick`.

    Args:
        me: this member's id. `configure` names the other members.
        journal: the log. It also stores term and vote.
        timing: heartbeat interval and election time-outs.
        callbacks: the replica, which sends messages and applies log entries for the kernel.
        rng: random generator for the election time-outs.
        now_s: monotonic seconds.
    """

    FOLLOWER, CANDIDATE, LEADER = 0, 1, 2
    #: This attribute needs a default: pysyncobj's constructor reads every property of this class, and one of them uses
    #: the attribute before the constructor has set it.
    _SyncObj__newAppendEntriesTime = 0.0

    def __init__(
        self,
        me: str,
        journal: Journal,
        timing: Timing,
        callbacks: KernelCallbacks,
        rng: random.Random,
        now_s: float,
    ) -> None:
        self.me, self.journal, self._callbacks, self._rng = me, journal, callbacks, rng
        #: Member ID -> peer. Peers stay here after they have left the cluster.
        self._nodes: dict[str, PeerNode] = {}
        #: IDs of the other voters.
        self.voters: tuple[str, ...] = ()
        #: The peers that this member sends the log to when it leads: the other voters and the learners.
        self._followers: dict[str, PeerNode] = {}
        #: Follower -> the messages with entries that it has not acknowledged, oldest first. Each message is listed as
        #: (index of its last entry, size of its commands in bytes).
        self._in_flight: dict[str, list[tuple[int, int]]] = {}
        self._announced_commit = self._heartbeats = 0
        #: When the leader must send the new commit index. Infinity if there is no new index to send.
        self._announce_at_s = float("inf")
        #: Highest index that was passed to `await_entry`.
        self._awaited_index = 0
        self.set_time(now_s)
        conf = SyncObjConf(
            autoTick=False,
            journalFile=journal,
            appendEntriesUseBatch=True,
            commandsWaitLeader=False,
            dynamicMembershipChange=False,
            appendEntriesPeriod=timing.heartbeat_ms / 1000,
            raftMinTimeout=timing.election_min_ms / 1000,
            raftMaxTimeout=timing.election_max_ms / 1000,
            leaderFallbackTimeout=timing.election_max_ms / 1000,
            connectionTimeout=float("inf"),  # for pysyncobj's own sockets, which are not used
        )
        super().__init__(
            PeerNode(me),
            [],
            conf,
            nodeClass=PeerNode,
            transportClass=lambda _, me, others: _Transport(callbacks, me),
        )

    # Input of the kernel.

    def set_time(self, now_s: float) -> None:
        """Set the current time, in monotonic seconds, and let pysyncobj use this kernel's random generator."""
        self.now_s = now_s
        _globals.now_s, _globals.rng = now_s, self._rng

    def configure(self, voters: Iterable[str], learners: Iterable[str]) -> None:
        """Set the members. Either list may contain this member.

        Args:
            voters: their votes and acknowledgements count towards a majority.
            learners: they receive the log, but do not count towards a majority.
        """
        self.voters = tuple(sorted(peer for peer in voters if peer != self.me))
        followers = sorted({*self.voters, *(peer for peer in learners if peer != self.me)})
        for peer in [peer for peer in self._followers if peer not in followers]:
            node = self._followers[peer]
            self._SyncObj__raftNextIndex.pop(node, None)
            self._SyncObj__raftMatchIndex.pop(node, None)
            del self._in_flight[peer]
        self._followers = {peer: self._node(peer) for peer in followers}
        # pysyncobj treats this set as the other voters: it asks them for votes, and counts them for majorities. The set
        # has the same order in every process; see `PeerNode`.
        self._SyncObj__otherNodes = {self._followers[peer] for peer in self.voters}
        for peer, node in self._followers.items():
            if peer not in self._in_flight:
                self._in_flight[peer] = []
                self._SyncObj__raftNextIndex[node] = self.journal.last[0] + 1
                self._SyncObj__raftMatchIndex[node] = 0
                self._SyncObj__lastResponseTime[node] = _globals.now_s

    def connected(self, peer: str) -> None:
        node = self._node(peer)
        self._SyncObj__onNodeConnected(node)
        if peer in self._followers:
            self._in_flight[peer].clear()
            match = self._SyncObj__raftMatchIndex[node]
            self._SyncObj__raftNextIndex[node] = match + 1 if match else self.journal.last[0] + 1

    def disconnected(self, peer: str) -> None:
        self._SyncObj__onNodeDisconnected(self._node(peer))

    def deliver(self, peer: str, message: dict[str, Any]) -> None:
        self._SyncObj__onMessageReceived(self._node(peer), message)

    def deliver_ack(self, peer: str, message: dict[str, Any]) -> None:
        """Pass a follower's acknowledgement to pysyncobj. Do not let pysyncobj resend entries that are in flight."""
        node = self._followers[peer]
        was_next = self._SyncObj__raftNextIndex[node]
        self.deliver(peer, message)
        acknowledged = message["next_node_idx"] - 1
        if message["reset"]:
            self._in_flight[peer].clear()
            # If the follower lost the tail of its journal, it no longer has all entries that it acknowledged.
            matches = self._SyncObj__raftMatchIndex
            matches[node] = min(matches[node], acknowledged)
        else:
            self._in_flight[peer] = [(i, n) for i, n in self._in_flight[peer] if i > acknowledged]
            self._SyncObj__raftNextIndex[node] = max(was_next, acknowledged + 1)

    def append(self, command: bytes) -> None:
        """Queue a command. The next `tick` adds it to the leader's log and sends it to the followers.

        If the leader steps down in that tick, the command is lost.
        """
        assert self.is_leader
        self._applyCommand(command, None, BATCH[0])

    def append_configuration(self, command: bytes) -> Entry:
        """Add a configuration to the leader's log at once. Returns the entry."""
        assert self.is_leader
        entry = command, self.journal.last[0] + 1, self.term
        self.journal.add(*entry)
        return entry

    def tick(self) -> None:
        """Start an election if one is due, then commit and apply entries.

        A leader also sends its followers the new entries or the new commit index.
        """
        self._onTick(0.0)
        if not self.is_leader:
            return
        if self._something_to_send():
            self._SyncObj__sendAppendEntries()
        elif self._announced_commit != self.commit:
            self._announce_at_s = min(self._announce_at_s, self.now_s + ANNOUNCE_AFTER_S)
            is_awaited = self._awaited_index > self._announced_commit or not self._followers
            if is_awaited or self.now_s >= self._announce_at_s:
                self._announce_commit()

    def commit_all(self) -> None:
        """Commit the whole log without an answer of any peer, and apply entries as `tick` does."""
        self._SyncObj__raftCommitIndex = self.journal.last[0]
        self.journal.setRaftCommitIndex(self.commit)
        self._SyncObj__applyLogEntries()

    def await_entry(self, index: int) -> None:
        """Note that a follower waits for the entry at `index`, so that `tick` announces its commit without delay."""
        self._awaited_index = max(self._awaited_index, index)

    def force_heartbeat(self) -> None:
        """Let the next `tick` send a heartbeat to all followers, even if none is due."""
        self._SyncObj__newAppendEntriesTime = 0.0

    def campaign_by(self, deadline_s: float) -> None:
        """Shorten the election time-out, if necessary, so that it ends by `deadline_s`."""
        # pysyncobj campaigns only if the time-out ended strictly before the current time. Subtract 1 ms, so that
        # a `tick` at exactly `deadline_s` already starts the campaign.
        self._SyncObj__raftElectionDeadline = min(self.election_deadline_s, deadline_s - 0.001)

    def forget_leader(self) -> None:
        """Make `leader` None until this member hears from a leader or is elected."""
        self._SyncObj__raftLeader = None

    def extend_election_timeout(self, deadline_s: float) -> None:
        """Extend the election time-out to at least `deadline_s`, and act as if all peers had just sent a message.

        Call this after this process was stalled, because messages of the peers may be waiting unread.
        """
        self._SyncObj__raftElectionDeadline = max(self.election_deadline_s, deadline_s)
        for node in self._SyncObj__lastResponseTime:
            self._SyncObj__lastResponseTime[node] = _globals.now_s

    def skip_to(self, index: int) -> None:
        """Count all entries up to `index` as applied, because the state machine already contains them."""
        self._SyncObj__raftLastApplied = index
        self._SyncObj__raftCommitIndex = max(index, self.commit)
        self.journal.setRaftCommitIndex(self.commit)

    # State of the kernel.

    @property
    def role(self) -> int:
        return int(self._SyncObj__raftState)

    @property
    def is_leader(self) -> bool:
        return bool(self._SyncObj__raftState == self.LEADER)

    @property
    def leader(self) -> str | None:
        node = self._getLeader()
        return None if node is None else str(node.id)

    @property
    def term(self) -> int:
        return int(self._SyncObj__raftCurrentTerm)

    @property
    def commit(self) -> int:
        return int(self._SyncObj__raftCommitIndex)

    @property
    def applied(self) -> int:
        return int(self._SyncObj__raftLastApplied)

    @property
    def followers(self) -> tuple[str, ...]:
        """The members that this member sends the log to when it leads: the other voters and the learners."""
        return tuple(self._followers)

    @property
    def quorum(self) -> int:
        """The number of voters that make a majority, this member included."""
        return (len(self.voters) + 1) // 2 + 1

    @property
    def transferring(self) -> bool:
        return bool(self._SyncObj__transferInProgress)

    @property
    def noop_applied(self) -> bool:
        """True: this member leads, and has committed and applied the first entry of its own term.

        Before that, its commit index may be lower than that of the previous leader (Raft dissertation, section 6.4).
        """
        return self.is_leader and self.applied >= (self._SyncObj__noopIDx or 0)

    @property
    def election_deadline_s(self) -> float:
        return float(self._SyncObj__raftElectionDeadline)

    @property
    def message_due_s(self) -> float:
        """When a leader must send its followers a heartbeat or the new commit index."""
        return min(float(self._SyncObj__newAppendEntriesTime), self._announce_at_s)

    def match_index(self, peer: str) -> int:
        return int(self._SyncObj__raftMatchIndex.get(self._node(peer), 0))

    def responded_since(self, since_s: float) -> int:
        """Return how many voters have answered since `since_s`, this leader included."""
        answers = self._SyncObj__lastResponseTime
        return 1 + sum(1 for p in self.voters if answers.get(self._followers[p], float("-inf")) >= since_s)

    def _node(self, peer: str) -> PeerNode:
        node = self._nodes.get(peer)
        if node is None:
            node = self._nodes[peer] = PeerNode(peer)
        return node

    # Methods of pysyncobj that this class overrides.

    def _SyncObj__connectedToAnyone(self) -> bool:  # noqa: N802
        return self._callbacks.may_campaign()

    def _SyncObj__generateRaftTimeout(self) -> float:  # noqa: N802
        return self._callbacks.election_timeout_s()

    def _SyncObj__applyLogEntries(self) -> bool:  # noqa: N802
        budget = APPLY_BYTES_MAX
        base = self.journal.base[0]
        while budget > 0 and self.applied < self.commit:
            command, index, term = self.journal[self.applied + 1 - base]
            budget -= len(command)
            if command[:1] == BATCH:
                budget -= self._callbacks.apply(index, term, command[1:])
            elif command[:1] == CONFIGURATION:
                self._callbacks.apply_configuration(index, command)
            elif command[:1] != NO_OP:
                raise TooOld(f"entry {index} of the log is of kind {command[0]}, which this version does not know")
            self._SyncObj__raftLastApplied = index
        return False

    def _SyncObj__loadDumpFile(self, clearJournal: bool) -> None:  # noqa: N802, N803
        raise AssertionError("pysyncobj must not load snapshots; see log_storage")

    def _SyncObj__tryLogCompaction(self) -> None:  # noqa: N802
        """Do nothing: `snapshotter` writes the snapshots."""

    def _SyncObj__onBecomeLeader(self) -> None:  # noqa: N802
        self._announce_at_s = float("inf")
        for window in self._in_flight.values():
            window.clear()
        for node in self._followers.values():  # pysyncobj does this only for voters
            self._SyncObj__raftNextIndex[node] = self.journal.last[0] + 1
            self._SyncObj__raftMatchIndex[node] = 0
        super()._SyncObj__onBecomeLeader()

    def _SyncObj__sendAppendEntries(self) -> None:  # noqa: N802
        self._SyncObj__newAppendEntriesTime = _globals.now_s + self.conf.appendEntriesPeriod
        self._announced_commit, self._announce_at_s = self.commit, float("inf")
        self._heartbeats += 1
        must_acknowledge = self._heartbeats % ACKNOWLEDGE_EVERY == 0 or self._callbacks.needs_acknowledgements()
        for peer, node in self._followers.items():
            if node in self._SyncObj__connectedNodes:
                self._replicate(peer, node, must_acknowledge=must_acknowledge)

    # Messages to the followers.

    def _something_to_send(self) -> bool:
        last = self.journal.last[0]
        return any(self._sendable(peer, node, last) for peer, node in self._followers.items())

    def _announce_commit(self) -> None:
        """Send the new commit index, so that followers apply the entries without waiting for a heartbeat.

        The followers need not acknowledge this message, because a later heartbeat asks for an acknowledgement.
        """
        self._announced_commit, self._announce_at_s = self.commit, float("inf")
        base = self.journal.base[0]
        for peer, node in self._followers.items():
            previous = self._SyncObj__raftNextIndex[node] - 1
            if node in self._SyncObj__connectedNodes and previous >= base:
                message = self._append_message(previous, self.journal[previous - base][2], [])
                self._callbacks.send(peer, message | {"quiet": True})

    def _sendable(self, peer: str, node: PeerNode, last: int) -> bool:
        return (
            self.journal.base[0] < self._SyncObj__raftNextIndex[node] <= last
            and node in self._SyncObj__connectedNodes
            and sum(size for _, size in self._in_flight[peer]) < WINDOW_BYTES_MAX
        )

    def _replicate(self, peer: str, node: PeerNode, *, must_acknowledge: bool) -> None:
        base = self.journal.base[0]
        if self._SyncObj__raftNextIndex[node] <= base:
            self._callbacks.offer_snapshot(peer)
            self._callbacks.send(peer, self._append_message(None, None, []))
            return
        last = self.journal.last[0]
        first_message, up_to_date = True, self.match_index(peer) == last
        while first_message or self._sendable(peer, node, last):
            first_message = False
            first = self._SyncObj__raftNextIndex[node]
            entries = self._entries_from(first - base) if self._sendable(peer, node, last) else []
            if entries:
                self._SyncObj__raftNextIndex[node] = entries[-1][1] + 1
                self._in_flight[peer].append((entries[-1][1], sum(len(e[0]) for e in entries)))
            message = self._append_message(first - 1, self.journal[first - 1 - base][2], entries)
            message["quiet"] = up_to_date and not must_acknowledge
            self._callbacks.send(peer, message)

    def _entries_from(self, position: int) -> list[Entry]:
        end, budget = position, APPEND_BYTES_MAX
        while end < len(self.journal) and budget > 0:
            budget -= len(self.journal[end][0])
            end += 1
        return self.journal[position:end]

    def _append_message(self, previous: int | None, previous_term: int | None, entries: list[Entry]) -> dict[str, Any]:
        return {
            "type": "append_entries",
            "term": self.term,
            "commit_index": self.commit,
            "prevLogIdx": previous,
            "prevLogTerm": previous_term,
            "entries": entries,
            "quiet": False,
        }
