"""IntervalTrigger: a job runs at a fixed interval."""

from __future__ import annotations

from datetime import timedelta

from peercron.apscheduler.triggers.base import BaseTrigger, Time, Zone, optional_instant, zone_name


class IntervalTrigger(BaseTrigger):
    """Runs a job at a fixed interval.

    APScheduler counts the intervals from the start of the program. This trigger counts them from a fixed time
    (`start_date`, or 1970-01-01), so all processes agree on when the job runs.
    """

    def __init__(
        self,
        weeks: float = 0,
        days: float = 0,
        hours: float = 0,
        minutes: float = 0,
        seconds: float = 0,
        start_date: Time | None = None,
        end_date: Time | None = None,
        timezone: Zone | None = None,
        jitter: float | None = None,
    ) -> None:
        zone = zone_name(timezone)
        period = timedelta(weeks=weeks, days=days, hours=hours, minutes=minutes, seconds=seconds) or timedelta(
            seconds=1
        )
        start = optional_instant(start_date, zone)
        keys = {
            "every": f"{round(period.total_seconds() * 1_000)}ms",
            "anchor": start.isoformat() if start is not None else None,
            "timezone": zone,
            "jitter": f"{jitter}s" if jitter else None,
        }
        super().__init__(keys, start=start, end=optional_instant(end_date, zone))
