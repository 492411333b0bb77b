"""Slots: when a trigger fires, in whole milliseconds of UTC since 1970.

For a cron expression, croniter finds the matching days. The rules below then turn the local times on these days into
instants. Local time is a sequence of periods with one UTC offset each. A clock change between two periods either skips
some local times (a gap) or repeats some (an overlap).

* `dst_gap = run_after`: skipped local times make one slot, at the first instant after the gap.
  `skip`: they make none.
* `dst_overlap = first`, `second`, `both`: repeated local times make a slot in the first pass, the second, or both.

An expression is *fixed-time* if neither minute nor hour begins with `*`. Its defaults are run_after and first. Any
other expression follows elapsed time: its defaults are skip and both. A trigger can override the defaults.

This is what Debian's cron does. The tests compare the slots with those of the package cronsim. Intended differences
from cronsim:

1. In cronsim, an expression with six fields is never fixed-time. Here it follows the same rule as one with five
   fields. If it is fixed-time, all its skipped times make one slot, at the end of the gap.
2. An expression that is not fixed-time has a slot at every instant whose local time matches, and no other slots.
   cronsim omits some slots on the day of a change that is not on the hour or not by whole hours (Lord Howe, Caracas).
   Where midnight is skipped, cronsim invents a slot (Beirut) or misses the day (Apia, 2010). Where midnight comes
   twice, cronsim loops without end (St. John's 1997, Casey 2010).
3. Slots are strictly after the given instant. In the second pass of an overlap, cronsim first returns instants of the
   first pass.
4. A range of one number with a step (`5-5/10`) is that number, as in Debian; cronsim goes on to the end of the field.
5. Invalid here but not in cronsim: steps wider than their field (`*/90`), and a step after L or LW.
6. cronsim has no `H`, no words such as `@daily`, and no ranges that wrap around. Those are compared with Celery.

A change of more than three hours (when the date line moved) is treated like any other, as in cronsim. Debian's daemon
treats it as a correction of the clock.

A trigger with several expressions has the slots of all of them, and each follows its own defaults. `Moved` stands for a
trigger whose slots move to other days; see `moves`. The first and the last date of a trigger limit the moved slots.

There are no cron slots before 1970 or after 8999. The functions need the `uid` of the job, because it decides the
numbers for `H`.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterator
from functools import lru_cache, partial
from itertools import islice, takewhile
from typing import NamedTuple, overload
from zoneinfo import ZoneInfo

from croniter import CroniterBadDateError, croniter

from peercron.core.limits import EVERY_MS_MIN
from peercron.core.model.triggers import (
    REPEATING,
    AtTrigger,
    CronTrigger,
    DstGap,
    DstOverlap,
    EveryTrigger,
    Trigger,
    dates_of,
    timezone_of,
)
from peercron.core.row_copies import replace
from peercron.core.schedule.cron import EVERY_DAY, ExpressionError, Field, Pick, parse, pick_for, picks_by_uid
from peercron.core.schedule.dst import LAST_S, LocalTimes, Slots
from peercron.core.schedule.moves import DAY_MS, Moves, target_day
from peercron.core.schedule.pins import NO_PINS, Pins, moved_times
from peercron.core.schedule.times_of_day import TimesOfDay
from peercron.core.schedule.zoned_instants import MovedInstants, WallTimes, wall_at
from peercron.core.schedule.zones import DAY, similar_zone, zone_named
from peercron.core.struct_rows import as_struct

#: Maximum number of parsed cron expressions in the cache. An expression with `H` has a separate entry for each job.
RULES_KEPT = 8_192
#: Maximum number of cached croniter objects. They search for the days of an expression.
CALENDARS_KEPT = 4_096
#: Maximum number of cached results of `_next_day`, and also of `_previous_day`.
DAYS_KEPT = 32_768
#: The day (counted from 1970) on which the search for a matching date begins when an expression is validated. croniter
#: searches 50 years, in which every possible date occurs. If it finds no match, the expression is invalid.
PROBE_DAY = 0
SECOND_MS = 1_000
#: `mean_period_ms` examines this many matching days, which are whole weeks for any choice of weekdays. It stops early
#: after SPAN_AVERAGED_DAYS.
DAYS_AVERAGED = 60
SPAN_AVERAGED_DAYS = 4 * 365

#: Returns what to write instead of an invalid expression of the trigger, or "".
Hint = Callable[[str, CronTrigger], str]


class ScheduleError(ValueError):
    """The trigger is invalid. The message is the problem that `check` returns."""


class Moved(NamedTuple):
    """A trigger whose slots on excluded days move to included ones."""

    trigger: Trigger
    moves: Moves
    pins: Pins = NO_PINS


#: The source of a job's slots; see `calendars.schedule_of`.
Schedule = Trigger | Moved


@overload
def without_dates(schedule: Trigger) -> Trigger: ...
@overload
def without_dates(schedule: Moved) -> Moved: ...
def without_dates(schedule: Schedule) -> Schedule:
    """Return the schedule without its first and its last date."""
    if isinstance(schedule, Moved):
        return schedule._replace(trigger=_without_dates(schedule.trigger))
    return _without_dates(schedule)


def _without_dates(trigger: Trigger) -> Trigger:
    if isinstance(trigger, REPEATING) and (trigger.not_before_ms or trigger.not_after_ms):
        return replace(trigger, not_before_ms=0, not_after_ms=0)
    return trigger


def depends_on_uid(trigger: Trigger) -> bool:
    """Return whether the trigger has an `H`, so that its slots depend on the uid of the job."""
    return isinstance(trigger, CronTrigger) and any(map(picks_by_uid, trigger.expressions))


def check(trigger: Trigger, hint: Hint | None = None) -> str | None:
    """Return why the trigger is invalid, or None if it is valid. The text starts with the name of the field.

    >>> check(CronTrigger("30 25 * * *")).partition(";")[0]
    "hour: '25' (column 4) is not accepted"
    """
    match trigger:
        case CronTrigger():
            return _check_cron(trigger, hint)
        case EveryTrigger():
            too_short = trigger.every_ms < EVERY_MS_MIN
            return f"every: {trigger.every_ms} ms is too short; at least {EVERY_MS_MIN} ms" if too_short else None
        case AtTrigger():
            inside = 0 <= trigger.at_ms <= LAST_S * SECOND_MS
            return None if inside else f"at: {trigger.at_ms} ms is not accepted; write an instant from 1970 to 8999"
        case _:  # the other triggers do not follow the clock
            return None


def next_slot(schedule: Schedule, after_ms: int, uid: str) -> int | None:
    """Return the first slot strictly after an instant, or None if there is none. Raises ScheduleError.

    >>> next_slot(CronTrigger("@daily"), 0, "")
    86400000
    """
    return next(slots_after(schedule, after_ms, uid), None)


def slots_between(schedule: Schedule, after_ms: int, through_ms: int, uid: str, limit: int) -> tuple[int, ...]:
    """Return the first `limit` slots after `after_ms` and up to `through_ms`, in order. Raises ScheduleError."""
    found = []
    for slot in islice(slots_after(schedule, after_ms, uid), max(0, limit)):
        if slot > through_ms:
            break
        found.append(slot)
    return tuple(found)


def latest_slots(schedule: Schedule, after_ms: int, through_ms: int, uid: str, limit: int) -> tuple[int, ...]:
    """Return the last `limit` slots after `after_ms` and up to `through_ms`, in order. Raises ScheduleError.

    Searches backwards from `through_ms`, so that the work depends on `limit`, not on the number of slots.
    """
    found = []
    for slot in islice(_slots_back(schedule, through_ms, uid), max(0, limit)):
        if slot <= after_ms:
            break
        found.append(slot)
    return tuple(reversed(found))


def period_ms(schedule: Schedule, at_ms: int, uid: str) -> int:
    """Return the time between the two slots around an instant, or 0 if one of the two does not exist.

    A slot exactly at the instant counts as the earlier of the two. Raises ScheduleError.
    """
    before = next(_slots_back(schedule, at_ms, uid), None)
    after = next(slots_after(schedule, at_ms, uid), None)
    return 0 if before is None or after is None else after - before


@lru_cache(maxsize=RULES_KEPT)
def mean_period_ms(schedule: Schedule, uid: str) -> int:
    """Return the mean time between two slots, or 0 if the trigger does not repeat. Raises ScheduleError.

    The result depends on neither the present time nor the time zone.

    >>> mean_period_ms(CronTrigger("0 2,14 * * 1-5"), "") / 3_600_000
    16.8
    """
    trigger, moves = (schedule.trigger, schedule.moves) if isinstance(schedule, Moved) else (schedule, None)
    if isinstance(trigger, EveryTrigger) and moves is not None and DAY_MS % trigger.every_ms == 0:
        return mean_period_ms(Moved(CronTrigger("@daily"), moves), "") * trigger.every_ms // DAY_MS
    if not isinstance(trigger, CronTrigger):
        return trigger.every_ms if isinstance(trigger, EveryTrigger) else 0
    parts = [
        (slots.local.days, slots.local.times.as_bits())
        for slots in _slots_of(trigger, uid)
        if isinstance(slots.local, _CronTimes)
    ]
    # Day -> its times. The last day only ends the span.
    days: dict[int, int] = {}
    day = first = PROBE_DAY
    while len(days) <= DAYS_AVERAGED and (len(days) < 2 or max(days) - first < SPAN_AVERAGED_DAYS):
        coming = [(found, bits) for matching, bits in parts if (found := _first_day(matching, day)) is not None]
        day = min(coming)[0]
        target = day if moves is None else target_day(moves, day)
        for found, bits in coming:
            days[target] = days.get(target, 0) | (bits if found == day else 0)
        first, day = min(days), day + 1
    return (max(days) - first) * DAY_MS // sum(bits.bit_count() for bits in list(days.values())[:-1])


def slots_after(schedule: Schedule, after_ms: int, uid: str) -> Iterator[int]:
    """Return all slots strictly after an instant, lazily and in order. Raises ScheduleError."""
    trigger, moves = (schedule.trigger, schedule) if isinstance(schedule, Moved) else (schedule, None)
    first_ms, last_ms = dates_of(trigger)
    after_ms = max(after_ms, first_ms - 1) if first_ms else after_ms
    if isinstance(trigger, CronTrigger):
        slots = _cron_slots_after(_moved_slots_of(trigger, uid, moves), after_ms // SECOND_MS)
    else:
        slots = _instants_after(_instants_of(trigger, moves), after_ms)
    return takewhile(lambda slot_ms: slot_ms <= last_ms, slots) if last_ms else slots


def _slots_back(schedule: Schedule, through_ms: int, uid: str) -> Iterator[int]:
    trigger, moves = (schedule.trigger, schedule) if isinstance(schedule, Moved) else (schedule, None)
    first_ms, last_ms = dates_of(trigger)
    through_ms = min(through_ms, last_ms) if last_ms else through_ms
    if isinstance(trigger, CronTrigger):
        slots = _cron_slots_back(_moved_slots_of(trigger, uid, moves), through_ms // SECOND_MS)
    else:
        slots = _instants_back(_instants_of(trigger, moves), through_ms)
    return takewhile(lambda slot_ms: slot_ms >= first_ms, slots) if first_ms else slots


def _cron_slots_after(parts: tuple[Slots, ...], second: int) -> Iterator[int]:
    while coming := [found for slots in parts if (found := slots.first_after(second)) is not None]:
        second = min(coming)
        yield second * SECOND_MS


def _cron_slots_back(parts: tuple[Slots, ...], second: int) -> Iterator[int]:
    while past := [found for slots in parts if (found := slots.last_through(second)) is not None]:
        yield max(past) * SECOND_MS
        second = max(past) - 1


def _instants_after(instants: LocalTimes, after_ms: int) -> Iterator[int]:
    while (slot_ms := instants.wall_after(after_ms)) is not None:
        yield slot_ms
        after_ms = slot_ms


def _instants_back(instants: LocalTimes, through_ms: int) -> Iterator[int]:
    while (slot_ms := instants.wall_through(through_ms)) is not None:
        yield slot_ms
        through_ms = slot_ms - 1


class _Instants(NamedTuple):
    """The slots of `every` or `at`, in ms. They serve as local times of UTC."""

    #: One of the slots. None: there is none.
    anchor_ms: int | None
    #: 0: the slot does not repeat.
    every_ms: int = 0

    def wall_after(self, above: int) -> int | None:
        anchor_ms, every_ms = self
        if anchor_ms is not None and every_ms:
            return anchor_ms + ((above - anchor_ms) // every_ms + 1) * every_ms
        return anchor_ms if anchor_ms is not None and anchor_ms > above else None

    def wall_through(self, below: int) -> int | None:
        anchor_ms, every_ms = self
        if anchor_ms is not None and every_ms:
            return anchor_ms + (below - anchor_ms) // every_ms * every_ms
        return anchor_ms if anchor_ms is not None and anchor_ms <= below else None


def _instants_of(trigger: Trigger, moved: Moved | None) -> LocalTimes:
    if isinstance(trigger, EveryTrigger):
        instants = _Instants(trigger.anchor_ms, _every_of(trigger))
    else:
        instants = _Instants(trigger.at_ms if isinstance(trigger, AtTrigger) else None)
    if moved is None:
        return instants
    if timezone_of(trigger) == "UTC":
        return moved_times(instants, moved.moves, moved.pins, DAY_MS)
    zone = known_zone(trigger)
    return MovedInstants(instants, moved_times(WallTimes(instants, zone), moved.moves, moved.pins, DAY_MS), zone)


def _moved_slots_of(trigger: CronTrigger, uid: str, moved: Moved | None) -> tuple[Slots, ...]:
    parts = _slots_of(trigger, uid)
    if moved is None:
        return parts
    return tuple([replace(each, local=moved_times(each.local, moved.moves, moved.pins, DAY)) for each in parts])


def is_slot_of_day(trigger: Trigger, uid: str, slot_ms: int, *, day: int, origin: int) -> bool:
    """Return whether a slot on `day` is one that the trigger has on the day `origin`. Raises ScheduleError."""
    if not isinstance(trigger, CronTrigger):
        zone = known_zone(trigger)
        unmoved = wall_at(zone, slot_ms) + (origin - day) * DAY_MS
        return WallTimes(_instants_of(trigger, None), zone).wall_through(unmoved) == unmoved
    parts = [replace(each, local=_OneDay(each.local, origin, day)) for each in _slots_of(trigger, uid)]
    return any(each.last_through(slot_ms // SECOND_MS) == slot_ms // SECOND_MS for each in parts)


class _OneDay(NamedTuple):
    """The local times of the day `origin`, moved to `day`."""

    times: LocalTimes
    origin: int
    day: int

    def wall_after(self, above: int) -> int | None:
        return self._moved(self.times.wall_after(self.origin * DAY + max(-1, above - self.day * DAY)))

    def wall_through(self, below: int) -> int | None:
        return self._moved(self.times.wall_through(self.origin * DAY + min(DAY - 1, below - self.day * DAY)))

    def _moved(self, wall: int | None) -> int | None:
        return self.day * DAY + wall % DAY if wall is not None and wall // DAY == self.origin else None


def _every_of(trigger: EveryTrigger) -> int:
    if (problem := check(trigger)) is not None:
        raise ScheduleError(problem)
    return trigger.every_ms


@as_struct
class _CronTimes:
    """The local times that an expression matches."""

    times: TimesOfDay
    #: The matching days, as croniter expressions.
    days: tuple[str, ...]

    def wall_after(self, above: int) -> int | None:
        day, second = divmod(above, DAY)
        time = self.times.first_after(second)
        if time is None:
            day, time = day + 1, self.times.first()
        found = _first_day(self.days, day)
        if found is None:
            return None
        return found * DAY + (time if found == day else self.times.first())

    def wall_through(self, below: int) -> int | None:
        day, second = divmod(below, DAY)
        time = self.times.last_through(second)
        if time is None:
            day, time = day - 1, self.times.last()
        found = _last_day(self.days, day)
        if found is None:
            return None
        return found * DAY + (time if found == day else self.times.last())


@lru_cache(maxsize=RULES_KEPT)
def _check_cron(trigger: CronTrigger, hint: Hint | None) -> str | None:
    # H in the month can make an expression that never fires (`0 0 31 H *`). So check all twelve months.
    for text in trigger.expressions:
        try:
            for number in range(12 if picks_by_uid(text) else 1):
                _read(trigger, text, partial(_always, number), hint)
        except ScheduleError as error:
            is_one_of_several = trigger.more and zone_named(trigger.timezone) is not None
            return f"{error} (in {text!r:.80})" if is_one_of_several else str(error)
    return None


def _always(number: int, _: Field) -> int:
    return number


def _slots_of(trigger: CronTrigger, uid: str) -> tuple[Slots, ...]:
    """Return the slots of each expression."""
    return _read_for(trigger, uid if depends_on_uid(trigger) else "")


@lru_cache(maxsize=RULES_KEPT)
def _read_for(trigger: CronTrigger, uid: str) -> tuple[Slots, ...]:
    return tuple([_read(trigger, text, pick_for(uid)) for text in trigger.expressions])


def known_zone(trigger: Trigger) -> ZoneInfo:
    """Return the time zone of a trigger. Raises ScheduleError if this machine does not know it."""
    zone = zone_named(name := timezone_of(trigger))
    if zone is None:
        raise ScheduleError(f"timezone: {unknown_zone(name)}")
    return zone


def unknown_zone(name: str) -> str:
    """Return the message for the name of a time zone that this machine does not know."""
    similar = similar_zone(name)
    advice = f"did you mean {similar}?" if similar else "write a name like Europe/Berlin, or UTC"
    return f"{name!r} is not known; {advice}"


def _read(trigger: CronTrigger, text: str, pick: Pick, hint: Hint | None = None) -> Slots:
    zone = known_zone(trigger)
    try:
        expression = parse(text, pick)
    except ExpressionError as error:
        instead = hint(text, trigger) if hint else ""
        raise ScheduleError(f"{error.problem}; {instead}" if instead else str(error)) from None
    days = tuple(calendar for calendar in expression.days if _next_day(calendar, PROBE_DAY) is not None)
    if not days:
        advice = "write a day that exists in its months"
        raise ScheduleError(f"day-of-month: {text!r} never fires, because no date matches; {advice}")
    gap, overlap = (DstGap.RUN_AFTER, DstOverlap.FIRST) if expression.fixed_time else (DstGap.SKIP, DstOverlap.BOTH)
    return Slots(_CronTimes(expression.times, days), zone, trigger.dst_gap or gap, trigger.dst_overlap or overlap)


def fires(text: str) -> bool:
    """Return whether an expression is valid, and matches a date."""
    try:
        return _first_day(parse(text, partial(_always, 0)).days, PROBE_DAY) is not None
    except ExpressionError:
        return False


def _first_day(calendars: tuple[str, ...], day: int) -> int | None:
    """Return the first day from `day` on that matches one of the cron expressions in `calendars`, or else None.

    Days are counted from 1970-01-01, which is day 0.
    """
    if calendars == (EVERY_DAY,):
        return day
    found = [each for calendar in calendars if (each := _next_day(calendar, day)) is not None]
    return min(found, default=None)


def _last_day(calendars: tuple[str, ...], day: int) -> int | None:
    if calendars == (EVERY_DAY,):
        return day
    found = [each for calendar in calendars if (each := _previous_day(calendar, day)) is not None]
    return max(found, default=None)


@lru_cache(maxsize=CALENDARS_KEPT)
def _calendar(text: str) -> croniter:
    return croniter(text, 0.0, ret_type=float, day_or=False)


@lru_cache(maxsize=DAYS_KEPT)
def _next_day(calendar: str, day: int) -> int | None:
    # croniter returns seconds as a float, which is exact for whole seconds. Use a copy, because a search changes the
    # croniter object. Start a minute early, because croniter returns only times after the start.
    try:
        return int(copy.copy(_calendar(calendar)).get_next(float, start_time=day * DAY - 60.0)) // DAY
    except CroniterBadDateError:
        return None


@lru_cache(maxsize=DAYS_KEPT)
def _previous_day(calendar: str, day: int) -> int | None:
    try:
        return int(copy.copy(_calendar(calendar)).get_prev(float, start_time=day * DAY + 60.0)) // DAY
    except CroniterBadDateError:
        return None
