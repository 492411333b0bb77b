"""peercron config: the effective settings of a node, and where each value comes from."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import click

from peercron.cli.cluster.run_node import node_options
from peercron.cli.options import common, options_of
from peercron.cli.output import Column, Row, print_rows
from peercron.errors import ConfigError
from peercron.system.redaction.credentials import shown_address


@click.group()
def config() -> None:
    """Show the effective node settings and where each comes from."""


@config.command()
@click.option(
    "--origin", is_flag=True, help="Also show where each value comes from: flag, environment, file or default."
)
@common()
@node_options
def show(origin: bool, **flags: Any) -> None:
    """Show the settings that a node would have.

    Takes the options of `peercron node`, and reads the same environment and file. Starts no node, and never shows the
    values of secrets.
    """
    from peercron.system.config.fields import FIELDS, gather
    from peercron.system.config.mail_server import shown_mail_server
    from peercron.system.config.settings import load

    values, _ = gather(flags, os.environ)
    shown = {spec.key: values[spec.key].value for spec in FIELDS}
    shown["smtp"] = shown_mail_server(shown["smtp"])
    problems: ConfigError | None = None
    try:
        settings = load(flags, os.environ)
        shown |= {"self": settings.self_address, "name": settings.name, "http": settings.http}
        shown["data_dir"] = settings.data_dir
    except ConfigError as error:
        problems = error
    rows = [{"key": key, "value": _json_value(value), "origin": values[key].origin} for key, value in shown.items()]
    columns: list[Column[Row]] = [
        Column("KEY", lambda row: row["key"]),
        Column("VALUE", lambda row: _text(row["value"])),
        Column("ORIGIN", lambda row: row["origin"], wide=not origin),
    ]
    print_rows(options_of(), rows, columns, name="key")
    if problems is not None:
        raise problems


def _json_value(value: object) -> object:
    """Return a value for the JSON output. Integers become text, as programs written for release 0.2.0 expect.

    The password of an address is hidden.
    """
    if isinstance(value, Path) or type(value) is int:
        return str(value)
    if isinstance(value, tuple):
        return [shown_address(each) if isinstance(each, str) else each for each in value]
    return shown_address(value) if isinstance(value, str) else value


def _text(value: object) -> str:
    match value:
        case dict():
            return ",".join(f"{key}={each}" for key, each in value.items()) or "–"
        case list():
            return ",".join(map(str, value)) or "–"
        case bool():
            return str(value).lower()
        case _:
            return "–" if value in (None, "") else str(value)
