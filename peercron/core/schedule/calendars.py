"""Calendars: named sets of days on which the slots of a job run or are skipped.

The day of a slot depends on time zone data, which can differ between members. So only the leader decides which slots
are skipped. Its result enters the log with the slots.

A calendar is a list of rules. A day is in the calendar if it matches one of them:

    2026-12-25                  one day
    2026-12-24..2027-01-01      a range of days, including both ends
    12-25                       25 December of every year
    sat                         every Saturday
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from datetime import UTC, date, datetime
from functools import lru_cache

from peercron.core.limits import CALENDARS_PER_JOB_MAX
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.policies import Mode
from peercron.core.model.triggers import AtTrigger, CronTrigger, EveryTrigger
from peercron.core.reasons import coded
from peercron.core.schedule.zones import zone_named

WEEKDAYS = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
_DATE = re.compile(r"\d{4}-\d\d-\d\d", re.ASCII)
_YEARLY = re.compile(r"(\d\d)-(\d\d)", re.ASCII)
#: A leap year, so that 29 February is valid.
_ANY_YEAR = 2024
#: Maximum number of cached answers of `holds`. All slots on one day share an answer.
DAYS_KEPT = 4_096


def flaw_of_rule(rule: str) -> str:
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
    return coded("calendar_rule_invalid", repr(rule[:40]))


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
    return ""


@lru_cache(maxsize=DAYS_KEPT)
def holds(rules: tuple[str, ...], day: date) -> bool:
    """Return whether the day is in the calendar."""
    return any(_holds(rule, day) for rule in rules)


def left_out(job: Job, calendars: Mapping[str, tuple[str, ...]], slots: Sequence[int]) -> tuple[tuple[int, str], ...]:
    """Return the slots that are skipped because of the job's calendars, each with the reason.

    The time zone of the schedule decides on which day a slot is. Triggers without a time zone use UTC.
    """
    include, exclude = job.definition.include, job.definition.exclude
    if not include and not exclude:
        return ()
    trigger = job.definition.trigger
    zone = (zone_named(trigger.timezone) if isinstance(trigger, CronTrigger) else None) or UTC
    found = []
    for slot_ms in slots:
        day = datetime.fromtimestamp(slot_ms // 1_000, UTC).astimezone(zone).date()
        excluding = [name for name in exclude if holds(calendars.get(name, ()), day)]
        if excluding:
            found.append((slot_ms, coded("calendar_excluded", day.isoformat(), excluding[0])))
        elif include and not any(holds(calendars.get(name, ()), day) for name in include):
            found.append((slot_ms, coded("calendar_not_included", day.isoformat(), " or ".join(include))))
    return tuple(found)


def _holds(rule: str, day: date) -> bool:
    if rule in WEEKDAYS:
        return WEEKDAYS[day.weekday()] == rule
    if _YEARLY.fullmatch(rule):
        return f"{day.month:02}-{day.day:02}" == rule
    first, dots, last = rule.partition("..")
    return _day(first) <= day <= _day(last if dots else first)


def _day(text: str) -> date:
    if _DATE.fullmatch(text) is None:  # date.fromisoformat accepts other forms too
        raise ValueError(text)
    return date.fromisoformat(text)
