"""The quiet hours of an alert channel, and the time of its daily message."""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import Final

from peercron.core.schedule.zones import zone_named
from peercron.first_use import lazy_pattern

_TIME: Final = lazy_pattern(r"([01][0-9]|2[0-3]):([0-5][0-9])")


def minute_of_day(text: str) -> int | None:
    """Return a time of day like 07:00 in minutes since midnight, or None if the text is not a time of day."""
    found = _TIME.fullmatch(text)
    return int(found[1]) * 60 + int(found[2]) if found is not None else None


def quiet_minutes(text: str) -> tuple[int, int] | None:
    """Return the start and end of a range like 22:00-07:00 in minutes since midnight, or None if it is invalid.

    >>> quiet_minutes("22:00-07:00"), quiet_minutes("22-7")
    ((1320, 420), None)
    """
    first, last = map(minute_of_day, text.partition("-")[::2])
    return (first, last) if first is not None and last is not None and first != last else None


def is_quiet(hours: str, timezone: str, now_ms: int) -> bool:
    """Return whether an instant lies in these hours.

    >>> noon = 43_200_000
    >>> is_quiet("11:00-13:00", "UTC", noon), is_quiet("22:00-07:00", "UTC", noon), is_quiet("", "", noon)
    (True, False, False)
    """
    minutes = quiet_minutes(hours)
    if minutes is None:
        return False
    now = _local(timezone, now_ms)
    first, last = minutes
    minute = now.hour * 60 + now.minute
    return first <= minute < last if first < last else minute >= first or minute < last


def last_time_of_day(text: str, timezone: str, now_ms: int) -> int:
    """Return the last instant, at or before `now_ms`, at which the clock in `timezone` showed the time `text`.

    The result is in UTC milliseconds. It is 0 if `text` is not a time of day.

    >>> last_time_of_day("07:00", "Europe/Berlin", 43_200_000)
    21600000
    """
    minute = minute_of_day(text)
    if minute is None:
        return 0
    now = _local(timezone, now_ms)
    today = now.replace(hour=minute // 60, minute=minute % 60, second=0, microsecond=0, fold=0)
    found = today if today <= now else today - timedelta(days=1)
    return int(found.timestamp()) * 1_000


def _local(timezone: str, now_ms: int) -> datetime:
    return datetime.fromtimestamp(now_ms / 1_000, zone_named(timezone or "UTC"))
