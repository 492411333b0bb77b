"""A node numbers its sessions, opens a new one after an expiry, and detects a copied data directory."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from itertools import count
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Verdict
from peercron.core.commands import Command
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.feature_level import LEVEL
from peercron.core.model.members import MemberInfo
from peercron.errors import DataDirError, NoLeader, OutcomeUnknown
from peercron.node.data_dir.data_dir import SESSION_STEP, Identity
from peercron.node.membership import member_sessions
from peercron.node.membership.member_sessions import NodeSessions
from peercron.system.config.timeouts import PROFILES
from tests.node.fake_consensus import driver
from tests.polling import until, until_idle

pytestmark = pytest.mark.usefixtures("idle_time")

INFO = MemberInfo("a", "one", "a:1", "a:2", incarnation="born")


class Boot:
    """Member `a` after a start. Its cluster applies every command at once. Implements `SessionOwner`."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, session: int = 1, *, was_moved: bool = False) -> None:
        monkeypatch.setattr(member_sessions, "OPEN_TIMEOUT_S", 0)
        monkeypatch.setattr(member_sessions, "OPEN_PAUSE_S", 0)
        self.state, self.refused, self.numbers, self.disk_full = ClusterState(), list[str](), list[int](), False
        #: Each reading of the clock is a second later than the one before.
        self.readings = count(100)
        #: How many of the next proposals get no answer.
        self.unanswered = 0
        self.barriers = 0
        self.held: tuple[tuple[str, int], ...] = ()
        #: `for_good` of each call of `session_lost`.
        self.losses: list[bool] = []
        self.leases: list[tuple[float, float]] = []
        clock: Any = SimpleNamespace(monotonic=lambda: float(next(self.readings)), wall_ms=lambda: 0)
        data_dir: Any = SimpleNamespace(next_session=self.next_session)
        machine: Any = SimpleNamespace(state=self.state)
        self.proposals: Any = SimpleNamespace(submit=self.submit, submit_as_leader=self.submit, session_used=True)
        consensus: Any = driver("a")
        consensus.replica.kernel.leader = None
        consensus.read_barrier = self.read_barrier
        self.sessions = NodeSessions(
            self,
            identity=Identity("peercron-x", "a", "born", "a:1", ("a",), session),
            data_dir=data_dir,
            machine=machine,
            driver=consensus,
            proposals=self.proposals,
            timers=replace(PROFILES["lan"], renew_ms=0, heartbeat_ms=0),
            clock=clock,
            was_moved=was_moved,
            growth_max_ms=0,  # by this clock, each renewal is late
        )
        self.running = asyncio.get_running_loop().create_task(self.sessions.run())

    def describe(self) -> MemberInfo:
        return INFO

    def session_opening(self, session: int) -> None:
        self.numbers.append(session)

    def lease_extended(self, stop_at_s: float, kill_at_s: float) -> None:
        self.leases.append((stop_at_s, kill_at_s))

    def session_refused(self, code: str, detail: str) -> None:
        self.refused.append(code)

    def held_attempts(self) -> tuple[tuple[str, int], ...]:
        return self.held

    async def session_lost(self, *, for_good: bool) -> None:
        self.losses.append(for_good)

    async def read_barrier(self, _: float) -> None:
        self.barriers += 1

    def next_session(self, identity: Identity) -> Identity:
        if self.disk_full:
            raise DataDirError("no space")
        return replace(identity, session=identity.session + 1)

    async def submit(self, command: Command, _: float) -> Verdict:
        verdict = self.apply(command)
        if self.unanswered:
            self.unanswered -= 1
            raise OutcomeUnknown
        return verdict

    def apply(self, command: Command) -> Verdict:
        return apply(self.state, command, 0)

    async def wait_open(self, session: int) -> None:
        await until(lambda: self.sessions.is_open and self.sessions.identity.session == session)


async def test_a_lease_counts_from_the_first_try_to_open_its_session(monkeypatch: pytest.MonkeyPatch) -> None:
    """Any request of the node may have opened the session, so the lease counts from the first request. If the lease
    counted from the last request, the node could start an attempt after the leader had given the run to another node.
    """
    at = Boot(monkeypatch)
    at.unanswered = 3
    first_s = 102.0  # The first request is sent at the third reading of the clock.
    state, at.sessions._machine.state = at.state, ClusterState()  # This node has not applied OpenSession yet.
    await until(lambda: not at.unanswered and at.leases)
    at.sessions._machine.state = state
    timers = PROFILES["lan"]
    assert at.leases[0] == (first_s + timers.stop_ms / 1000, first_s + timers.kill_ms / 1000)
    at.running.cancel()


async def test_a_leader_keeps_its_record_of_the_renewals(monkeypatch: pytest.MonkeyPatch) -> None:
    """A leader calls `lead` in each turn. If `lead` cleared the record each time, no session would ever expire."""
    at = Boot(monkeypatch)
    at.sessions.lead()
    heard = at.sessions.leader_sessions
    at.sessions.lead()
    assert heard is not None
    assert at.sessions.leader_sessions is heard
    at.running.cancel()


async def test_an_expired_session_is_followed_by_the_next_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """The node must not wait before it opens the next session, because it gets no runs without one."""
    at = Boot(monkeypatch)
    monkeypatch.setattr(member_sessions, "OPEN_TIMEOUT_S", 3_600.0)
    await at.wait_open(1)
    at.apply(ExpireSession("a", 1))
    await at.wait_open(2)
    assert (at.numbers, at.refused) == ([2], [])
    at.running.cancel()


async def test_a_new_leader_gets_a_renewal_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    at = Boot(monkeypatch)
    at.sessions._timers = replace(PROFILES["lan"], renew_ms=10**6, stop_ms=10**7, kill_ms=2 * 10**7, lease_ms=10**8)
    at.sessions._confirmed = True
    renewals: list[str | None] = []
    kernel = at.sessions._driver.replica.kernel
    monkeypatch.setattr(at.sessions, "_renew", lambda: renewals.append(kernel.leader))
    await until(lambda: renewals)
    kernel.leader = "b"
    at.sessions.after_turn()
    await until(lambda: renewals[-1] == "b")
    at.running.cancel()


async def test_a_node_learns_that_the_cluster_has_refused_its_session(monkeypatch: pytest.MonkeyPatch) -> None:
    at = Boot(monkeypatch, session=2)
    at.apply(OpenSession(replace(INFO, incarnation="another"), 1))
    await until(lambda: at.refused)
    assert set(at.refused) == {"wiped"}
    at.running.cancel()


async def test_a_later_session_under_the_same_id_means_a_copied_data_directory(monkeypatch: pytest.MonkeyPatch) -> None:
    """If the node did not stop, two nodes would vote under the same id, and expire each other's session for ever."""
    at = Boot(monkeypatch)
    await at.wait_open(1)
    at.apply(OpenSession(INFO, 2))
    await until(lambda: at.refused)
    assert (set(at.refused), at.numbers) == ({"copied"}, [])
    at.running.cancel()


async def test_a_node_stops_before_it_opens_a_session_if_a_copy_has_one_open(monkeypatch: pytest.MonkeyPatch) -> None:
    """A copy of this data directory opened its session first. So this node stops, although its own number is larger."""
    at = Boot(monkeypatch, session=2 * SESSION_STEP + 9)
    at.proposals.session_used = False
    at.apply(OpenSession(INFO, 2 * SESSION_STEP + 5))
    await until(lambda: at.refused)
    assert (set(at.refused), at.numbers, at.state.members["a"].session) == ({"copied"}, [], 2 * SESSION_STEP + 5)
    at.running.cancel()


@pytest.mark.parametrize(
    ("used", "reported", "stops"),
    [(True, 8, False), (True, 9, False), (True, 10, True), (False, 8, True), (False, 9, False), (False, 10, True)],
)
async def test_of_two_copies_exactly_one_stops(
    monkeypatch: pytest.MonkeyPatch, used: bool, reported: int, stops: bool
) -> None:
    """A process that has not requested a session yet gives way to the copy. If both processes have requested one, the
    process with the smaller session number stops. Number 9 is this process's own session, not that of a copy.
    """
    at = Boot(monkeypatch, session=2 * SESSION_STEP + 9)
    await at.wait_open(2 * SESSION_STEP + 9)
    at.proposals.session_used = used
    at.sessions.session_reported(2 * SESSION_STEP + reported)
    await asyncio.gather(*at.sessions._tasks)
    assert at.refused == (["copied"] if stops else [])
    at.running.cancel()


async def test_a_session_of_an_earlier_start_stops_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    at = Boot(monkeypatch, session=2 * SESSION_STEP)
    at.apply(OpenSession(INFO, 2 * SESSION_STEP - 1))
    for used in (True, False):
        at.proposals.session_used = used
        at.sessions.session_reported(2 * SESSION_STEP - 1)
    assert not at.sessions._tasks
    await at.wait_open(2 * SESSION_STEP)
    assert (at.refused, at.numbers) == ([], [])
    at.running.cancel()


async def test_a_session_opens_again_when_the_disk_has_space(monkeypatch: pytest.MonkeyPatch) -> None:
    at = Boot(monkeypatch)
    await at.wait_open(1)
    at.disk_full = True
    at.apply(ExpireSession("a", 1))
    await until_idle()
    assert not at.running.done()
    assert not at.sessions.is_open
    at.disk_full = False
    await at.wait_open(2)
    at.running.cancel()


async def test_a_setting_that_the_first_session_could_not_include_is_reported_later(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The setting runs_max needs feature level 3. A new cluster has level 1 until a session is open."""
    at = Boot(monkeypatch)
    monkeypatch.setattr(at, "describe", lambda: replace(INFO, level=LEVEL, runs_max=7))
    await at.wait_open(1)
    assert at.state.level == LEVEL
    await until(lambda: at.state.members["a"].info.runs_max == 7)
    assert (at.state.members["a"].session, at.refused) == (1, [])
    at.running.cancel()


async def test_a_higher_level_gets_the_settings_before_the_next_renewal(monkeypatch: pytest.MonkeyPatch) -> None:
    """Until the cluster has `lost_after_max_ms`, a stall ends each new attempt of this node."""
    at = Boot(monkeypatch)
    at.running.cancel()
    monkeypatch.setattr(at, "describe", lambda: replace(INFO, level=LEVEL, lost_after_max_ms=60_000))
    at.sessions.after_turn()
    at.apply(OpenSession(replace(INFO, level=LEVEL), 1))
    at.sessions.after_turn()
    await until_idle()
    assert at.state.members["a"].info.lost_after_max_ms == 60_000


async def test_a_node_that_restarts_opens_its_session_with_all_settings(monkeypatch: pytest.MonkeyPatch) -> None:
    """The state of a node is empty directly after the start. An empty state has feature level 1, which lacks the
    setting runs_max. Without this setting, the node would get too many runs.
    """
    at = Boot(monkeypatch, session=2 * SESSION_STEP)
    monkeypatch.setattr(at, "describe", lambda: replace(INFO, level=LEVEL, runs_max=7))
    at.apply(OpenSession(replace(INFO, level=LEVEL), 1))
    current, at.sessions._machine.state = at.state, ClusterState()

    async def catch_up(_: float) -> None:
        at.sessions._machine.state = current

    monkeypatch.setattr(at.sessions._driver, "read_barrier", catch_up)
    opened: list[MemberInfo] = []
    submit = at.proposals.submit

    async def note(command: Command, timeout_s: float) -> Verdict:
        assert isinstance(command, OpenSession)
        opened.append(command.info)
        at.sessions._machine.state = current
        return await submit(command, timeout_s)

    at.proposals.submit = note
    await at.wait_open(2 * SESSION_STEP)
    assert [info.runs_max for info in opened] == [7]
    at.running.cancel()


async def test_a_copy_gets_no_session_while_attempts_of_the_last_one_may_be_alive(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """This node runs from a copy of its data directory. Its attempts may still be alive on the machine that has the
    original. A new session would start their runs again.
    """
    at = Boot(monkeypatch, session=2 * SESSION_STEP, was_moved=True)
    for info in (INFO, MemberInfo("b", "two", "b:1", "b:2")):
        at.apply(OpenSession(info, 1))
    await until(lambda: at.barriers > 3)
    assert (at.state.members["a"].session, at.refused) == (1, [])
    at.apply(ExpireSession("a", 1))
    await at.wait_open(2 * SESSION_STEP)
    at.running.cancel()


async def test_a_copy_of_a_node_without_a_session_waits_for_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    at = Boot(monkeypatch, session=2 * SESSION_STEP, was_moved=True)
    for name in ("b", "c"):
        at.apply(OpenSession(MemberInfo(name, name, f"{name}:1", f"{name}:2"), 1))
    await at.wait_open(2 * SESSION_STEP)
    at.running.cancel()


async def test_a_leader_whose_machine_has_restarted_waits_for_the_lease_of_its_last_session(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A leader without an open session cannot expire any session, not even its own last one. So it waits until the
    lease of its last session is over, and then opens a new session.
    """
    at = Boot(monkeypatch, session=2 * SESSION_STEP, was_moved=True)
    for info in (INFO, MemberInfo("b", "two", "b:1", "b:2")):
        at.apply(OpenSession(info, 1))
    at.sessions.lead()
    await until(lambda: at.barriers > 3)
    assert at.state.members["a"].session == 1
    leases = at.sessions.leader_sessions
    assert leases is not None
    leases.expired([("a", 1)], 0.0, 1e9)
    leases.expired([("a", 1)], 1e9, 1e9)
    await at.wait_open(2 * SESSION_STEP)
    at.running.cancel()


async def test_a_node_that_stays_beside_a_copy_takes_a_number_that_its_peers_accept(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The copy has the smaller session number, so it will stop. The peers refuse this node's old number, too."""
    at = Boot(monkeypatch, session=2 * SESSION_STEP + 9)
    for info, session in ((INFO, 2 * SESSION_STEP + 5), (MemberInfo("b", "two", "b:1", "b:2"), 1)):
        at.apply(OpenSession(info, session))
    at.sessions.session_reported(2 * SESSION_STEP + 5)
    await until(lambda: at.barriers > 3)
    assert (at.numbers, at.refused) == ([2 * SESSION_STEP + 10], [])
    assert at.state.members["a"].session == 2 * SESSION_STEP + 5, "the copy may still have runs"
    at.apply(ExpireSession("a", 2 * SESSION_STEP + 5))
    await at.wait_open(2 * SESSION_STEP + 10)
    at.running.cancel()


async def test_a_copy_without_a_leader_does_not_replace_its_last_session(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without a leader, the node does not know whether the cluster has ended the last session."""
    at = Boot(monkeypatch, session=2 * SESSION_STEP, was_moved=True)
    at.apply(OpenSession(INFO, 1))

    async def read_barrier(_: float) -> None:
        at.barriers += 1
        if at.barriers > 1:
            raise NoLeader

    monkeypatch.setattr(at.sessions._driver, "read_barrier", read_barrier)
    await until(lambda: at.barriers > 4)
    assert at.state.members["a"].session == 1
    at.running.cancel()


async def test_a_node_that_has_ended_its_session_opens_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    at = Boot(monkeypatch)
    await at.wait_open(1)
    await at.sessions.leave()
    await until_idle()
    assert (at.sessions.is_open, at.numbers, at.refused) == (False, [], [])
    at.running.cancel()


async def test_a_node_without_a_session_ends_none(monkeypatch: pytest.MonkeyPatch) -> None:
    """The node has no session to end, and without a leader it would wait in vain for an answer."""
    at = Boot(monkeypatch)
    sent: list[Command] = []

    async def submit(command: Command, _: float) -> Verdict:
        sent.append(command)
        raise NoLeader

    at.proposals.submit = submit
    await at.sessions.leave()
    assert sent == []
    at.running.cancel()


async def no_leader(*_: object) -> None:
    raise NoLeader


async def no_answer(*_: object) -> None:
    raise OutcomeUnknown


@pytest.mark.parametrize("problem", ["no leader", "no answer", "refused", "disk full", "last session open"])
async def test_a_node_pauses_before_it_tries_again_to_open_a_session(
    monkeypatch: pytest.MonkeyPatch, problem: str
) -> None:
    at = Boot(monkeypatch, session=2 * SESSION_STEP, was_moved=problem == "last session open")
    monkeypatch.setattr(member_sessions, "OPEN_TIMEOUT_S", 3_600.0)
    if problem not in {"refused", "disk full"}:  # in these two cases, the node pauses for OPEN_TIMEOUT_S instead
        monkeypatch.setattr(member_sessions, "OPEN_PAUSE_S", 3_600.0)
    tries: list[object] = []

    def count(method: Callable[..., Awaitable[Any]]) -> Callable[..., Awaitable[Any]]:
        async def counted(*given: Any, **named: Any) -> Any:
            tries.append(given)
            await asyncio.sleep(0)
            return await method(*given, **named)

        return counted

    if problem == "no leader":
        monkeypatch.setattr(at.sessions._driver, "read_barrier", count(no_leader))
    elif problem == "no answer":
        at.proposals.submit = count(no_answer)
    elif problem == "refused":
        at.apply(OpenSession(replace(INFO, incarnation="another"), 1))
        at.proposals.submit = count(at.submit)
    elif problem == "disk full":
        at.disk_full = True
        at.apply(OpenSession(INFO, 2 * SESSION_STEP))
        at.apply(ExpireSession("a", 2 * SESSION_STEP))
        monkeypatch.setattr(at, "session_lost", count(at.session_lost))
    else:
        for info in (INFO, MemberInfo("b", "two", "b:1", "b:2")):
            at.apply(OpenSession(info, 1))
        at.sessions._has_caught_up = True
        monkeypatch.setattr(at.sessions._driver, "read_barrier", count(at.read_barrier))
    await until_idle()
    assert len(tries) == 1
    assert not at.sessions.is_open
    at.running.cancel()


async def test_changed_settings_are_reported_once(monkeypatch: pytest.MonkeyPatch) -> None:
    at = Boot(monkeypatch)
    monkeypatch.setattr(at, "describe", lambda: replace(INFO, level=LEVEL, runs_max=7))
    sent: list[Command] = []
    submit, answered = at.proposals.submit, asyncio.Event()

    async def answer_later(command: Command, timeout_s: float) -> Verdict:
        sent.append(command)
        if len(sent) > 1:
            await answered.wait()
        return await submit(command, timeout_s)

    at.proposals.submit = answer_later
    await until(lambda: len(sent) > 1)
    await until_idle()
    answered.set()
    await until(lambda: at.state.members["a"].info.runs_max == 7)
    await until_idle()
    assert len(sent) == 2, "one command opens the session, and one reports the settings"
    at.running.cancel()


async def test_a_new_session_lists_what_the_node_holds_from_level_4_on(monkeypatch: pytest.MonkeyPatch) -> None:
    at = Boot(monkeypatch)
    at.held, listed = (("1/1", 7),), []
    monkeypatch.setattr(at, "describe", lambda: replace(INFO, level=LEVEL, place="here"))

    async def submit(command: OpenSession, timeout_s: float) -> Verdict:
        listed.append((command.session, command.adopt, command.info.place))
        return await at.submit(command, timeout_s)

    at.proposals.submit = submit
    await until(lambda: len(listed) == 2)
    at.apply(ExpireSession("a", 1))
    await at.wait_open(2)
    assert listed == [(1, (), ""), (1, (), "here"), (2, at.held, "here")]
    assert at.losses == [False], "only the attempts without a lost_after were ended"
    at.running.cancel()
