"""Every proposal ends in time. A proposal that may have been applied is never reported as failed."""

from __future__ import annotations

import asyncio

import pytest

from peercron.consensus.proposer import Proposer
from peercron.core.command_result import Done, Refusal, Refused
from peercron.core.commands import Proposal
from peercron.core.commands.runs import RunJob
from peercron.core.commands.shared_state import PutKey
from peercron.errors import Busy, NoLeader, OutcomeUnknown
from peercron.errors import Refused as RefusedError
from peercron.formats.wire.codec import pack_proposal, unpack_proposal

#: Written out instead of imported, so that these tests fail if the code changes a value.
PROPOSAL_BYTES_MAX = 1 << 20
PENDING_MAX = 4_096
RESEND_S = 1.0

COMMAND = RunJob("default/x")


class Desk:
    """Records the proposals that a proposer with session 3 sends."""

    def __init__(self) -> None:
        self.sent: list[int] = []
        self.here: list[int] = []
        self.payloads: dict[int, bytes] = {}
        self.proposer = Proposer("m", self._send, lambda items: self.here.extend(seq for seq, _ in items))
        self.proposer.open(3)

    def _send(self, items: list[tuple[int, bytes]]) -> None:
        self.payloads.update(items)
        self.sent += [seq for seq, _ in items]


async def test_a_verdict_ends_a_proposal() -> None:
    desk = Desk()
    future = desk.proposer.propose(COMMAND, 10.0)
    desk.proposer.send(0.0)
    desk.proposer.decided(3, 1, Done(7, "x"))
    assert await future == Done(7, "x")
    assert len(desk.proposer) == 0


async def test_a_proposal_names_its_sender_and_the_lowest_pending_number() -> None:
    desk = Desk()
    for _ in range(3):
        desk.proposer.propose(COMMAND, 10.0)
    desk.proposer.decided(3, 1, Done(1))
    desk.proposer.propose(COMMAND, 10.0)
    desk.proposer.send(0.0)
    proposals = [unpack_proposal(desk.payloads[seq]) for seq in (2, 3, 4)]
    assert [(p.member, p.session, p.seq, p.floor) for p in proposals] == [
        ("m", 3, 2, 1),
        ("m", 3, 3, 1),
        ("m", 3, 4, 2),
    ]


async def test_a_proposal_is_sent_again_only_after_the_resend_time() -> None:
    desk = Desk()
    desk.proposer.propose(COMMAND, 10.0)
    desk.proposer.send(0.0)
    desk.proposer.send(0.0)
    desk.proposer.check(RESEND_S)
    assert desk.sent == [1]
    desk.proposer.check(RESEND_S + 0.01)
    desk.proposer.check(RESEND_S + 0.02)
    assert desk.sent == [1, 1]


async def test_pending_proposals_are_sent_again_in_order_after_a_leader_change() -> None:
    desk = Desk()
    for _ in range(3):
        desk.proposer.propose(COMMAND, 10.0)
    desk.proposer.send(0.0)
    desk.proposer.decided(3, 2, Done(1))
    desk.proposer.propose(COMMAND, 10.0)
    desk.proposer.resend(1.0)
    desk.proposer.send(1.0)
    assert desk.sent == [1, 2, 3, 1, 3, 4]


@pytest.mark.parametrize(("was_sent", "error"), [(False, NoLeader), (True, OutcomeUnknown)])
async def test_the_outcome_of_an_expired_proposal_is_unknown_only_if_it_was_sent(
    was_sent: bool, error: type[Exception]
) -> None:
    desk = Desk()
    future = desk.proposer.propose(COMMAND, 2.0)
    if was_sent:
        desk.proposer.send(0.0)
    desk.proposer.check(1.9)
    assert not future.done()
    desk.proposer.check(2.0)
    with pytest.raises(error):
        await future
    assert len(desk.proposer) == 0
    desk.proposer.decided(3, 1, Done(1))  # the result comes too late and is ignored


async def test_proposals_fail_when_their_session_ends() -> None:
    desk = Desk()
    sent = desk.proposer.propose(COMMAND, 10.0)
    desk.proposer.send(0.0)
    unsent = desk.proposer.propose(COMMAND, 10.0)
    desk.proposer.open(4)
    with pytest.raises(OutcomeUnknown):
        await sent
    with pytest.raises(NoLeader):
        await unsent
    desk.proposer.decided(3, 1, Done(1))
    desk.proposer.send(1.0)
    desk.proposer.resend(1.0)
    assert (desk.sent, len(desk.proposer)) == ([1], 0)


async def test_a_verdict_of_another_session_is_ignored() -> None:
    desk = Desk()
    future = desk.proposer.propose(COMMAND, 10.0)
    desk.proposer.decided(2, 1, Done(1))
    assert not future.done()


async def test_after_a_stale_session_the_outcome_of_a_proposal_sent_twice_is_unknown() -> None:
    desk = Desk()
    once, twice = desk.proposer.propose(COMMAND, 10.0), desk.proposer.propose(COMMAND, 10.0)
    desk.proposer.send(0.0)
    desk.proposer.decided(3, 1, Refused(5, Refusal.STALE_SESSION, ""))
    assert (await once).index == 5
    desk.proposer.resend(1.0)
    desk.proposer.decided(3, 2, Refused(6, Refusal.STALE_SESSION, ""))
    with pytest.raises(OutcomeUnknown):
        await twice


async def test_a_busy_leader_ends_only_proposals_that_were_sent_once() -> None:
    desk = Desk()
    once, twice = desk.proposer.propose(COMMAND, 10.0), desk.proposer.propose(COMMAND, 10.0)
    desk.proposer.send(0.0)
    desk.proposer.busy([1])
    with pytest.raises(Busy):
        await once
    desk.proposer.resend(1.0)
    desk.proposer.busy([2, 99])
    assert not twice.done()


async def test_a_proposal_for_this_leader_is_never_sent_elsewhere() -> None:
    desk = Desk()
    future = desk.proposer.propose(COMMAND, 2.0, here=True)
    desk.proposer.send(0.0)
    desk.proposer.resend(0.1)
    desk.proposer.check(RESEND_S + 0.5)
    assert (desk.here, desk.sent) == ([1], [])
    desk.proposer.check(2.0)
    with pytest.raises(OutcomeUnknown):
        await future


async def test_too_many_pending_proposals_are_refused_as_busy() -> None:
    desk = Desk()
    for _ in range(PENDING_MAX):
        desk.proposer.propose(COMMAND, 10.0)
    with pytest.raises(Busy):
        desk.proposer.propose(COMMAND, 10.0)
    desk.proposer.decided(3, 1, Done(1))
    desk.proposer.propose(COMMAND, 10.0)


async def test_a_command_that_is_too_large_is_refused_before_it_is_sent() -> None:
    desk = Desk()
    with pytest.raises(RefusedError, match="the maximum is 1048576") as caught:
        desk.proposer.propose(PutKey("n", "k", bytes(PROPOSAL_BYTES_MAX)), 10.0)
    assert caught.value.code == "limit"
    desk.proposer.propose(COMMAND, 10.0)
    desk.proposer.send(0.0)
    assert desk.sent == [1]  # the refused command used no sequence number


async def test_a_command_that_some_member_does_not_know_is_refused_before_it_is_sent() -> None:
    desk = Desk()
    desk.proposer = Proposer("m", desk._send, desk._send, lambda command: "not yet" if command == COMMAND else "")
    desk.proposer.open(3)
    with pytest.raises(RefusedError, match="not yet") as caught:
        desk.proposer.propose(COMMAND, 10.0)
    assert caught.value.code == "unsupported"
    desk.proposer.propose(RunJob("default/y"), 10.0)
    desk.proposer.send(0.0)
    assert desk.sent == [1]


async def test_a_cancelled_proposal_is_ignored() -> None:
    desk = Desk()
    future = desk.proposer.propose(COMMAND, 1.0)
    desk.proposer.send(0.0)
    future.cancel()
    desk.proposer.decided(3, 1, Done(1))
    other = desk.proposer.propose(COMMAND, 1.0)
    other.cancel()
    desk.proposer.check(2.0)
    await asyncio.sleep(0)


async def test_a_session_counts_as_used_once_a_proposal_was_sent() -> None:
    desk = Desk()
    desk.proposer.propose(COMMAND, 10.0)
    seen = [desk.proposer.session_used]
    for step in (desk.proposer.send, desk.proposer.check):
        step(0.0)
        seen.append(desk.proposer.session_used)
    desk.proposer.open(4)
    assert [*seen, desk.proposer.session_used] == [False, True, True, False]


async def test_a_refused_proposal_is_not_pending() -> None:
    desk = Desk()
    refused = desk.proposer.propose(COMMAND, 10.0)
    desk.proposer.send(0.0)
    desk.proposer.busy([1])
    assert (len(desk.proposer), isinstance(refused.exception(), Busy)) == (0, True)
    desk.proposer.propose(COMMAND, 10.0)
    desk.proposer.resend(0.1)
    assert desk.sent == [1, 2]
    assert unpack_proposal(desk.payloads[2]).floor == 2


async def test_a_command_of_the_largest_size_is_sent() -> None:
    desk = Desk()
    empty = pack_proposal(Proposal("m", 3, 1, 1, PutKey("n", "k", bytes(PROPOSAL_BYTES_MAX // 2))))
    room = PROPOSAL_BYTES_MAX - len(empty) + PROPOSAL_BYTES_MAX // 2
    with pytest.raises(RefusedError):
        desk.proposer.propose(PutKey("n", "k", bytes(room + 1)), 10.0)
    desk.proposer.propose(PutKey("n", "k", bytes(room)), 10.0)
    desk.proposer.send(0.0)
    assert [len(payload) for payload in desk.payloads.values()] == [PROPOSAL_BYTES_MAX]


async def test_proposals_that_wait_behind_a_slow_queue_are_not_repeated_until_it_stands_still() -> None:
    """Copies would make the queue of a starved leader longer with each second."""
    desk = Desk()
    for _ in range(6):
        desk.proposer.propose(COMMAND, 100.0)
    desk.proposer.send(0.0)
    for seq in (1, 2, 3, 4):
        desk.proposer.decided(3, seq, Done(seq))
        desk.proposer.check(seq * 0.9 * RESEND_S)
    assert desk.sent == [1, 2, 3, 4, 5, 6]
    desk.proposer.check(4.7 * RESEND_S)
    assert desk.sent[6:] == [5, 6]


async def test_a_proposal_that_later_ones_have_overtaken_is_repeated() -> None:
    desk = Desk()
    for _ in range(3):
        desk.proposer.propose(COMMAND, 100.0)
    desk.proposer.send(0.0)
    desk.proposer.decided(3, 2, Done(2))
    desk.proposer.check(1.1 * RESEND_S)
    assert desk.sent == [1, 2, 3, 1]


async def test_an_early_proposal_waits_for_the_release_and_one_of_a_leader_is_dropped() -> None:
    sent: list[tuple[int, bytes]] = []
    proposer = Proposer("m", sent.extend, sent.extend, is_early=lambda _: True)
    proposer.propose(COMMAND, 5.0)
    own = proposer.propose(COMMAND, 5.0, here=True)
    proposer.send(0.0)
    proposer.resend(0.0)
    assert (sent, proposer.release(), proposer.release()) == ([], True, False)
    proposer.send(1.0)
    assert [seq for seq, _ in sent] == [1]
    proposer.decided(0, 1, Done(1))
    proposer.check(5.0)
    assert isinstance(own.exception(), NoLeader)
