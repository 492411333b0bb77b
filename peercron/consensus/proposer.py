"""Proposer: sends the proposals of one session, and repeats each until its verdict is known or its deadline has passed.

The verdict is the result of the command. It is known when this member itself has applied the proposal. So a client that
gets the answer can read its own write from this member. It is safe to send a proposal again, because the state machine
remembers the verdicts.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Final

from peercron.consensus.messages import PROPOSAL_BYTES_MAX
from peercron.core.command_result import Refusal, Refused, Verdict
from peercron.core.commands import Command, Proposal
from peercron.core.model.idempotency import Once
from peercron.errors import Busy, NoLeader, OutcomeUnknown
from peercron.errors import Refused as RefusedError
from peercron.first_use import dataclass
from peercron.formats.wire.codec import pack_proposal

#: Maximum number of proposals of one node that wait for their verdict. Further ones are refused as busy.
PENDING_MAX: Final = 4_096
#: A proposal without a verdict is sent again after this time. The time counts from the last verdict, unless a later
#: proposal has had one: a slow leader works through its queue in order, and copies would only make it slower.
RESEND_S: Final = 1.0


@dataclass(slots=True)
class _Pending:
    """A proposal without a verdict."""

    payload: bytes
    verdict: asyncio.Future[Verdict]
    deadline_s: float
    #: True: the proposal is never forwarded to another member or sent again. It is dropped unless this member leads.
    here: bool = False
    #: True: the proposal is not sent until `release` is called.
    is_held: bool = False
    #: How many times the proposal was sent.
    sent: int = 0
    sent_s: float = 0.0


Send = Callable[[list[tuple[int, bytes]]], None]


class Proposer:
    """The proposals of one member.

    Args:
        member: the id of this member.
        send: sends (sequence number, payload) pairs to the leader, if there is one.
        send_here: appends such pairs to the log if this member leads, and drops them otherwise.
        objection: returns an error message if some members do not support a command yet, and "" otherwise.
        is_early: returns whether a command must wait for `release`.
    """

    def __init__(
        self,
        member: str,
        send: Send,
        send_here: Send,
        objection: Callable[[Command], str] = lambda _: "",
        is_early: Callable[[Command], bool] = lambda _: False,
    ) -> None:
        self._member, self._send, self._send_here = member, send, send_here
        self._objection, self._is_early = objection, is_early
        #: False: no pending proposal waits for `release`.
        self._may_hold = False
        self.session = 0
        #: True: a proposal of this session was sent, so the cluster may know the session.
        self.session_used = False
        self._seq = 0
        self._pending: dict[int, _Pending] = {}
        self._unsent: list[int] = []
        #: The highest sequence number with a verdict, that number at the last `check`, and when it was seen to grow.
        self._decided_seq = self._checked_seq = 0
        self._progress_s = float("-inf")

    def __len__(self) -> int:
        return len(self._pending)

    def open(self, session: int) -> None:
        """Begin another session. The proposals of the previous session end without a verdict."""
        self.session, self.session_used = session, False
        self.give_up()

    def give_up(self) -> None:
        """End every pending proposal: with OutcomeUnknown if it was sent, otherwise with NoLeader."""
        for pending in self._pending.values():
            _fail(pending, OutcomeUnknown() if pending.sent else NoLeader())
        self._pending.clear()
        self._unsent.clear()

    def propose(
        self, command: Command, deadline_s: float, *, here: bool = False, once: Once | None = None, by: str = ""
    ) -> asyncio.Future[Verdict]:
        """Propose a command.

        Args:
            command: the command.
            deadline_s: when to stop waiting for the verdict, in monotonic seconds.
            here: do not forward the command to another member. The command is dropped unless this member leads.
            once: a key under which the command is applied only once, whichever member proposes it.
            by: the name of the caller, for the audit log.

        Returns:
            A future of the verdict. It raises NoLeader, Busy or OutcomeUnknown if there is no verdict.

        Raises:
            Busy: too many proposals are pending.
            Refused: the command is too large for the log, or some members do not support it yet.
        """
        if len(self._pending) >= PENDING_MAX:
            raise Busy
        objection = self._objection(command)
        if objection:
            raise RefusedError(str(Refusal.UNSUPPORTED), objection)
        seq = self._seq + 1
        floor = next(iter(self._pending), seq)
        payload = pack_proposal(Proposal(self._member, self.session, seq, floor, command, once, by))
        if len(payload) > PROPOSAL_BYTES_MAX:
            raise RefusedError("limit", f"the command has {len(payload)} bytes; the maximum is {PROPOSAL_BYTES_MAX}")
        self._seq = seq
        future = asyncio.get_running_loop().create_future()
        is_held = self._is_early(command)
        self._may_hold = self._may_hold or is_held
        self._pending[self._seq] = _Pending(payload, future, deadline_s, here, is_held)
        self._unsent.append(self._seq)
        return future

    def release(self) -> bool:
        """Let the next `send` take the proposals that came too early. Returns whether there are any.

        Those with `here` end at their deadline instead, because this member may have lost its leadership meanwhile.
        """
        if not self._may_hold:
            return False
        held = [seq for seq, pending in self._pending.items() if pending.is_held and not pending.here]
        for seq in held:
            self._pending[seq].is_held = False
        self._unsent, self._may_hold = sorted({*held, *self._unsent}), False
        return bool(held)

    def send(self, now_s: float) -> None:
        """Send the unsent proposals. While there is a leader, call this before each turn of the consensus loop."""
        if self._unsent:
            seqs, self._unsent = self._unsent, []
            self._send_seqs(seqs, now_s)

    def resend(self, now_s: float) -> None:
        """Send the pending proposals again, because the leader has changed or come back."""
        self._unsent = []
        self._send_seqs(list(self._pending), now_s)

    def check(self, now_s: float) -> None:
        """End the proposals whose deadline has passed. Repeat those that seem lost; see RESEND_S."""
        for seq, pending in list(self._pending.items()):
            if now_s >= pending.deadline_s:
                del self._pending[seq]
                _fail(pending, OutcomeUnknown() if pending.sent else NoLeader())
        if self._decided_seq != self._checked_seq:
            self._checked_seq, self._progress_s = self._decided_seq, now_s
        stale = [s for s, p in self._pending.items() if p.sent and not p.here and now_s - p.sent_s > RESEND_S]
        if now_s - self._progress_s <= RESEND_S:
            stale = [seq for seq in stale if seq < self._decided_seq]
        if stale:
            self._send_seqs(stale, now_s)

    def decided(self, session: int, seq: int, verdict: Verdict) -> None:
        """End a proposal with its verdict, because this member has applied the proposal."""
        if session != self.session:
            return
        self._decided_seq = max(self._decided_seq, seq)
        pending = self._pending.pop(seq, None)
        if pending is None or pending.verdict.done():
            return
        if isinstance(verdict, Refused) and verdict.code is Refusal.STALE_SESSION and pending.sent > 1:
            # The proposal was refused because its session has ended. But it was sent more than once, and an earlier
            # copy may have been applied while the session was open. So the outcome is unknown.
            pending.verdict.set_exception(OutcomeUnknown())
        else:
            pending.verdict.set_result(verdict)

    def busy(self, seqs: Iterable[int]) -> None:
        """End proposals that the leader did not accept, because its queue was full.

        A proposal that was sent more than once stays pending, because an earlier copy of it may be in the log.
        """
        for seq in seqs:
            pending = self._pending.get(seq)
            if pending is not None and pending.sent == 1:
                del self._pending[seq]
                _fail(pending, Busy())

    def _send_seqs(self, seqs: list[int], now_s: float) -> None:
        batches: tuple[list[tuple[int, bytes]], list[tuple[int, bytes]]] = ([], [])
        for seq in seqs:
            pending = self._pending.get(seq)
            if pending is None or pending.is_held or (pending.here and pending.sent):
                continue
            pending.sent += 1
            pending.sent_s = now_s
            batches[pending.here].append((seq, pending.payload))
        for batch, send in zip(batches, (self._send, self._send_here), strict=True):
            if batch:
                self.session_used = True
                send(batch)


def _fail(pending: _Pending, error: Exception) -> None:
    if not pending.verdict.done():
        pending.verdict.set_exception(error)
