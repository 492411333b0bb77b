"""Cursors: which slots of a job are due, and when the next one is.

Several slots of a job can be due together, for example after a time without a leader. These slots are called a gap. One
Fire command lists at most SLOTS_PER_FIRE_MAX slots, so a long gap takes several commands. The next command is planned
when the previous one has been applied.

Only the newest GAP_SLOTS_MAX slots of a gap are listed. All older slots share a single ledger entry, because the ledger
has no room for more entries. So after a year without a leader, a job that fires every second needs only four commands
for its 30 million slots.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from types import MappingProxyType
from typing import Final

from peercron.core.commands.jobs import Fire
from peercron.core.limits import GAP_SLOTS_MAX, SLOTS_PER_FIRE_MAX
from peercron.core.model.jobs import Cursor, Job
from peercron.core.row_copies import replace
from peercron.core.schedule.calendars import Rules, schedule_of
from peercron.core.schedule.dropped_slots import dropped_slots
from peercron.core.schedule.edits import undecided_slots, with_trigger
from peercron.core.schedule.slots import Schedule, ScheduleError, latest_slots, next_slot, without_dates

NO_CALENDARS: Final[Mapping[str, Rules]] = MappingProxyType({})


def next_fire(
    job: Job, cursor: Cursor, *, now_ms: int, leading_since_ms: int = 0, calendars: Mapping[str, Rules] = NO_CALENDARS
) -> Fire:
    """Return the next Fire command of a job as of `now_ms`: the slots that are due, and the time of the next one.

    Raises:
        ScheduleError: this machine cannot read the trigger.
    """
    schedule = schedule_of(job, calendars)
    unchanged = _without_slots(job, cursor)
    first = next_slot(schedule, cursor.after_ms, job.uid)
    if first is None or first > now_ms:
        return replace(unchanged, next_ms=_or_never(first))
    second = next_slot(schedule, first, job.uid)
    if second is not None and second <= now_ms:
        fire = _gap_step(job, schedule, unchanged, now_ms)
    else:
        # The last slot before the job's last date has the same misfire window as the others.
        following = next_slot(without_dates(schedule), first, job.uid) if second is None else second
        period_ms = following - first if following is not None else 0
        fire = replace(unchanged, slots=(first,), through_ms=first, next_ms=_or_never(second), period_ms=period_ms)
    return replace(fire, leaderless_through_ms=leading_since_ms) if first <= leading_since_ms else fire


def backlog_fire(
    job: Job, cursor: Cursor, *, leading_since_ms: int, calendars: Mapping[str, Rules]
) -> tuple[Job, Fire]:
    """Return the job with the trigger of its first backlog, and the next Fire command of this backlog."""
    backlog = cursor.backlogs[0]
    then = with_trigger(job, backlog.trigger)
    start = replace(cursor, after_ms=backlog.after_ms)
    try:
        fire = next_fire(then, start, now_ms=backlog.through_ms, leading_since_ms=leading_since_ms, calendars=calendars)
        fire = replace(fire, slots=undecided_slots(then, backlog, calendars, fire.slots))
    except ScheduleError:  # the old trigger has no slots here, and must not hold up the one that replaces it
        fire = _without_slots(job, start)
    with suppress(ScheduleError):
        span = {"after_ms": backlog.after_ms, "edited_ms": backlog.through_ms}
        if not fire.later and (lost := dropped_slots(then, job, cursor, calendars, **span)):
            # If a rollback brings the moved slots back, they must not run beside the repairs of these entries.
            dropped = tuple([slot.slot_ms for slot in lost])
            fire = replace(fire, dropped=dropped, last_origin_ms=dropped[-1] if lost[-1].is_origin else 0)
    return then, replace(fire, backlog=backlog)


def _without_slots(job: Job, cursor: Cursor) -> Fire:
    return Fire(job.uid, job.revision, cursor.after_ms, (), cursor.after_ms, -1, calendars_index=cursor.calendars_index)


def _gap_step(job: Job, schedule: Schedule, unchanged: Fire, now_ms: int) -> Fire:
    due = latest_slots(schedule, unchanged.after_ms, now_ms, job.uid, GAP_SLOTS_MAX + 1)
    unlisted_ms, due = (due[0], due[1:]) if len(due) > GAP_SLOTS_MAX else (0, due)
    slots, rest = due[:SLOTS_PER_FIRE_MAX], due[SLOTS_PER_FIRE_MAX:]
    return replace(
        unchanged,
        slots=slots,
        through_ms=slots[-1],
        next_ms=rest[0] if rest else _or_never(next_slot(schedule, slots[-1], job.uid)),
        period_ms=slots[-1] - slots[-2],
        later=len(rest),
        unlisted_through_ms=unlisted_ms,
    )


def _or_never(slot_ms: int | None) -> int:
    return -1 if slot_ms is None else slot_ms


def is_pending(fire: Fire, job: Job, cursor: Cursor) -> bool:
    """Return whether `fire` was planned for the job's current revision and cursor, and is not applied yet."""
    if fire.backlog is not None:
        is_current = (fire.revision, fire.calendars_index) == (job.revision, cursor.calendars_index)
        return is_current and (fire.backlog,) == cursor.backlogs[:1]
    planned_from = (fire.revision, fire.after_ms) == (job.revision, cursor.after_ms)
    return (
        planned_from
        and fire.calendars_index == cursor.calendars_index
        and (fire.through_ms, fire.next_ms) != (cursor.after_ms, cursor.next_ms)
    )
