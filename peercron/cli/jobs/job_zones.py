"""The time zone of the commands about one job's schedule: they read and print times as that schedule does."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from peercron.cli.instant_options import now
from peercron.cli.options import Options
from peercron.errors import PeercronError
from peercron.formats.api import routes
from peercron.system.host.timezone import zone_of_host

if TYPE_CHECKING:
    from peercron.formats.api.jobs import JobView


def zone_of(row: JobView) -> str:
    """Return the time zone of a job's schedule, from its JSON."""
    return str(row.get("timezone", "UTC"))


def use_zone_of_job(options: Options, name: str) -> datetime:
    """Make the job's time zone that of the command. Return a time that has just passed, also by the node's clock."""
    from email.utils import parsedate_to_datetime

    answer = options.connection().request(*routes.GET_JOB.of(name), params=options.read_params)
    options.use_zone(zone_of(answer.json))
    with suppress(ValueError):
        return min(now(), parsedate_to_datetime(answer.headers.get("date", "")).replace(tzinfo=UTC))
    return now()


@contextmanager
def range_in_errors(options: Options, first: str, last: str) -> Iterator[None]:
    """If a node refuses a range as invalid, say how it was read. The user may have meant the time of this host."""
    try:
        yield
    except PeercronError as error:
        zone, here = options.zone, zone_of_host()
        if error.code == "invalid" and zone.name != here.name:
            error.add_note(f"the range is {zone.phrase(first)} to {zone.phrase(last)}, in the job's time zone")
            if here.rules is not None:
                error.add_note(f"for your own zone, write {here.name} after each time, within its quotes")
        raise
