"""A slot that a user has put into the past is no fault of the cluster."""

from __future__ import annotations

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.calendars import SetCalendar
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.policies import Move
from peercron.core.model.triggers import AtTrigger, ManualTrigger
from peercron.core.planner.planner import Planner
from peercron.core.reasons import first_code
from peercron.units import parse_instant_ms
from tests.core.builders import HOUR, NOW, cluster, done, entries, only_run, put

DAY = 24 * HOUR
TODAY = NOW + 60 * DAY


def plan(state: ClusterState, planner: Planner, now_ms: int) -> None:
    for command in planner.plan(now_ms):
        planner.settle(command, done(state, command, now_ms))


def decided(state: ClusterState) -> list[tuple[str, str]]:
    return [(entry.outcome.value, first_code(entry.reason)) for entry in entries(state).values()]


@pytest.mark.parametrize("leading_since_ms", [NOW, TODAY - HOUR, TODAY + 1])
@pytest.mark.parametrize("is_edit", [False, True])
def test_last_months_instant_is_skipped_without_an_alert(leading_since_ms: int, is_edit: bool) -> None:
    state = cluster("a")
    if is_edit:
        put(state, trigger=ManualTrigger())
    put(state, trigger=AtTrigger(TODAY - 30 * DAY), now_ms=TODAY)
    put(state, "next", trigger=ManualTrigger(), after=("default/job",), now_ms=TODAY)
    plan(state, Planner(state, leading_since_ms=leading_since_ms), TODAY + 2)
    assert (decided(state), state.problems, state.runs) == ([("skipped", "already_past")], {}, {})


def test_an_instant_within_the_misfire_window_still_runs() -> None:
    state = cluster("a")
    put(state, trigger=AtTrigger(TODAY - 60_000), now_ms=TODAY)
    plan(state, Planner(state, leading_since_ms=TODAY), TODAY)
    assert only_run(state).slot_ms == TODAY - 60_000


@pytest.mark.parametrize("at_ms", [TODAY + HOUR, TODAY - 60_000])
def test_an_instant_that_an_outage_has_kept_from_its_run_is_reported(at_ms: int) -> None:
    state = cluster("a")
    put(state, trigger=AtTrigger(at_ms), now_ms=TODAY)
    plan(state, Planner(state, leading_since_ms=TODAY + DAY), TODAY + DAY)
    assert decided(state) == [("skipped", "no_leader")]
    assert [problem.kind for problem in state.problems.values()] == [ProblemKind.MISSED]


def test_a_slot_that_a_calendar_has_moved_before_the_leaders_time_is_not_blamed_on_the_leader() -> None:
    state, due_ms = cluster("a"), parse_instant_ms("2027-02-10T09:00Z")
    done(state, SetCalendar("closed", ("01-01",)))
    put(state, trigger=AtTrigger(due_ms), exclude=("closed",), move=Move.PREVIOUS)
    planner, now_ms = Planner(state, leading_since_ms=due_ms - 3 * HOUR), due_ms - HOUR
    plan(state, planner, now_ms)
    done(state, SetCalendar("closed", ("02-10",)), now_ms)
    plan(state, planner, now_ms)
    assert decided(state) == [("missed", "misfire_window")]
