"""Calendars: named sets of days on which the slots of a job run or are skipped.

The day of a slot depends on time zone data, which can differ between members. So only the leader decides which slots
are skipped. Its result enters the log with the slots. With `move`, a slot on an excluded day is not skipped, but moves
to an included day; see `moves`.

A calendar is a list of rules. A day is in the calendar if it matches one of them:

    2026-12-25                  one day
    2026-12-24..2027-01-01      a range of days, including both ends
    12-25                       25 December of every year
    sat                         every Saturday
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from functools import lru_cache

from peercron.core import rules
from peercron.core.limits import CALENDARS_MAX, CALENDARS_PER_JOB_MAX, INSTANT_MS_MAX
from peercron.core.model.jobs import Definition, FormerCalendars, Job
from peercron.core.model.policies import Mode, Move
from peercron.core.model.triggers import AtTrigger, CronTrigger, EveryTrigger, Trigger, dates_of, timezone_of
from peercron.core.portable_text import quoted
from peercron.core.reasons import coded
from peercron.core.schedule.moves import DAY_MS, Moves, step_of
from peercron.core.schedule.pins import ALL_DAY, NO_PINS, PINS_KEPT, Pins, Times, pins_of
from peercron.core.schedule.slots import (
    Moved,
    Schedule,
    ScheduleError,
    depends_on_uid,
    known_zone,
    next_slot,
    slots_between,
    without_dates,
)
from peercron.core.schedule.zoned_instants import wall_at
from peercron.core.schedule.zones import zone_named
from peercron.first_use import dataclass, lazy_pattern

WEEKDAYS = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
_DATE = lazy_pattern(r"\d{4}-\d\d-\d\d", re.ASCII)
_YEARLY = lazy_pattern(r"(\d\d)-(\d\d)", re.ASCII)
#: A leap year, so that 29 February is valid.
_ANY_YEAR = 2024
#: Maximum number of cached results of the search for the next slot on an included day.
SEARCHES_KEPT = 4_096
#: The search for the next included day ends after this many days. Only 29 February can be further away, around 2100.
DAYS_SEARCHED_MAX = 5 * 366
#: The search for the next slot on an included day ends after this many slots on other days.
SLOTS_SEARCHED_MAX = 400
#: If a trigger has so many slots on a day, another one shares either all of them or none, judged by these first ones.
ORIGINS_COMPARED = 24
#: The search stays clear of the year 10000, which has no dates.
_LAST_SEARCHED_DAY = date(9999, 12, 1)
_LAST_SEARCHED_MS = INSTANT_MS_MAX - 7 * 86_400_000
EPOCH_DAY = date(1970, 1, 1).toordinal()

Rules = tuple[str, ...]


@dataclass(frozen=True, slots=True)
class _Days:
    """The days of a calendar, in a form for fast lookups."""

    weekdays: frozenset[int]
    #: Days of each year, as (month, day).
    yearly: frozenset[tuple[int, int]]
    #: Ranges as (first day, last day), in order. They do not overlap.
    ranges: tuple[tuple[date, date], ...]

    def __contains__(self, day: date) -> bool:
        if day.weekday() in self.weekdays or (day.month, day.day) in self.yearly:
            return True
        begun = bisect_right(self.ranges, (day, date.max))
        return begun > 0 and day <= self.ranges[begun - 1][1]

    def first_possible(self, day: date) -> date | None:
        """Return a day from `day` on, before which the calendar has none. None: it has none from `day` on."""
        if self.weekdays or self.yearly or day in self:
            return day
        begun = bisect_right(self.ranges, (day, date.max))
        return self.ranges[begun][0] if begun < len(self.ranges) else None


def flaw_of_rule(rule: str, level: int = rules.NEWEST) -> str:
    """Return why the rule is invalid, or "" if it is valid.

    >>> from peercron.core.reasons import words
    >>> words(flaw_of_rule("2026-02-30")).partition(" (")[0]
    "'2026-02-30' must be a date"
    """
    try:
        if rule in WEEKDAYS:
            return ""
        if found := _YEARLY.fullmatch(rule):
            date(_ANY_YEAR, int(found[1]), int(found[2]))
            return ""
        first, dots, last = rule.partition("..")
        if _day(first) <= _day(last if dots else first):
            return ""
    except ValueError:
        pass
    return coded("calendar_rule_invalid", quoted(rule[:40], level))


def flaw_of_calendars(definition: Definition) -> str:
    """Return the first problem in the calendars of a job, or "" if there is none.

    This does not check whether the calendars exist.
    """
    names = (*definition.include, *definition.exclude)
    if len(names) > CALENDARS_PER_JOB_MAX or len(set(names)) < len(names):
        return coded("calendars_too_many", CALENDARS_PER_JOB_MAX)
    if names and not isinstance(definition.trigger, CronTrigger | EveryTrigger | AtTrigger):
        return coded("calendar_without_schedule")
    if names and definition.mode is Mode.SLICE:
        return coded("calendar_with_slices")
    if definition.move is not None and not names:
        return coded("allowed_only_with", "calendar.move", "calendar.include or calendar.exclude")
    return ""


def holds(calendar: tuple[str, ...], day: date) -> bool:
    """Return whether the day is in the calendar."""
    return day in _days_of(calendar)


def last_day(calendar: Rules) -> date | None:
    """Return the last day that the calendar names by its date, or None if it has only days of each week or year.

    >>> last_day(("2026-12-24..2027-01-01", "2026-12-25", "sat"))
    datetime.date(2027, 1, 1)
    """
    ranges = _days_of(calendar).ranges
    return ranges[-1][1] if ranges else None


def last_included_day(definition: Definition, calendars: Mapping[str, Rules]) -> date | None:
    """Return the last day of the calendars in the job's `include`. None: they never end, or the job has none."""
    included = [_days_of(calendars.get(name, ())) for name in definition.include]
    if any(days.weekdays or days.yearly for days in included):
        return None
    return max((days.ranges[-1][1] for days in included if days.ranges), default=None)


def day_of(trigger: Trigger, at_ms: int) -> date:
    """Return the day of an instant in the time zone of the schedule."""
    return datetime.fromtimestamp(at_ms // 1_000, UTC).astimezone(zone_of(trigger)).date()


def end_of_day_ms(trigger: Trigger, at_ms: int) -> int:
    """Return the last instant of the day of `at_ms`, in the time zone of the schedule."""
    tomorrow = datetime.combine(day_of(trigger, at_ms) + timedelta(days=1), time(), zone_of(trigger))
    return max(at_ms, int(tomorrow.timestamp()) * 1_000 - 1)


def schedule_of(job: Job, calendars: Mapping[str, Rules]) -> Schedule:
    """Return the source of the job's slots. Use it instead of the trigger, which knows nothing of moved slots."""
    definition, trigger = job.definition, job.definition.trigger
    if not has_moves(job):
        return trigger
    moves = _moves(*_rules_of(definition, calendars), definition.move)
    pins = _pins(job.former_calendars, moves, trigger, job.uid) if job.former_calendars else NO_PINS
    return Moved(trigger, moves, pins) if moves.step or pins is not NO_PINS else trigger


@lru_cache(maxsize=PINS_KEPT)
def _pins(former: tuple[FormerCalendars, ...], moves: Moves, trigger: Trigger, uid: str) -> Pins:
    zone = zone_named(timezone_of(trigger))
    if zone is None:
        return NO_PINS
    return pins_of(former, moves, zone, dates_of(trigger), _Triggers(trigger, uid).shared_times)


class _Triggers:
    """Compares the former triggers of a job with its present one. Days are those of the present one."""

    def __init__(self, trigger: Trigger, uid: str) -> None:
        self._present, self._uid = without_dates(trigger), uid
        self._times: dict[tuple[Trigger | None, int], Times] = {}

    def shared_times(self, row: FormerCalendars, day: int) -> Times:
        """Return at which times of a day the trigger before an edit had the origins of the present one.

        A slot at another time of that day is another slot. Its turn says nothing about the present ones.
        """
        if (key := (row.trigger, day)) not in self._times:  # most rows have the same trigger
            self._times[key] = self._shared_times(without_dates(row.trigger or self._present), day)
        return self._times[key]

    def _shared_times(self, former: Trigger, day: int) -> Times:
        if former == self._present:
            return () if self._origins(former, day, 1) == set() else ALL_DAY
        own, other = self._origins(self._present, day), self._origins(former, day)
        if own is None or other is None:
            return ALL_DAY
        if own <= other or ORIGINS_COMPARED in (len(own), len(other)):
            return ALL_DAY if own & other else ()
        times = sorted([wall_at(known_zone(self._present), at_ms) % DAY_MS for at_ms in own & other])
        return tuple([range(time_ms, time_ms + 1) for time_ms in times])

    def _origins(self, trigger: Trigger, day: int, limit: int = ORIGINS_COMPARED) -> set[int] | None:
        """Return the first slots of a day. None: this node cannot read the trigger, but a leader may have."""
        midnight = datetime.combine(date.fromordinal(EPOCH_DAY + day), time(), zone_of(self._present))
        begin_ms = int(midnight.timestamp()) * 1_000
        end_ms = end_of_day_ms(self._present, begin_ms)
        try:
            return set(slots_between(trigger, begin_ms - 1, end_ms, self._uid, limit))
        except ScheduleError:
            return None


def has_moves(job: Job) -> bool:
    """Return whether the job's calendars move slots, or did so before an edit."""
    return job.definition.move is not None or any(each.move is not None for each in job.former_calendars)


def included_bits(definition: Definition, calendars: Mapping[str, Rules], days: range) -> int:
    """Return one bit for each of these days since 1970, the lowest first: whether the job's calendars include it."""
    include, exclude = _rules_of(definition, calendars)
    bits = 0 if include else (1 << len(days)) - 1
    for calendar in include:
        bits |= _bits(calendar, days)
    for calendar in exclude:
        bits &= ~_bits(calendar, days)
    return bits


@lru_cache(maxsize=2 * CALENDARS_MAX)
def _bits(calendar: Rules, days: range) -> int:
    held, last = _days_of(calendar), _LAST_SEARCHED_DAY.toordinal()
    return sum(1 << n for n, day in enumerate(days) if date.fromordinal(min(EPOCH_DAY + day, last)) in held)


def _rules_of(definition: Definition, calendars: Mapping[str, Rules]) -> tuple[tuple[Rules, ...], tuple[Rules, ...]]:
    include, exclude = (
        tuple([calendars.get(name, ()) for name in names]) for names in (definition.include, definition.exclude)
    )
    return include, exclude


@lru_cache(
    maxsize=SEARCHES_KEPT
)  # jobs with the same calendars share one object, and so the caches that it is a key of
def _moves(include: tuple[Rules, ...], exclude: tuple[Rules, ...], move: Move | None) -> Moves:
    included, excluded = [_days_of(calendar) for calendar in include], [_days_of(calendar) for calendar in exclude]

    def is_included(day: int) -> bool:
        has_date = 0 < EPOCH_DAY + day < _LAST_SEARCHED_DAY.toordinal()
        return not has_date or _is_included(date.fromordinal(EPOCH_DAY + day), included, excluded)

    return Moves(is_included, step_of(move))


def _is_included(day: date, included: Sequence[_Days], excluded: Sequence[_Days]) -> bool:
    return not any(day in days for days in excluded) and (not included or any(day in days for days in included))


def next_included_slot(job: Job, calendars: Mapping[str, Rules], after_ms: int) -> int | None:
    """Return the first slot after an instant that the job's calendars let run. Raises ScheduleError.

    None: there is no such slot, or none within DAYS_SEARCHED_MAX and SLOTS_SEARCHED_MAX.
    """
    return included_slot_from(job, calendars, next_slot(schedule_of(job, calendars), after_ms, job.uid))


def included_slot_from(job: Job, calendars: Mapping[str, Rules], slot_ms: int | None) -> int | None:
    """Return `slot_ms` if the job's calendars let this slot run, and otherwise `next_included_slot` after it."""
    definition, trigger = job.definition, job.definition.trigger
    if slot_ms is None or not (definition.include or definition.exclude):
        return slot_ms
    uid = job.uid if depends_on_uid(trigger) else ""
    return _search(schedule_of(job, calendars), uid, *_rules_of(definition, calendars), slot_ms)


@lru_cache(maxsize=SEARCHES_KEPT)  # lists show thousands of jobs, and most share their schedule and calendars
def _search(
    schedule: Schedule, uid: str, include: tuple[Rules, ...], exclude: tuple[Rules, ...], first_ms: int
) -> int | None:
    included, excluded = [_days_of(calendar) for calendar in include], [_days_of(calendar) for calendar in exclude]
    trigger = schedule.trigger if isinstance(schedule, Moved) else schedule
    slot_ms: int | None = first_ms
    for _ in range(SLOTS_SEARCHED_MAX):
        if slot_ms is None or slot_ms > _LAST_SEARCHED_MS:
            return None
        day = day_of(trigger, slot_ms)
        wanted = _first_included_day(day, included, excluded)
        if wanted is None or wanted == day:
            return slot_ms if wanted else None
        # If the clocks change at midnight, the day begins at the earlier of the two readings.
        begin_s = min(datetime.combine(wanted, time(fold=fold), zone_of(trigger)).timestamp() for fold in (0, 1))
        slot_ms = next_slot(schedule, max(slot_ms, int(begin_s) * 1_000 - 1), uid)
    return None


def _first_included_day(day: date, included: Sequence[_Days], excluded: Sequence[_Days]) -> date | None:
    for _ in range(DAYS_SEARCHED_MAX):
        if included:
            first = min(filter(None, (days.first_possible(day) for days in included)), default=None)
            if first is None:
                return None
            day = first
        if day >= _LAST_SEARCHED_DAY:
            return None
        if _is_included(day, included, excluded):
            return day
        day += timedelta(days=1)
    return None


def left_out(job: Job, calendars: Mapping[str, tuple[str, ...]], slots: Sequence[int]) -> tuple[tuple[int, str], ...]:
    """Return the slots that are skipped because of the job's calendars, each with the reason.

    The time zone of the schedule decides on which day a slot is.
    """
    include, exclude = job.definition.include, job.definition.exclude
    if not include and not exclude:
        return ()
    found = []
    for slot_ms in slots:
        day = day_of(job.definition.trigger, slot_ms)
        excluding = [name for name in exclude if holds(calendars.get(name, ()), day)]
        if excluding:
            found.append((slot_ms, coded("calendar_excluded", day.isoformat(), excluding[0])))
        elif include and not any(holds(calendars.get(name, ()), day) for name in include):
            found.append((slot_ms, coded("calendar_not_included", day.isoformat(), " or ".join(include))))
    return tuple(found)


def zone_of(trigger: Trigger) -> tzinfo:
    """Return the time zone that decides on which day a slot is."""
    return zone_named(timezone_of(trigger)) or UTC


@lru_cache(maxsize=2 * CALENDARS_MAX)
def _days_of(calendar: Rules) -> _Days:
    weekdays = frozenset(WEEKDAYS.index(rule) for rule in calendar if rule in WEEKDAYS)
    yearly = frozenset((int(found[1]), int(found[2])) for rule in calendar if (found := _YEARLY.fullmatch(rule)))
    dated = [rule.split("..") for rule in calendar if rule not in WEEKDAYS and not _YEARLY.fullmatch(rule)]
    ranges: list[tuple[date, date]] = []
    for first, last in sorted((_day(ends[0]), _day(ends[-1])) for ends in dated):
        if ranges and first <= ranges[-1][1]:
            ranges[-1] = (ranges[-1][0], max(last, ranges[-1][1]))
        else:
            ranges.append((first, last))
    return _Days(weekdays, yearly, tuple(ranges))


def _day(text: str) -> date:
    if _DATE.fullmatch(text) is None:  # date.fromisoformat accepts other forms too
        raise ValueError(text)
    return date.fromisoformat(text)
