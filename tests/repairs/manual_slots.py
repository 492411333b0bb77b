"""The slots of a job as docs/schedules.md describes them. Uses cronsim and zoneinfo, and no code of peercron."""

from __future__ import annotations

from datetime import date, datetime, timedelta
from functools import lru_cache
from typing import NamedTuple
from zoneinfo import ZoneInfo

from cronsim import CronSim

MINUTE, HOUR, DAY = 60_000, 3_600_000, 86_400_000
#: All drawn schedules have their slots on this grid, and all clock changes are on it.
GRID = 30 * MINUTE
WEEKDAYS = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
EVERY = {"12h": 12 * HOUR, "22h30m": 45 * GRID}
#: The anchor of each `every` that does not divide a day.
ANCHOR = "2027-01-01T00:00:00Z"
MOVE_DAYS_MAX = 31
TRIGGER_KEYS = ("schedule", "every", "anchor", "at", "not_before", "not_after")


class Slot(NamedTuple):
    #: The instant after a move, without jitter.
    at: int
    #: False: a calendar excludes it, so it gets an entry and no run.
    runs: bool


def local(at: int, zone: str) -> datetime:
    return datetime.fromtimestamp(at / 1_000, ZoneInfo(zone)).replace(tzinfo=None)


def text(at: int) -> str:
    return f"{local(at, 'UTC').isoformat(timespec='milliseconds')}Z"


@lru_cache(maxsize=20_000)
def instant(time: datetime, zone: str) -> int:
    """Return the instant of a local time: the first of two equal ones, or the end of the gap that has swallowed it."""
    while local(at := int(time.replace(tzinfo=ZoneInfo(zone), fold=0).timestamp()) * 1_000, zone) != time:
        time += timedelta(milliseconds=GRID)
    return at


@lru_cache(maxsize=1_000)
def _origins(kind: str, value: str, zone: str, first: int, last: int) -> list[tuple[int, datetime]]:
    """Return (instant, local time) of each slot before any move."""
    if kind == "at":
        at = int(datetime.fromisoformat(value).timestamp()) * 1_000
        return [(at, local(at, zone))]
    if kind == "every" and DAY % EVERY[value]:
        start = first - (first - int(datetime.fromisoformat(ANCHOR).timestamp()) * 1_000) % EVERY[value]
        return [(at, local(at, zone)) for at in range(start, last, EVERY[value])]
    found = []
    for time in CronSim(value if kind == "schedule" else f"0 */{EVERY[value] // HOUR} * * *", local(first, zone)):
        if instant(time, zone) > last:
            break
        found.append((instant(time, zone), time))
    return found


def trigger_of(table: dict) -> dict:
    return {key: table[key] for key in (*TRIGGER_KEYS, "timezone") if key in table}


def is_included(table: dict, calendars: dict[str, list[str]], day: date) -> bool:
    def is_in(names: list[str]) -> bool:
        return any(day.isoformat() in calendars[name] or WEEKDAYS[day.weekday()] in calendars[name] for name in names)

    rules = table.get("calendar", {})
    return ("include" not in rules or is_in(rules["include"])) and not is_in(rules.get("exclude", []))


def slots_of(table: dict, calendars: dict[str, list[str]], first: int, last: int) -> dict[int, Slot]:
    """Return the slots of a job's table around a period, each by its origin: its instant before any move or jitter."""
    kind = next((key for key in ("schedule", "every", "at") if key in table), None)
    if kind is None:
        return {}
    zone, rules = table.get("timezone", "UTC"), table.get("calendar", {})
    direction = {"next": 1, "previous": -1, None: 0}[rules.get("move")]
    slots = {}
    for origin, time in _origins(kind, table[kind], zone, first, last):
        times = (time + timedelta(days=direction * days) for days in range(MOVE_DAYS_MAX * abs(direction) + 1))
        moved = next((each for each in times if is_included(table, calendars, each.date())), None)
        if table.get("not_before", "0") <= (moved or time).date().isoformat() <= table.get("not_after", "9"):
            slots[origin] = Slot(origin if moved in (None, time) else instant(moved, zone), moved is not None)
    return slots
