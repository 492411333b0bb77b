"""Lets a command without an address reach the node that is installed on this host, and root do so without a token."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Final

from peercron.cli.service import host as hosts
from peercron.cli.service.unit_files import MEMBER, WORKER, environment, installed_services
from peercron.client import Connection
from peercron.client.pins import or_pin
from peercron.clock import SystemClock
from peercron.errors import ConfigError, PeercronError, Refused
from peercron.formats.api.credentials import root_credential, with_pin
from peercron.system.config.address_finder import AddressFinder, last_address
from peercron.system.config.fields import gather
from peercron.system.config.kept_tls import kept_tls
from peercron.system.config.settings import Settings, settings_source
from peercron.system.net.address import split_address
from peercron.system.net.node_urls import is_host_alone, node_url

#: These settings decide the address of a node.
ADDRESS_KEYS: Final = ("peers", "join", "self", "http", "expect")
ONLY_ROOT: Final = "only root can use the node of this host without an access token"


@dataclass(frozen=True)
class InstalledNode:
    url: str
    cluster: str
    has_auto_tls: bool
    #: The authority of the node's own certificate.
    cacert: str | None
    #: Empty: this user cannot read it.
    secret: bytes = field(repr=False)
    #: The hosts of the members that the settings name.
    hosts: frozenset[str] = frozenset()
    has_mail_server: bool = False
    name: str = ""

    def knows(self, addresses: Sequence[str]) -> bool:
        """Return whether root may show its credential at these addresses: hosts alone, of this node's cluster.

        With --tls auto one known host is enough, because the pin keeps the credential from strangers.
        """
        known = [each.strip("[]").lower() in self.hosts for each in addresses]
        return bool(self.secret) and all(map(is_host_alone, addresses)) and (any if self.has_auto_tls else all)(known)

    def connection(self, timeout_s: float, token: str, cacert: str | None, hosts: Sequence[str] = ()) -> Connection:
        """Return a connection with the user's token, or else as root. Raises Refused if it could verify no node.

        It leads to the nodes on `hosts`, by default to this one.
        """
        cacert = cacert or self.cacert
        urls = [node_url(each, uses_tls=self.url.startswith("https:")) for each in hosts] or [self.url]
        if self.secret:
            return Connection(urls, timeout_s, or_pin(token, self._pin) if token else self._credential, cacert)
        if self.has_auto_tls and not token and not cacert:
            raise Refused("unauthenticated", ONLY_ROOT)
        return Connection(urls, timeout_s, token, cacert)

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
        flags = {key: values[key] for key in ADDRESS_KEYS if values[key]}
        flags |= {"data_dir": str(values["data_dir"])} if values["data_dir"] else {}  # has the last address
        settings, url = _settings_and_url(host, flags | {"insecure": True, "tls": "off"})
    except (OSError, PeercronError):
        return None
    has_auto_tls = not values["tls_cert"] and (values["tls"] or kept_tls(settings.data_dir)) == "auto"
    secret_file = values["secret_file"]
    return InstalledNode(
        url=f"{'https' if has_auto_tls or values['tls_cert'] else 'http'}://{url.partition('://')[2]}",
        cluster=values["cluster"],
        has_auto_tls=has_auto_tls,
        cacert=str(values["tls_ca"]) if values["tls_ca"] and _content(values["tls_ca"]) else None,
        secret=_content(secret_file) if secret_file else b"",
        hosts=frozenset(split_address(each)[0] for each in (*settings.peers, *settings.join, settings.self_address)),
        has_mail_server=bool(values["smtp"]),
        name=values["name"] or settings.name,
    )


def _settings_and_url(host: hosts.Host, flags: Mapping[str, object]) -> tuple[Settings, str]:
    """Return the settings of the node, and its URL. The only member also runs if the host has lost its address."""
    read = settings_source(flags, {}, AddressFinder(host.is_local))
    if (settings := read()).missing_address is not None:
        if settings.expect:
            raise ConfigError([settings.missing_address])
        settings = read(last_address(settings.data_dir) or (*settings.peers, *settings.join)[0])
    elif "self" not in flags or host.is_bindable(split_address(settings.self_address)[0]):
        return settings, settings.http_url
    return settings, settings.url_without_address


def _content(path: Path) -> bytes:
    try:
        return path.read_bytes().strip()
    except OSError:
        return b""


def is_closed_to_user() -> bool:
    """Return whether this host has a member whose service the user cannot use without an access token."""
    host = hosts.this_host()
    try:
        return not host.is_root() and MEMBER in installed_services(host)
    except OSError:
        return False


def advice_on_this_host(code: str) -> str:
    """Return the advice for the error `unreachable` or for a missing token, or "" if no service here explains it."""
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
