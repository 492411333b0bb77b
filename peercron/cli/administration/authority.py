"""peercron authority: prints the certificate or the pin of the authority of `--tls auto`."""

from __future__ import annotations

import ssl
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

import click

from peercron.cli.options import PATH, Options, common, options_of
from peercron.cli.output import print_record
from peercron.errors import Refused
from peercron.formats.api import routes

if TYPE_CHECKING:
    from peercron.client import Connection


@click.command(
    epilog="""\b
Examples:
  peercron authority > ca.pem
  curl --cacert ca.pem https://a:8400/readyz
  peercron authority --pin --secret-file secret"""
)
@click.option("--pin", is_flag=True, help="Print the pin instead, in the form in which it ends a token.")
@click.option(
    "--secret-file", type=PATH, metavar="FILE", help="Derive the authority from the secret of the nodes; ask no node."
)
@click.option(
    "--cluster",
    default="peercron",
    envvar="PEERCRON_CLUSTER",
    metavar="NAME",
    show_default=True,
    help="Name of the cluster. Needed only with --secret-file.",
)
@common()
def authority(pin: bool, secret_file: str | None, cluster: str) -> None:
    """Print the certificate or the pin of --tls auto.

    The certificate is that of the authority, for curl and proxies. It comes from a verified node. While
    the secret is being changed, there are two. Do not put it into the trust store of a system or a browser: each member
    can sign any name with it.
    """
    from peercron.formats.api.credentials import PIN_MARK

    options = options_of()
    if secret_file is not None:
        found = _derived(read_secret(secret_file), cluster)
    elif not (found := authorities_of(options.connection())):
        raise Refused("not_found", "the cluster has no authority of its own, or the address has no TLS: see --tls auto")
    row = {"pin": PIN_MARK + next(iter(found)), "certificate": "".join(found.values())}
    if options.output in ("table", "wide"):
        click.echo(row["pin" if pin else "certificate"].rstrip())
    else:
        print_record(options, row, (), name="pin")


def read_secret(secret_file: str) -> bytes:
    """Return the secret in the file of --secret-file."""
    try:
        with open(secret_file, "rb") as file:
            secret = file.read().strip()
    except OSError as error:
        raise click.BadParameter(f"{secret_file}: {error.strerror}", param_hint="--secret-file") from None
    if not secret:
        raise click.BadParameter(f"{secret_file} is empty", param_hint="--secret-file")
    return secret


def authorities_of(connection: Connection) -> dict[str, str]:
    """Return pin -> PEM of the authorities that a verified node names, the current one first.

    The result is empty without `--tls auto`. Addresses without TLS are not asked, because anyone could answer there.
    """
    from peercron.system.net.tls.pinned_authority import authorities_in

    if not (addresses := [url for url in connection.addresses if url.lower().startswith("https:")]):
        return {}
    try:
        return authorities_in(replace(connection, addresses=addresses).request(*routes.GET_AUTHORITY).body)
    except Refused as error:
        if error.code != "not_found":
            raise
        return {}


def pin_for_secret(options: Options, secret: bytes, cluster: str) -> str:
    """Return the pin for a root credential of this secret, or "" if the cluster has its own certificates or none.

    Only the servers can tell which it is, so each is asked, without a credential. In doubt, the result is the pin.
    Raises BadParameter if they name only other authorities.
    """
    from peercron.client.blocking_connection import is_base_url
    from peercron.client.pins import plain_http_problem
    from peercron.system.net.node_urls import node_url

    tokenless = replace(options, token="none")  # noqa: S106 - the user's own token may be lost or damaged
    addresses = [each.strip() for each in options.given_addresses] or [
        url.removeprefix("http://") for url in tokenless.addresses
    ]
    if any(plain_http_problem(each) or not is_base_url(node_url(each, uses_tls=True)) for each in addresses):
        return ""
    answers = []
    pin = next(iter(_derived(secret, cluster)))
    for address in addresses:
        if (named := _named_pins(address, options.timeout_s / len(addresses))) is not None:
            if pin in named:
                return pin
            answers.append(named)
    if any(answers):
        raise click.BadParameter(
            "the nodes do not have its authority: the secret is an old one or that of another cluster, or the cluster "
            f"has a name other than {cluster}; then give it with --cluster",
            param_hint="--secret-file",
        )
    return "" if answers else pin


def _named_pins(address: str, timeout_s: float) -> frozenset[str] | None:
    """Return the pins that a server names, unverified. Empty: it is no node with `--tls auto`. None: no answer."""
    from peercron.clock import SystemClock
    from peercron.system.net.node_urls import node_url
    from peercron.system.net.tls.handshake_errors import is_without_tls
    from peercron.system.net.tls.pinned_authority import authorities_in, fetch
    from peercron.system.net.tls.verification import verifying_context

    clock, url = SystemClock(), node_url(address, uses_tls=True)
    until_s = clock.monotonic() + timeout_s
    try:
        if not (named := frozenset(authorities_in(fetch(url, lambda: until_s - clock.monotonic())))):
            return named
        with suppress(ssl.SSLCertVerificationError):
            if address == url:  # it may be a proxy in front of such a node, with a certificate that the host trusts
                fetch(url, lambda: until_s - clock.monotonic(), verifying_context())
                return frozenset()
    except OSError as error:
        return frozenset() if is_without_tls(error) else None
    return named


def _derived(secret: bytes, cluster: str) -> dict[str, str]:
    from peercron.system.net.tls.authority import Authority

    derived = Authority(secret, cluster)
    return {derived.pin: derived.pem}
