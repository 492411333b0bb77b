"""The option --since, and the local time of this host."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

import click

from peercron.cli.options import Command


def since_option(**more: Any) -> Callable[[Command], Command]:
    """Add the option --since. The command gets the time as RFC 3339 in UTC, or None if the option is missing."""

    def read(ctx: click.Context, param: click.Parameter, value: str | None) -> str | None:
        from peercron.system.text.past_instant_parser import past_instant

        try:
            return None if value is None else instant_text(past_instant(value, local_now(), None))
        except ValueError as error:
            raise click.BadParameter(str(error), ctx, param) from None

    return click.option("--since", metavar="TIME", callback=read, **more)


def local_now() -> datetime:
    """Return the current time in the time zone of this host."""
    from peercron.clock import SystemClock

    return datetime.fromtimestamp(SystemClock().wall_ms() / 1_000, UTC).astimezone()


def instant_text(at: datetime) -> str:
    """Return an instant as RFC 3339 in UTC."""
    return at.astimezone(UTC).isoformat(timespec="seconds").replace("+00:00", "Z")
