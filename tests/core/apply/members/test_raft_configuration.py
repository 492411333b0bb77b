"""If there is a Raft configuration, only its members can open a session. After a forced recovery, new commands get
larger indexes than all earlier commands, including the lost ones.
"""

from __future__ import annotations

from dataclasses import replace

from peercron.core import rules
from peercron.core.apply import apply
from peercron.core.apply.members.raft_configuration import configure, remember_names
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.shared_state import PutKey
from peercron.core.limits import FORMER_NAMES_KEPT, GENERATION_SHIFT, REMOVED_KEPT
from peercron.core.model.event_log import EventLog
from peercron.core.model.members import Configuration, MemberInfo, Role, Seat


def seats(*names: str, **roles: Role) -> Configuration:
    every = [*(Seat(n, n, f"{n}:1") for n in names), *(Seat(n, n, f"{n}:1", role) for n, role in roles.items())]
    return Configuration(tuple(every))


def opened(state: ClusterState, name: str, session: int = 1) -> object:
    return apply(state, OpenSession(MemberInfo(name, name, f"{name}:1", f"{name}:2"), session), 1_000)


def test_only_a_member_with_a_seat_can_open_a_session() -> None:
    state = ClusterState()
    configure(state, seats("a", "b"))
    assert isinstance(opened(state, "a"), Done)
    answer = opened(state, "c")
    assert isinstance(answer, Refused)
    assert answer.code is Refusal.REMOVED


def test_a_removed_member_is_kept_until_its_session_ends() -> None:
    state = ClusterState()
    configure(state, seats("a", "b"))
    opened(state, "a")
    opened(state, "b")
    configure(state, seats("a"))
    assert state.members["b"].open
    assert list(state.removed) == ["b"]
    apply(state, ExpireSession("b", 1), 2_000)
    assert list(state.members) == ["a"]


def test_a_removed_member_without_a_session_is_dropped_at_once() -> None:
    state = ClusterState()
    configure(state, seats("a", "b"))
    opened(state, "b")
    apply(state, ExpireSession("b", 1), 2_000)
    assert "b" in state.members
    configure(state, seats("a"))
    assert "b" not in state.members


def test_the_number_of_remembered_removals_is_limited() -> None:
    state = ClusterState()
    for n in range(REMOVED_KEPT + 10):
        configure(state, seats("a", f"n{n}"))
    configure(state, seats("a"))
    assert len(state.removed) == REMOVED_KEPT
    assert f"n{REMOVED_KEPT + 9}" in state.removed


def test_the_number_of_remembered_names_is_limited() -> None:
    state = ClusterState(level=rules.first_level(rules.REMOVED_NAMES))
    for n in range(FORMER_NAMES_KEPT + 10):
        remember_names(state, {f"id{n}": f"n{n}"})
    assert len(state.former_names) == FORMER_NAMES_KEPT
    assert list(state.former_names.items())[-1] == (f"id{n}", f"n{n}")
    oldest = next(iter(state.former_names))
    remember_names(state, {oldest: "again"})
    remember_names(state, {"new": "n"})
    assert state.former_names[oldest] == "again", "the names that were used last are kept"


def test_older_feature_levels_do_not_remember_names_of_removed_members() -> None:
    state = ClusterState(level=rules.first_level(rules.REMOVED_NAMES) - 1)
    configure(state, seats("a", "b"))
    configure(state, seats("a"))
    assert state.former_names == {}


def test_a_recovery_moves_the_index_beyond_the_old_history() -> None:
    state = ClusterState()
    configure(state, seats("a", "b", "c"))
    before = apply(state, PutKey("default", "k", b"1"), 1_000)
    configure(state, Configuration(seats("a").seats, recoveries=1))
    after = apply(state, PutKey("default", "k", b"2"), 1_000)
    assert isinstance(before, Done)
    assert before.index < 10
    assert isinstance(after, Done)
    assert after.index > 1 << GENERATION_SHIFT
    assert state.generation == 2
    configure(state, Configuration(seats("a", "d").seats, recoveries=1))
    assert state.generation == 2


def test_a_new_address_of_a_seat_updates_the_member() -> None:
    state = ClusterState()
    configure(state, seats("a"))
    opened(state, "a")
    configure(state, Configuration((Seat("a", "a", "a:9"),)))
    assert state.members["a"].info.address == "a:9"


def test_after_a_recovery_members_may_have_new_data_directories() -> None:
    state = ClusterState()
    configure(state, seats("a", "b"))
    known = MemberInfo("a", "a", "a:1", "a:2", incarnation="before")
    apply(state, OpenSession(known, 1), 1_000)
    configure(state, replace(seats("a"), recoveries=1))
    assert isinstance(apply(state, OpenSession(replace(known, incarnation="after"), 2), 1_000), Done)
    assert state.members["a"].info.incarnation == "after"


def test_joining_leaving_and_a_new_role_are_events() -> None:
    state = ClusterState(event_log=EventLog(0))
    steps = (seats("a"), seats("a"), seats("a", b=Role.LEARNER), seats("a", "b"), seats("b"))
    for step in steps:
        configure(state, step)
    assert state.event_log is not None
    assert [(event.what, event.name, dict(event.facts).get("role")) for event in state.event_log.last(9)] == [
        ("joined", "a", "voter"),
        ("joined", "b", "learner"),
        ("joined", "b", "voter"),
        ("left", "a", None),
    ]
