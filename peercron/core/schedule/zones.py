"""Time zones: their offsets from UTC, and the instants at which an offset changes.

Offsets are in seconds. Instants are whole seconds since 1970 in UTC.

The zones come from the package tzdata, never from the files of the host, which differ between hosts.

zoneinfo has offsets, but not the instants of their changes. This module compares the offsets of consecutive days, and
then finds the instant by bisection. No change is missed: since 1970, no time zone has had two changes within six days.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from difflib import get_close_matches
from functools import lru_cache
from importlib import resources
from typing import Final
from zoneinfo import ZoneInfo

import tzdata

from peercron.first_use import dataclass, lazy_pattern

#: The release of the time zone data, like 2026f.
TZDATA_VERSION: Final[str] = tzdata.IANA_VERSION
#: Maximum number of cached time zones. About 600 exist, and the cache of zoneinfo holds only eight.
ZONES_KEPT = 640
#: Maximum number of cached results of `_changes`. They cover about 40 years of a hundred time zones.
BLOCKS_KEPT = 4_096
BLOCK_BITS = 25
DAY = 86_400

_OFFSET = lazy_pattern(r"(?:utc|gmt)?([+-])0?(\d{1,2})(?::?00)?")
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_WALL_EPOCH = datetime(1970, 1, 1)  # noqa: DTZ001 - a local time, which has no zone
_SECOND = timedelta(seconds=1)

#: A name in tzdata that is no real time zone: it means "not set yet".
_UNSET = "Factory"


@dataclass(frozen=True, slots=True)
class ClockChange:
    """At the instant `at`, the offset changes from `before` to `after`, in seconds."""

    at: int
    before: int
    after: int

    @property
    def skipped(self) -> int:
        """Return the seconds of local time that are skipped."""
        return max(0, self.after - self.before)

    @property
    def repeated(self) -> int:
        """Return the seconds of local time that are repeated."""
        return max(0, self.before - self.after)


def zone_named(name: str) -> ZoneInfo | None:
    """Return the time zone with this IANA name, or None if the name is unknown."""
    return _zone(name) if name in zone_names() else None


@lru_cache(maxsize=1)
def zone_names() -> frozenset[str]:
    return frozenset(resources.files("tzdata").joinpath("zones").read_text("ascii").split()) - {_UNSET}


def zone_in_any_case(text: str) -> str:
    """Return the name of a time zone with its correct capitalization. An unknown name is returned unchanged."""
    lower = text.strip().lower()
    return text if text in zone_names() else next((name for name in zone_names() if name.lower() == lower), text)


def similar_zone(text: str) -> str:
    """Return the time zone that the user probably meant by an unknown name, or "" if there is no suggestion.

    The suggested zone has the same city, the same offset, or a similar spelling.

    >>> similar_zone("new york"), similar_zone("UTC+1"), similar_zone("Europe/Berln")
    ('America/New_York', 'Etc/GMT-1', 'Europe/Berlin')
    """
    names = sorted(zone_names())
    city = text.strip().replace(" ", "_").lower()
    if offset := _OFFSET.fullmatch(city):
        # POSIX counts westwards, so the signs of these names are reversed.
        name = f"Etc/GMT{'-' if offset[1] == '+' else '+'}{int(offset[2])}"
        return name if name in names else ""
    # Compare only with names of places, not with abbreviations: CEST looks like EST, but is seven hours away.
    places = [name for name in names if "/" in name]
    cities = [name for name in places if name.rpartition("/")[2].lower() == city]
    return (cities or get_close_matches(text, places, 1, 0.8) or [""])[0]


@lru_cache(maxsize=ZONES_KEPT)
def _zone(name: str) -> ZoneInfo:
    with resources.files("tzdata.zoneinfo").joinpath(*name.split("/")).open("rb") as file:
        return ZoneInfo.from_file(file, key=name)


def offset_at(zone: ZoneInfo, at: int) -> int:
    """Return the offset from UTC to local time at an instant, in seconds.

    `ZoneInfo.utcoffset` is not used, because it takes a local time, which can be ambiguous at a clock change.
    """
    shown = (_EPOCH + at * _SECOND).astimezone(zone).replace(tzinfo=None)
    return (shown - _WALL_EPOCH) // _SECOND - at


def next_change(zone: ZoneInfo, after: int, through: int) -> ClockChange | None:
    """Return the first clock change later than `after` and not later than `through`, or None if there is none."""
    for block in range(after >> BLOCK_BITS, (through >> BLOCK_BITS) + 1):
        for change in _changes(zone, block):
            if after < change.at <= through:
                return change
    return None


def last_change(zone: ZoneInfo, after: int, through: int) -> ClockChange | None:
    """Return the last clock change later than `after` and not later than `through`, or None if there is none."""
    for block in range(through >> BLOCK_BITS, (after >> BLOCK_BITS) - 1, -1):
        for change in reversed(_changes(zone, block)):
            if after < change.at <= through:
                return change
    return None


@lru_cache(maxsize=BLOCKS_KEPT)
def _changes(zone: ZoneInfo, block: int) -> tuple[ClockChange, ...]:
    """Return the changes in one block of 2**25 s (388 days), in order."""
    low, high = block << BLOCK_BITS, (block + 1) << BLOCK_BITS
    days = [*range(low, high, DAY), high]
    offsets = [offset_at(zone, at) for at in days]
    return tuple(
        _change_between(zone, days[i], days[i + 1], before, offsets[i + 1])
        for i, before in enumerate(offsets[:-1])
        if before != offsets[i + 1]
    )


def _change_between(zone: ZoneInfo, low: int, high: int, before: int, after: int) -> ClockChange:
    """Find a clock change by bisection. The offset is `before` at the instant `low`, and `after` at `high`."""
    while high - low > 1:
        middle = (low + high) // 2
        if offset_at(zone, middle) == before:
            low = middle
        else:
            high = middle
    return ClockChange(high, before, after)
