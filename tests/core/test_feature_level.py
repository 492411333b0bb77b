"""Feature levels: the cluster's level rises when all members support the next one, and never falls."""

from __future__ import annotations

from dataclasses import dataclass, fields, is_dataclass, replace
from enum import StrEnum

import pytest

from peercron.core import apply as apply_package
from peercron.core import feature_level
from peercron.core.apply import apply, apply_proposal
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict
from peercron.core.commands import Command, Proposal
from peercron.core.commands.members import OpenSession
from peercron.core.commands.shared_state import PutKey
from peercron.core.feature_level import LEVEL, RELEASES, SINCE, level_of, objection, row_in_level
from peercron.core.model.event_log import EventLog
from peercron.core.model.members import Configuration, MemberInfo, Role, Seat
from peercron.core.reasons import stored, words
from peercron.core.stored_format import level_of_field, since
from peercron.system.service_steps import RESTART, steps_of
from peercron.views.missing_members import with_missing_members
from tests.core.builders import code, done, info
from tests.formats.wire.format_listing import replicated_types
from tests.formats.wire.random_rows import COMMANDS

VERSIONS = {1: "0.1.0", 2: "0.2.0", 3: "0.3.0"}


def opened(state: ClusterState, name: str, level: int, session: int = 1) -> Verdict:
    return apply(state, OpenSession(info(name, level=level, version=VERSIONS[level]), session), 1_000)


def cluster_with_seats(*names: str, **roles: Role) -> ClusterState:
    state = ClusterState()
    seats = [Seat(f"id-{n}", n, f"{n}:7400", roles.get(n, Role.VOTER)) for n in (*names, *roles)]
    configure(state, Configuration(tuple(seats)))
    return state


def test_a_refusal_advises_to_start_only_a_member_that_has_never_joined() -> None:
    state = cluster_with_seats("a", "b")
    opened(state, "a", 2)
    advice = with_missing_members(state, "refused")
    assert "b:7400" in advice
    assert steps_of(advice) == (RESTART.of("member"),)
    opened(state, "b", 2)
    assert with_missing_members(state, "refused") == "refused"


def test_a_cluster_is_not_served_until_each_seat_has_reported_the_served_level() -> None:
    state = cluster_with_seats("a", "b", "c")
    opened(state, "a", 2)
    done(state, OpenSession(info("b", level=feature_level.SERVED_LEVEL), 1))
    assert (feature_level.is_served(state), feature_level.has_history_files(state)) == (False, False)
    assert "waits a moment for a, c;" in feature_level.why_not_served(state)
    assert feature_level.refusal_of_release(state.members["id-a"].info).startswith("a runs peercron 0.2.0, but")
    for name in "ac":
        done(state, OpenSession(info(name, level=feature_level.SERVED_LEVEL), 2))
    assert (feature_level.is_served(state), feature_level.has_history_files(state)) == (True, True)


def test_the_level_rises_when_the_last_member_supports_it() -> None:
    state = cluster_with_seats("a", "b", w=Role.WITNESS)
    opened(state, "a", 2)
    opened(state, "b", 3)
    assert state.level == 1  # w has not joined yet
    opened(state, "w", 1)
    assert state.level == 1
    opened(state, "w", 2, session=2)
    assert state.level == 2


def test_learners_must_support_a_level_before_the_cluster_reaches_it() -> None:
    state = cluster_with_seats("a", b=Role.LEARNER)
    opened(state, "a", 2)
    assert state.level == 1
    opened(state, "b", 2)
    assert state.level == 2


def test_removing_the_last_member_that_is_behind_raises_the_level() -> None:
    state = cluster_with_seats("a", "b", "c")
    for name, level in (("a", 2), ("b", 2), ("c", 1)):
        opened(state, name, level)
    assert state.level == 1
    configure(state, Configuration(tuple(state.seats.values())[:2]))
    assert state.level == 2  # c has no seat any more, so its level does not count
    configure(state, Configuration((*state.seats.values(), Seat("id-c", "c", "c:7400"))))
    assert state.level == 2  # c, which supports only level 1, has a seat again


def test_the_level_never_falls() -> None:
    state = cluster_with_seats("a", "b")
    opened(state, "a", 2)
    opened(state, "b", 2)
    newcomer = Seat("id-c", "c", "c:7400", Role.LEARNER)
    configure(state, Configuration((*state.seats.values(), newcomer)))
    assert state.level == 2
    assert code(opened(state, "c", 1)) is Refusal.UNSUPPORTED
    configure(state, Configuration((newcomer,)))
    assert state.level == 2


def test_without_seats_all_members_must_support_the_level() -> None:
    state = ClusterState()
    for name in ("a", "b"):
        opened(state, name, 1)
    assert opened(state, "a", 2, session=2) == Done(3, 2)
    assert state.level == 1
    opened(state, "b", 2, session=2)
    assert state.level == 2


def test_the_command_that_raises_the_level_is_applied_in_the_old_one(monkeypatch: pytest.MonkeyPatch) -> None:
    """A member that does not know the new level applies this command like the other members, and then stops."""
    state = cluster_with_seats("a")
    seen = []
    session_module = apply_package.members.member_sessions
    monkeypatch.setattr(session_module, "_release_all", lambda state, *_: seen.append(state.level))
    opened(state, "a", 2)
    assert (seen, state.level) == ([1], 2)


def test_a_member_that_does_not_support_the_level_gets_no_session() -> None:
    state = cluster_with_seats("a", "b")
    opened(state, "a", 2)
    opened(state, "b", 2)
    verdict = opened(state, "b", 1, session=2)
    assert isinstance(verdict, Refused)
    assert verdict.code is Refusal.UNSUPPORTED
    assert words(verdict.detail) == (
        "b runs 0.1.0, which speaks level 1; the cluster went on to level 2 and cannot go back (a runs 0.2.0)"
    )
    assert state.members["id-b"].session == 1


@pytest.mark.parametrize(("level", "changes", "raised"), [(1, 0, [3]), (2, 1, [2, 3])])
def test_the_history_of_keys_begins_with_level_2(level: int, changes: int, raised: list[int]) -> None:
    state = ClusterState(event_log=EventLog(0))
    for session in (1, 2):
        opened(state, "a", level, session)
    apply(state, PutKey("default", "k", b""), 1_000)
    opened(state, "a", 3, session=3)
    assert (len(state.changes), state.changes_floor) == (changes, 1 if changes else state.index)
    assert state.event_log is not None
    events = state.event_log.last(99)
    assert [dict(event.facts)["level"] for event in events if event.what == "level_raised"] == raised


def test_until_the_level_rises_a_member_can_be_downgraded() -> None:
    state = cluster_with_seats("a", "b")
    opened(state, "a", 2)
    opened(state, "a", 1, session=2)
    opened(state, "b", 2)
    assert state.level == 1


def test_a_level_below_one_is_refused() -> None:
    verdict = apply(ClusterState(), OpenSession(replace(info("a"), level=0), 1), 1_000)
    assert code(verdict) is Refusal.INVALID


class Weather(StrEnum):
    SUN = "sun"
    HAIL = "hail"


@dataclass(frozen=True, slots=True)
class Picnic:
    weather: Weather
    guests: tuple[Weather, ...] = ()
    maybe: Weather | None = None
    cake: int = since(3, default=0)


@dataclass(frozen=True, slots=True)
class Weekend:
    days: tuple[tuple[str, Picnic], ...]


@dataclass(frozen=True, slots=True)
class Basket:
    content: Picnic | str = ""


@dataclass(frozen=True, slots=True)
class LaterInfo(MemberInfo):
    """A row with a field of level 3."""

    zone: str = since(3, default="")


@dataclass(frozen=True, slots=True)
class Touch(Command):
    """A command of level 2."""

    key: str


@pytest.fixture
def later(monkeypatch: pytest.MonkeyPatch) -> None:
    for new, level in {Touch: 2, (Weather, "hail"): 2}.items():
        monkeypatch.setitem(SINCE, new, level)
    monkeypatch.setitem(RELEASES, 2, "0.2.0")
    monkeypatch.setitem(apply_package.APPLY, Touch, lambda state, command: Done(state.index, command.key))


@pytest.mark.usefixtures("later")
@pytest.mark.parametrize(
    ("value", "level"),
    [
        (Touch("k"), 2),
        (Picnic(Weather.SUN), 1),
        (Picnic(Weather.HAIL), 2),
        (Picnic(Weather.SUN, (Weather.SUN, Weather.HAIL)), 2),
        (Picnic(Weather.SUN, maybe=Weather.HAIL), 2),
        (Picnic(Weather.SUN, maybe=Weather.SUN), 1),
        (Picnic(Weather.SUN, cake=1), 3),
        (Picnic(Weather.HAIL, cake=1), 3),
        (Basket(Picnic(Weather.HAIL)), 2),
        (Basket("hail"), 1),
    ],
    ids=repr,
)
def test_a_command_needs_the_highest_level_of_its_parts(value: object, level: int) -> None:
    assert level_of(value) == level


@pytest.mark.usefixtures("later")
def test_a_row_in_a_pair_counts_for_the_level() -> None:
    assert [level_of(Weekend((("sat", Picnic(weather)),))) for weather in (Weather.SUN, Weather.HAIL)] == [1, 2]


@pytest.mark.usefixtures("later")
def test_fields_of_a_newer_level_are_left_out_of_the_description_of_a_member() -> None:
    newer = LaterInfo("a", "a", "a:1", "a:2", level=3, zone="north")
    assert row_in_level(newer, 2) == LaterInfo("a", "a", "a:1", "a:2", level=3)
    assert row_in_level(newer, LEVEL) is newer


@pytest.mark.parametrize("command", COMMANDS, ids=lambda command: type(command).__name__)
def test_no_command_needs_more_than_the_current_level(command: object) -> None:
    assert level_of(command) <= LEVEL


@pytest.mark.usefixtures("later")
def test_a_command_above_the_level_of_the_cluster_changes_nothing() -> None:
    state = cluster_with_seats("a", "b", "c")
    opened(state, "a", 2)
    opened(state, "b", 1)
    verdict = apply(state, Touch("k"), 1_000)  # type: ignore[arg-type]
    assert isinstance(verdict, Refused)
    assert verdict.code is Refusal.UNSUPPORTED
    assert (
        words(verdict.detail)
        == "Touch needs all members to run peercron 0.2.0 or newer; b runs 0.1.0, c has not come yet"
    )
    assert verdict.detail == stored(1, objection(state, Touch("k")))  # type: ignore[arg-type]


@pytest.mark.usefixtures("later")
def test_a_command_is_applied_when_the_cluster_has_its_level() -> None:
    state = cluster_with_seats("a")
    opened(state, "a", 2)
    assert objection(state, Touch("k")) == ""  # type: ignore[arg-type]
    done(state, Touch("k"))  # type: ignore[arg-type]
    proposal = Proposal("id-a", 1, 7, 7, Touch("k"))  # type: ignore[arg-type]
    assert apply_proposal(state, proposal, 1_000) == Done(4, "k")


def test_each_level_has_its_release() -> None:
    assert list(RELEASES) == list(range(1, LEVEL + 1))
    assert all(1 < level <= LEVEL for level in SINCE.values())
    rows = filter(is_dataclass, replicated_types())
    assert all(level_of_field(field) <= LEVEL for row in rows for field in fields(row))


def test_a_configuration_without_members_keeps_the_level() -> None:
    state = ClusterState()
    configure(state, Configuration(()))
    assert state.level == 1
