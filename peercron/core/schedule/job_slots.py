"""The slots that a job has: its trigger, with its calendars, moves, first and last date, and time zone.

The planner, backfills, repairs and every list of slots ask here, so they agree.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import date
from itertools import takewhile
from typing import Final, NamedTuple

from peercron.core.limits import INSTANT_MS_MAX
from peercron.core.model.jobs import Cursor, Job
from peercron.core.schedule.calendars import Rules, day_of, end_of_day_ms, schedule_of
from peercron.core.schedule.moved_slots import skipped_slots
from peercron.core.schedule.slots import latest_slots, slots_after

#: A range has at most this many excluded days. A yearly job that is left out has one, and a daily one 365.
EXCLUDED_DAYS_MAX: Final = 1_000


class Slot(NamedTuple):
    at_ms: int
    #: Why the job's calendars leave the slot out, as a coded reason. Empty: it runs.
    left_out: str = ""


class SlotRange(NamedTuple):
    """The slots of a job between two instants."""

    #: The slots that run, in order.
    slots: tuple[int, ...]
    #: The days whose slots are left out, each with the coded reason.
    excluded: dict[date, str]
    #: If the range has too many slots or excluded days: the last slot up to which it is listed. Otherwise None.
    cut_at_ms: int | None = None


def slots_of(job: Job, cursor: Cursor, calendars: Mapping[str, Rules], after_ms: int) -> Iterator[Slot]:
    """Yield the job's slots after an instant, in order, also those that are left out. Raises ScheduleError."""
    instants = slots_after(schedule_of(job, calendars), after_ms, job.uid)
    for at_ms in takewhile(lambda each: each <= INSTANT_MS_MAX, instants):
        yield Slot(at_ms, dict(skipped_slots(job, cursor, calendars, (at_ms,))).get(at_ms, ""))


def latest_slots_of(
    job: Job, cursor: Cursor, calendars: Mapping[str, Rules], *, after_ms: int, through_ms: int, limit: int
) -> list[Slot]:
    """Return the last `limit` slots after `after_ms` and through `through_ms`, in order. Raises ScheduleError."""
    instants = latest_slots(schedule_of(job, calendars), after_ms, through_ms, job.uid, limit)
    reasons = dict(skipped_slots(job, cursor, calendars, instants))
    return [Slot(at_ms, reasons.get(at_ms, "")) for at_ms in instants]


def slots_in_range(
    job: Job, cursor: Cursor, calendars: Mapping[str, Rules], *, first_ms: int, last_ms: int, limit: int
) -> SlotRange:
    """Return up to `limit` slots from `first_ms` through `last_ms`. An excluded day costs one step.

    Raises ScheduleError.
    """
    trigger, slots, excluded = job.definition.trigger, list[int](), dict[date, str]()
    coming, listed_ms = slots_of(job, cursor, calendars, first_ms - 1), first_ms
    while (slot := next(coming, None)) is not None and slot.at_ms <= last_ms:
        if len(excluded) >= EXCLUDED_DAYS_MAX if slot.left_out else len(slots) >= limit:
            return SlotRange(tuple(slots), excluded, listed_ms)
        listed_ms = slot.at_ms
        if slot.left_out:
            excluded[day_of(trigger, slot.at_ms)] = slot.left_out
            coming = slots_of(job, cursor, calendars, end_of_day_ms(trigger, slot.at_ms))
        else:
            slots.append(slot.at_ms)
    return SlotRange(tuple(slots), excluded)
