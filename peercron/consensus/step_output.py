"""Step output: the messages and other results of one step of a replica."""

from __future__ import annotations

from dataclasses import field
from typing import Any

from peercron.consensus.clock_offsets import ClockOffsets
from peercron.consensus.messages import EARLY_MESSAGES, Message
from peercron.consensus.raft import Kernel
from peercron.consensus.read_index import ReadIndex
from peercron.first_use import dataclass


@dataclass(slots=True)
class Output:
    """The result of one step. Send `early`, flush the journal, send `late`, and then handle the rest."""

    early: list[tuple[str, Message]] = field(default_factory=list)
    late: list[tuple[str, Message]] = field(default_factory=list)
    #: Answers to reads, as (token, log index). The state at this index holds every write that was acknowledged before
    #: the read began. The index is None if the read has failed because no leader has answered.
    reads: list[tuple[int, int | None]] = field(default_factory=list)
    #: Sequence numbers of proposals that the leader did not accept, because its queue was full.
    busy: list[int] = field(default_factory=list)
    #: (sender, kind, body) of received messages that are not about the consensus.
    mail: list[tuple[str, str, Any]] = field(default_factory=list)
    #: True: a configuration of the members was added to the log, removed from it, or committed.
    reconfigured: bool = False
    #: True: there is more to apply or to append, so another step must follow at once.
    more: bool = False
    #: Not 0: this leader has begun to hand over, because its syncs take this long.
    slow_sync_ms: int = 0


class Outbox:
    """Collects the messages of one step, and stamps them with this member's term and wall clock."""

    def __init__(self, kernel: Kernel, clocks: ClockOffsets, read_index: ReadIndex) -> None:
        self._kernel, self._clocks, self._read_index = kernel, clocks, read_index
        #: Peers that have a connection to this member. Messages to others are dropped.
        self.connected: set[str] = set()
        self.output = Output()
        #: The step number in the leader's last append message. Acknowledgements echo this number; see `read_index`.
        self.leader_step = 0

    def send(self, peer: str, message: Message) -> None:
        """Add a message, or drop it if the peer has no connection."""
        if peer not in self.connected:
            return
        self.stamp(message)
        if message["type"] == "append_entries" and self._kernel.is_leader:
            message["step"] = 0 if message["quiet"] else self._read_index.step
            # A leader that is the only voter may commit entries before they are on the disk. So its messages, which
            # carry the commit index, must wait for the flush.
            (self.output.early if self._kernel.quorum > 1 else self.output.late).append((peer, message))
            return
        if message["type"] == "next_node_idx":
            message["step"] = self.leader_step
        is_early = message["type"] in EARLY_MESSAGES
        (self.output.early if is_early else self.output.late).append((peer, message))

    def stamp(self, message: Message) -> None:
        message["_t"] = self._kernel.term
        message["_w"] = self._clocks.wall_ms(self._kernel.now_s)

    def acknowledge(self, peer: str, next_index: int, *, matched: bool) -> None:
        """Tell the leader which entry to send next, and whether the logs match before that entry."""
        answer = {"type": "next_node_idx", "next_node_idx": next_index, "reset": not matched, "success": matched}
        self.send(peer, answer)

    def send_term(self, peer: str) -> None:
        """Send this member's term to a peer that is still in an older term."""
        self.send(peer, {"type": "term_notice", "term": self._kernel.term})

    def take(self) -> Output:
        """Return the output of this step, and begin an empty one for the next step."""
        output, self.output = self.output, Output()
        return output
