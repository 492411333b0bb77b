"""Reads instants of the past as people write them: a duration, a time of day, or a date."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta, tzinfo
from zoneinfo import ZoneInfo

from peercron.core.schedule.zones import next_change
from peercron.units import parse_duration_ms

FORM = 'a duration like 8h, a time like 02:00, or a date like 2026-12-18 or "2026-12-18 02:00"'


def past_instant(text: str, now: datetime, zone: tzinfo | None) -> datetime:
    """Return the instant that a text means, in UTC.

    Args:
        text: a duration before now, a time of day, or a date with or without a time. A time of day means its latest
            occurrence.
        now: the current time, with any offset.
        zone: the time zone to assume if the text has no UTC offset. None: this host's time zone.

    Raises:
        ValueError: the text has none of these forms.

    >>> evening = datetime(2026, 12, 18, 18, 30, tzinfo=UTC)
    >>> f"{past_instant('90m', evening, UTC)}, {past_instant('19:00', evening, UTC)}"
    '2026-12-18 17:00:00+00:00, 2026-12-17 19:00:00+00:00'
    """
    text = text.strip()
    try:
        return (now - timedelta(milliseconds=parse_duration_ms(text))).astimezone(UTC)
    except (ValueError, OverflowError):
        pass
    try:
        if text.count(":") and len(text) <= len("02:00:00"):
            clock = datetime.strptime(text, "%H:%M:%S" if text.count(":") > 1 else "%H:%M").time()  # noqa: DTZ007 - only the time of day is used
            today = now.astimezone(zone).date()
            at = _with_zone(datetime.combine(today, clock), zone)
            return at if at <= now else _with_zone(datetime.combine(today - timedelta(days=1), clock), zone)
        return _with_zone(datetime.fromisoformat(text), zone)
    except (ValueError, OverflowError):
        raise ValueError(f"{text!r:.80} is not {FORM}") from None


def _with_zone(at: datetime, zone: tzinfo | None) -> datetime:
    """Return `at` in UTC. If `at` has no offset, it is a local time in `zone` (None: this host's zone).

    If a clock change in `zone` skips the local time `at`, return the instant of the change.
    """
    if at.tzinfo is not None or zone is None:
        return at.astimezone(UTC)
    there = at.replace(tzinfo=zone)
    instant = there.astimezone(UTC)
    if isinstance(zone, ZoneInfo) and instant.astimezone(zone).replace(tzinfo=None) != at.replace(fold=0):
        before = there.replace(fold=1).astimezone(UTC)
        change = next_change(zone, int(before.timestamp()), int(instant.timestamp()))
        return instant if change is None else datetime.fromtimestamp(change.at, UTC)
    return instant
