"""Where a moved slot comes from, and why a slot is left out.

The origin of a slot is its instant before the move. `pins` keeps a slot in place once it has had its turn. Below
`rules.EDITS_KEEP_SLOTS`, an edit can give it a second instant instead. The cursor remembers the newest origin, and that
second slot is skipped.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from typing import Final

from peercron.core.limits import MOVE_DAYS_MAX
from peercron.core.model.jobs import Cursor, Job
from peercron.core.reasons import coded
from peercron.core.schedule.calendars import (
    EPOCH_DAY,
    Rules,
    day_of,
    end_of_day_ms,
    included_slot_from,
    left_out,
    next_included_slot,
    schedule_of,
    zone_of,
)
from peercron.core.schedule.moves import DAY_MS, origin_days, target_day
from peercron.core.schedule.pins import Pin
from peercron.core.schedule.slots import Moved, is_slot_of_day, known_zone
from peercron.core.schedule.zoned_instants import wall_at

#: The code of the reason for a slot that an edit has left on an excluded day. Such a slot is missed, not skipped.
CANNOT_MOVE: Final = "calendar_cannot_move"


def origins_of(job: Job, calendars: Mapping[str, Rules], slot_ms: int) -> list[int]:
    """Return the origins of a slot, in order. It is one of them unless it is only there because of a move.

    Raises ScheduleError.
    """
    schedule, trigger = schedule_of(job, calendars), job.definition.trigger
    if not isinstance(schedule, Moved):
        return [slot_ms]
    day = day_of(trigger, slot_ms).toordinal() - EPOCH_DAY
    days = [origin for origin in origin_days(schedule.moves, day) if origin not in schedule.pins.by_origin]
    days = sorted([*days, *[pin.origin for pin in _pins_at(job, schedule.pins.by_target, slot_ms)]])
    found = [origin for origin in days if is_slot_of_day(trigger, job.uid, slot_ms, day=day, origin=origin)]
    return [_days_later(job, slot_ms, origin - day) for origin in found] or [slot_ms]


def moved_to(job: Job, calendars: Mapping[str, Rules], origin_ms: int) -> int:
    """Return the instant to which a slot of the job's trigger moves, or this slot if it stays."""
    schedule, day = schedule_of(job, calendars), day_of(job.definition.trigger, origin_ms).toordinal() - EPOCH_DAY
    if not isinstance(schedule, Moved):
        return origin_ms
    pins = _pins_at(job, schedule.pins.by_origin, origin_ms)
    return _days_later(job, origin_ms, (pins[0].target if pins else target_day(schedule.moves, day)) - day)


def _pins_at(job: Job, by_day: Mapping[int, list[Pin]], at_ms: int, *, with_gap: bool = False) -> list[Pin]:
    """Return the pins that the table has for the day and the time of an instant.

    `with_gap`: also those for the local times that the clocks skip at this instant.
    """
    if not by_day:
        return []
    zone = known_zone(job.definition.trigger)
    day, time_ms = divmod(wall := wall_at(zone, at_ms), DAY_MS)
    gap_ms = max(0, wall - 1 - wall_at(zone, at_ms - 1)) if with_gap else 0
    return [pin for pin in by_day.get(day, ()) if pin.first_ms <= time_ms <= pin.last_ms + gap_ms]


def _reason_if_held(job: Job, calendars: Mapping[str, Rules], slot_ms: int) -> str:
    """Return the reason for a slot on an excluded day if an edit has held it there, and otherwise ""."""
    schedule, trigger = schedule_of(job, calendars), job.definition.trigger
    for pin in _pins_at(job, schedule.pins.by_target, slot_ms, with_gap=True) if isinstance(schedule, Moved) else ():
        if pin.is_held and is_slot_of_day(trigger, job.uid, slot_ms, day=pin.target, origin=pin.origin):
            return coded(CANNOT_MOVE, day_of(trigger, slot_ms).isoformat())
    return ""


def _days_later(job: Job, at_ms: int, days: int) -> int:
    """Return the instant that has the same local time, some days later."""
    if not days:
        return at_ms
    local = datetime.fromtimestamp(at_ms // 1_000, zone_of(job.definition.trigger))
    return int((local + timedelta(days=days)).timestamp()) * 1_000 + at_ms % 1_000


def skipped_slots(
    job: Job, cursor: Cursor, calendars: Mapping[str, Rules], slots: Sequence[int]
) -> tuple[tuple[int, str], ...]:
    """Return the slots that are skipped because of the job's calendars, each with the reason. Raises ScheduleError."""
    excluded = left_out(job, calendars, slots)
    if job.former_calendars:
        excluded = tuple([(at_ms, _reason_if_held(job, calendars, at_ms) or why) for at_ms, why in excluded])
    if not cursor.last_origin_ms:
        return excluded
    repeated = [slot_ms for slot_ms in slots if _is_repeated(job, cursor, calendars, slot_ms)]
    reason = coded("calendar_had_turn", day_of(job.definition.trigger, cursor.last_slot_ms).isoformat())
    return tuple(sorted((dict.fromkeys(repeated, reason) | dict(excluded)).items()))


def upcoming_slot_of(job: Job, cursor: Cursor, calendars: Mapping[str, Rules]) -> int | None:
    """Return the first slot from the cursor's next one on that is not skipped. Raises ScheduleError."""
    slot_ms = included_slot_from(job, calendars, cursor.next_ms)
    while slot_ms is not None and _is_repeated(job, cursor, calendars, slot_ms):
        slot_ms = next_included_slot(job, calendars, end_of_day_ms(job.definition.trigger, slot_ms))
    return slot_ms


def _is_repeated(job: Job, cursor: Cursor, calendars: Mapping[str, Rules], slot_ms: int) -> bool:
    """Return whether all origins of a slot have had their turn on an earlier day."""
    if not cursor.last_origin_ms or slot_ms > cursor.last_origin_ms + (MOVE_DAYS_MAX + 1) * DAY_MS:
        return False
    trigger = job.definition.trigger
    if day_of(trigger, slot_ms) <= day_of(trigger, cursor.last_slot_ms):
        return False
    return origins_of(job, calendars, slot_ms)[-1] <= cursor.last_origin_ms
