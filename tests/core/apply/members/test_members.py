"""Members can be invited before they join, and drained before they leave."""

from __future__ import annotations

import pytest

from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.members import DrainMember, Invite, OpenSession, Uninvite
from peercron.core.limits import MEMBERS_MAX
from peercron.core.model.event_log import EventLog
from peercron.core.model.members import Configuration, Invitation, Role, Seat
from peercron.core.placement import eligible
from tests.core.builders import NOW, SECOND, cluster, complaint, definition, done, fired, info, only_run, put, refused


def seated(*names: str) -> ClusterState:
    """Return a cluster whose Raft configuration has a seat for each of these members."""
    state = cluster(*names)
    configure(state, Configuration(tuple(Seat(f"id-{name}", name, f"{name}:7400") for name in names)))
    return state


def test_an_invitation_ends_when_a_member_joins_from_its_address() -> None:
    state = seated("a")
    done(state, Invite("b:7400", Role.WITNESS, "b"))
    assert state.invitations == {"b:7400": Invitation("b:7400", Role.WITNESS, "b", NOW)}
    configure(state, Configuration((*state.seats.values(), Seat("x", "b", "b:7400", Role.LEARNER, Role.WITNESS))))
    assert not state.invitations


def test_the_last_invitation_to_an_address_counts() -> None:
    state = seated("a")
    done(state, Invite("b:7400"))
    done(state, Invite("b:7400"), NOW + SECOND)
    assert state.invitations["b:7400"].invited_ms == NOW
    done(state, Invite("b:7400", Role.WITNESS), NOW + SECOND)
    assert state.invitations["b:7400"] == Invitation("b:7400", Role.WITNESS, "", NOW + SECOND)


def test_an_invitation_can_be_withdrawn_once() -> None:
    state = seated("a")
    done(state, Invite("b:7400"))
    done(state, Uninvite("b:7400"))
    assert refused(state, Uninvite("b:7400")) is Refusal.NOT_FOUND


@pytest.mark.parametrize("command", [Invite("a:7400"), Invite("c:7400", name="a"), Invite("c:7400", name="b")], ids=str)
def test_names_and_addresses_are_unique(command: Invite) -> None:
    state = seated("a")
    done(state, Invite("b:7400", name="b"))
    assert refused(state, command) is Refusal.CONFLICT
    assert list(state.invitations) == ["b:7400"]


@pytest.mark.parametrize(
    ("command", "field"),
    [(Invite(""), "address"), (Invite("c:1", Role.LEARNER), "role"), (Invite("c:1", name="a b"), "name")],
)
def test_an_invalid_invitation_is_refused(command: Invite, field: str) -> None:
    assert complaint(seated("a"), command) == field


def test_invitations_count_towards_the_limit_of_members() -> None:
    state = seated("a")
    for n in range(1, MEMBERS_MAX):
        done(state, Invite(f"n{n}:1"))
    assert refused(state, Invite("late:1")) is Refusal.LIMIT
    done(state, Invite("n1:1", Role.WITNESS))


def test_a_drained_member_gets_no_new_runs_and_keeps_its_live_ones() -> None:
    state = seated("a")
    put(state)
    fired(state, NOW + SECOND)
    run = only_run(state)
    done(state, DrainMember("id-a"))
    assert only_run(state) == run
    assert eligible(state, definition()) == []
    before = state.roster_revision
    done(state, DrainMember("id-a", drained=False))
    assert [member.info.name for member in eligible(state, definition())] == ["a"]
    assert state.roster_revision > before, "a new revision makes the planner examine the waiting runs again"


def test_a_member_stays_drained_in_later_sessions_until_it_is_removed() -> None:
    state = seated("a", "b")
    done(state, DrainMember("id-b"))
    done(state, OpenSession(info("b"), 2))
    assert [member.info.name for member in eligible(state, definition())] == ["a"]
    before = state.drained["id-b"]
    done(state, DrainMember("id-b"))
    assert state.drained["id-b"] == before
    configure(state, Configuration((Seat("id-a", "a", "a:7400"),)))
    assert not state.drained


def test_only_a_member_can_be_drained() -> None:
    assert refused(seated("a"), DrainMember("id-z")) is Refusal.NOT_FOUND


def test_draining_a_member_that_has_never_been_online_can_be_undone() -> None:
    state = cluster("a")
    configure(state, Configuration(tuple(Seat(f"id-{name}", name, f"{name}:7400") for name in "ab")))
    state.event_log = EventLog(state.index)
    for drained in (True, False):
        done(state, DrainMember("id-b", drained=drained))
    assert "id-b" not in state.wellness
    assert [(event.what, event.name) for event in state.event_log.last(9)] == [("drained", "b"), ("undrained", "b")]


@pytest.mark.parametrize(("name", "shown"), [("b", "b"), ("", "b:7400")])
def test_an_invitation_is_an_event_with_the_name_or_the_address(name: str, shown: str) -> None:
    state = seated("a")
    state.event_log = EventLog(state.index)
    done(state, Invite("b:7400", name=name))
    (event,) = state.event_log.last(9)
    assert (event.kind, event.what, event.name, event.facts) == ("member", "invited", shown, (("address", "b:7400"),))


def test_invitations_without_a_name_or_with_other_names_do_not_collide() -> None:
    state = cluster("a")
    configure(state, Configuration((Seat("id-a", "", "a:7400"),)))
    for address, name in (("b:7400", ""), ("c:7400", ""), ("d:7400", "d"), ("e:7400", "e"), ("d:7400", "d")):
        done(state, Invite(address, name=name))
    assert len(state.invitations) == 4
