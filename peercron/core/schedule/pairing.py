"""Pairs the slots of different schedules, for joins; see `model.joins`.

Only distances between instants count. So midnight, time zones and clock changes need no rules of their own. A slot
that a calendar has moved counts at its new time.

The first and last date of the rarest schedule limit the join slots. Those of a partner do not limit the search for its
slot: otherwise every later join slot would be paired with its last run. Such a join slot has no partner.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Final

from peercron.core.model.jobs import Job
from peercron.core.schedule.calendars import left_out, schedule_of
from peercron.core.schedule.slots import Schedule, latest_slots, mean_period_ms, next_slot, slots_between, without_dates

#: Schedules whose mean periods differ by less than this many percent count as equally rare, such as two monthly ones.
SAME_RATE_PERCENT: Final = 5
#: How many slots are examined on each side of an instant.
SLOTS_SEARCHED: Final = 200
#: Maximum number of cached results of `_around`.
INSTANTS_KEPT: Final = 16_384

Calendars = Mapping[str, tuple[str, ...]]


def rarest(jobs: Iterable[Job], calendars: Calendars) -> Job | None:
    """Return the job with the rarest schedule, and of equally rare ones the first. Raises ScheduleError."""
    found, longest_ms = None, 0
    for job in jobs:
        period_ms = mean_period_ms(schedule_of(job, calendars), job.uid)
        if period_ms * 100 > longest_ms * (100 + SAME_RATE_PERCENT):
            found, longest_ms = job, period_ms
    return found


def nearest_slot(job: Job, at_ms: int, calendars: Calendars) -> int:
    """Return the job's slot that is nearest to an instant, and of two equally near ones the earlier."""
    return _nearest(_around(schedule_of(job, calendars), job.uid, at_ms), at_ms, default=at_ms)


def nearest_partner_slot(job: Job, at_ms: int, calendars: Calendars) -> int:
    """Return `nearest_slot` as if the job had no first and no last date."""
    return _nearest(_around(_endless(job, calendars), job.uid, at_ms), at_ms, default=at_ms)


def is_slot(job: Job, at_ms: int, calendars: Calendars) -> bool:
    return at_ms in _around(schedule_of(job, calendars), job.uid, at_ms)


def _endless(job: Job, calendars: Calendars) -> Schedule:
    return without_dates(schedule_of(job, calendars))


def partner_slot(job: Job, join_slot_ms: int, rarest_job: Job, calendars: Calendars) -> int:
    """Return the job's slot that belongs to a join slot of `rarest_job`.

    This is the nearest slot. If a calendar excludes it, the nearest included slot takes its place, unless that is half
    a period of `rarest_job` away or more. So a monthly join slot on a holiday has a partner, and a daily one has none.
    """
    nearest_ms = nearest_partner_slot(job, join_slot_ms, calendars)
    if not left_out(job, calendars, (nearest_ms,)):
        return nearest_ms
    schedule = _endless(job, calendars)
    reach_ms = mean_period_ms(schedule_of(rarest_job, calendars), rarest_job.uid) // 2
    near = (
        *latest_slots(schedule, join_slot_ms - reach_ms, join_slot_ms, job.uid, SLOTS_SEARCHED),
        *slots_between(schedule, join_slot_ms, join_slot_ms + reach_ms - 1, job.uid, SLOTS_SEARCHED),
    )
    excluded = dict(left_out(job, calendars, near))
    return _nearest([slot_ms for slot_ms in near if slot_ms not in excluded], join_slot_ms, default=nearest_ms)


def join_slots_of(job: Job, slot_ms: int, rarest_job: Job, calendars: Calendars) -> list[int]:
    """Return the join slots whose `partner_slot` is this slot of the job. Most slots of a frequent job have none."""
    schedule = _endless(job, calendars)
    before_ms = min(_around(schedule, job.uid, slot_ms - 1), default=slot_ms)
    after_ms = max(_around(schedule, job.uid, slot_ms), default=slot_ms)
    between = slots_between(schedule_of(rarest_job, calendars), before_ms, after_ms, rarest_job.uid, SLOTS_SEARCHED)
    join_slots = sorted({*between, nearest_slot(rarest_job, slot_ms, calendars)})
    return [
        join_slot_ms for join_slot_ms in join_slots if partner_slot(job, join_slot_ms, rarest_job, calendars) == slot_ms
    ]


def span_of_join_slot(rarest_job: Job, join_slot_ms: int, calendars: Calendars) -> range:
    """Return the instants that are nearer to this join slot than to any other, and at most half a mean period away.

    So the join slot of a Monday does not reach back over the weekend.
    """
    schedule, uid = _endless(rarest_job, calendars), rarest_job.uid
    reach_ms = mean_period_ms(schedule, uid) // 2
    first_ms = (join_slot_ms + min(_around(schedule, uid, join_slot_ms - 1), default=join_slot_ms)) // 2 + 1
    last_ms = (join_slot_ms + max(_around(schedule, uid, join_slot_ms), default=join_slot_ms)) // 2
    return range(max(first_ms, join_slot_ms - reach_ms), min(last_ms, join_slot_ms + reach_ms) + 1)


def _nearest(slots: Iterable[int], at_ms: int, *, default: int) -> int:
    return min(slots, key=lambda slot_ms: (abs(slot_ms - at_ms), slot_ms), default=default)


@lru_cache(maxsize=INSTANTS_KEPT)
def _around(schedule: Schedule, uid: str, at_ms: int) -> tuple[int, ...]:
    """Return the last slot up to an instant and the first one after it, as far as they exist."""
    after_ms = next_slot(schedule, at_ms, uid)
    return (*latest_slots(schedule, -1, at_ms, uid, 1), *(() if after_ms is None else (after_ms,)))
