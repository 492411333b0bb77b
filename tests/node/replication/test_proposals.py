"""Proposals are counted by outcome, and the time to their verdict is measured."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest

from peercron.clock import ManualClock
from peercron.consensus.driver import Driver
from peercron.consensus.proposer import Proposer
from peercron.core.command_result import Done, Refusal, Refused
from peercron.core.commands.runs import RunJob
from peercron.core.feature_level import LEVEL
from peercron.core.model.idempotency import Once
from peercron.errors import Busy, NoLeader, OutcomeUnknown
from peercron.formats.wire.codec import unpack_proposal
from peercron.node.replication.proposals import Proposals
from peercron.system.telemetry.counters import Counters

pytestmark = pytest.mark.usefixtures("idle_time")

#: Written out instead of imported, so that these tests fail if the code changes a value.
PENDING_MAX = 4_096

COMMAND = RunJob("default/x")


class Stage:
    def __init__(self) -> None:
        self.clock, self.counters = ManualClock(), Counters()
        self.turns: list[bool] = []
        self.driver = SimpleNamespace(
            halt_reason=None, counters=self.counters, schedule_turn=lambda: self.turns.append(True)
        )
        self.proposer = Proposer("m", lambda _: None, lambda _: None)
        self.proposals = Proposals(self.proposer, cast("Driver", self.driver), self.clock, lambda: LEVEL)

    def propose(self) -> Any:
        future = self.proposals.submit(COMMAND, 5.0)
        self.proposer.send(self.clock.monotonic())
        return future


async def test_a_verdict_is_counted_with_its_time() -> None:
    stage = Stage()
    assert not stage.proposals.session_used
    stage.clock.advance(50)
    first, second, third = stage.propose(), stage.propose(), stage.propose()
    assert stage.proposals.session_used, "from now on, the cluster may know the session of this node"
    assert len(stage.proposals) == len(stage.turns) == 3, "each proposal is sent in the next turn"
    stage.clock.advance(0.02)
    stage.proposer.decided(0, 1, Done(1))
    stage.proposer.decided(0, 2, Refused(2, Refusal.CONFLICT, "no"))
    stage.proposer.decided(0, 3, Done(3))
    await asyncio.gather(first, second, third)
    await asyncio.sleep(0)
    assert dict(stage.counters.proposals) == {"done": 2, "refused": 1}
    assert (stage.counters.proposal_s.count, round(stage.counters.proposal_s.sum, 3)) == (3, 0.06)
    stage.proposals.close()


async def test_an_unknown_outcome_is_counted_as_such() -> None:
    stage = Stage()
    future = stage.propose()
    stage.proposer.give_up()
    with pytest.raises(OutcomeUnknown):
        await future
    await asyncio.sleep(0)
    assert dict(stage.counters.proposals) == {"unknown_outcome": 1}
    assert stage.counters.proposal_s.count == 0
    stage.proposals.close()


async def test_a_proposal_says_who_asks_and_which_request_it_answers() -> None:
    """The cluster needs both: to give a repeated request the first answer, and to name the caller in the audit log."""
    stage, sent = Stage(), list[tuple[int, bytes]]()
    stage.proposer = Proposer("m", sent.extend, lambda _: None)
    stage.proposals = Proposals(stage.proposer, cast("Driver", stage.driver), stage.clock, lambda: LEVEL)
    once = Once("key", 60_000)
    stage.proposals.submit(COMMAND, 5.0, once=once, by="ops")
    stage.proposer.send(stage.clock.monotonic())
    ((_, payload),) = sent
    proposal = unpack_proposal(payload)
    assert (proposal.command, proposal.once, proposal.by) == (COMMAND, once, "ops")
    stage.proposals.close()


async def test_only_commands_of_the_leader_itself_stay_on_this_node() -> None:
    stage = Stage()
    ways: list[str] = []
    stage.proposer = Proposer("m", lambda _: ways.append("leader"), lambda _: ways.append("here"))
    stage.proposals = Proposals(stage.proposer, cast("Driver", stage.driver), stage.clock, lambda: LEVEL)
    stage.propose()
    stage.proposals.submit_as_leader(COMMAND, 5.0)
    stage.proposer.send(stage.clock.monotonic())
    assert sorted(ways) == ["here", "leader"]
    stage.proposals.close()


async def test_rejected_proposals_are_counted() -> None:
    stage = Stage()
    for _ in range(PENDING_MAX):
        stage.proposals.submit(COMMAND, 5.0)
    with pytest.raises(Busy):
        stage.proposals.submit(COMMAND, 5.0)
    stage.driver.halt_reason = "a broken disk"
    with pytest.raises(NoLeader):
        stage.proposals.submit(COMMAND, 5.0)
    assert dict(stage.counters.proposals) == {"busy": 1, "no_leader": 1}
    stage.proposals.close()


async def test_a_cancelled_proposal_is_counted_once() -> None:
    stage = Stage()
    stage.propose().cancel()
    await asyncio.sleep(0)
    assert dict(stage.counters.proposals) == {"cancelled": 1}
    stage.proposals.close()


async def test_a_timer_ends_each_proposal_at_its_deadline_and_then_stops() -> None:
    stage = Stage()
    late, early = stage.propose(), stage.proposals.submit(COMMAND, 2.0)
    ended = []
    for _ in range(3):
        stage.clock.advance(2.0)
        assert stage.proposals._timer is not None
        stage.proposals._timer.cancel()
        stage.proposals._check()
        ended.append((early.done(), late.done()))
    assert ended == [(True, False), (True, False), (True, True)]
    assert isinstance(early.exception(), NoLeader), "this proposal was never sent"
    assert isinstance(late.exception(), OutcomeUnknown)
    assert stage.proposals._timer is None


async def test_one_timer_checks_all_proposals() -> None:
    stage = Stage()
    stage.propose()
    timer = stage.proposals._timer
    stage.propose()
    assert stage.proposals._timer is timer
    stage.proposals.close()
    assert timer is not None
    assert timer.cancelled()
