"""Replica: runs the Raft protocol for one member, step by step. The caller provides storage, messages and time.

One turn: `receive` the messages that arrived, `propose` commands, then `step`. The caller sends the `early` messages,
flushes the journal, and only then sends the `late` ones and acts on the rest of the output. So term, vote and entries
are on this member's disk before another member relies on them.

The append messages of a leader are `early`. So the followers write new entries to their disks while the leader writes
them to its own (Raft dissertation, section 10.2.1). This is safe, because the leader handles the answers only after its
flush. If the leader is the only voter, its append messages are `late`. It commits entries without waiting for answers,
and must not report them as committed before they are on its disk.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable
from typing import Any, Final

from peercron.consensus import sync_times
from peercron.consensus.clock_offsets import ClockOffsets
from peercron.consensus.configurations import decode
from peercron.consensus.election_rules import COPY_S, ElectionRules, FailureDetector
from peercron.consensus.elections import Elections
from peercron.consensus.leadership_transfer import LeadershipTransfer
from peercron.consensus.linearizable_reads import LinearizableReads
from peercron.consensus.log_entry import Entry
from peercron.consensus.log_replication import NO_STEP, FollowerReplication, LeaderReplication
from peercron.consensus.log_storage import LogStorage, ReplicatedStateMachine
from peercron.consensus.membership_changes import MembershipChanges
from peercron.consensus.messages import Message, check
from peercron.consensus.own_membership import Membership
from peercron.consensus.proposal_queue import BATCH_FORMAT, ProposalQueue
from peercron.consensus.raft import Kernel, Timing
from peercron.consensus.read_index import ReadIndex
from peercron.consensus.snapshot_install import SnapshotInstall
from peercron.consensus.snapshot_store import SnapshotWriter
from peercron.consensus.step_output import Outbox, Output
from peercron.core.limits import CLOCK_BOUND_MS
from peercron.core.model.members import Configuration, Seat
from peercron.errors import TooOld
from peercron.formats.wire.untyped_msgpack import unpack

#: `raft.APPLY_BYTES_MAX` limits how many bytes one step applies. For that limit, each command counts as this many bytes
#: longer than it is, because many small commands are more work than one large command.
COMMAND_COST_BYTES: Final = 512
#: Interval of the steps of a non-voting member while no message arrives. Such a member has no election time-out.
NO_VOTE_STEP_S: Final = 1.0


class Replica:
    """Runs the Raft protocol for one member.

    Args:
        me: this member's id. The log and the snapshots name the other members.
        storage: the journal and the snapshots of this member.
        machine: the state machine. The constructor restores it from the newest readable snapshot, if there is one.
        timing: heartbeat interval and election time-outs.
        rng: random generator for the election time-outs.
        now_s: monotonic seconds.

    Raises:
        SnapshotDamaged: no readable snapshot covers the entries that are no longer in the journal.
    """

    def __init__(
        self,
        me: str,
        storage: LogStorage,
        machine: ReplicatedStateMachine,
        timing: Timing,
        rng: random.Random,
        now_s: float,
    ) -> None:
        self.me, self.storage, self.journal, self._machine = me, storage, storage.journal, machine
        self._heartbeat_s = timing.heartbeat_ms / 1000
        min_timeout_s, max_timeout_s = timing.election_min_ms / 1000, timing.election_max_ms / 1000
        detector = FailureDetector(self._heartbeat_s, min_timeout_s, max_timeout_s)
        self._election_rules = ElectionRules(detector, rng)
        configurations = storage.restore(machine)
        self.kernel = kernel = Kernel(me, storage.journal, timing, self, rng, now_s)
        kernel.skip_to(storage.snapshot_index)
        self.clocks = ClockOffsets()
        #: Called before each entry that can change the state. `kernel.applied` is then the entry before it.
        self.before_apply: Callable[[], None] = lambda: None
        #: Kind of mail -> a handler that gets it at once, before the next step applies entries. It must not raise.
        self.urgent_mail: dict[str, Callable[[str, Any], None]] = {}
        #: When the last message or step came, in monotonic seconds.
        self._active_s = float("inf")
        self._read_index = ReadIndex()
        self._outbox = outbox = Outbox(kernel, self.clocks, self._read_index)
        self._membership = Membership(configurations, kernel, self._election_rules, self._read_index)
        self._elections = Elections(kernel, outbox, self._election_rules, self._membership)
        self._syncs = sync_times.SyncTimes(timing.heartbeat_ms)
        self._transfer = LeadershipTransfer(kernel, outbox, self.clocks, self._membership, self._syncs)
        self._changes = MembershipChanges(
            kernel, outbox, self._membership, self._transfer, min_timeout_s, self._change_ms
        )
        self._proposals = ProposalQueue(kernel, outbox, self.clocks, self._transfer)
        self._reads = LinearizableReads(kernel, outbox, self._read_index)
        self._snapshots = SnapshotInstall(kernel, outbox, self._membership, storage, machine)
        follower = FollowerReplication(kernel, outbox, self._election_rules, self._membership, self._reads)
        leader = LeaderReplication(kernel, self._read_index, self._transfer)
        self._handlers: dict[str, Callable[[str, Message], object]] = {
            "request_vote": self._elections.on_request_vote,
            "response_vote": self._elections.on_response_vote,
            "timeout_now": self._elections.on_timeout_now,
            "prevote": self._elections.on_prevote,
            "prevote_ok": self._elections.on_prevote_ok,
            "term_notice": self._elections.on_term_notice,
            "position": self._elections.on_position,
            "append_entries": follower.on_append,
            "next_node_idx": leader.on_acknowledgement,
            "read": self._reads.on_read,
            "read_at": self._reads.on_read_at,
            "propose": self._proposals.on_propose,
            "busy": self._proposals.on_busy,
            "snapshot_offer": self._snapshots.on_offer,
            "snapshot_get": self._snapshots.on_get,
            "snapshot_chunk": self._snapshots.on_chunk,
            "mail": self._on_mail,
        }

    @property
    def unapplied(self) -> list[Entry]:
        """The entries of the log that the state machine has not applied yet."""
        return self.journal[self.kernel.applied + 1 - self.journal.base[0] :]

    # Methods to call between two calls of `step`.

    def start(self, now_s: float) -> None:
        """Prepare the first step, in which an only voter elects itself."""
        self.kernel.set_time(now_s)
        self._elections.start()

    def start_as_possible_copy(self, now_s: float) -> None:
        """For the next COPY_S seconds, vote as if the journal were incomplete.

        Call this before `start` if the data directory may have been copied from a member that is still running.
        """
        self._election_rules.may_be_copy_until_s = now_s + COPY_S

    def connected(self, peer: str, now_s: float) -> None:
        """Record a new connection to a peer."""
        self.kernel.set_time(now_s)
        self._outbox.connected.add(peer)
        self.kernel.connected(peer)
        self._elections.send_position(peer)
        if self._syncs.report_ms:
            self.mail(peer, sync_times.MAIL, self._syncs.report_ms)

    def disconnected(self, peer: str, now_s: float) -> None:
        """Record the end of a connection. If the peer is the leader, an election begins soon."""
        self.kernel.set_time(now_s)
        self._outbox.connected.discard(peer)
        self.clocks.forget(peer)
        self._syncs.forget(peer)
        self.kernel.disconnected(peer)
        if peer == self.kernel.leader:
            self._elections.leader_disconnected(peer)
            self._reads.fail_forwarded()

    def receive(self, peer: str, message: object, now_s: float) -> bool:
        """Handle a message of a peer.

        Returns:
            True if the caller must run a step now. False if the next regular step is early enough.

        Raises:
            ProtocolError: the message is malformed. Close the connection.
            SafetyViolation: the logs contradict each other. Stop this node.
        """
        self.kernel.set_time(now_s)
        checked = check(message)
        if peer not in self._outbox.connected:
            return False
        self._detect_stall(now_s)
        self.clocks.observe(peer, checked["_w"], now_s)
        return self._handlers[checked["type"]](peer, checked) is not NO_STEP

    def _detect_stall(self, now_s: float) -> None:
        """Call `clocks.note_stall` if this member was inactive for so long that a correct clock could seem wrong."""
        if now_s - self._active_s > CLOCK_BOUND_MS / 1000 and self.kernel.leader is not None:
            self.clocks.note_stall(now_s)
        self._active_s = now_s

    def propose(self, items: Iterable[tuple[int, bytes]]) -> None:
        """Send proposals, as (sequence number, payload), to the leader. If there is no leader, drop them."""
        self._proposals.propose(items)

    def propose_here(self, items: Iterable[tuple[int, bytes]]) -> None:
        """Queue proposals, as (sequence number, payload), for the next step. Drop them if this member does not lead."""
        self._proposals.propose_here(items)

    def read(self, token: int, *, urgent: bool = True) -> None:
        """Ask for a read index; see `LinearizableReads.ask`. The answer is in `Output.reads`."""
        self._reads.ask(token, urgent=urgent)

    def mail(self, peer: str, kind: str, body: Any) -> None:
        """Send a peer a message that is not about the consensus. The message may be lost."""
        self._outbox.send(peer, {"type": "mail", "kind": kind, "body": body})

    def _on_mail(self, peer: str, message: Message) -> object:
        if message["kind"] == sync_times.MAIL:
            self._syncs.on_report(peer, message["body"])
            return NO_STEP
        if handler := self.urgent_mail.get(message["kind"]):
            handler(peer, message["body"])
            return NO_STEP
        self._outbox.output.mail.append((peer, message["kind"], message["body"]))
        return None

    def synced(self, *, began_s: float, now_s: float) -> list[tuple[str, Message]]:
        """Record how long a flush of the journal took. Returns reports for the peers if `report_ms` has changed.

        Send the reports before the `late` messages. Otherwise the leader would get this member's acknowledgement while
        it still counts this member as fast.
        """
        if not self._syncs.record(now_s - began_s):
            return []
        self.kernel.set_time(now_s)
        report = {"type": "mail", "kind": sync_times.MAIL, "body": self._syncs.report_ms}
        self._outbox.stamp(report)
        return [(peer, report) for peer in sorted(self._outbox.connected)]

    def transfer_leadership(self, to: str | None, until_s: float) -> None:
        """Make another member the leader; see `LeadershipTransfer.start`."""
        self._transfer.start(to, until_s)

    def set_unfit(self, members: Iterable[str]) -> None:
        """Name all members that could not do the work of a leader. They lead only while no other member can."""
        self._transfer.unfit = frozenset(members)
        self._election_rules.is_unfit = self._transfer.should_not_lead()

    def change(self, seats: tuple[Seat, ...]) -> str | None:
        """Change the members. Returns None on success, or why the change is refused; see `MembershipChanges.change`."""
        return self._changes.change(seats)

    def _change_ms(self) -> int:
        return self.clocks.stamp_ms(self.kernel.now_s)

    def begin_snapshot(self) -> SnapshotWriter:
        """Start a snapshot of the state as it is now; see `LogStorage.begin_snapshot`."""
        index = self.kernel.applied
        return self.storage.begin_snapshot(index, self._membership.configurations.at(index))

    # Running a step.

    def step(self, now_s: float, wall_ms: int, *, late: bool = False) -> Output:
        """Run one step and return its output. Call it after `receive` and `propose`, to end the turn.

        Args:
            now_s: monotonic seconds.
            wall_ms: the wall clock in milliseconds.
            late: whether this process was stalled. If so, messages may be waiting unread, and the election time-out is
                extended.
        """
        kernel = self.kernel
        kernel.set_time(now_s)
        self._detect_stall(now_s)
        self.clocks.read(wall_ms, now_s)
        if late:
            kernel.extend_election_timeout(now_s + 2 * self._heartbeat_s)
        self._election_rules.is_unfit = self._transfer.should_not_lead()
        self._proposals.append()
        self._reads.begin_step()
        kernel.tick()
        self._snapshots.step()
        if self._membership.detect_change():
            self._outbox.output.reconfigured = True
        self._changes.promote_learners()
        self._transfer.step()
        self._reads.end_step()
        if kernel.noop_applied:
            self.journal.mark_complete()
        output = self._outbox.take()
        output.more = self._needs_step()
        return output

    def after_flush(self, output: Output) -> None:
        """End the turn of `output`. An only member now commits and applies what it has appended, and saves a step."""
        kernel = self.kernel
        if kernel.commit < self.journal.last[0] and self.is_current_alone and not self.journal.dirty:
            kernel.commit_all()
            output.more = self._needs_step()

    def _needs_step(self) -> bool:
        """Return whether there is work left, so that another step must follow at once."""
        kernel = self.kernel
        commits_alone = kernel.quorum == 1 and kernel.is_leader and kernel.commit < self.journal.last[0]
        return commits_alone or kernel.applied < kernel.commit or self._proposals.ready

    def next_due_s(self) -> float:
        """Return when the next step is due if no message arrives, in monotonic seconds."""
        if self.kernel.is_leader:
            return self.kernel.message_due_s
        if not self._membership.votes:
            return self.kernel.now_s + NO_VOTE_STEP_S
        return max(self.kernel.election_deadline_s, self._election_rules.retry_at_s)

    # State of the replica.

    @property
    def is_alone(self) -> bool:
        """True: this member leads and is the only one. A learner counts, and so does an uncommitted removal."""
        return self.kernel.noop_applied and len(self._membership.acting.seats) == 1 and self._membership.settled

    @property
    def is_current_alone(self) -> bool:
        """True: this only member has applied all committed entries, so a read needs no step."""
        return self.is_alone and self.kernel.applied == self.kernel.commit

    @property
    def may_rest(self) -> bool:
        """True: no step is due by time, whatever `next_due_s` says, because nobody waits for a heartbeat."""
        return self.is_alone and not self._outbox.connected and not self._transfer.active

    @property
    def configuration(self) -> Configuration:
        """The acting configuration: the newest one in the log, committed or not."""
        return self._membership.acting

    @property
    def committed_configuration(self) -> Configuration:
        return self._membership.committed

    @property
    def configuration_settled(self) -> bool:
        """True: the acting configuration is committed."""
        return self._membership.settled

    @property
    def removed(self) -> bool:
        """True: this member belonged to the cluster, and its removal is committed."""
        return self._membership.removed

    @property
    def campaigns(self) -> int:
        """How often this member has campaigned since it started."""
        return self._elections.campaigns

    # Methods that the Raft kernel calls.

    def send(self, peer: str, message: Message) -> None:
        if message["type"] == "request_vote":
            message["transfer"] = self._election_rules.transfer
        self._outbox.send(peer, message)

    def may_campaign(self) -> bool:
        return self._elections.may_campaign()

    def election_timeout_s(self) -> float:
        return self._election_rules.election_timeout_s(self.me)

    def needs_acknowledgements(self) -> bool:
        return self._read_index.urgent or self._transfer.active

    def offer_snapshot(self, peer: str) -> None:
        self._snapshots.offer(peer)

    def apply(self, index: int, term: int, command: bytes) -> int:
        version, *batch = unpack(command)
        if version != BATCH_FORMAT:
            raise TooOld(
                f"entry {index} of the log is of format {version}, but this version reads format {BATCH_FORMAT}"
            )
        now_ms, payloads = batch
        self.before_apply()
        self._machine.apply(index, now_ms, payloads)
        return len(payloads) * COMMAND_COST_BYTES

    def apply_configuration(self, index: int, command: bytes) -> None:
        self.before_apply()
        self._machine.configured(decode(command))
