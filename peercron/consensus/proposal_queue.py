"""Proposal queue: brings proposals to the leader, and from there into the log in batches."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from typing import Final

from peercron.consensus.clock_offsets import ClockOffsets
from peercron.consensus.leadership_transfer import LeadershipTransfer
from peercron.consensus.messages import BATCH_BYTES_MAX, Message, batches
from peercron.consensus.raft import Kernel
from peercron.consensus.step_output import Outbox
from peercron.formats.wire.untyped_msgpack import pack

#: Maximum number of proposals that wait at the leader. Further ones are refused as busy.
QUEUE_MAX: Final = 8_192
#: Maximum number of log entries that a leader makes from queued proposals in one step.
ENTRIES_PER_STEP: Final = 8
#: Maximum number of commands in one entry. Nothing else runs while an entry is applied, so a large one would delay
#: heartbeats.
ENTRY_COMMANDS_MAX: Final = 32
#: The leader has a backlog if more than this many committed entries wait to be applied.
BACKLOG_ENTRIES: Final = 2
#: A leader with a backlog keeps new proposals in the queue for at most this many steps, so that one flush of the
#: journal serves more of them (group commit). It could not apply them before the backlog anyway.
HOLD_STEPS_MAX: Final = 3
#: Version of the format of an entry with proposals. The entry is (BATCH_FORMAT, wall clock in ms, payloads).
BATCH_FORMAT: Final = 1


class ProposalQueue:
    """The proposals that this member has received and not yet appended. Only a leader keeps any."""

    def __init__(self, kernel: Kernel, outbox: Outbox, clocks: ClockOffsets, transfer: LeadershipTransfer) -> None:
        self._kernel, self._outbox, self._clocks, self._transfer = kernel, outbox, clocks, transfer
        #: The proposals, each as (member that proposed it, sequence number, payload).
        self._queue: deque[tuple[str, int, bytes]] = deque()
        #: Number of steps in a row that have appended nothing because of a backlog.
        self._held_steps = 0

    @property
    def ready(self) -> bool:
        """True: proposals need another step. That step appends them, or holds them back; see HOLD_STEPS_MAX."""
        return bool(self._queue) and not self._transfer.active

    def propose(self, items: Iterable[tuple[int, bytes]]) -> None:
        """Send proposals, as (sequence number, payload), to the leader. If there is no leader, drop them."""
        leader = self._kernel.leader
        if leader == self._kernel.me:
            self._enqueue(leader, items)
        elif leader is not None:
            for batch in batches(items):
                self._outbox.send(leader, {"type": "propose", "items": batch})

    def propose_here(self, items: Iterable[tuple[int, bytes]]) -> None:
        """Queue proposals, as (sequence number, payload), if this member leads. Otherwise drop them."""
        if self._kernel.is_leader:
            self._enqueue(self._kernel.me, items)

    def on_propose(self, peer: str, message: Message) -> None:
        """Queue the proposals that a follower has sent, if this member leads."""
        if self._kernel.is_leader:
            self._enqueue(peer, message["items"])

    def on_busy(self, peer: str, message: Message) -> None:
        """Put the proposals that the leader refused into `Output.busy`."""
        self._outbox.output.busy.extend(message["seqs"])

    def append(self) -> None:
        """Append the queued proposals to the leader's log."""
        if not self._kernel.is_leader:
            self._queue.clear()  # the members repeat their proposals that have no verdict; see `Proposer.resend`
            return
        if self._transfer.active:
            return
        if self._should_hold():
            self._held_steps += 1
            return
        self._held_steps = 0
        last = self._kernel.journal.last[0]
        for index in range(last + 1, last + 1 + ENTRIES_PER_STEP):
            if not self._queue:
                return
            stamp_ms = self._clocks.stamp_ms(self._kernel.now_s)
            members, payloads = zip(*self._take_batch(), strict=True)
            self._kernel.append(pack((BATCH_FORMAT, stamp_ms, payloads)))
            if any(member != self._kernel.me for member in members):
                # Followers sent some of these commands. A follower answers its client only when it has applied the
                # command. So the leader must announce the commit of this entry without delay.
                self._kernel.await_entry(index)

    def _should_hold(self) -> bool:
        """Return whether the queued proposals should wait for more; see HOLD_STEPS_MAX."""
        has_backlog = self._kernel.commit - self._kernel.applied > BACKLOG_ENTRIES
        has_room = 0 < len(self._queue) < ENTRIES_PER_STEP * ENTRY_COMMANDS_MAX
        return has_backlog and has_room and self._held_steps < HOLD_STEPS_MAX

    def _enqueue(self, peer: str, items: Iterable[tuple[int, bytes]]) -> None:
        refused = []
        for seq, payload in items:
            if len(self._queue) < QUEUE_MAX:
                self._queue.append((peer, seq, payload))
            else:
                refused.append(seq)
        if refused and peer == self._kernel.me:
            self._outbox.output.busy.extend(refused)
        elif refused:
            self._outbox.send(peer, {"type": "busy", "seqs": tuple(refused)})

    def _take_batch(self) -> Iterator[tuple[str, bytes]]:
        """Take the proposals for one log entry from the queue. Yields each as (member that proposed it, payload)."""
        budget = BATCH_BYTES_MAX
        for _ in range(ENTRY_COMMANDS_MAX):
            if not self._queue or budget <= 0:
                return
            member, _, payload = self._queue.popleft()
            budget -= len(payload)
            yield member, payload
