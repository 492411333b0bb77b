"""Finds the longest time between two slots of a job that its calendars let run."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import datetime, time, timedelta
from typing import Final, NamedTuple

from peercron.core.limits import INSTANT_MS_MAX
from peercron.core.model.jobs import Job
from peercron.core.schedule.calendars import day_of, next_included_slot, schedule_of, zone_of
from peercron.core.schedule.slots import latest_slots

_DAY_MS: Final = 86_400_000
#: The search covers this time after the first slot, and the whole gap in which it ends.
SEARCHED_MS: Final = 367 * _DAY_MS
#: A schedule repeats its seconds in each minute, its minutes in each hour, and its hours on each day. So a few steps
#: of each size show all gaps within a day: (size of a step in ms, number of steps).
_WITHIN_A_DAY: Final = ((1, 60), (60_000, 60), (3_600_000, 24))


class Gap(NamedTuple):
    """Two slots without another one between them."""

    from_ms: int
    to_ms: int

    @property
    def length_ms(self) -> int:
        return self.to_ms - self.from_ms


def longest_gap(job: Job, calendars: Mapping[str, tuple[str, ...]], after_ms: int) -> Gap | None:
    """Return the first of the longest gaps in the next year, or None without two further slots.

    Raises ScheduleError.
    """
    first_ms = next_included_slot(job, calendars, after_ms)
    if first_ms is None:
        return None
    gaps = [gap for step_ms, count in _WITHIN_A_DAY for gap in _gaps(job, calendars, first_ms, step_ms, count)]
    gaps += _gaps(job, calendars, first_ms, _DAY_MS, SEARCHED_MS // _DAY_MS + 1)
    return max(sorted(gaps), key=lambda gap: gap.length_ms, default=None)


def _gaps(job: Job, calendars: Mapping[str, tuple[str, ...]], first_ms: int, step_ms: int, count: int) -> Iterator[Gap]:
    """Yield the gap behind the last slot of each of the next `count` minutes, hours or days that have a slot."""
    trigger, slot_ms = job.definition.trigger, first_ms
    for _ in range(count):
        if slot_ms - first_ms > SEARCHED_MS or slot_ms > INSTANT_MS_MAX - 2 * _DAY_MS:
            return
        tomorrow = datetime.combine(day_of(trigger, slot_ms) + timedelta(days=1), time(), zone_of(trigger))
        midnight_ms = int(tomorrow.timestamp()) * 1_000
        end_ms = midnight_ms - (midnight_ms - slot_ms - 1) // step_ms * step_ms if step_ms < _DAY_MS else midnight_ms
        last_ms = (slot_ms, *latest_slots(schedule_of(job, calendars), slot_ms, end_ms - 1, job.uid, 1))[-1]
        next_ms = next_included_slot(job, calendars, last_ms)
        if next_ms is None:
            return
        yield Gap(last_ms, next_ms)
        slot_ms = next_ms
