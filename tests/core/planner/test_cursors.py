"""`next_fire` returns a plan with the due slots of a job, and the time of the next slot."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.commands.jobs import Fire
from peercron.core.limits import GAP_SLOTS_MAX, SLOTS_PER_FIRE_MAX
from peercron.core.model.jobs import Cursor, Job
from peercron.core.model.triggers import AtTrigger, EveryTrigger, ManualTrigger, Trigger
from peercron.core.planner.cursors import is_pending, next_fire
from tests.core.builders import NOW, SECOND, cluster, put

#: The plan if no slot is due: the cursor is at NOW, and the next slot is one second later.
NOTHING_DUE = Fire("1", 1, NOW, (), NOW, NOW + SECOND)


def job_with(trigger: Trigger) -> Job:
    return replace(put(cluster(), trigger=trigger), uid="1", revision=1)


@pytest.mark.parametrize(
    ("trigger", "now_ms", "changes"),
    [
        (EveryTrigger(SECOND), NOW, {}),
        (EveryTrigger(SECOND), NOW + SECOND - 1, {}),
        (
            EveryTrigger(SECOND),
            NOW + SECOND,
            {"slots": (NOW + 1000,), "through_ms": NOW + 1000, "next_ms": NOW + 2000, "period_ms": 1000},
        ),
        (
            EveryTrigger(SECOND),
            NOW + 2 * SECOND,
            {"slots": (NOW + 1000, NOW + 2000), "through_ms": NOW + 2000, "next_ms": NOW + 3000, "period_ms": 1000},
        ),
        (AtTrigger(NOW + 5), NOW + 4, {"next_ms": NOW + 5}),
        (AtTrigger(NOW + 5), NOW + 5, {"slots": (NOW + 5,), "through_ms": NOW + 5, "next_ms": -1}),
        (ManualTrigger(), NOW + SECOND, {"next_ms": -1}),
    ],
)
def test_a_plan_lists_the_slots_up_to_now_and_names_the_next_one(
    trigger: Trigger, now_ms: int, changes: dict[str, int]
) -> None:
    assert next_fire(job_with(trigger), Cursor(NOW), now_ms=now_ms) == replace(NOTHING_DUE, **changes)


@pytest.mark.parametrize(("since_ms", "recorded_ms"), [(NOW + SECOND - 1, 0), (NOW + SECOND, NOW + SECOND)])
def test_a_plan_says_which_slots_came_due_without_a_leader(since_ms: int, recorded_ms: int) -> None:
    plan = next_fire(job_with(EveryTrigger(SECOND)), Cursor(NOW), now_ms=NOW + SECOND, leading_since_ms=since_ms)
    assert plan.leaderless_through_ms == recorded_ms


@pytest.mark.parametrize(
    ("due", "unlisted_ms"),
    [(GAP_SLOTS_MAX, 0), (GAP_SLOTS_MAX + 1, NOW + SECOND), (GAP_SLOTS_MAX + 2, NOW + 2 * SECOND)],
)
def test_only_the_slots_for_which_the_ledger_has_no_room_are_not_listed(due: int, unlisted_ms: int) -> None:
    plan = next_fire(job_with(EveryTrigger(SECOND)), Cursor(NOW), now_ms=NOW + due * SECOND)
    first = NOW + (due - GAP_SLOTS_MAX + 1) * SECOND
    last = first + (SLOTS_PER_FIRE_MAX - 1) * SECOND
    assert plan == replace(
        NOTHING_DUE,
        slots=tuple(range(first, last + 1, SECOND)),
        through_ms=last,
        next_ms=last + SECOND,
        period_ms=SECOND,
        later=GAP_SLOTS_MAX - SLOTS_PER_FIRE_MAX,
        unlisted_through_ms=unlisted_ms,
    )


@pytest.mark.parametrize(
    ("cursor", "revision", "pending"),
    [
        (Cursor(NOW), 1, True),
        (Cursor(NOW, NOW + 7), 1, True),
        (Cursor(NOW, NOW + SECOND), 1, False),
        (Cursor(NOW + SECOND), 1, False),
        (Cursor(NOW), 2, False),
    ],
)
def test_a_plan_is_pending_until_it_is_applied_or_the_job_has_changed(
    cursor: Cursor, revision: int, pending: bool
) -> None:
    job = replace(job_with(EveryTrigger(SECOND)), revision=revision)
    assert is_pending(NOTHING_DUE, job, cursor) is pending
