"""The JSON view of this node's slices: GET /v1/slices."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from peercron.core.limits import SLICE_SLOTS_SEARCHED_MAX
from peercron.core.model.slice_mode import SliceEntry
from peercron.core.reasons import words
from peercron.core.reconciler.slice_mode import SlicePlan
from peercron.core.schedule.slots import ScheduleError
from peercron.views.json_rows import instant

if TYPE_CHECKING:
    from peercron.formats.api import slice_mode as api


def job_view(
    plan: SlicePlan,
    name: str,
    after_ms: int,
    running: Iterable[int],
    unreported: Iterable[SliceEntry],
    slots_max: int = SLICE_SLOTS_SEARCHED_MAX,
) -> api.SliceJob:
    """Return the view of one job.

    Args:
        plan: the job and its slices.
        name: this node's name.
        after_ms: the view's `next` is this node's first slot after this time.
        running: the slots whose attempts run now.
        unreported: results that the cluster does not have yet.
        slots_max: the search for `next` examines at most this many slots, including those of other nodes.
    """
    try:
        upcoming = plan.own(name).next_after(after_ms, slots_max)[0]
    except ScheduleError:
        upcoming = None
    return {
        "job": plan.job.key,
        "nodes": list(plan.slices.shares[-1].nodes),
        "next": instant(upcoming),
        "running": [{"slot": slot_ms, "scheduled_for": instant(slot_ms)} for slot_ms in running],
        "untold": [_entry_view(entry) for entry in unreported],
    }


def _entry_view(entry: SliceEntry) -> api.SliceEntry:
    return {
        "slot": entry.slot_ms,
        "scheduled_for": instant(entry.slot_ms),
        "outcome": entry.outcome.value,
        "reason": words(entry.reason),
        "started_at": instant(entry.started_ms),
        "finished_at": instant(entry.finished_ms),
        "exit_code": entry.exit_code,
    }
