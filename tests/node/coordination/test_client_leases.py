"""The leader ends a lease only when its holder already counts it as lost. Renewals are sent in batches."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.clock import ManualClock
from peercron.core.apply import apply
from peercron.core.command_result import Done, Verdict
from peercron.core.commands import Command
from peercron.core.commands.leases import ExpireLease, OpenClient
from peercron.errors import Busy, NoLeader, OutcomeUnknown, Refused
from peercron.node.coordination import client_leases
from peercron.node.coordination.client_leases import Leases
from peercron.node.replication.state_machine import StateMachine
from tests.core.builders import cluster
from tests.manual_time_loop import run_in_manual_time
from tests.polling import until

pytestmark = pytest.mark.usefixtures("idle_time")

#: Written out instead of imported, so that these tests fail if the code changes a value.
CLOCK_RATE_SHARE = 0.02
CHECK_S = 0.05

TTL_MS = 1_000


class Stage:
    """A leader whose proposals are applied, fail or stay pending, as the test says."""

    def __init__(self) -> None:
        self.clock = ManualClock(monotonic=100.0)
        self.machine = StateMachine("id-a")
        self.machine.state = cluster("a")
        self.proposed: list[Command] = []
        self.asked: list[Any] = []
        #: How long the last request may wait for its answer.
        self.timeout_s = 0.0
        #: The error with which proposals fail. None: they do not fail.
        self.fails: BaseException | None = None
        #: True: this node cannot propose anything now.
        self.busy = False
        self.keeps_pending = False
        self.proof_arrives = asyncio.Event()
        self.proof_arrives.set()
        #: The handler of the request "renew".
        self.confirm: Any = None
        requests: Any = SimpleNamespace(ask=self.ask, handle=self.handle)
        self.leases = Leases(self.machine, self.clock, self.submit, self.prove_leadership, requests)

    def submit(self, command: Command, _: float) -> asyncio.Future[Verdict]:
        self.proposed.append(command)
        if self.busy:
            raise Busy
        future: asyncio.Future[Verdict] = asyncio.get_running_loop().create_future()
        if isinstance(self.fails, asyncio.CancelledError):
            future.cancel()
        elif self.fails is not None:
            future.set_exception(self.fails)
        elif not self.keeps_pending:
            future.set_result(apply(self.machine.state, command, 0))
        return future

    def handle(self, request: str, handler: Any) -> None:
        assert request == "renew"
        self.confirm = handler

    async def prove_leadership(self, until_s: float) -> None:
        if until_s <= self.clock.monotonic():
            raise NoLeader
        await self.proof_arrives.wait()

    async def ask(self, request: str, body: Any, timeout_s: float) -> Any:
        self.asked.append((request, body))
        self.timeout_s = timeout_s
        return await self.confirm("id-a", body)

    def open(self, ttl_ms: int = TTL_MS) -> int:
        verdict = apply(self.machine.state, OpenClient("x", ttl_ms), 0)
        assert isinstance(verdict, Done)
        return verdict.index

    def pass_s(self, seconds: float) -> None:
        """Let time pass. The leader checks the leases every CHECK_S."""
        end_s = self.clock.monotonic() + seconds
        while self.clock.monotonic() < end_s:
            self.clock.advance(CHECK_S)
            self.check()

    def check(self) -> None:
        if self.leases._timer is not None:
            self.leases._timer.cancel()
        self.leases._check()


@pytest.fixture
async def stage() -> Any:
    stage = Stage()
    yield stage
    stage.leases.close()


async def test_an_unrenewed_lease_ends_after_its_ttl(stage: Stage) -> None:
    lease = stage.open()
    for _ in range(2):
        stage.leases.lead()  # a node calls `lead` in each turn, which must not restart the timers
        stage.pass_s(0.45)
    assert stage.proposed == []
    stage.pass_s(0.3)
    assert stage.proposed == [ExpireLease(lease)]
    assert stage.machine.state.leases == {}


async def test_a_leader_whose_clock_runs_faster_than_the_holders_does_not_end_a_lease_early(stage: Stage) -> None:
    lease = stage.open(100_000)
    stage.leases.lead()
    stage.pass_s(100 * (1 + CLOCK_RATE_SHARE))
    assert stage.proposed == []
    stage.pass_s(0.2)
    assert stage.proposed == [ExpireLease(lease)]


async def test_a_lease_does_not_end_a_millisecond_early(stage: Stage) -> None:
    lease = stage.open()
    stage.leases.lead()
    stage.check()
    ends_s = stage.clock.monotonic() + TTL_MS / 1_000 * (1 + CLOCK_RATE_SHARE)
    for _ in range(20):
        stage.pass_s(CHECK_S)
    ends: list[tuple[float, list[Command]]] = [(ends_s + 0.0005, []), (ends_s + 0.0015, [ExpireLease(lease)])]
    for at_s, ended in ends:
        stage.clock.advance(at_s - stage.clock.monotonic())
        stage.check()
        assert stage.proposed == ended


def test_the_leader_ends_leases_without_any_other_work() -> None:
    """An idle cluster has no other work, so a timer must make the leader check its leases."""

    async def wait() -> list[Command]:
        stage = Stage()
        stage.clock.monotonic = asyncio.get_running_loop().time  # type: ignore[method-assign]
        stage.open()
        stage.leases.lead()
        await asyncio.sleep(1.2)
        stage.leases.close()
        return stage.proposed

    assert len(run_in_manual_time(wait())) == 1


async def test_a_renewed_lease_never_ends(stage: Stage) -> None:
    lease = stage.open()
    stage.leases.lead()
    for _ in range(10):
        stage.pass_s(0.8)
        assert await stage.leases.renew(lease, 1.0) == TTL_MS
    assert stage.proposed == []


async def test_a_new_leader_counts_the_ttl_of_a_lease_from_its_election(stage: Stage) -> None:
    lease = stage.open()
    stage.leases.lead()
    stage.pass_s(0.9)
    stage.leases.stop()
    stage.clock.advance(5.0)
    stage.leases.lead()
    stage.pass_s(0.9)
    assert stage.proposed == []
    stage.pass_s(0.3)
    assert stage.proposed == [ExpireLease(lease)]


async def test_only_the_leader_ends_and_confirms_leases(stage: Stage) -> None:
    lease = stage.open()
    stage.check()
    with pytest.raises(NoLeader):
        await stage.leases.renew(lease, 1.0)
    assert stage.proposed == []


async def test_a_lease_granted_while_the_node_leads_is_counted(stage: Stage) -> None:
    stage.leases.lead()
    stage.pass_s(3.0)
    lease = stage.open()
    stage.pass_s(0.9)
    assert stage.proposed == []
    stage.pass_s(0.3)
    assert stage.proposed == [ExpireLease(lease)]


async def test_a_lease_that_the_leader_has_tried_to_end_is_never_renewed(stage: Stage) -> None:
    """The command that ends the lease may be in the log, although its proposal seems lost."""
    lease = stage.open()
    stage.leases.lead()
    stage.fails = OutcomeUnknown()
    stage.pass_s(1.2)
    assert stage.proposed == [ExpireLease(lease)]
    assert lease in stage.machine.state.leases
    stage.fails = None
    for _ in range(3):
        with pytest.raises(Refused, match="has ended"):
            await stage.leases.renew(lease, 1.0)
        assert stage.proposed == [ExpireLease(lease)], "the first proposal may still succeed"
        stage.pass_s(0.7)
    assert stage.proposed == [ExpireLease(lease)] * 2
    assert stage.machine.state.leases == {}


async def test_a_renewal_that_waits_for_proof_keeps_the_lease_alive(stage: Stage) -> None:
    lease = stage.open()
    stage.leases.lead()
    stage.pass_s(0.9)
    stage.proof_arrives.clear()
    renewal = asyncio.ensure_future(stage.leases.renew(lease, 1.0))
    await until(lambda: stage.asked)
    stage.pass_s(0.5)
    assert stage.proposed == []
    stage.proof_arrives.set()
    assert await renewal == TTL_MS


async def test_a_leader_deposed_during_the_proof_confirms_nothing(stage: Stage) -> None:
    lease = stage.open()
    stage.leases.lead()
    stage.proof_arrives.clear()
    renewal = asyncio.ensure_future(stage.leases.renew(lease, 1.0))
    await until(lambda: stage.asked)
    stage.leases.stop()
    stage.leases.lead()  # the same member leads again, in another term
    stage.proof_arrives.set()
    with pytest.raises(NoLeader):
        await renewal


async def test_a_leader_that_was_suspended_extends_all_leases(stage: Stage) -> None:
    lease = stage.open()
    stage.leases.lead()
    stage.pass_s(0.5)
    stage.clock.advance(30.0)  # the process was suspended
    stage.check()
    stage.pass_s(0.4)
    assert stage.proposed == []
    stage.pass_s(0.3)
    assert stage.proposed == [ExpireLease(lease)]


async def test_renewals_of_one_loop_iteration_are_one_request(stage: Stage) -> None:
    leases = [stage.open() for _ in range(5)]
    stage.leases.lead()
    gone = stage.open()
    apply(stage.machine.state, ExpireLease(gone), 0)
    answers = await asyncio.gather(*[stage.leases.renew(n, 1.0) for n in (*leases, gone)], return_exceptions=True)
    assert answers[:5] == [TTL_MS] * 5
    assert isinstance(answers[5], Refused)
    assert stage.asked == [("renew", (*leases, gone))]


async def test_without_leases_no_timer_runs(stage: Stage) -> None:
    stage.leases.lead()
    assert stage.leases._timer is None
    lease = stage.open()
    stage.leases.lead()
    timer = stage.leases._timer
    assert timer is not None
    stage.leases.lead()
    assert stage.leases._timer is timer, "one timer checks all leases"
    stage.pass_s(1.2)
    assert stage.proposed == [ExpireLease(lease)]
    stage.check()
    assert stage.leases._timer is None
    stage.open()
    stage.leases.lead()
    stage.leases.close()
    assert stage.leases._timer is None, "only the leader checks leases"
    assert stage.machine.state.changed_leases is None, "only the leader collects the leases that have changed"


async def test_the_leases_of_a_restored_snapshot_are_counted(stage: Stage) -> None:
    stage.leases.lead()
    stage.machine.take_over(cluster("a"))
    lease = stage.open()
    stage.leases.lead()
    stage.pass_s(0.9)
    assert stage.proposed == []
    stage.pass_s(0.3)
    assert stage.proposed == [ExpireLease(lease)]


async def test_the_end_of_a_lease_is_proposed_once_while_the_cluster_decides(stage: Stage) -> None:
    lease = stage.open()
    stage.leases.lead()
    stage.keeps_pending = True
    stage.pass_s(6.0)
    assert stage.proposed == [ExpireLease(lease)]


async def test_each_check_ends_a_limited_number_of_leases(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client_leases, "ENDED_PER_CHECK_MAX", 2)
    for _ in range(5):
        stage.open()
    stage.leases.lead()
    counts = set()
    for _ in range(30):
        stage.pass_s(CHECK_S)
        counts.add(len(stage.proposed))
    assert counts == {0, 2, 4, 5}


async def test_a_request_renews_a_limited_number_of_leases(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client_leases, "RENEWED_AT_ONCE_MAX", 3)
    leases = [stage.open() for _ in range(5)]
    stage.leases.lead()
    assert await asyncio.gather(*[stage.leases.renew(lease, 1.0) for lease in leases]) == [TTL_MS] * 5
    assert [body for _, body in stage.asked] == [tuple(leases[:3]), tuple(leases[3:])]


def test_a_renewal_is_sent_at_once() -> None:
    async def renew() -> float:
        stage = Stage()
        lease = stage.open()
        stage.leases.lead()
        await stage.leases.renew(lease, 1.0)
        stage.leases.close()
        return asyncio.get_running_loop().time()

    assert run_in_manual_time(renew()) == 0.0


async def test_a_request_waits_as_long_as_the_most_patient_caller(stage: Stage) -> None:
    lease = stage.open()
    stage.leases.lead()
    for timeouts_s in ((0.2,), (0.2, 0.5, 0.3)):
        await asyncio.gather(*[stage.leases.renew(lease, timeout_s) for timeout_s in timeouts_s])
        assert stage.timeout_s == max(timeouts_s)


async def test_a_busy_leader_ends_the_leases_later(stage: Stage) -> None:
    leases = [stage.open() for _ in range(3)]
    stage.leases.lead()
    stage.busy = True
    stage.pass_s(1.2)
    assert stage.proposed == [ExpireLease(leases[0])], "the leader does not try the others while it is busy"
    stage.busy = False
    stage.pass_s(2.5)
    assert stage.machine.state.leases == {}


@pytest.mark.parametrize(
    ("error", "logged"), [(None, False), (OutcomeUnknown(), True), (asyncio.CancelledError(), True)]
)
async def test_a_leader_logs_that_the_end_of_a_lease_is_not_decided(
    stage: Stage, error: BaseException | None, logged: bool, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO", "peercron.node.coordination.client_leases")
    lease = stage.open()
    stage.leases.lead()
    stage.fails = error
    stage.pass_s(1.2)
    await asyncio.sleep(0)
    assert [(record.message, record.lease) for record in caplog.records] == [("lease_not_ended_yet", lease)] * logged  # type: ignore[attr-defined]


async def test_a_new_leader_takes_over_many_leases_in_portions(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client_leases, "ADOPTED_PER_CHECK_MAX", 2)
    leases = [stage.open() for _ in range(20)]
    stage.leases.lead()
    await stage.leases.renew(leases[-1], 1.0)
    stage.pass_s(1.2)
    alive = [lease in stage.machine.state.leases for lease in (leases[0], leases[-2], leases[-1])]
    assert alive == [False, True, False], "the time of a lease begins when it is taken over, or with its renewal"
    stage.pass_s(0.5)
    assert stage.machine.state.leases == {}


async def test_a_leader_forgets_ended_leases(stage: Stage) -> None:
    for _ in range(3):
        stage.open()
        stage.leases.lead()
        stage.pass_s(1.2)
        await asyncio.sleep(0)
    countdown = stage.leases._countdown
    assert countdown is not None
    assert (countdown._doomed, stage.leases._ending) == (set(), set())


def test_a_lease_that_ends_much_later_is_checked_only_with_the_tick_and_still_ends_on_time(monkeypatch) -> None:
    async def scene() -> None:
        loop, stage, checks = asyncio.get_running_loop(), Stage(), []
        monkeypatch.setattr(stage.clock, "monotonic", loop.time)
        check = stage.leases._check
        monkeypatch.setattr(stage.leases, "_check", lambda: (checks.append(loop.time()), check()))
        began_s, long = loop.time(), stage.open(20_000)
        stage.leases.lead()
        await asyncio.sleep(10.3)
        assert len(checks) <= 12
        short = stage.open(200)  # in the middle of a rest
        stage.leases.lead()
        await asyncio.sleep(0.2 + 3 * CHECK_S)
        assert stage.proposed == [ExpireLease(short)]
        await asyncio.sleep(began_s + 20 * (1 + CLOCK_RATE_SHARE) - loop.time())
        assert long in stage.machine.state.leases
        await asyncio.sleep(3 * CHECK_S)
        assert long not in stage.machine.state.leases

    run_in_manual_time(scene())
