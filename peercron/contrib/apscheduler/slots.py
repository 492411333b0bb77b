"""Converts instants for the cluster, and decides which instant of a due job is claimed."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, tzinfo
from typing import Any, Final

from apscheduler.triggers.combining import AndTrigger, OrTrigger
from apscheduler.triggers.cron import CronTrigger
from apscheduler.triggers.interval import IntervalTrigger

from peercron.core.limits import INSTANT_MS_MAX

#: Of a longer series of missed instants, only the newest ones get an event.
MISSED_EVENTS_MAX: Final = 1_000
#: A search passes at most this many instants before other jobs get their turn.
STEPS_MAX: Final = 100
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MS: Final = timedelta(milliseconds=1)


def to_ms(at: datetime) -> int:
    """Return the instant in the cluster's unit and range."""
    return max(1, min((at - _EPOCH) // _MS, INSTANT_MS_MAX - 86_400_000))


def from_ms(at_ms: int, zone: tzinfo | None) -> datetime:
    return (_EPOCH + at_ms * _MS).astimezone(zone or UTC)


def zone_of(job: Any, default: tzinfo | None) -> tzinfo | None:
    """Return the time zone in which the job's trigger gives its instants."""
    return getattr(job.trigger, "timezone", None) or getattr(getattr(job.trigger, "run_date", None), "tzinfo", default)


def is_too_late(job: Any, at: datetime, now: datetime) -> bool:
    return job.misfire_grace_time is not None and to_ms(now) - to_ms(at) > job.misfire_grace_time * 1_000


@dataclass(frozen=True, slots=True)
class Slot:
    """One claim: the instant to run, and the only draw of the following instant with its jitter."""

    at: datetime
    following: datetime | None
    #: The instants that are too old to run, up to `at`. Empty: `at` runs.
    missed: tuple[datetime, ...]


def next_slot(job: Any, passed: deque[datetime], now: datetime) -> Slot | None:
    """Return the slot of a due job, or None if the search needs a further call with the same `passed`.

    With `coalesce`, the slot is the newest due instant. Without, it is the oldest one, or all that are too old to run.

    `passed` has the newest instants that the search has found. At first, it has only the job's next run time.
    """
    kept = 1 if job.coalesce else MISSED_EVENTS_MAX
    until_ms = to_ms(now)
    if not job.coalesce:
        until_ms = 0 if job.misfire_grace_time is None else until_ms - int(job.misfire_grace_time * 1_000) - 1
    for _ in range(STEPS_MAX):
        following = job.trigger.get_next_fire_time(passed[-1], now)
        if following is None or to_ms(following) > until_ms or following == passed[-1]:
            return Slot(passed[-1], following, tuple(passed) if is_too_late(job, passed[-1], now) else ())
        _append(passed, following, kept)
    if len(passed) == kept and _can_leap(job.trigger):
        # The walk goes on early enough to pass the instants that get an event.
        span_ms = to_ms(passed[-1]) - to_ms(passed[0])
        last_ms = to_ms(_leap(job.trigger, passed[-1], until_ms, now))
        if (landed := _leap(job.trigger, passed[-1], last_ms - span_ms, now)) is not passed[-1]:
            _append(passed, landed, kept)
    return None


def first_after(trigger: Any, due: datetime, now: datetime) -> datetime | None:
    """Return the trigger's first instant after `now`, or None if it has ended. `due` is an earlier instant of it."""
    at = _leap(trigger, due, to_ms(now), now) if _can_leap(trigger) else due
    for _ in range(STEPS_MAX):
        if at.timestamp() > now.timestamp():
            return at
        if (at := trigger.get_next_fire_time(at, now)) is None:
            return None
    anew: datetime | None = trigger.get_next_fire_time(None, now)
    return anew and max(anew, at, key=to_ms)


def _append(passed: deque[datetime], at: datetime, kept: int) -> None:
    passed.append(at)
    if len(passed) > kept:
        passed.popleft()


def _can_leap(trigger: Any) -> bool:
    """Return whether an instant of the trigger can be computed without the ones before it. A subclass may need them."""
    return type(trigger) is IntervalTrigger or _follows_calendar(trigger)


def _follows_calendar(trigger: Any) -> bool:
    if type(trigger) in (AndTrigger, OrTrigger):
        return all(map(_follows_calendar, trigger.triggers))
    return type(trigger) is CronTrigger


def _leap(trigger: Any, known: datetime, until_ms: int, now: datetime) -> datetime:
    """Return the trigger's last instant up to `until_ms` by bisection, or `known` if it has none after that one."""
    found, low_ms, high_ms = known, to_ms(known) + 1, until_ms
    while low_ms < high_ms:
        middle_ms = (low_ms + high_ms) // 2
        previous = from_ms(middle_ms, UTC)
        if type(trigger) is IntervalTrigger:  # it counts from the previous instant, so that must be a real one
            previous -= (previous - known) % timedelta(seconds=trigger.interval_length)
        at = trigger.get_next_fire_time(previous.astimezone(known.tzinfo), now)
        if at is None or to_ms(at) > until_ms:
            high_ms = middle_ms
        else:
            found, low_ms = max(found, at, key=to_ms), max(to_ms(at), middle_ms + 1)
    return found
