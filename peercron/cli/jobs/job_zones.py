"""The time zone of the commands about one job's schedule: they read and print times as that schedule does."""

from __future__ import annotations

from contextlib import suppress
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from peercron.cli.instant_options import now
from peercron.cli.options import Options
from peercron.cli.route_paths import job_path

if TYPE_CHECKING:
    from peercron.formats.api.jobs import JobView


def zone_of(row: JobView) -> str:
    """Return the time zone of a job's schedule, from its JSON."""
    return str(row.get("timezone", "UTC"))


def use_zone_of_job(options: Options, name: str) -> datetime:
    """Make the job's time zone that of the command. Return a time that has just passed, also by the node's clock."""
    from email.utils import parsedate_to_datetime

    answer = options.connection().request("GET", job_path(name), params=options.read_params)
    options.use_zone(zone_of(answer.json))
    with suppress(ValueError):
        return min(now(), parsedate_to_datetime(answer.headers.get("date", "")).replace(tzinfo=UTC))
    return now()
