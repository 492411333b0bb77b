"""Warns a user whose host is not in UTC that a new cron schedule is."""

from __future__ import annotations

from peercron.core.model.triggers import CronTrigger
from peercron.core.schedule.slots import next_slot
from peercron.system.text.time_zones import Zone

_HOUR_MS = 3_600_000
#: The hours of this week, and of a week in half a year, when a zone with summer time has its other offset.
_HOURS_COMPARED = [week * 7 * 24 + hour for week in (0, 26) for hour in range(7 * 24)]


def note_on_utc(schedule: str, host: Zone, now_ms: int) -> str:
    """Return a note if the schedule has other slots in the host's time zone than in UTC, or else "".

    >>> from peercron.system.text.time_zones import named_zone
    >>> note_on_utc("0 9 * * *", named_zone("Asia/Tokyo"), 0).partition(";")[0]
    'the schedule is in UTC, but this machine is in Asia/Tokyo'
    >>> note_on_utc("*/5 * * * *", named_zone("Asia/Tokyo"), 0)
    ''
    """
    if host.rules is None:
        return f"the schedule is in UTC, but this machine is in {host.name}; --tz ZONE chooses another time zone"
    if host.name == "UTC" or not any(_differs(each.strip(), host.name, now_ms) for each in schedule.split(";")):
        return ""
    advice = f"for local time, repeat this with --replace --tz {host.name}"
    return f"the schedule is in UTC, but this machine is in {host.name}; {advice}"


def _differs(expression: str, zone: str, now_ms: int) -> bool:
    in_utc, local = CronTrigger(expression, "UTC"), CronTrigger(expression, zone)
    instants = (now_ms + hours * _HOUR_MS for hours in _HOURS_COMPARED)
    return any(next_slot(in_utc, at_ms, "") != next_slot(local, at_ms, "") for at_ms in instants)
