"""The turns that a job loses when its trigger is replaced. The leader records them as missed; `plan` announces them.

A new trigger counts from the edit on, and the later slots of the old one are gone. That costs work in two cases:

- A slot of the old trigger was already due, but a calendar had moved it to a later day.
- A job that runs daily or less often gets an earlier time, and the edit comes between the new time and the old one.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from peercron.core.limits import GAP_SLOTS_MAX
from peercron.core.model.jobs import Cursor, Job
from peercron.core.model.triggers import AtTrigger, Trigger
from peercron.core.schedule.calendars import Rules, end_of_day_ms, has_moves, next_included_slot, schedule_of
from peercron.core.schedule.job_slots import latest_slots_of
from peercron.core.schedule.moved_slots import origins_of
from peercron.core.schedule.moves import DAY_MS
from peercron.core.schedule.slots import latest_slots, mean_period_ms, next_slot, slots_between, without_dates


class Dropped(NamedTuple):
    #: The instant of the ledger entry. It is before the edit.
    slot_ms: int
    #: The slot of the old trigger that is gone.
    planned_ms: int
    #: Whether `slot_ms` is the origin of that slot. Otherwise it is the new trigger's slot in its place.
    is_origin: bool


def is_rescheduled(before: Trigger, after: Trigger) -> bool:
    """Return whether a single run only gets another time. Its dropped slot is skipped, and needs no repair."""
    return isinstance(before, AtTrigger) and isinstance(after, AtTrigger)


def _waiting_slots(job: Job, calendars: Mapping[str, Rules], next_ms: int, edited_ms: int) -> list[Dropped]:
    """Return the slots of the next slot's day that were due before their move."""
    if not has_moves(job):
        return []
    end_ms = end_of_day_ms(job.definition.trigger, next_ms)
    later = slots_between(schedule_of(job, calendars), next_ms, end_ms, job.uid, GAP_SLOTS_MAX - 1)
    slots = [Dropped(origins_of(job, calendars, at_ms)[-1], at_ms, is_origin=True) for at_ms in (next_ms, *later)]
    return sorted([slot for slot in slots if slot.slot_ms <= edited_ms])


def dropped_slots(
    before: Job, after: Job, cursor: Cursor, calendars: Mapping[str, Rules], *, after_ms: int, edited_ms: int
) -> list[Dropped]:
    """Return the lost turns, in order. `after_ms`: the old trigger counted from here. Raises ScheduleError."""
    trigger, new_trigger = before.definition.trigger, after.definition.trigger
    planned_ms = next_included_slot(before, calendars, edited_ms) if trigger != new_trigger else None
    if planned_ms is None:
        return []
    at_ms = new_trigger.at_ms if isinstance(new_trigger, AtTrigger) else None
    if waiting := _waiting_slots(before, calendars, planned_ms, edited_ms):
        next_ms = next_included_slot(after, calendars, edited_ms)
        is_kept = any(slot.slot_ms == at_ms for slot in waiting)  # a new `at` can name the same slot
        if not is_kept and next_ms is not None and next_ms <= end_of_day_ms(trigger, planned_ms):
            return []
        return [slot for slot in waiting if slot.slot_ms >= before.created_ms and slot.slot_ms != at_ms]
    if at_ms is not None:
        return []  # a new `at` takes the place of a slot that is not yet due
    old, new = (without_dates(schedule_of(job, calendars)) for job in (before, after))
    if min(mean_period_ms(old, before.uid), mean_period_ms(new, after.uid)) < DAY_MS:
        return []
    for slot in latest_slots_of(after, cursor, calendars, after_ms=after_ms, through_ms=edited_ms, limit=1):
        # The two slots stand for the same turn if each is the other's nearest one.
        earlier, later = latest_slots(old, -1, edited_ms, before.uid, 1), next_slot(new, edited_ms, after.uid)
        others = [abs(slot.at_ms - at_ms) for at_ms in earlier] + ([abs(later - planned_ms)] if later else [])
        if not slot.left_out and all(planned_ms - slot.at_ms < distance for distance in others):
            return [Dropped(slot.at_ms, planned_ms, is_origin=False)]
    return []
