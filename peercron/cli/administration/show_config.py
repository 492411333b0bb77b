"""peercron config: the effective settings of a node, and where each value comes from."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from peercron.cli.cluster.run_node import node_options
from peercron.cli.options import common, options_of
from peercron.cli.output import Column, Row, print_rows
from peercron.errors import ConfigError, Problem
from peercron.system.redaction.credentials import shown_address

if TYPE_CHECKING:
    from peercron.cli.service.host import Host
    from peercron.cli.service.unit_files import Service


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

    Takes the options of `peercron node`, and reads the same environment and file. If these have no --peers, --join or
    --config, it shows the service of this host. Starts no node, and never shows the values of secrets.
    """
    from peercron.cli.service.host import this_host
    from peercron.cli.service.unit_files import MEMBER
    from peercron.system.config.fields import gather
    from peercron.system.config.mail_server import shown_mail_server
    from peercron.system.config.settings import load
    from peercron.system.config.worker_settings import load_worker

    host = this_host()
    service, environ = _installed(host, flags) or (MEMBER, os.environ)
    values, _ = gather(flags, environ, service.fields)
    shown = {key: each.value for key, each in values.items()}
    shown["smtp"] = shown_mail_server(shown["smtp"])
    problems: ConfigError | None = None
    try:
        if service is MEMBER:
            node = load(flags, environ, local=host.is_local)
            shown |= {"self": node.self_address, "name": node.name, "http": node.http, "data_dir": node.data_dir}
            shown["tls"] = node.tls
        else:
            shown["name"] = load_worker(flags, environ).name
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


def _installed(host: Host, flags: Mapping[str, Any]) -> tuple[Service, Mapping[str, str]] | None:
    """Return the host's service and its variables. None: there is none, or the caller describes another node."""
    from peercron.cli.service.unit_files import environment, installed_services

    is_other = any(flags[key] or os.environ.get(f"PEERCRON_{key.upper()}") for key in ("peers", "join", "config"))
    if is_other or not (services := installed_services(host)):
        return None
    service = services[0]
    if not host.is_root():
        advice = "use sudo, or give --peers for another node"
        raise ConfigError([Problem(service.unit, f"only root can read all its settings; {advice}")])
    return service, environment(host, service)


def _json_value(value: object) -> object:
    """Return a value for the JSON output. Integers become text, and the password of an address is hidden."""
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
