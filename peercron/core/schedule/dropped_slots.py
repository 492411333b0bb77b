"""The turn that a job loses when its trigger is replaced. The leader records it as missed, and `plan` announces it.

A new trigger counts from the edit on, and the later slots of the old one are gone. That costs work in two cases:

- A slot of the old trigger was already due, but a calendar had moved it to a later day.
- A job that runs daily or less often gets an earlier time, and the edit comes between the new time and the old one.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from peercron.core.model.jobs import Cursor, Job
from peercron.core.model.triggers import AtTrigger, Trigger
from peercron.core.schedule.calendars import ORIGINS_COMPARED, Rules, end_of_day_ms, next_included_slot, schedule_of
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


def _waiting_slot(job: Job, calendars: Mapping[str, Rules], next_ms: int, edited_ms: int) -> tuple[int, int]:
    """Return a slot of the next slot's day that was due before its move, or else the next slot, with its origin."""
    end_ms = end_of_day_ms(job.definition.trigger, next_ms)
    later = slots_between(schedule_of(job, calendars), next_ms, end_ms, job.uid, ORIGINS_COMPARED)
    slots = [(at_ms, origins_of(job, calendars, at_ms)[-1]) for at_ms in (next_ms, *later)]
    return next((slot for slot in slots if slot[1] <= edited_ms), slots[0])


def dropped_slot(
    before: Job, after: Job, cursor: Cursor, calendars: Mapping[str, Rules], *, after_ms: int, edited_ms: int
) -> Dropped | None:
    """Return the turn that is lost, or None. `after_ms`: the old trigger counted from here. Raises ScheduleError."""
    trigger = before.definition.trigger
    planned_ms = next_included_slot(before, calendars, edited_ms) if trigger != after.definition.trigger else None
    if planned_ms is None:
        return None
    next_ms = next_included_slot(after, calendars, edited_ms)
    planned_ms, origin_ms = _waiting_slot(before, calendars, planned_ms, edited_ms)
    new_trigger = after.definition.trigger
    if isinstance(new_trigger, AtTrigger) and (origin_ms > edited_ms or origin_ms == new_trigger.at_ms):
        return None  # a new `at` takes the place of a slot that is not yet due, or it is the same slot
    if origin_ms <= edited_ms:
        is_replaced = next_ms is not None and next_ms <= end_of_day_ms(trigger, planned_ms)
        return None if is_replaced or origin_ms < before.created_ms else Dropped(origin_ms, planned_ms, is_origin=True)
    old, new = (without_dates(schedule_of(job, calendars)) for job in (before, after))
    if min(mean_period_ms(old, before.uid), mean_period_ms(new, after.uid)) < DAY_MS:
        return None
    for slot in latest_slots_of(after, cursor, calendars, after_ms=after_ms, through_ms=edited_ms, limit=1):
        # The two slots stand for the same turn if each is the other's nearest one.
        earlier, later = latest_slots(old, -1, edited_ms, before.uid, 1), next_slot(new, edited_ms, after.uid)
        others = [abs(slot.at_ms - at_ms) for at_ms in earlier] + ([abs(later - planned_ms)] if later else [])
        if not slot.left_out and all(planned_ms - slot.at_ms < distance for distance in others):
            return Dropped(slot.at_ms, planned_ms, is_origin=False)
    return None
