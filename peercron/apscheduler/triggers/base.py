"""The base of all triggers. Each trigger is translated into keys of jobs.toml."""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import UTC, date, datetime, tzinfo
from typing import Final

from peercron.core.schedule.zones import zone_in_any_case, zone_named
from peercron.system.serialization.json_conversion import JsonValue

#: A point in time, and a time zone, as APScheduler accepts them.
Time = date | datetime | str
Zone = tzinfo | str
#: A month, day or hour without its leading zero. APScheduler accepts "2026-12-1 8:00:00".
_SINGLE_DIGIT: Final = re.compile(r"(?<![\d.])\d(?!\d)")


class BaseTrigger:
    """Says when a job runs.

    Args:
        keys: the keys of jobs.toml that say when the job runs.
        start: no run before this instant. None: no limit.
        end: no run after this instant. None: no limit.
    """

    def __init__(
        self, keys: Mapping[str, JsonValue], *, start: datetime | None = None, end: datetime | None = None
    ) -> None:
        self.keys: dict[str, JsonValue] = {name: value for name, value in keys.items() if value is not None}
        self.start: datetime | None = start
        self.end: datetime | None = end

    def __str__(self) -> str:
        return ", ".join(f"{name} {value}" for name, value in self.keys.items())


def refuse(**given: object) -> None:
    """Raise ValueError if one of these unsupported arguments has a value."""
    for name, value in given.items():
        if value is not None:
            raise ValueError(f"{name} is not supported: leave it out, or see docs/from-apscheduler.md")


def zone_name(zone: Zone | None) -> str | None:
    """Return the name of a time zone. None stays None."""
    if zone is None:
        return None
    name = zone if isinstance(zone, str) else getattr(zone, "key", None) or getattr(zone, "zone", None) or str(zone)
    return zone_in_any_case(str(name))


def instant(at: Time, zone: str | None) -> datetime:
    """Convert a time to an aware datetime. Truncates it to milliseconds, which is the resolution of slots.

    A time without an offset is in `zone`. If `zone` is None, it is in the time zone of this host.
    """
    if isinstance(at, str):
        found = datetime.fromisoformat(_SINGLE_DIGIT.sub(r"0\g<0>", at))
    elif isinstance(at, datetime):
        found = at
    else:
        found = datetime(at.year, at.month, at.day)  # noqa: DTZ001 the next lines add the zone
    found = found.replace(microsecond=found.microsecond // 1_000 * 1_000)
    if found.tzinfo is not None:
        return found
    return found.astimezone() if zone is None else found.replace(tzinfo=zone_named(zone) or UTC)


def optional_instant(at: Time | None, zone: str | None) -> datetime | None:
    return None if at is None else instant(at, zone)
