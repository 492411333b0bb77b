"""Options whose value is an instant. All of them take the forms of `parse_period`."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

import click

from peercron.cli.options import Command, Options, options_of
from peercron.clock import SystemClock
from peercron.units import format_instant, instant_ms

if TYPE_CHECKING:
    from peercron.system.text.instant_parser import Period
    from peercron.system.text.time_zones import Zone


@dataclass(frozen=True, slots=True)
class GivenTime:
    """The value of an option. It becomes an instant when the command knows the time zone."""

    text: str
    flag: str
    is_future: bool

    @property
    def has_date(self) -> bool:
        """Whether the text means the same tomorrow, which a duration or a time of day does not."""
        return re.match(r"\s*\d{4}-", self.text) is not None

    def period(self, zone: Zone) -> Period:
        """Return the instants that the text means in a zone. Raises BadParameter if the text is invalid."""
        from peercron.system.text.instant_parser import parse_period

        try:
            return parse_period(self.text, now(), zone.rules, is_future=self.is_future)
        except ValueError as error:
            raise click.BadParameter(str(error), param_hint=[self.flag]) from None

    def first(self, zone: Zone) -> str:
        """Return the instant for the API. A date means the start of that day."""
        return instant_text(self.period(zone).first)

    def last(self, zone: Zone) -> str:
        """Return the included end of a range for the API. A date means the end of that day."""
        return instant_text(self.period(zone).last)


class Time(click.ParamType):  # type: ignore[type-arg]  # generic only since click 8.4
    """The type of each option for an instant. `is_future`: a duration or a time of day lies ahead."""

    name = "time"

    def __init__(self, *, is_future: bool = False) -> None:
        self.is_future = is_future

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> GivenTime:
        if not str(value).strip():  # otherwise an unset shell variable would silently select the option's default
            self.fail("must not be empty", param, ctx)
        return GivenTime(str(value), param.opts[0] if param is not None else self.name, self.is_future)


def _first_on_this_host(ctx: click.Context, param: click.Parameter, value: GivenTime | None) -> str | None:
    return None if value is None else value.first(options_of(ctx).zone)


def since_option(**more: Any) -> Callable[[Command], Command]:
    """Add --since. The command gets an instant in UTC, or None."""
    return click.option("--since", type=Time(), callback=_first_on_this_host, **more)


until_option = click.option(
    "--until",
    type=Time(is_future=True),
    callback=_first_on_this_host,
    help="Resume at this local time, like 06:00 or '2026-12-28 06:00', or at the start of a day like 2026-12-28.",
)


def now() -> datetime:
    """Return the current time in UTC."""
    return datetime.fromtimestamp(SystemClock().wall_ms() / 1_000, UTC)


def instant_text(at: datetime) -> str:
    """Return an instant as RFC 3339 in UTC."""
    return format_instant(instant_ms(at))


def zone_to_store(options: Options) -> str:
    """Return the name of this machine's time zone, or "" for UTC. Raises UsageError if the zone has no name."""
    zone = options.zone
    if zone.rules is None:
        raise click.UsageError(f"this machine's time zone ({zone.name}) has no name like Europe/Berlin; give --tz")
    return "" if zone.name == "UTC" else zone.name
