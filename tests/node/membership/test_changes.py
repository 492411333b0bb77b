"""The leader admits, changes and removes members."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from peercron.clock import SystemClock
from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.members import OpenSession
from peercron.core.limits import ADDRESS_LENGTH_MAX
from peercron.core.model.members import Invitation, MemberInfo, Role, Seat
from peercron.errors import NoLeader, Refused
from peercron.node.leader.leader_requests import LeaderRequests
from peercron.node.membership import changes
from peercron.node.membership.changes import MembershipChanges
from tests.node.fake_consensus import Driver, driver
from tests.polling import until, until_idle

#: Written out instead of imported, so that these tests fail if the code changes a value.
LEARNER_LEVEL = 3


@pytest.fixture(autouse=True)
def _no_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(changes, "CHECK_S", 0.0)


def changes_of(at: Driver, state: ClusterState | None = None, resigned: list[bool] | None = None) -> MembershipChanges:
    state, resigned = state or ClusterState(), resigned if resigned is not None else []
    consensus: Any = at
    requests = LeaderRequests(consensus, SystemClock())
    return MembershipChanges(consensus, lambda: state, lambda: resigned.append(True), requests, own_name=lambda: "A")


async def refusal(work: Any) -> str:
    with pytest.raises(Refused) as caught:
        await work
    return str(caught.value)


def newcomer(name: str = "", address: str = "n:7400", role: str = "") -> tuple[str, str, str, str]:
    return ("cafe", name, address, role)


async def test_a_new_member_gets_a_seat_without_a_vote() -> None:
    at = driver("a", "b")
    answer = await changes_of(at).admit("b", newcomer())
    assert at.replica.changes == [
        (*at.replica.changes[0][:2], Seat("cafe", "n", "n:7400", Role.LEARNER, Role.VOTER)),
    ]
    assert answer == {"name": "n", "members": ["a:7400", "b:7400"]}


async def test_the_leader_carries_out_the_requests_of_other_nodes() -> None:
    at = driver("a", "b", "c", "d")
    consensus: Any = at
    requests = LeaderRequests(consensus, SystemClock())
    MembershipChanges(consensus, ClusterState, lambda: None, requests, own_name=lambda: "A")
    await requests.ask("remove", "d", 5.0)
    await requests.ask("admit", newcomer(), 5.0)
    await requests.ask("reseat", ("", "a2:7400", ""), 5.0)
    assert [seat.address for seat in at.replica.configuration.seats] == ["a2:7400", "b:7400", "c:7400", "n:7400"]


async def test_a_second_node_on_a_host_is_named_with_its_port() -> None:
    at = driver("a", "b")
    answer = await changes_of(at).admit("b", newcomer(address="b:7401"))
    assert answer["name"] == "b-7401"


async def test_a_repeated_request_changes_the_members_once() -> None:
    at = driver("a", "b")
    one = changes_of(at)
    answers = await asyncio.gather(*[one.admit("b", newcomer()) for _ in range(3)])
    assert answers[0] == answers[1] == answers[2]
    assert len(at.replica.changes) == 1


async def test_the_answer_waits_for_the_commit() -> None:
    at = driver("a", "b")
    at.replica.commits = False
    one = changes_of(at)
    asking = asyncio.ensure_future(one.admit("b", newcomer()))
    await until(lambda: at.replica.changes)
    for _ in range(20):
        await asyncio.sleep(0)
        one.reconfigured()
    assert not asking.done()
    at.replica.committed_configuration = at.replica.configuration
    one.reconfigured()
    assert (await asking)["name"] == "n"


@pytest.mark.parametrize("halted", [False, True])
async def test_a_leader_that_loses_leadership_or_stops_admits_nobody(*, halted: bool) -> None:
    at = driver("a", "b")
    at.replica.commits = False
    asking = asyncio.ensure_future(changes_of(at).admit("b", newcomer()))
    await until(lambda: at.replica.changes)
    at.replica.kernel.noop_applied = halted
    at.halt_reason = "the disk is broken" if halted else None
    with pytest.raises(NoLeader):
        await asking


async def test_a_delayed_change_is_tried_again() -> None:
    at = driver("a", "b")
    at.replica.holds = "leadership is being handed over"
    asking = asyncio.ensure_future(changes_of(at).admit("b", newcomer()))
    await until_idle()
    assert not asking.done()
    at.replica.holds = None
    await asking


@pytest.mark.parametrize(
    ("asked", "name", "role"),
    [
        (newcomer(), "wanted", Role.WITNESS),
        (newcomer("wanted"), "wanted", Role.WITNESS),
        (newcomer(role="witness"), "wanted", Role.WITNESS),
    ],
)
async def test_an_invitation_sets_the_name_and_role(asked: tuple[str, ...], name: str, role: Role) -> None:
    at, state = driver("a", "b"), ClusterState()
    state.invitations["n:7400"] = Invitation("n:7400", Role.WITNESS, "wanted", 0)
    await changes_of(at, state).admit("b", asked)
    seat = at.replica.configuration.seat("cafe")
    assert seat is not None
    assert (seat.name, seat.becomes) == (name, role)


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        (newcomer(address="b:7400"), "is the address of member b"),
        (newcomer("b"), "the name b is taken by b:7400"),
        (newcomer("expected"), "the name expected is taken by other:1"),
        (newcomer("other", "invited:1"), "was invited under the name wanted, not other"),
        (newcomer(address="invited:1", role="voter"), "was invited as witness, not as voter"),
        (newcomer(address="nowhere"), "is not HOST:PORT"),
        (newcomer(address="0.0.0.0:7400"), "cannot be dialled"),
        (newcomer(address=" B:07400"), "is the address of member b"),
        (newcomer(role="boss"), "must be one of voter, witness, learner"),
        (newcomer("a b"), "is not a valid node name"),
        (("", "", "n:7400", ""), "must have 1 to"),
        (("x" * (ADDRESS_LENGTH_MAX + 1), "", "n:7400", ""), f"must have 1 to {ADDRESS_LENGTH_MAX} characters"),
        (("gone", "", "n:7400", ""), "was removed from this cluster"),
    ],
)
async def test_a_refused_node_gets_the_reason(body: tuple[str, ...], expected: str) -> None:
    at, state = driver("a", "b"), ClusterState()
    state.removed["gone"] = 7
    state.invitations["invited:1"] = Invitation("invited:1", Role.WITNESS, "wanted", 0)
    state.invitations["other:1"] = Invitation("other:1", Role.VOTER, "expected", 0)
    assert expected in await refusal(changes_of(at, state).admit("b", body))
    assert at.replica.changes == []


async def test_a_member_id_can_have_the_maximum_length() -> None:
    at, longest = driver("a", "b"), "x" * ADDRESS_LENGTH_MAX
    await changes_of(at).admit("b", (longest, "", "n:7400", ""))
    assert at.replica.configuration.seat(longest) is not None


async def test_messages_use_the_current_name_of_a_founder() -> None:
    at, state = driver("a", "b"), ClusterState()
    apply(state, OpenSession(MemberInfo("b", "two", "b:7400", "", incarnation="x"), 1), 0)
    said = await refusal(changes_of(at, state).admit("b", newcomer(address="b:7400")))
    assert "is the address of member two; if that node is gone for good, first run `peercron member remove two`" in said


async def test_a_default_name_avoids_taken_names() -> None:
    at = driver("a", "b")
    one = changes_of(at)
    await one.reseat("b", ("two", "b:7400", ""))
    # The name "b" is free now, but it would be misleading, because there is another node on host b.
    await one.admit("b", newcomer(address="b:7500"))
    assert at.replica.configuration.seats[-1].name == "b-7500"
    await one.admit("b", ("beef", "", "[::1]:7400", ""))
    assert at.replica.configuration.seats[-1].name == "1"


async def test_a_member_changes_its_own_seat() -> None:
    at = driver("a", "b", c=Role.LEARNER)
    one = changes_of(at, ClusterState(level=LEARNER_LEVEL))
    await one.reseat("b", ("beta", "b2:7400", "witness"))
    assert at.replica.configuration.seat("b") == Seat("b", "beta", "b2:7400", Role.WITNESS)
    await one.reseat("b", ("", "b2:7400", ""))
    assert len(at.replica.changes) == 1
    await one.reseat("c", ("", "c:7400", "witness"))
    assert at.replica.configuration.seat("c") == Seat("c", "c", "c:7400", Role.LEARNER, Role.WITNESS)
    assert "not a member" in await refusal(one.reseat("z", ("", "z:1", "")))
    assert "two members would have the name a" in await refusal(one.reseat("b", ("a", "b:1", "")))
    assert "is not a valid node name" in await refusal(one.reseat("b", ("-", "b:1", "")))
    assert "must be one of" in await refusal(one.reseat("b", ("", "b:1", "boss")))
    assert "cannot become a learner" in await refusal(one.reseat("b", ("", "b:1", "learner")))


async def test_a_learner_can_ask_for_its_vote_later() -> None:
    at, state = driver("a", "b"), ClusterState(level=LEARNER_LEVEL)
    one = changes_of(at, state)
    await one.admit("b", newcomer("n", role="learner"))
    assert at.replica.configuration.seats[-1] == Seat("cafe", "n", "n:7400", Role.LEARNER, Role.LEARNER)
    await one.reseat("cafe", ("", "n:7400", "voter"))
    assert at.replica.configuration.seats[-1].becomes is Role.VOTER


async def test_removing_a_member_twice_changes_the_members_once() -> None:
    at = driver("a", "b", "c")
    one = changes_of(at)
    for _ in range(2):
        await one.remove("b", "c")
    assert [seat.id for seat in at.replica.configuration.seats] == ["a", "b"]
    assert len(at.replica.changes) == 1


async def test_a_leader_hands_leadership_over_before_its_removal() -> None:
    at, resigned = driver("a", "b", "c"), list[bool]()
    with pytest.raises(NoLeader, match="hands leadership over first"):
        await changes_of(at, resigned=resigned).remove("b", "a")
    assert resigned == [True]
    assert at.replica.changes == []


@pytest.mark.parametrize(
    ("at", "goes", "said"),
    [
        (driver("a"), "a", "no voter left"),
        (driver("a", w=Role.WITNESS), "a", "no voter left"),
        (driver("a", "b", "c", there="ab"), "b", "bring back or remove c first"),
        (driver("a", "b", "c", "d", "e", there="abc"), "b", "bring back or remove d first"),
        (driver("a", "b", w=Role.WITNESS, there="aw"), "w", "bring back or remove b first"),
    ],
)
async def test_a_removal_that_would_break_the_quorum_is_refused(at: Driver, goes: str, said: str) -> None:
    assert said in await refusal(changes_of(at).remove("a", goes))
    assert at.replica.changes == []


@pytest.mark.parametrize(
    ("at", "goes"),
    [
        (driver("a", "b", "c", there="ab"), "c"),
        (driver("a", "b", "c", "d", there="abc"), "c"),
        (driver("a", l=Role.LEARNER, there="a"), "l"),
        (driver("a", "b", w=Role.WITNESS, there="ab"), "w"),
    ],
)
async def test_a_removal_that_keeps_the_quorum_is_carried_out(at: Driver, goes: str) -> None:
    await changes_of(at).remove("a", goes)
    assert at.replica.configuration.seat(goes) is None
