"""Linearizable reads: a member asks the leader for a log index, applies the log up to that index, and then reads."""

from __future__ import annotations

from peercron.consensus.messages import Message
from peercron.consensus.raft import Kernel
from peercron.consensus.read_index import ReadIndex
from peercron.consensus.step_output import Outbox


class LinearizableReads:
    """The reads of this member and those that followers have forwarded to it."""

    def __init__(self, kernel: Kernel, outbox: Outbox, read_index: ReadIndex) -> None:
        self._kernel, self._outbox, self._read_index = kernel, outbox, read_index
        self._forwarded_count = 0
        #: Reads that this member has sent to the leader, and reads that followers have sent to this member.
        #: Local token of the read -> (id of the member where the read began, token that the read has there).
        self._forwarded: dict[int, tuple[str, int]] = {}
        #: The leader that this member has asked for read indexes. None: this member does not wait for an answer.
        self._asked: str | None = None

    def ask(self, token: int, *, urgent: bool) -> None:
        """Ask for a read index. The answer appears later in `Output.reads`, together with the token.

        Args:
            token: any positive number that no other waiting read has.
            urgent: if False, the read may wait for one of the next heartbeats, which saves messages.
        """
        leader = self._kernel.leader
        if self._kernel.is_leader:
            self._read_index.ask(token, urgent=urgent)
        elif leader is not None and leader in self._outbox.connected:
            self._forwarded[token] = (self._kernel.me, token)
            self._asked = leader
            self._outbox.send(leader, {"type": "read", "id": token})
        else:
            self._outbox.output.reads.append((token, None))

    def begin_step(self) -> None:
        """Begin a step. New reads wait at least until a majority has acknowledged the messages of this step."""
        self._read_index.step += 1
        # Until an entry of this leader's term is committed, the commit index may lag behind acknowledged writes.
        if self._kernel.noop_applied and self._read_index.assign_step(self._kernel.commit):
            self._kernel.force_heartbeat()

    def end_step(self) -> None:
        """Answer the reads that this member can answer now.

        `begin_step` gives each read a step number. The leader answers the read once a majority has echoed that number.
        A member that no longer leads answers None to the reads that it received as the leader. Reads that this member
        has sent to a former leader also get None.
        """
        if self._asked is not None and self._asked != self._kernel.leader:
            self.fail_forwarded()
        if not self._kernel.is_leader:
            for token in self._read_index.take_all():
                self._answer(token, None)
            return
        for token, index in self._read_index.take_proven(self._kernel.quorum):
            self._answer(token, index)

    def on_read(self, peer: str, message: Message) -> None:
        """Handle a read that a follower has forwarded."""
        self._forwarded_count += 1
        token = -self._forwarded_count
        self._forwarded[token] = (peer, message["id"])
        if self._kernel.is_leader:
            self._read_index.ask(token, urgent=True)
        else:
            self._answer(token, None)

    def on_read_at(self, peer: str, message: Message) -> None:
        """Handle the leader's answer to a read of this member."""
        if self._forwarded.pop(message["id"], None) is not None:
            self._outbox.output.reads.append((message["id"], message["index"]))

    def fail_forwarded(self) -> None:
        """Answer None to the reads that were sent to the previous leader, because it will not answer them."""
        self._asked = None
        for token in [token for token, (peer, _) in self._forwarded.items() if peer == self._kernel.me]:
            del self._forwarded[token]
            self._outbox.output.reads.append((token, None))

    def _answer(self, token: int, index: int | None) -> None:
        peer, own_token = self._forwarded.pop(token, (self._kernel.me, token))
        if peer == self._kernel.me:
            self._outbox.output.reads.append((own_token, index))
        else:
            self._outbox.send(peer, {"type": "read_at", "id": own_token, "index": index})
