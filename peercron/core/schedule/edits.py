"""An edit changes a job's row and cursor so that no slot is dropped and none runs twice.

`apply` and the previews use this. It needs no time zone data, so all members come to the same result.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from peercron.core.limits import BACKLOGS_MAX, FORMER_CALENDARS_KEPT, FORMER_DAYS_KEPT, MOVE_DAYS_MAX
from peercron.core.model.jobs import Backlog, Cursor, Definition, FormerCalendars, Job
from peercron.core.model.policies import Move
from peercron.core.model.slice_mode import is_leaderless
from peercron.core.model.triggers import TIMED, AtTrigger, Trigger
from peercron.core.row_copies import replace
from peercron.core.schedule.calendars import Rules, included_bits
from peercron.core.schedule.moved_slots import moved_to, origins_of
from peercron.core.schedule.moves import DAY_MS
from peercron.core.schedule.slots import without_dates

#: A local day is at most this many days away from the day in UTC.
_ZONE_DAYS: Final = 1
#: An edit can move the origins of MOVE_DAYS_MAX days into the past. Their own days depend on as many further days.
_DAYS_AHEAD: Final = 2 * MOVE_DAYS_MAX + _ZONE_DAYS + 1
_BYTES: Final = (FORMER_DAYS_KEPT + MOVE_DAYS_MAX + _DAYS_AHEAD) // 8 + 1

Calendars = Mapping[str, Rules]


def start_of_schedule_ms(definition: Definition, now_ms: int) -> int:
    """Return after which instant a new trigger has slots. This is now, except for an `at` whose slot has passed.

    The misfire policy decides whether such a slot still gets a run.
    """
    trigger, earlier_ms = definition.trigger, MOVE_DAYS_MAX * DAY_MS * (definition.move is Move.PREVIOUS)
    return min(now_ms, trigger.at_ms - 1 - earlier_ms) if isinstance(trigger, AtTrigger) else now_ms


def with_trigger(job: Job, trigger: Trigger) -> Job:
    """Return the job with another trigger, such as that of a backlog."""
    return replace(job, definition=replace(job.definition, trigger=trigger))


def undecided_slots(job: Job, backlog: Backlog, calendars: Calendars, slots: Sequence[int]) -> tuple[int, ...]:
    """Return the slots of a backlog without those that were behind the cursor before an edit. Raises ScheduleError.

    The rows of later edits have a cursor beyond the backlog, so `pins` lets slots that must not run late follow them
    into it. With the backlog's own cursor, such slots stay behind.
    """
    rows = [
        replace(row, cursor_ms=backlog.after_ms) if row.cursor_ms >= backlog.through_ms else row
        for row in job.former_calendars
    ]
    behind = replace(job, former_calendars=tuple(rows))

    def is_undecided(slot_ms: int) -> bool:
        return any(moved_to(behind, calendars, each) > backlog.after_ms for each in origins_of(job, calendars, slot_ms))

    return tuple(filter(is_undecided, slots))


def cursor_after_edit(cursor: Cursor, before: Definition, after: Definition, now_ms: int) -> Cursor:
    """Return the cursor of a job whose definition is replaced. A new trigger counts from now on."""
    if before.trigger == after.trigger:
        return cursor
    old, new, backlogs = before.trigger, after.trigger, list(cursor.backlogs)
    after_ms = max(cursor.after_ms, now_ms)
    if cursor.next_ms != -1 and isinstance(old, TIMED) and not is_leaderless(before) and cursor.after_ms < now_ms:
        backlogs.append(Backlog(old, cursor.after_ms, now_ms))
    if isinstance(old, AtTrigger) and isinstance(new, AtTrigger) and old.at_ms == new.at_ms and cursor.next_ms == -1:
        # Only the zone is new. It may give the slot another day, but no second turn.
        cursor = replace(cursor, last_slot_ms=cursor.after_ms, last_origin_ms=new.at_ms)
    else:
        if (start_ms := start_of_schedule_ms(after, after_ms)) < after_ms and not is_leaderless(after):
            backlogs.append(Backlog(new, start_ms, after_ms))
        hides_new_slots = isinstance(new, AtTrigger) or cursor.last_origin_ms > now_ms
        if hides_new_slots and without_dates(old) != without_dates(new):
            cursor = replace(cursor, last_slot_ms=0, last_origin_ms=0)
    # The oldest backlog can be days long. Those after it last only from one edit to the next.
    kept = (*backlogs[:1], *backlogs[1:][1 - BACKLOGS_MAX :])
    return replace(cursor, after_ms=after_ms, next_ms=None, gap_walked=0, gap_fired=0, backlogs=kept)


def former_calendars(
    before: tuple[Definition, Calendars], after: tuple[Definition, Calendars], now_ms: int
) -> FormerCalendars | None:
    """Return the calendars before an edit, or None if the edit cannot concern a slot near or before now.

    `with_former_calendars` completes the row.
    """
    old, new, today = before[0], after[0], now_ms // DAY_MS
    keeps_trigger = old.trigger == new.trigger  # a replaced one may come back, and then has other calendars
    has_calendars = old.include or old.exclude or new.include or new.exclude
    if not isinstance(old.trigger, TIMED) or (keeps_trigger and not has_calendars):
        return None
    first_day = today + _DAYS_AHEAD + 1 - 8 * _BYTES
    old_bits, new_bits = (included_bits(*each, range(first_day, first_day + 8 * _BYTES)) for each in (before, after))
    changed = old_bits ^ new_bits
    if old.move is None and new.move is None:  # a later `move` only needs to know which slots were skipped
        changed &= (1 << (today + _ZONE_DAYS + 1 - first_day)) - 1
    if not changed and old.move is new.move and keeps_trigger:
        return None
    return FormerCalendars(now_ms, 0, 0, old.move, first_day, old_bits.to_bytes(_BYTES, "little"), trigger=old.trigger)


def start_of_trigger(job: Job) -> tuple[int, int]:
    """Return the time and index since which the job has its trigger, whatever its dates. If unknown: earlier ones."""
    present = without_dates(job.definition.trigger)
    edits = [row for row in job.former_calendars if without_dates(row.trigger or present) != present]
    return (edits[-1].edited_ms, edits[-1].index) if edits else (job.created_ms, 0)


def with_former_calendars(job: Job, former: FormerCalendars, cursor: Cursor, decided: tuple[int, int]) -> Job:
    """Return the job with one more edit. `cursor` is that after the edit; all decided slots are within `decided`."""
    last_ms = max([decided[1], *[backlog.through_ms for backlog in cursor.backlogs]])
    row = replace(former, cursor_ms=cursor.after_ms, first_slot_ms=decided[0], last_slot_ms=last_ms)
    return replace(job, former_calendars=(*job.former_calendars, row)[-FORMER_CALENDARS_KEPT:])
