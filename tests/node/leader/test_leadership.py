"""A node has the duties of a leader only while it leads. It can hand leadership over only to a voter."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.clock import ManualClock
from peercron.core.model.members import Role
from peercron.errors import NoLeader, PeercronError, Refused
from peercron.node.leader.leadership import Leadership
from peercron.system.config.timeouts import PROFILES
from tests.manual_time_loop import run_in_manual_time
from tests.node.fake_consensus import Driver, driver

#: Written out instead of imported, so that these tests fail if the code changes a value.
HANDOVER_S = 1.0
WARN_AFTER_S = 3.0
WARN_EVERY_S = 30.0

#: How long requests wait for the next leader at most.
ELECTION_S = 2 * PROFILES["lan"].election_max_ms / 1_000


class Duty:
    """A duty of the leader, such as planning. `begun`: how often the node has begun it."""

    #: As in `NodeSessions`: the cluster has not refused this node's session.
    refusal = ""

    def __init__(self) -> None:
        self.active, self.begun = False, 0

    def lead(self) -> None:
        self.begun += not self.active
        self.active = True

    def stop(self) -> None:
        self.active = False

    stop_leading = stop


class Stage:
    """The leadership of member `a`, whose name is A. `sent`: how often the member sent the cluster status."""

    def __init__(self, at: Driver) -> None:
        self.at, self.clock, self.sent = at, ManualClock(monotonic=100.0), 0
        #: The names of the elected leaders.
        self.elected: list[str] = []
        #: The members that have not told their names.
        self.nameless: set[str] = set()
        #: When pending proposals were sent again.
        self.resent_s: list[float] = []
        self.all_duties = {name: Duty() for name in ("planner", "sessions", "leases")}
        self.reached = dict.fromkeys(at.connected, True)
        status: Any = SimpleNamespace(
            send=self._send,
            name_of=lambda member: member and member.upper(),
            knows_name=lambda member: member not in self.nameless,
            reached=self.reached.copy,
            obstacles=dict,
            seats=at.replica.configuration.seats,
            missing_voters=lambda: "b is missing",
        )
        proposer: Any = SimpleNamespace(resend=self.resent_s.append)
        driven: Any = at
        duties: Any = self.all_duties
        self.leadership = Leadership(
            driver=driven,
            clock=self.clock,
            timers=PROFILES["lan"],
            proposer=proposer,
            **duties,
            status=status,
            changed=lambda: None,
            elected=self.elected.append,
        )

    def _send(self) -> None:
        self.sent += 1

    @property
    def duties(self) -> set[str]:
        return {name for name, duty in self.all_duties.items() if duty.active}

    def elect(self, leader: str | None) -> None:
        kernel = self.at.replica.kernel
        kernel.leader, kernel.is_leader, kernel.noop_applied = leader, leader == "a", leader == "a"
        self.leadership.after_turn()


def measured(
    request: Callable[[], Coroutine[Any, Any, None]], *later: tuple[float, Callable[[], object]]
) -> tuple[float, PeercronError | None]:
    """Return how many seconds a request takes, and its error. `later`: (seconds, function to call then)."""

    async def work() -> tuple[float, PeercronError | None]:
        loop, error = asyncio.get_running_loop(), None
        for after_s, call in later:
            loop.call_later(after_s, call)
        try:
            await request()
        except PeercronError as caught:
            error = caught
        return loop.time(), error

    return run_in_manual_time(work())


def test_a_member_that_connects_gets_the_status_at_once() -> None:
    """Until a new member gets the cluster status, it shows all members but itself and the leader as missing."""
    at = driver("a", "b", "c", there="ab")
    stage = Stage(at)
    stage.leadership.after_turn()
    stage.leadership.after_turn()
    assert stage.sent == 1
    stage.reached["c"] = False
    stage.leadership.after_turn()
    stage.leadership.after_turn()
    assert stage.sent == 2
    del stage.reached["b"]
    stage.leadership.after_turn()
    assert stage.sent == 3


def test_the_first_answer_to_a_new_leader_updates_the_status_at_once() -> None:
    """Member c has answered. Without a new status, the followers would still show it as unhealthy."""
    stage = Stage(driver("a", "b", "c"))
    stage.reached["c"] = False
    stage.leadership.after_turn()
    stage.reached["c"] = True
    stage.leadership.after_turn()
    assert stage.sent == 2


def test_a_node_has_duties_only_while_it_leads() -> None:
    stage = Stage(driver("a", "b"))
    kernel, clocks = stage.at.replica.kernel, stage.at.replica.clocks
    kernel.noop_applied = False
    stage.leadership.after_turn()
    assert stage.duties == set(), "the node has not committed an entry in its term yet"
    kernel.noop_applied = True
    stage.leadership.after_turn()
    assert stage.duties == {"planner", "sessions", "leases"}
    clocks.suspect = True
    stage.leadership.after_turn()
    assert stage.duties == {"sessions", "leases"}, "a leader whose clock is wrong plans nothing"
    clocks.suspect = False
    stage.leadership.after_turn()
    assert stage.duties == {"planner", "sessions", "leases"}
    stage.elect("b")
    assert stage.duties == set()
    stage.elect("a")
    stage.leadership.stop_duties()
    assert stage.duties == set()


def test_a_leader_begins_its_duties_again_in_each_term() -> None:
    """Another node may have led in between, so the time of each session and of each lease begins again."""
    stage = Stage(driver("a", "b"))
    for term in (1, 2):
        stage.at.replica.kernel.term = term
        for _ in range(3):
            stage.leadership.after_turn()
        assert {duty.begun for duty in stage.all_duties.values()} == {term}
        assert stage.sent == term, "the followers get the status of the new leader at once"


def test_a_new_leader_gets_the_pending_proposals_at_once() -> None:
    stage = Stage(driver("a", "b"))
    leadership, kernel = stage.leadership, stage.at.replica.kernel
    kernel.noop_applied = False
    for leader in (None, "b", "b", "a"):
        stage.clock.advance(1.0)
        kernel.leader = leader
        leadership.before_turn()
    assert (leadership.leader, leadership.changes, stage.elected) == ("a", 2, ["B", "A"])
    assert stage.resent_s == [102.0, 104.0]
    assert stage.at.kicks == 2, "the proposals do not wait for the next turn"
    kernel.leader = None
    leadership.before_turn()
    assert leadership.leader == "a"
    for _ in range(2):
        leadership.after_turn()
    assert (leadership.leader, leadership.changes, stage.elected) == (None, 3, ["B", "A"])
    assert (len(stage.resent_s), stage.at.kicks) == (2, 2)


def test_a_leader_whose_clock_is_wrong_hands_leadership_over(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO", "peercron.node.leader.leadership")
    stage = Stage(driver("a", "b"))
    replica = stage.at.replica
    for suspect, leads in ((False, True), (True, True), (True, True), (True, False), (False, True), (False, True)):
        replica.clocks.suspect, replica.kernel.is_leader = suspect, leads
        stage.leadership.check_clock()
        assert len(replica.transfers) == stage.at.kicks == (suspect and leads), (suspect, leads)
        replica.transfers, stage.at.kicks = [], 0
    assert [(record.levelname, record.message, record.off_ms) for record in caplog.records] == [  # type: ignore[attr-defined]
        ("ERROR", "clock_wrong", 7_000),
        ("INFO", "clock_right", 7_000),
    ]


def test_a_node_without_a_leader_warns_after_a_while_and_then_from_time_to_time(
    caplog: pytest.LogCaptureFixture,
) -> None:
    stage = Stage(driver("a", "b"))
    for leader, seconds, warns in (
        (None, WARN_AFTER_S, False),
        (None, 0.1, True),
        (None, WARN_EVERY_S, False),
        (None, 0.1, True),
        ("b", 2 * WARN_EVERY_S, False),
        (None, WARN_AFTER_S, False),
        (None, 0.1, True),
    ):
        stage.elect(leader)
        stage.clock.advance(seconds)
        caplog.clear()
        stage.leadership.warn_without_leader()
        reasons = [record.reason for record in caplog.records if record.message == "no_leader"]  # type: ignore[attr-defined]
        assert reasons == ["b is missing"] * warns, (leader, seconds)


@pytest.mark.parametrize(("timeout_s", "waits_s"), [(0.1, 0.1), (60.0, ELECTION_S)])
def test_a_request_waits_for_a_leader_as_long_as_an_election_takes(timeout_s: float, waits_s: float) -> None:
    stage = Stage(driver("a", "b"))
    took_s, error = measured(lambda: stage.leadership.wait_for_leader(timeout_s))
    assert took_s == pytest.approx(waits_s)
    assert isinstance(error, NoLeader)
    assert str(error) == "this node knows no leader: b is missing"


def test_a_request_continues_as_soon_as_there_is_a_leader() -> None:
    stage = Stage(driver("a", "b"))

    def wait() -> Coroutine[Any, Any, None]:
        return stage.leadership.wait_for_leader(60.0)

    assert measured(wait, (0.125, lambda: stage.elect("b"))) == (0.125, None)
    assert measured(wait) == (0.0, None)


def test_a_request_to_a_node_that_leaves_the_cluster_ends_at_once() -> None:
    stage = Stage(driver("a", "b"))
    for later in ([(0.125, stage.leadership.stop)], []):
        took_s, error = measured(lambda: stage.leadership.wait_for_leader(60.0), *later)
        assert took_s == (0.125 if later else 0.0)
        assert isinstance(error, NoLeader)


@pytest.mark.parametrize("takes_s", [0.125, HANDOVER_S])
def test_a_leader_that_stops_waits_a_little_for_the_next_one(takes_s: float) -> None:
    stage = Stage(driver("a", "b"))
    stage.elect("a")
    later = [(takes_s, lambda: stage.elect("b"))] if takes_s < HANDOVER_S else []
    assert measured(stage.leadership.hand_over, *later) == (takes_s, None)
    assert stage.at.replica.transfers == [(None, 100.0 + HANDOVER_S)]


def test_a_leader_without_connected_members_stops_at_once() -> None:
    """The leader cannot hand leadership over to anybody, so it does not wait."""
    stage = Stage(driver("a", "b", there="a"))
    stage.elect("a")
    assert measured(stage.leadership.hand_over) == (0.0, None)


@pytest.mark.parametrize(("name", "said"), [("W", "only voters can lead"), ("Z", "the members are A, B, W")])
async def test_only_a_voter_can_be_asked_to_lead(name: str, said: str) -> None:
    with pytest.raises(Refused, match=said):
        await Stage(driver("a", "b", w=Role.WITNESS)).leadership.transfer(name)


@pytest.mark.parametrize("leader", ["a", "c"])
@pytest.mark.parametrize(
    ("name", "elected", "refusal"),
    [
        ("B", "b", ""),
        ("B", "d", "not transferred to B"),
        ("B", None, "not transferred to B"),
        (None, "d", ""),
        (None, None, "not transferred to another member"),
    ],
)
def test_a_transfer_succeeds_when_the_named_member_leads(
    leader: str, name: str | None, elected: str | None, refusal: str
) -> None:
    stage = Stage(driver("a", "b", "c", "d"))
    stage.elect(leader)
    stage.at.kicks = 0
    took_s, error = measured(lambda: stage.leadership.transfer(name), (0.125, lambda: stage.elect(elected)))
    assert took_s == (2 * HANDOVER_S if refusal else 0.125)
    assert refusal in str(error) if refusal else error is None
    to, replica = name and name.lower(), stage.at.replica
    if leader == "a":
        assert (replica.transfers, replica.mails) == ([(to, 100.0 + HANDOVER_S)], [])
    else:
        assert (replica.transfers, replica.mails) == ([], [(leader, "transfer", to)]), "only the leader can do it"
    assert stage.at.kicks == 1 + (elected is not None)


def test_without_a_leader_and_to_the_leader_nothing_is_transferred() -> None:
    stage = Stage(driver("a", "b"))
    stage.elect("b")
    assert measured(lambda: stage.leadership.transfer("B")) == (0.0, None)
    stage.elect(None)
    took_s, error = measured(lambda: stage.leadership.transfer("B"))
    assert (took_s, type(error)) == (0.0, NoLeader)
    assert (stage.at.replica.transfers, stage.at.replica.mails) == ([], [])


def test_a_leader_that_does_not_tell_its_name_is_announced_after_two_seconds_or_before_the_next_one() -> None:
    stage = Stage(driver("a", "b", "c"))
    stage.nameless = {"b", "c"}
    stage.elect("b")
    assert (stage.elected, stage.resent_s) == ([], [100.0]), "only the announcement waits"
    stage.elect("c")
    assert stage.elected == ["B"]
    stage.clock.advance(2)
    stage.leadership.after_turn()
    assert stage.elected == ["B", "C"]
