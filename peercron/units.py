"""Parses and writes durations, instants and byte sizes."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta

#: A duration in the Python API: "30s" or "1m30s", a number of seconds, or a timedelta.
Duration = str | float | timedelta
_UNITS_MS = {"w": 604_800_000, "d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1_000, "ms": 1}
#: The units that `parse_duration_ms` accepts. A year has 365 days. `format_duration` uses no years.
_ACCEPTED_MS = {"y": 365 * 86_400_000, **_UNITS_MS}
_PART = re.compile(r"(\d{1,15})(?:\.(\d{1,6}))?(ms|[ywdhms])")
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
#: Ten thousand years. This exceeds every other duration limit, and still fits into the integers in the log.
DURATION_MS_MAX = 10_000 * 366 * 86_400_000
DURATION_FORM = "a duration like 250ms, 30s, 15m or 1h30m"
INSTANT_FORM = "an instant with its offset, like 2026-12-01T10:00:00Z"


def parse_duration_ms(text: str) -> int:
    """Return the milliseconds of a duration. Raises ValueError if the text is invalid.

    >>> parse_duration_ms("1h30m")
    5400000
    """
    total_ms, at = 0, 0
    text = text.strip()
    while at < len(text) and (part := _PART.match(text, at)):
        whole, fraction, unit = part.groups()
        total_ms += int(whole) * _ACCEPTED_MS[unit] + _fraction_ms(fraction or "", unit)
        at = part.end()
    if at != len(text) or not text or not text.isascii():
        raise ValueError(f"{text!r:.80} is not {DURATION_FORM}")
    if total_ms > DURATION_MS_MAX:
        raise ValueError(f"{text!r:.80} is longer than ten thousand years")
    return total_ms


def _fraction_ms(digits: str, unit: str) -> int:
    scale: int = 10 ** len(digits)
    return int(digits or "0") * _ACCEPTED_MS[unit] // scale


def format_duration(duration_ms: int) -> str:
    """Return a duration as text, with the largest unit first. `parse_duration_ms` reads it as the same duration.

    >>> format_duration(5_400_000)
    '1h30m'
    """
    parts, rest = [], duration_ms
    for unit, unit_ms in _UNITS_MS.items():
        count, rest = divmod(rest, unit_ms)
        if count:
            parts.append(f"{count}{unit}")
    return "".join(parts) or "0s"


def counted(count: int, noun: str, plural: str = "") -> str:
    """Return a number with its noun. `plural` is needed if the plural is not the noun with an s.

    >>> counted(1, "run"), counted(2_000, "run")
    ('1 run', '2,000 runs')
    >>> counted(1, "entry is", "entries are"), counted(0, "entry is", "entries are")
    ('1 entry is', '0 entries are')
    """
    return f"{count:,} {noun if count == 1 else plural or noun + 's'}"


def parse_instant_ms(text: str) -> int:
    """Return an RFC 3339 instant as UTC milliseconds since 1970. Raises ValueError if the text is invalid.

    >>> parse_instant_ms("1970-01-01T01:00:00.250+01:00")
    250
    """
    try:
        instant = datetime.fromisoformat(text.strip().upper())
    except ValueError:
        raise ValueError(f"{text!r:.80} is not {INSTANT_FORM}") from None
    return instant_ms(instant)


def instant_ms(instant: datetime) -> int:
    """Return the milliseconds since 1970. Raises ValueError if the instant has no offset from UTC."""
    if instant.tzinfo is None:
        raise ValueError(f"{instant.isoformat()} has no offset; give {INSTANT_FORM}")
    return (instant - _EPOCH) // timedelta(milliseconds=1)


def format_instant(instant_ms: int) -> str:
    """Return the instant as RFC 3339 in UTC, with milliseconds only if they are not zero.

    >>> format_instant(0)
    '1970-01-01T00:00:00Z'
    """
    instant = _EPOCH + timedelta(milliseconds=instant_ms)
    precision = "milliseconds" if instant_ms % 1_000 else "seconds"
    return instant.replace(tzinfo=None).isoformat(timespec=precision) + "Z"


_UNITS = {
    "B": 1,
    "kB": 1_000, "MB": 1_000_000, "GB": 1_000_000_000,
    "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30,
}  # fmt: skip
_SIZE = re.compile(rf"([0-9]{{1,15}}) ?({'|'.join(_UNITS)})")


def parse_size(text: str) -> int:
    """Return the bytes of a size like "256MiB" or "2GB". Raises ValueError if the text is invalid.

    >>> parse_size("2KiB")
    2048
    """
    found = _SIZE.fullmatch(text.strip())
    if found is None:
        raise ValueError(f"{text!r} is not a size like 512MiB or 2GB")
    return int(found[1]) * _UNITS[found[2]]


def format_size(size: int) -> str:
    """Return the shortest text that `parse_size` reads as the same size.

    >>> format_size(256 << 20), format_size(2_000)
    ('256MiB', '2kB')
    """
    fitting = [f"{size // unit}{name}" for name, unit in _UNITS.items() if size % unit == 0]
    return min(fitting, key=len)


def span(duration_ms: int) -> str:
    """Return a duration in its two largest units.

    >>> span(3_725_000)
    '1h 2m'
    """
    seconds = max(0, duration_ms) // 1_000
    for unit, size, finer, finer_size in (("d", 86_400, "h", 3_600), ("h", 3_600, "m", 60), ("m", 60, "s", 1)):
        if seconds >= size:
            return f"{seconds // size}{unit} {seconds % size // finer_size}{finer}"
    return f"{seconds}s"
