"""peercron token: create, list and revoke access tokens."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import click

from peercron.cli.administration.authority import authorities_of, pin_for_secret, read_secret
from peercron.cli.administration.completion import named
from peercron.cli.errors import conflict_advice
from peercron.cli.options import PATH, Options, common, options_of
from peercron.cli.output import Column, Row, format_instant, print_line, print_message, print_record, print_rows
from peercron.cli.service_steps import print_steps
from peercron.core.model.tokens import SCOPE_DESCRIPTIONS, Scope, parse_scopes
from peercron.errors import OutcomeUnknown, PeercronError
from peercron.formats.api import routes
from peercron.formats.api.routes import checked_name
from peercron.system.host.atomic_files import sync_folder
from peercron.system.service_steps import Action, ServiceStep

if TYPE_CHECKING:
    from peercron.formats.api.tokens import TokenView

Command = TypeVar("Command", bound=Callable[..., Any])

_SCOPES = "\n".join(f"  {scope:<8} {allowed}" for scope, allowed in SCOPE_DESCRIPTIONS.items())


class _ScopeType(click.Choice):  # type: ignore[type-arg]
    """A scope, which may end in @NAMESPACE."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        try:
            parse_scopes([value])
        except ValueError as error:
            self.fail(str(error), param, ctx)
        return str(value)


_SCOPE = _ScopeType([scope.value for scope in Scope])


def root_options(command: Command) -> Command:
    """Add the options --secret-file and --cluster, which authenticate with the cluster's secret instead of a token."""
    secret = click.option(
        "--secret-file",
        type=PATH,
        metavar="FILE",
        help="Use the secret of the nodes instead of a token; see `token create --help`.",
    )
    cluster = click.option(
        "--cluster",
        default="peercron",
        envvar="PEERCRON_CLUSTER",
        metavar="NAME",
        show_default=True,
        help="Name of the cluster. Needed only with --secret-file.",
    )
    return secret(cluster(command))


@click.group()
def token() -> None:
    """Create, list and revoke access tokens.

    While no token exists, a node serves only its own user and root, on its own host. Once there is a token, these
    two need one too, except for commands in the node's folder, and with sudo on a host with the service.
    """


@token.command(
    epilog=f"""\b
Scopes (`data`, `run` and `jobs` include `read`, and `jobs` also includes `run`):
{_SCOPES}
The first four can end in @NAMESPACE, and then hold only there.

\b
If you have no token, authenticate with --secret-file FILE.
FILE is the secret file that the nodes share. If they have no such file,
use root.secret from the data directory of the node at --addr.

\b
Examples:
  peercron token create ops --scope admin --out ops.token
  peercron token create ci --scope jobs --expires 90d --token-file ops.token
  peercron --token-file ci.token apply -f jobs.toml
  peercron token create shop-ci --scope jobs@shop
  peercron token create web-hosts --scope worker --group web --out web.token"""
)
@named("name")
@click.option(
    "--scope", "scopes", type=_SCOPE, multiple=True, required=True, help="What the token allows; see below. Repeatable."
)
@click.option("--group", metavar="NAME", help="With --scope worker: the group that the workers join.")
@click.option(
    "--namespace",
    metavar="NAME",
    help="With --scope worker, for an application: it may use the data there, and define Python jobs for its group.",
)
@click.option("--expires", metavar="DURATION", help="Let the token expire after this time, like 90d.  [default: never]")
@click.option(
    "--out",
    type=PATH,
    metavar="FILE",
    help="Write the token to a new file that only you can read.  [default: print the token]",
)
@root_options
@common()
def create(
    name: str,
    scopes: tuple[str, ...],
    group: str | None,
    namespace: str | None,
    expires: str | None,
    out: str | None,
    secret_file: str | None,
    cluster: str,
) -> None:
    """Create an access token and print it. It cannot be shown again.

    The first token must have the scope admin. Once it exists, requests need a token. The token is generated locally:
    the cluster receives and stores only its digest. With --tls auto, it ends with the pin of the cluster's authority.
    """
    from peercron.client.pins import pin_in
    from peercron.formats.api import tokens as api
    from peercron.formats.api.credentials import digest_of, fresh_token, with_pin
    from peercron.formats.api.endpoint import NoQuery

    if "worker" in scopes and not group:
        raise click.UsageError("--scope worker needs --group NAME: the group that the workers join")
    options, secret = _with_root_access(options_of(), secret_file, cluster), fresh_token()
    caller, is_first = options, not options.call(api.LIST, NoQuery())["tokens"]
    if is_first and secret_file is None:
        # Without --secret-file, the request that creates the first token must authenticate with that new token. This
        # proves to the cluster that the caller has the token.
        caller = replace(options, token=with_pin(secret, pin_in(options.access_token())))
    secret = with_pin(secret, next(iter(authorities_of(options.connection())), ""))
    body = api.AddTokenBody(name, list(scopes), expires, digest_of(secret).hex(), group, namespace)
    advice = f"choose another name, or revoke the old token: peercron token revoke {name}"
    try:
        with _written_to(out, secret), conflict_advice(advice):
            row = caller.call(api.CREATE, body)
    except (OutcomeUnknown, KeyboardInterrupt):
        if not out:  # print the token all the same: the cluster may have stored it, and may now require it
            _print_token(options, {"name": name}, secret)
        raise
    if not out:
        _print_token(options, row, secret)
    elif options.output not in ("table", "wide"):
        print_record(options, row, (), name="name")
    if options.for_people:
        _explain(row, is_first=is_first)


def _print_token(options: Options, row: Row, secret: str) -> None:
    if options.output in ("table", "wide"):
        click.echo(secret)  # stdout gets only the token, so that scripts can capture it
    else:
        print_record(options, {**row, "token": secret}, (), name="token")


@token.command("list")
@root_options
@common()
def list_tokens(secret_file: str | None, cluster: str) -> None:
    """List all tokens with their scopes and expiry."""
    options = _with_root_access(options_of(), secret_file, cluster)
    listed = options.get(routes.LIST_TOKENS)
    columns: tuple[Column[TokenView], ...] = (
        Column("TOKEN", lambda row: row["name"]),
        Column("SCOPES", lambda row: ",".join(row["scopes"]) + _group(row)),
        Column("CREATED", lambda row: format_instant(row["created_at"], options), priority=2),
        Column("EXPIRES", lambda row: _expiry(row, options), priority=1),
    )
    print_rows(options, listed["tokens"], columns)


@token.command()
@named("name")
@click.option(
    "--open",
    "open_",
    is_flag=True,
    help="Revoke the token even if it is the last one. A node's own user and root then need no token.",
)
@root_options
@common()
def revoke(name: str, open_: bool, secret_file: str | None, cluster: str) -> None:
    """Revoke a token. Nodes that lag behind the leader may accept the token for a little longer."""
    from peercron.formats.api import tokens as api

    options = _with_root_access(options_of(), secret_file, cluster)
    advice = (
        "first create another admin token: `peercron token create NAME --scope admin`; if this is the only token, you "
        "can give --open instead"
    )
    with conflict_advice(advice):
        answer = options.call(api.REVOKE, api.RevokeQuery(open=open_), {"name": checked_name("token", name)})
    if not options.for_people:
        print_record(options, answer, (), name="revoked")
    warning = "; it was the last one: only a node's own user and root have access now" if answer["open"] else ""
    print_message(options, f"token {name} revoked{warning}")


@contextmanager
def _written_to(out: str | None, secret: str) -> Iterator[None]:
    """Write the token to the file `out`, and then run the `with` block, which sends the token's digest to the cluster.

    The file is written first, so that the cluster never requires a token that the user does not have. The file is
    deleted again if the request has definitely failed. If `out` is None, only the block runs.
    """
    if out is None:
        yield
        return
    try:
        with open(out, "x", encoding="ascii", opener=lambda path, flags: os.open(path, flags, 0o600)) as file:
            file.write(f"{secret}\n")
            file.flush()
            os.fsync(file.fileno())
        sync_folder(Path(out).parent)
    except OSError as error:
        raise click.BadParameter(f"{out}: {error.strerror}", param_hint="--out") from None
    try:
        yield
    except OutcomeUnknown:
        raise  # the cluster may have stored the token, so keep the file
    except PeercronError:  # KeyboardInterrupt is not caught: after Ctrl-C the outcome is unknown, so the file stays
        os.unlink(out)
        raise


def _explain(row: TokenView, *, is_first: bool) -> None:
    until = f" until {options_of().zone.phrase(row['expires_at'])}" if row["expires_at"] else ""
    print_line(
        f"token {row['name']}: {', '.join(row['scopes'])}{_group(row)}{until}; it cannot be shown again", err=True
    )
    if "namespace" in row:
        print_line('  give it to each replica in PEERCRON_TOKEN_FILE, and use Node(role="worker")', err=True)
        return
    if "group" in row:
        print_line("  start each worker with: peercron worker --addr URL,URL,URL --token-file FILE", err=True)
        print_steps(options_of(), ServiceStep(Action.JOIN, ("--addr", "HOST,HOST,HOST")).of("worker"), err=True)
        return
    print_line("  pass it with --token-file FILE, PEERCRON_TOKEN_FILE or PEERCRON_TOKEN", err=True)
    if is_first:
        print_line("  this is the first token: from now on, this user and root need one too", err=True)


def _group(row: TokenView) -> str:
    namespace = f", namespace {row['namespace']}" if "namespace" in row else ""
    return f" (group {row['group']}{namespace})" if "group" in row else ""


def _expiry(row: TokenView, options: Options) -> str:
    expiry = format_instant(row["expires_at"], options) if row["expires_at"] else "never"
    return f"expired {expiry}" if row["expired"] else expiry


def _with_root_access(options: Options, secret_file: str | None, cluster: str) -> Options:
    """Return options whose token is a short-lived root credential. Without `secret_file`, return them unchanged."""
    if secret_file is None:
        return options
    from peercron.clock import SystemClock
    from peercron.formats.api.credentials import root_credential, with_pin

    secret = read_secret(secret_file)
    pin = pin_for_secret(options, secret, cluster)
    return replace(options, token=with_pin(root_credential(secret, cluster, SystemClock().wall_ms()), pin))
