"""Converts instants for the cluster, and decides which instant of a due job is claimed."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, tzinfo
from typing import Any, Final

from peercron.core.limits import INSTANT_MS_MAX

#: Of a longer series of missed instants, only the newest ones get an event.
MISSED_EVENTS_MAX: Final = 1_000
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


def next_slot(job: Any, due: datetime, now: datetime) -> Slot:
    """Return the slot of a job that has been due since `due`.

    With `coalesce`, it is the newest due instant. Without, it is the oldest one, or all that are too old to run.
    """
    passed = deque([due], maxlen=1 if job.coalesce else MISSED_EVENTS_MAX)
    while True:
        following = job.trigger.get_next_fire_time(passed[-1], now)
        if following is None or to_ms(following) > to_ms(now) or following == passed[-1]:
            break
        if not job.coalesce and not is_too_late(job, following, now):
            break
        passed.append(following)
    return Slot(passed[-1], following, tuple(passed) if is_too_late(job, passed[-1], now) else ())
