"""Options that all commands share: the address of the cluster, timeouts, and the output format."""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, TypeVar

import click

from peercron.cli.terminal.lines import wrap
from peercron.client.default_addresses import HTTP_PORT, default_addresses
from peercron.client.release_folders import folder_of_variable, lasting_path
from peercron.errors import Unreachable
from peercron.system.host.systems import is_linux
from peercron.system.text.decoding import TextError, decode_text

if TYPE_CHECKING:
    from collections.abc import Mapping
    from email.message import Message

    from peercron.cli.service.installed_node import InstalledNode
    from peercron.client import Connection
    from peercron.client.application import Location
    from peercron.formats.api.endpoint import Endpoint, In, Out
    from peercron.formats.api.routes import Route
    from peercron.system.text.time_zones import Zone

#: The longest duration that an option accepts. A limit is needed because sockets reject timeouts of 300 years or more.
DURATION_S_MAX = 366 * 86_400.0
FORMATS = ("table", "wide", "json", "jsonl", "yaml", "name")
INSTALLED_UNIT = "/etc/systemd/system/peercron.service"
#: The type of a file or a directory. The shell completes it; the command itself reports a path that it cannot use.
PATH = click.Path(readable=False, allow_dash=True)

Command = TypeVar("Command", bound=Callable[..., Any])


@dataclass(slots=True)
class Options:
    """The global options. They come from the environment, and from flags before or after the command's name."""

    #: The addresses from --addr, with or without a scheme. If there are none, the node on this host is used.
    given_addresses: tuple[str, ...] = ()
    token_file: str | None = None
    #: If set, this replaces the user's token. `peercron token` puts a new token or a root credential here.
    token: str = field(default="", repr=False)
    cacert: str | None = None
    output: str = "table"
    timeout_s: float = 5.0
    stale: bool = False
    color: str = "auto"
    quiet: bool = False
    verbose: int = 0
    #: The kinds and names of what the command was asked about, and whether it has found nothing. Both are for hints.
    names: list[tuple[str, str]] = field(default_factory=list)
    found_nothing: bool = False
    #: The namespace that a name without one means, as far as a node has told.
    own_namespace: str = "default"
    #: The instant at which the token expires, if a node has warned of that.
    token_expires: str = ""
    _zone: Zone | None = None

    @property
    def zone(self) -> Zone:
        """The time zone of the output, and of local times in options: that of this host, or the one of `use_zone`."""
        if self._zone is None:
            from peercron.system.host.timezone import zone_of_host  # imported here, because --help needs no zones

            self._zone = zone_of_host()
        return self._zone

    def use_zone(self, name: str) -> None:
        """Choose the time zone of a job's schedule. A command does this before it prints or reads an instant."""
        from peercron.system.text.time_zones import named_zone

        self._zone = named_zone(name)

    @property
    def addresses(self) -> tuple[str, ...]:
        """The HTTP addresses of nodes, tried in order."""
        return tuple(self.connection().addresses)

    @property
    def for_people(self) -> bool:
        """Whether the output is for people, so that messages are printed in addition to the data."""
        return self.output in ("table", "wide") and not self.quiet

    @property
    def read_params(self) -> dict[str, str]:
        """Query parameters of a read. With --stale, they allow the node to answer with stale data."""
        return {"consistency": "stale"} if self.stale else {}

    def connection(self) -> Connection:
        """Return a connection to the cluster."""
        connection = self._connection()
        connection.on_response = self._note_headers
        return connection

    def _note_headers(self, headers: Message) -> None:
        from peercron.formats.api.caller_headers import EXPIRES_HEADER, OWN_HEADER

        self.own_namespace = headers.get(OWN_HEADER, self.own_namespace)
        self.token_expires = headers.get(EXPIRES_HEADER, self.token_expires)

    def _connection(self) -> Connection:
        from peercron.client import Connection, pins  # imported here, because --help and completion do not need them

        token = self.access_token()
        if not self.given_addresses and (found := _development_scheduler()) is not None:
            return Connection(found.addresses, self.timeout_s, token or found.credential, self.cacert)
        if self.given_addresses:
            installed = None if token or self.cacert else _installed_node()
            if installed is not None and installed.knows(self.given_addresses):
                return installed.connection(self.timeout_s, "", None, self.given_addresses)
            urls = pins.given_urls(self.given_addresses, pins.pin_in(token), self.cacert)
        else:
            addresses, pin = _application_here()
            if not addresses and (own := _connection_in_folder(self.timeout_s, token, self.cacert)) is not None:
                return own
            if not addresses and (installed := _installed_node()) is not None:
                return installed.connection(self.timeout_s, token, self.cacert)
            token = pins.or_pin(token, pin)
            urls = tuple(pins.found_url(address, pins.pin_in(token)) for address in addresses or default_addresses())
        return Connection(urls, self.timeout_s, token, self.cacert)

    def access_token(self) -> str:
        """Return the token that the user has given, or ""."""
        if self.token:
            return self.token
        if self.token_file is None:
            # Inside a run, PEERCRON_TOKEN identifies the attempt. Locks that are acquired with this token are released
            # when the attempt ends.
            return os.environ.get("PEERCRON_TOKEN", "")
        try:
            with open(self.token_file, "rb") as file:
                return decode_text(file.read()).strip()
        except (OSError, TextError) as error:
            reason = error.strerror if isinstance(error, OSError) else error
            raise click.BadParameter(f"{self.token_file}: {reason}", param_hint="--token-file") from None

    def get(self, route: Route[Out], **params: Any) -> Out:
        """Return the response to a GET. Parameters that are None are left out."""
        given = {name: value for name, value in params.items() if value is not None}
        return self.connection().ask(route, params=self.read_params | given)

    def call(self, endpoint: Endpoint[In, Out], given: In, path: Mapping[str, str] | None = None, **more: Any) -> Out:
        """Return the response to a write. `path` has the parameters of the path.

        Importing `peercron.formats.api` takes tens of milliseconds. So a command imports it inside its function, and a
        command that only reads uses `get` with one of `formats.api.routes`.
        """
        from peercron.client.endpoints import call_blocking

        return call_blocking(self.connection(), endpoint, given, path, **more)


def options_of(ctx: click.Context | None = None) -> Options:
    """Return the options of the running command."""
    ctx = ctx or click.get_current_context()
    return ctx.ensure_object(Options)


def _store_as(field: str, convert: Callable[[Any], Any] = lambda value: value) -> Callable[..., Any]:
    def store(ctx: click.Context, param: click.Parameter, value: Any) -> None:
        # A flag can be given before or after the command's name, and this callback runs for both places. An absent
        # flag must not overwrite the value from the other place.
        if value is None or value is False or value == 0:
            return
        try:
            setattr(options_of(ctx), field, convert(value))
        except ValueError as error:
            raise click.BadParameter(str(error), ctx, param) from None

    return store


def _addresses(text: str) -> tuple[str, ...]:
    return tuple(part.strip() for part in text.split(",") if part.strip())


def seconds(text: str) -> float:
    """Convert a duration like 30s to seconds. A number without a unit is in seconds.

    Raises ValueError if the text is not a duration, or if the duration is longer than DURATION_S_MAX.
    """
    from peercron.units import parse_duration_ms

    found_s = parse_duration_ms(f"{text}s" if text.replace(".", "", 1).isdigit() else text) / 1_000
    if found_s > DURATION_S_MAX:
        raise ValueError(f"must be at most 366d, got {text}")
    return found_s


def duration(*flags: str, **more: Any) -> Callable[[Command], Command]:
    """Add an option whose value is a duration. The command gets seconds, or None."""

    def read(ctx: click.Context, param: click.Parameter, value: str | None) -> float | None:
        try:
            return None if value is None else seconds(value)
        except ValueError as error:
            raise click.BadParameter(str(error), ctx, param) from None

    return click.option(*flags, metavar="DURATION", callback=read, **more)


def name_and_value(text: str, flag: str, form: str = "NAME=VALUE") -> tuple[str, str]:
    """Split the value of a flag at its first equals sign."""
    name, equals, value = text.partition("=")
    if not equals or not name:
        raise click.BadParameter(f"must be {form}, got {text!r}", param_hint=flag)
    return name, value


yes_option = click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation.")


def can_ask() -> bool:
    return sys.stdin.isatty()


def confirm(question: str, *, yes: bool) -> None:
    """Ask the user, and abort unless the answer is yes. With --yes or without a terminal, go on without asking."""
    if not yes and can_ask():
        *lines, last = question.split("\n")
        if os.isatty(2):  # the question goes to stderr
            lines = [part for line in lines for part in wrap(line, shutil.get_terminal_size().columns)]
        click.confirm("\n".join([*lines, last]), abort=True, err=True)


def common(*, root: bool = False, without: tuple[str, ...] = ()) -> Callable[[Command], Command]:
    """Add the global options to a command.

    Only the root command reads their environment variables. If the subcommands did so too, a variable would override a
    flag that the user gave before the name of the subcommand. Only the help of the root command shows these options.

    Args:
        root: whether this is the root command.
        without: global options to leave out, because the command has its own option with the same name.
    """

    def option(field: str, *flags: str, variable: str | list[str] = "", **more: Any) -> Callable[[Command], Command]:
        convert = more.pop("convert", lambda value: value)
        if not root:
            more["hidden"] = True
        elif variable:
            more |= {"envvar": variable, "show_envvar": True}
        return click.option(*flags, expose_value=False, callback=_store_as(field, convert), **more)

    table = {
        "addr": option(
            "given_addresses", "--addr", variable=["PEERCRON_ADDR", "PEERCRON_URL"], metavar="URL[,URL…]",
            convert=_addresses,
            help=f"HTTP addresses of one or more nodes, tried in order. A host alone means port {HTTP_PORT}.  "
            "[default: the node on this host]",
        ),
        "token-file": option(
            "token_file", "--token-file", variable="PEERCRON_TOKEN_FILE", type=PATH, metavar="FILE",
            help="File with the access token.  [default: the token in PEERCRON_TOKEN, if any]",
        ),
        "cacert": option(
            "cacert", "--cacert", variable="PEERCRON_CACERT", type=PATH, metavar="FILE",
            help="Certificate authority (PEM) for https addresses.  "
            "[default: the one with the token's pin, or those of the system]",
        ),
        "output": option(
            "output", "-o", "--output", variable="PEERCRON_OUTPUT", type=click.Choice(FORMATS),
            help="Output format. wide: a table with all columns; name: only names or ids.  [default: table]",
        ),
        "timeout": option(
            "timeout_s", "--timeout", variable="PEERCRON_TIMEOUT", metavar="DURATION", convert=seconds,
            help="Time limit for a request, however many addresses are tried.  [default: 5s]",
        ),
        "stale": option(
            "stale", "--stale", is_flag=True,
            help="Read from the node that answers, even if its data is old. Works without a leader.",
        ),
        "color": option(
            "color", "--color", variable="PEERCRON_COLOR", type=click.Choice(["auto", "always", "never"]),
            help="When to use colors. auto: on a terminal.  [default: auto]",
        ),
        "quiet": option("quiet", "-q", "--quiet", is_flag=True, help="Print only data, no messages."),
        "verbose": option("verbose", "-v", "--verbose", count=True, help="Print the cause of an error, too."),
    }  # fmt: skip

    def decorate(command: Command) -> Command:
        for name, add in reversed(table.items()):
            if name not in without:
                command = add(command)
        return command

    return decorate


def _development_scheduler() -> Location | None:
    """On macOS and Windows, return the scheduler that runs in the working directory. It needs a credential."""
    if is_linux() or not os.path.exists(folder := folder_of_variable() or "peercron-data"):
        return None
    from pathlib import Path

    from peercron.client.application import Application

    found = Application(Path(folder).absolute()).locate()
    return found if found.addresses else None


def _installed_node() -> InstalledNode | None:
    if not os.path.exists(INSTALLED_UNIT):  # checked first, so that commands on other hosts start without the import
        return None
    from peercron.cli.service.installed_node import installed_node

    return installed_node()


def _connection_in_folder(timeout_s: float, token: str, cacert: str | None) -> Connection | None:
    """Return a connection to the node that runs in the working directory. Its own user needs no token."""
    if not os.environ.get("PEERCRON_DATA_DIR") and not os.path.exists("peercron-data"):
        return None  # checked first, so that other commands start without these imports
    from peercron.client import Connection, pins
    from peercron.client.application import credential_of
    from peercron.client.node_in_folder import node_in_folder

    if (node := node_in_folder()) is None:
        return None
    record, is_root = node.record, node.is_own and not token
    urls = [pins.found_url(url, pins.pin_in(token)) for url in record.urls]

    def credential() -> str:
        """A root credential lasts some minutes, and a command may run longer."""
        return pins.or_pin(credential_of(record) if is_root else token, record.pin)

    return Connection(urls, timeout_s, credential, cacert or record.ca_file or None)


def _application_here() -> tuple[tuple[str, ...], str]:
    """Return the addresses of the application that runs in the working directory, if one does.

    The second value is the pin of the application's authority, or "".
    Raises Unreachable if the application is down, and the node on this host is that of another application.
    """
    if (named := folder_of_variable()) and os.path.exists(f"{named}/node.json"):
        return (), ""  # `_connection_in_folder` finds that node
    folder = lasting_path("peercron-data")
    if os.path.exists(f"{folder}/node.json"):  # checked first, so that other commands start without these imports
        from pathlib import Path

        from peercron.client.node_directory import is_reserved, read_record

        record, serves = read_record(Path(folder))
        if record is not None and serves:
            return record.urls, record.pin
        if record is not None and is_reserved(HTTP_PORT, "127.0.0.1"):
            raise Unreachable("the node of the application in this directory does not run")
    return (), ""
