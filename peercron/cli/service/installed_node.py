"""Lets a command without an address reach the node that is installed on this host, and root do so without a token."""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Final

from peercron.cli.service import host as hosts
from peercron.cli.service.unit_files import MEMBER, WORKER, environment, installed_services
from peercron.client import Connection
from peercron.client.pins import or_pin
from peercron.clock import SystemClock
from peercron.errors import PeercronError, Refused
from peercron.formats.api.credentials import root_credential, with_pin
from peercron.system.config.fields import gather
from peercron.system.config.settings import load

#: These settings decide the address of a node.
_ADDRESS_KEYS: Final = ("peers", "join", "self", "http", "expect")


@dataclass(frozen=True)
class InstalledNode:
    url: str
    cluster: str
    has_auto_tls: bool
    #: The authority of the node's own certificate.
    cacert: str | None
    #: Empty: this user cannot read it.
    secret: bytes = field(repr=False)

    def connection(self, timeout_s: float, token: str, cacert: str | None) -> Connection:
        """Return a connection with the user's token, or else as root. Raises Refused if it could verify no node."""
        cacert = cacert or self.cacert
        if self.secret:
            return Connection([self.url], timeout_s, or_pin(token, self._pin) if token else self._credential, cacert)
        if self.has_auto_tls and not token and not cacert:
            raise Refused("unauthenticated", "only root can use the node of this host without an access token")
        return Connection([self.url], timeout_s, token, cacert)

    def _credential(self) -> str:
        """Return a new root credential. One lasts some minutes, and a command may run longer."""
        return with_pin(root_credential(self.secret, self.cluster, SystemClock().wall_ms()), self._pin)

    @cached_property
    def _pin(self) -> str:
        if not self.has_auto_tls:
            return ""
        from peercron.system.net.tls.authority import Authority  # imported here, because cryptography loads slowly

        return Authority(self.secret, self.cluster).pin


def installed_node() -> InstalledNode | None:
    """Return the node of this host. None: there is none, or this user cannot read its settings, or they are invalid."""
    host = hosts.this_host()
    try:
        if MEMBER not in installed_services(host):
            return None
        environ = environment(host, MEMBER)
        values = {key: each.value for key, each in gather({}, environ)[0].items()}
        flags = {key: values[key] for key in _ADDRESS_KEYS if values[key]}
        flags |= {"data_dir": str(values["data_dir"])} if values["data_dir"] else {}  # has the last address
        address = load(flags | {"insecure": True}, {}, local=host.is_local).http_advertised
    except (OSError, PeercronError):
        return None
    has_auto_tls, secret_file = values["tls"] == "auto", values["secret_file"]
    return InstalledNode(
        url=f"{'https' if has_auto_tls or values['tls_cert'] else 'http'}://{address}",
        cluster=values["cluster"],
        has_auto_tls=has_auto_tls,
        cacert=str(values["tls_ca"]) if values["tls_ca"] and _content(values["tls_ca"]) else None,
        secret=_content(secret_file) if secret_file else b"",
    )


def _content(path: Path) -> bytes:
    try:
        return path.read_bytes().strip()
    except OSError:
        return b""


def advice_on_this_host(code: str) -> str:
    """Return the advice for the error `unreachable` or `unauthenticated`, or "" if no service here explains it."""
    host = hosts.this_host()
    try:
        services = installed_services(host)
        if not services:
            return ""
        if MEMBER not in services:
            addresses = environment(host, WORKER).get("PEERCRON_ADDR", "URL")
            return (
                "this host is a worker, which serves no commands (see `systemctl status peercron-worker`); run the "
                f"command on a member with sudo, or give --addr {addresses} and an access token with --token-file FILE"
            )
    except (OSError, PeercronError):
        return ""
    if code == "unreachable" and (host.is_root() or installed_node()):
        return "see `systemctl status peercron`, or run the command on another member"
    if host.is_root():
        return ""
    return "use sudo, or pass an access token with --token-file FILE, PEERCRON_TOKEN_FILE or PEERCRON_TOKEN"
