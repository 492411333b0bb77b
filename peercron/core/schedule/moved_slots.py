"""Where a moved slot comes from, and the rule that no slot runs twice.

The origin of a slot is its instant before the move. After an edit of a calendar, an origin that has had its turn can
get a new slot on a later day. So the cursor remembers the newest origin, and such a slot is skipped.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta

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
from peercron.core.schedule.moves import origin_days, target_day
from peercron.core.schedule.slots import DAY_MS, Moved, is_slot_of_day


def origins_of(job: Job, calendars: Mapping[str, Rules], slot_ms: int) -> list[int]:
    """Return the origins of a slot, in order. It is one of them unless it is only there because of a move.

    Raises ScheduleError.
    """
    schedule, trigger = schedule_of(job, calendars), job.definition.trigger
    if not isinstance(schedule, Moved):
        return [slot_ms]
    day = day_of(trigger, slot_ms).toordinal() - EPOCH_DAY
    days = origin_days(schedule.moves, day)
    found = [origin for origin in days if is_slot_of_day(trigger, job.uid, slot_ms, day=day, origin=origin)]
    return [_days_later(job, slot_ms, origin - day) for origin in found] or [slot_ms]


def moved_to(job: Job, calendars: Mapping[str, Rules], origin_ms: int) -> int:
    """Return the instant to which a slot of the job's trigger moves, or this slot if it stays."""
    schedule, day = schedule_of(job, calendars), day_of(job.definition.trigger, origin_ms).toordinal() - EPOCH_DAY
    return _days_later(job, origin_ms, target_day(schedule.moves, day) - day if isinstance(schedule, Moved) else 0)


def _days_later(job: Job, at_ms: int, days: int) -> int:
    """Return the instant that has the same local time, some days later."""
    if not days:
        return at_ms
    local = datetime.fromtimestamp(at_ms // 1_000, zone_of(job.definition.trigger))
    return int((local + timedelta(days=days)).timestamp()) * 1_000 + at_ms % 1_000


def last_origin_ms(job: Job, calendars: Mapping[str, Rules], slots: Sequence[int]) -> int:
    """Return the newest origin of the last of these slots, or 0 if there are none. Raises ScheduleError."""
    return origins_of(job, calendars, slots[-1])[-1] if slots else 0


def skipped_slots(
    job: Job, cursor: Cursor, calendars: Mapping[str, Rules], slots: Sequence[int]
) -> tuple[tuple[int, str], ...]:
    """Return the slots that are skipped because of the job's calendars, each with the reason. Raises ScheduleError."""
    excluded = left_out(job, calendars, slots)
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
