"""peercron secret: store the passwords of jobs in the cluster."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Final

import click

from peercron.cli.administration.completion import named
from peercron.cli.options import common, options_of
from peercron.cli.output import Column, format_instant, print_message, print_record, print_rows, printed_rows
from peercron.client.request_encoding import name_parameters
from peercron.core.limits import SECRET_VALUE_BYTES_MAX
from peercron.core.names import is_valid_name, short_name
from peercron.formats.api import routes
from peercron.system.text.decoding import TextError, decode_text

if TYPE_CHECKING:
    from peercron.formats.api.secrets import Secret

#: A terminal drops the rest of a line that has this many bytes: 1,024 on macOS, and 4,096 on Linux, with its end.
TYPED_BYTES_MAX: Final = 1023
#: Leaves room for a byte-order mark and line ends, which are no part of the value.
INPUT_BYTES_MAX: Final = 2 * SECRET_VALUE_BYTES_MAX
_FROM_FILE: Final = "peercron secret set NAME < FILE"


@click.group()
def secret() -> None:
    """Store the passwords of jobs in the cluster, encrypted.

    A job uses a secret of its own namespace like this: env = {DSN = {secret = "dsn"}}. No command shows a value.
    """


@secret.command(
    "set",
    context_settings={"allow_extra_args": True},  # click's own refusal would quote a value
    epilog="""\b
Examples:
  peercron secret set shop/dsn < dsn
  peercron secret set shop/api-key      # asks for the value""",
)
@named("name")
@common()
def set_secret(name: str) -> None:
    """Store a secret, or replace its value from the next attempt on.

    The value comes from standard input, without the line ends after it. NAME is NAMESPACE/NAME, or a name in default.
    """
    from peercron.formats.api import secrets as api

    if click.get_current_context().args or "=" in name:
        raise click.UsageError(f"the value must not be an argument, which other users can see; use: {_FROM_FILE}")
    if not all(map(is_valid_name, name.split("/", 1))):
        raise click.UsageError("NAME must be like dsn or shop/dsn, with ASCII letters, digits, '.', '_' and '-'")
    options = options_of()
    saved = options.call(api.PUT, api.SecretBody(_read_value(name)), name_parameters("secret", name))
    outcome = "created" if saved["created"] else "changed, from the next attempt on"
    print_record(options, saved, [("secret", f"{name}: {outcome}")])


def _read_value(name: str) -> str:
    if sys.stdin is not None and sys.stdin.isatty():
        typed: str = click.prompt(f"value of {name} (one line, not shown)", hide_input=True, err=True)
        if len(typed.encode(errors="replace")) >= TYPED_BYTES_MAX or typed.startswith("-----BEGIN") or typed == "{":
            raise click.UsageError(f"a terminal cuts off a long value, and one of several lines; use: {_FROM_FILE}")
        return typed
    data = sys.stdin.buffer.read(INPUT_BYTES_MAX + 1) if sys.stdin is not None else b""
    too_large = click.UsageError(f"the value must have at most {SECRET_VALUE_BYTES_MAX} bytes")
    if len(data) > INPUT_BYTES_MAX:
        raise too_large
    try:
        value = decode_text(data).rstrip("\r\n")
    except TextError:  # its message quotes a byte
        raise click.UsageError("the value must be text in UTF-8; store other data in Base64") from None
    if not value:
        raise click.UsageError(f"standard input has no value; use: {_FROM_FILE}")
    if len(value.encode()) > SECRET_VALUE_BYTES_MAX:
        raise too_large
    return value


@secret.command("list")
@common()
def list_secrets() -> None:
    """List the secrets, without their values."""
    options = options_of()
    columns: tuple[Column[Secret], ...] = (
        Column("SECRET", lambda row: short_name(f"{row['namespace']}/{row['name']}")),
        Column("STATE", lambda row: "ok" if row["readable"] else "unreadable"),
        Column("JOBS", lambda row: str(row["jobs"])),
        Column("CREATED", lambda row: format_instant(row["created_at"], options), priority=2),
        Column("UPDATED", lambda row: format_instant(row["updated_at"], options), priority=1),
        Column("KEY", lambda row: row["key_id"], wide=True),
    )
    print_rows(options, options.get(routes.LIST_SECRETS)["secrets"], columns)


@secret.command("rm")
@named("names", nargs=-1, required=True, metavar="NAME…")
@common()
def remove_secrets(names: tuple[str, ...]) -> None:
    """Delete secrets. A secret that a job or a live run uses cannot be deleted."""
    options = options_of()
    with printed_rows(options, name="deleted") as deleted:
        for each in names:
            route = routes.DELETE_SECRET.at(name_parameters("secret", each))
            deleted.append(options.connection().ask(route))
            print_message(options, f'secret "{each}" deleted')
