"""Nodes renew their sessions as soon as there is a new leader."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

import pytest

from peercron.clock import Clock, ManualClock, SystemClock
from peercron.core.command_result import Verdict
from peercron.core.commands import Command
from peercron.core.commands.members import ExpireSession
from peercron.core.model.members import Configuration, Member, MemberInfo, Role, Seat
from peercron.errors import NoLeader
from peercron.node.data_dir.data_dir import Identity
from peercron.node.membership.member_sessions import NodeSessions
from peercron.node.replication.state_machine import StateMachine
from peercron.system.config.timeouts import Timers
from tests.node.fake_consensus import Driver, driver
from tests.polling import until, until_idle

pytestmark = pytest.mark.usefixtures("idle_time")

#: Written out instead of imported, so that these tests fail if the code changes a value.
LATE_AFTER = 1.5

#: `renew_ms` is so long that no regular renewal is due during a test. The first value, `heartbeat_ms`, is 0. So a node
#: repeats an unconfirmed renewal without a pause.
TIMERS = Timers(0, 300, 600, lease_ms=600_000, renew_ms=100_000, stop_ms=300_000, kill_ms=500_000)


class ProvingDriver(Driver):
    """Proves at once that its replica leads, and records whether the proof was urgent."""

    def __init__(self, staged: Driver) -> None:
        super().__init__(staged.replica, staged.connected)
        self.urgent: list[bool] = []

    async def read_barrier(self, deadline_s: float, *, urgent: bool) -> None:
        self.urgent.append(urgent)


class Stage:
    """The sessions of node `me`. Both `me` and `peer` have an open session with number 1."""

    def __init__(self, me: str, peer: str, clock: Clock | None = None) -> None:
        self.driver = ProvingDriver(driver("a", "b", "c"))
        self.driver.replica.me = me
        self.leases: list[tuple[float, float]] = []
        machine = StateMachine(me)
        for name in (me, peer):
            info = MemberInfo(name, name, f"{name}:7400", f"{name}:8400", role=Role.VOTER)
            machine.state.members[name] = Member(info, 1, open=True, opened_ms=0)
        own_info = machine.state.members[me].info
        owner: Any = SimpleNamespace(lease_extended=lambda *lease: self.leases.append(lease), describe=lambda: own_info)
        consensus: Any = self.driver
        unused: Any = None
        self.sessions = NodeSessions(
            owner,
            identity=Identity("c", me, "i", f"{me}:7400", (), 1),
            data_dir=unused,
            machine=machine,
            driver=consensus,
            proposals=SimpleNamespace(submit_as_leader=unused),
            timers=TIMERS,
            clock=clock or SystemClock(),
        )

    def led_by(self, leader: str | None) -> None:
        self.driver.replica.kernel.leader = leader
        self.sessions.after_turn()

    def sent_to(self, peer: str) -> list[Any]:
        return [body for to, kind, body in self.driver.replica.mails if (to, kind) == (peer, "renew")]

    def confirm(self, peer: str) -> None:
        _, number, _, _ = self.sent_to(peer)[-1]
        self.sessions.on_mail(peer, "renewed", (number, 0.0, 0))


@asynccontextmanager
async def running(stage: Stage) -> AsyncIterator[None]:
    task = asyncio.create_task(stage.sessions.run())
    try:
        yield
    finally:
        task.cancel()
        stage.sessions.close()
        await asyncio.gather(task, return_exceptions=True)


async def test_a_session_is_renewed_with_a_new_leader_at_once() -> None:
    stage = Stage("b", "a")
    stage.led_by("a")
    async with running(stage):
        await until(lambda: stage.sent_to("a"))
        stage.confirm("a")
        assert len(stage.leases) == 1
        stage.led_by(None)
        stage.led_by("c")
        assert await sent_in_some_turns(stage, "c") > 0


async def test_the_lease_of_the_only_member_gets_an_end_as_soon_as_its_log_has_a_second_one() -> None:
    stage = Stage("b", "a")
    replica, own = stage.driver.replica, Seat("b", "b", "b:7400")
    stage.sessions._machine.state.seats, replica.configuration = {"b": own}, Configuration((own,))
    stage.led_by("a")
    async with running(stage):
        await until(lambda: stage.sent_to("a"))
        stage.confirm("a")
        replica.configuration = Configuration((own, Seat("c", "c", "c:7400", Role.LEARNER)))
        stage.sessions.after_turn()
        assert [kill_at_s == float("inf") for _, kill_at_s in stage.leases] == [True, False]


async def test_the_only_member_does_not_renew_and_its_lease_begins_anew_with_a_second_one() -> None:
    clock = ManualClock()
    stage = Stage("b", "a", clock)
    replica, own = stage.driver.replica, Seat("b", "b", "b:7400")
    stage.sessions._machine.state.seats, replica.configuration = {"b": own}, Configuration((own,))
    stage.sessions.lead()
    stage.led_by("b")
    async with running(stage):
        await until(lambda: stage.sessions.is_endless)
        await until_idle()
        renewals = len(stage.driver.urgent)
        clock.advance(86_400)
        await until_idle()
        assert len(stage.driver.urgent) == renewals
        replica.configuration = Configuration((own, Seat("c", "c", "c:7400", Role.LEARNER)))
        stage.sessions._extend_lease()
        assert stage.leases[-1] == (86_400 + TIMERS.stop_ms / 1000, 86_400 + TIMERS.kill_ms / 1000)
        assert stage.sessions.leader_sessions.silence_s(("b", 1), 86_400) == 0, "the leader must not count from earlier"
        await until_idle()
        assert len(stage.driver.urgent) == renewals + 1
        assert stage.sessions._length.wanted_ms == TIMERS.lease_ms


async def test_an_endless_lease_is_not_prolonged_when_its_session_has_ended() -> None:
    clock = ManualClock()
    stage = Stage("b", "a", clock)
    state, own = stage.sessions._machine.state, Seat("b", "b", "b:7400")
    state.seats, stage.driver.replica.configuration = {"b": own}, Configuration((own,))
    stage.sessions.lead()
    stage.led_by("b")
    async with running(stage):
        await until(lambda: stage.sessions.is_endless)
    stage.sessions.lead()
    clock.advance(86_400)
    state.members["b"] = Member(state.members["b"].info, 1, open=False, opened_ms=0)
    stage.sessions.after_turn()
    assert stage.leases[-1][1] < 86_400


async def sent_in_some_turns(stage: Stage, leader: str = "a") -> int:
    """Return how many renewals the node sends to the leader while the event loop makes 20 turns."""
    before = len(stage.sent_to(leader))
    await until_idle()
    return len(stage.sent_to(leader)) - before


async def test_a_renewal_is_repeated_until_the_new_leader_confirms() -> None:
    stage = Stage("b", "a")
    stage.led_by("a")
    async with running(stage):
        await until(lambda: len(stage.sent_to("a")) > 3)
        assert stage.driver.kicks >= len(stage.sent_to("a")), "a renewal does not wait for the next heartbeat"
        stage.sessions.on_mail("a", "renewed", (99_999, 0.0, 0))
        assert stage.leases == [], "nobody has sent the renewal that this message confirms"
        assert await sent_in_some_turns(stage) > 3
        stage.confirm("a")
        await sent_in_some_turns(stage)
        assert await sent_in_some_turns(stage) == 0, "the next renewal is due much later"


async def test_renewals_follow_each_other_quickly_while_the_leader_confirms_them_late() -> None:
    clock = ManualClock()
    stage = Stage("b", "a", clock)
    stage.led_by("a")
    async with running(stage):
        await until(lambda: stage.sent_to("a"))
        stage.confirm("a")
        clock.advance(LATE_AFTER * TIMERS.renew_ms / 1000 + 1)
        sent = len(stage.sent_to("a"))
        await until(lambda: len(stage.sent_to("a")) > sent + 3)


async def test_a_leader_confirms_the_first_renewal_without_delay() -> None:
    """For the first renewal, the leader asks its followers at once for a proof of its leadership. Later proofs come
    with heartbeats, at no cost.
    """
    stage = Stage("a", "b")
    stage.led_by("a")
    stage.sessions.lead()
    for number in (1, 2, 3):
        stage.sessions.on_mail("b", "renew", (1, number, None, None))
        await until(lambda number=number: len(stage.driver.replica.mails) == number)  # type: ignore[misc]
    assert stage.driver.urgent == [True, False, False]
    stage.sessions.stop_leading()
    stage.sessions.lead()
    stage.sessions.on_mail("b", "renew", (1, 4, None, None))
    await until(lambda: len(stage.driver.replica.mails) == 4)
    assert stage.driver.urgent == [True, False, False, True]


@pytest.mark.parametrize("again", [False, True])
async def test_a_leader_that_has_stopped_leading_confirms_no_renewal(*, again: bool) -> None:
    """Before a leader confirms a renewal, it waits for a proof that it still leads. Here it stops leading meanwhile.

    `again`: it leads again before the proof arrives. But another leader may have expired the session in between.
    """
    stage, asked, proof = Stage("a", "b"), asyncio.Event(), asyncio.Event()

    async def prove(_deadline_s: float, *, urgent: bool) -> None:
        asked.set()
        await proof.wait()

    stage.driver.read_barrier = prove  # type: ignore[method-assign]
    stage.led_by("a")
    stage.sessions.lead()
    stage.sessions.on_mail("b", "renew", (1, 1, None, None))
    await asked.wait()
    stage.sessions.stop_leading()
    if again:
        stage.sessions.lead()
    proof.set()
    await until_idle()
    assert stage.driver.replica.mails == []


async def test_a_closed_node_confirms_no_renewal() -> None:
    stage, proof = Stage("a", "b"), asyncio.Event()

    async def prove(_deadline_s: float, *, urgent: bool) -> None:
        await proof.wait()

    stage.driver.read_barrier = prove  # type: ignore[method-assign]
    stage.sessions.lead()
    stage.sessions.on_mail("b", "renew", (1, 1, None, None))
    await asyncio.sleep(0)
    stage.sessions.close()
    proof.set()
    await until_idle()
    assert (stage.driver.replica.mails, list(stage.sessions._tasks)) == ([], [])


async def test_a_confirmation_says_how_long_the_leader_held_the_renewal() -> None:
    """To get the round-trip time on the network, the member subtracts this time."""
    clock = ManualClock(monotonic=100.0, wall_ms=5_000)
    stage = Stage("a", "b", clock)

    async def prove(_deadline_s: float, *, urgent: bool) -> None:
        clock.advance(0.25)

    stage.driver.read_barrier = prove  # type: ignore[method-assign]
    stage.sessions.lead()
    stage.sessions.on_mail("b", "renew", (1, 7, 1.5, 3))
    await asyncio.gather(*stage.sessions._tasks)
    assert stage.driver.replica.mails == [("b", "renewed", (7, 250.0, 5_250))]
    assert stage.driver.kicks == 1, "the message does not wait for the next heartbeat"
    await asyncio.sleep(0)
    assert not stage.sessions._tasks, "nothing is left of a confirmed renewal"
    assert stage.sessions.reported == {"b": (1.5, 3)}


async def test_a_leader_confirms_only_open_sessions_that_it_does_not_end() -> None:
    stage = Stage("a", "b")
    members = stage.sessions._machine.state.members
    stage.sessions.on_mail("b", "renew", (1, 1, None, None))  # this node does not lead yet
    stage.sessions.lead()
    stage.sessions.on_mail("z", "renew", (1, 2, None, None))
    stage.sessions.on_mail("b", "renew", (2, 3, None, None))
    members["b"] = replace(members["b"], open=False)
    stage.sessions.on_mail("b", "renew", (1, 4, None, None))
    assert not stage.sessions._tasks
    members["b"] = replace(members["b"], open=True)
    leases = stage.sessions.leader_sessions
    assert leases is not None
    for now_s in (0.0, 1e9):
        leases.expired([("b", 1)], now_s, every_s=1e9)
    stage.sessions.on_mail("b", "renew", (1, 5, None, None))
    await asyncio.gather(*stage.sessions._tasks)
    assert stage.driver.replica.mails == []


async def test_a_leader_ends_each_silent_session_once_its_lease_is_over() -> None:
    clock = ManualClock()
    stage = Stage("a", "b", clock)
    members = stage.sessions._machine.state.members
    members["c"] = replace(members["b"], session=7, open=False)
    ended: list[Command] = []
    answers: list[asyncio.Future[Verdict]] = []

    def submit_as_leader(command: Command, _: float) -> asyncio.Future[Verdict]:
        ended.append(command)
        answers.append(asyncio.get_running_loop().create_future())
        return answers[-1]

    stage.sessions._proposals = cast("Any", SimpleNamespace(submit_as_leader=submit_as_leader))

    async def pass_time(seconds: float) -> None:
        """Let time pass. This node renews its own session, and `b` is silent."""
        for _ in range(round(seconds / 10)):
            clock.advance(10)
            stage.sessions.on_mail("a", "renew", (1, 1, None, None))
            stage.sessions.after_turn()
            await asyncio.sleep(0)

    await pass_time(1_000)
    assert ended == [], "only a leader ends sessions"
    stage.sessions.lead()
    await pass_time(TIMERS.lease_ms / 1_000)
    assert ended == []
    await pass_time(100)
    assert ended == [ExpireSession("b", 1)]
    answers[0].set_exception(NoLeader())
    await pass_time(100)
    assert ended == [ExpireSession("b", 1)] * 2, "a command that failed is repeated"
    stage.sessions.close()


async def test_a_renewal_is_not_confirmed_if_its_session_has_ended_during_the_proof() -> None:
    """Otherwise the node's lease could begin after the leader has begun to count for its attempts."""
    stage = Stage("a", "b")
    stage.sessions.lead()
    members = stage.sessions._machine.state.members
    stage.sessions.on_mail("b", "renew", (1, 1, None, None))
    members["b"] = replace(members["b"], open=False)
    await until(lambda: stage.driver.urgent)
    assert stage.driver.replica.mails == []
