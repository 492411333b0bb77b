"""RestorePlanner proposes the end of a restore after nothing has arrived for RESTORE_IDLE_MS_MAX."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict
from peercron.core.commands.snapshot_restore import AbandonRestore
from peercron.core.limits import RESTORE_IDLE_MS_MAX
from peercron.core.model.snapshot_restore import Stage
from peercron.core.planner.planner import Planner, RestorePlanner
from tests.core.builders import NOW

DUE_MS = NOW + RESTORE_IDLE_MS_MAX


def restoring() -> ClusterState:
    state = ClusterState()
    state.stage = Stage("r", begun=1, parts=2, size=9, arrived=0, touched_ms=NOW)
    return state


@pytest.mark.parametrize(
    ("verdict", "repeated"), [(None, True), (Done(1, None), False), (Refused(1, Refusal.STALE_PLAN, "touched"), False)]
)
def test_only_a_plan_with_an_unknown_result_is_repeated(verdict: Verdict | None, repeated: bool) -> None:
    state = restoring()
    planner, end = RestorePlanner(state), AbandonRestore("r", NOW)
    assert (planner.plan(DUE_MS - 1), planner.next_ms()) == ([], DUE_MS)
    assert planner.plan(DUE_MS) == [end]
    assert (planner.plan(DUE_MS), planner.next_ms()) == ([], None)
    planner.settle(end, verdict, rest_ms=0)
    assert planner.plan(DUE_MS) == ([end] if repeated else [])


def test_a_plan_that_came_before_the_session_of_the_leader_is_repeated_after_a_pause() -> None:
    state = restoring()
    state.now_ms = DUE_MS
    planner = Planner(state)
    (end,) = planner.plan(DUE_MS)
    planner.settle(end, Refused(1, Refusal.STALE_SESSION, "no session"))
    due_ms = planner.next_due_ms()
    assert due_ms is not None
    assert DUE_MS < due_ms < DUE_MS + 1_000
    assert (planner.plan(DUE_MS), planner.plan(due_ms)) == ([], [end])


def test_a_restore_that_continued_gets_a_new_plan_and_the_old_result_does_not_count() -> None:
    state = restoring()
    planner = RestorePlanner(state)
    (old,) = planner.plan(DUE_MS)
    assert state.stage is not None
    state.stage = replace(state.stage, touched_ms=DUE_MS)
    new = AbandonRestore("r", DUE_MS)
    assert planner.plan(DUE_MS + RESTORE_IDLE_MS_MAX) == [new]
    planner.settle(old, None, rest_ms=0)
    assert planner.plan(DUE_MS + RESTORE_IDLE_MS_MAX) == []
