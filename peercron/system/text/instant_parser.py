"""Reads instants as people write them: a date, a local time, a time of day, a duration, or RFC 3339."""

from __future__ import annotations

import re
from bisect import bisect_left
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from typing import Final, NamedTuple

from peercron.core.schedule.zones import zone_named
from peercron.first_use import lazy_pattern
from peercron.units import parse_duration_ms

FORM: Final = 'a duration like 8h, a time like 02:00, or a date like 2026-12-18 or "2026-12-18 02:00"'
_TIME_OF_DAY: Final = lazy_pattern(r"(\d\d?):(\d\d?)(?::(\d\d?))?", re.ASCII)
_DAY: Final = timedelta(days=1)
_SECOND: Final = timedelta(seconds=1)


class Period(NamedTuple):
    """The first and the last instant that a text can mean, in UTC.

    They differ for a date, which is a whole day, and for a local time that occurs twice because clocks are set back.
    The end of a range is `last`. In all other places a text means `first`.
    """

    first: datetime
    last: datetime
    is_day: bool = False


def parse_period(text: str, now: datetime, zone: tzinfo | None, *, is_future: bool = False) -> Period:
    """Return the instants that a text means. A local time that a clock change skips means the instant of the change.

    Args:
        text: `now`, a duration, a time of day, or a date with or without a time. The name of a time zone may follow.
        now: the current time, with any offset.
        zone: the time zone of a text that has no offset and names no zone. None: that of the C library.
        is_future: a duration counts from now on, and a time of day means its next occurrence. Otherwise both look back.

    Raises:
        ValueError: the text has none of these forms.

    >>> evening = datetime(2026, 12, 18, 18, 30, tzinfo=UTC)
    >>> [str(parse_period(text, evening, UTC).first) for text in ("90m", "19:00")]
    ['2026-12-18 17:00:00+00:00', '2026-12-17 19:00:00+00:00']
    >>> str(parse_period("2026-12-01 Asia/Tokyo", evening, UTC).last)
    '2026-12-01 14:59:59.999000+00:00'
    """
    text = text.strip()
    rest, _, name = text.rpartition(" ")
    named = zone_named(name) if rest else None
    try:
        return _period(text if named is None else rest.strip(), now, named or zone, is_future=is_future)
    except (OverflowError, OSError):
        raise ValueError(f"{text!r:.80} is too far away: it must be within the years 2 to 9998") from None
    except ValueError:
        raise ValueError(f"{text!r:.80} is not {FORM}") from None


def _period(text: str, now: datetime, zone: tzinfo | None, *, is_future: bool) -> Period:
    if (distance := _distance(text.removeprefix("+") if is_future else text)) is not None:
        at = now.astimezone(UTC) + (distance if is_future else -distance)
        return Period(at, at)
    if found := _TIME_OF_DAY.fullmatch(text):
        clock = time(int(found[1]), int(found[2]), int(found[3] or 0))
        return _time_of_day(clock, now, zone, is_future=is_future)
    try:
        midnight = datetime.combine(date.fromisoformat(text), time())
    except ValueError:
        return _occurrences(datetime.fromisoformat(text), zone)
    last = _occurrences(midnight + _DAY, zone).first - timedelta(milliseconds=1)
    return Period(_occurrences(midnight, zone).first, last, is_day=True)


def _distance(text: str) -> timedelta | None:
    with suppress(ValueError):
        return timedelta(milliseconds=0 if text.lower() == "now" else parse_duration_ms(text))
    return None


def _time_of_day(clock: time, now: datetime, zone: tzinfo | None, *, is_future: bool) -> Period:
    today = datetime.combine(now.astimezone(zone).date(), clock)
    found = _occurrences(today, zone)
    if not is_future:
        return found if found.first <= now else _occurrences(today - _DAY, zone)
    if found.first > now:
        return found
    return Period(found.last, found.last) if found.last > now else _occurrences(today + _DAY, zone)


def _occurrences(at: datetime, zone: tzinfo | None) -> Period:
    """Return when the clocks show `at`, for the first and for the last time. `zone` counts if `at` has no offset."""
    if at.tzinfo is not None:
        return Period(at.astimezone(UTC), at.astimezone(UTC))
    # `timestamp` follows PEP 495 also without a zone. In a gap, fold 1 is before the change and fold 0 after it.
    seconds = (at.replace(microsecond=0, tzinfo=zone, fold=fold).timestamp() for fold in (0, 1))
    first, last = (datetime.fromtimestamp(each, UTC) for each in seconds)
    if first <= last:
        return Period(first.replace(microsecond=at.microsecond), last.replace(microsecond=at.microsecond))
    new_offset = first.astimezone(zone).utcoffset()

    def is_changed(second: int) -> bool:
        return (last + second * _SECOND).astimezone(zone).utcoffset() == new_offset

    change = last + bisect_left(range((first - last) // _SECOND), True, key=is_changed) * _SECOND
    return Period(change, change)
