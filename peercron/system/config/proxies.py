"""The settings for sign-in through a reverse proxy."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import field
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Any, Final

from peercron.core.model.tokens import Scope
from peercron.first_use import dataclass, lazy_pattern

#: The key in `--proxy-scopes` that stands for every user who has signed in.
EVERYONE: Final = "*"
_OF_PEOPLE = tuple(scope for scope in Scope if scope is not Scope.WORKER)
_HEADER: Final = lazy_pattern(r"[A-Za-z0-9_-]{1,64}")


@dataclass(frozen=True, slots=True)
class ProxySignIn:
    """The reverse proxies that may name the user of a request, and the scopes of such users."""

    #: Empty: the node trusts no proxy.
    networks: tuple[IPv4Network | IPv6Network, ...] = ()
    user_header: str = ""
    #: Empty: users have no groups.
    groups_header: str = ""
    #: Group or EVERYONE -> its scopes.
    scopes: Mapping[str, tuple[Scope, ...]] = field(default_factory=dict, hash=False)
    #: The Basic password that a proxy must send with each user.
    secret: bytes = field(default=b"", repr=False)


def read_sign_in(get: Callable[[str], Any], wrong: Callable[[str, str], None], secret: bytes) -> ProxySignIn:
    """Read the settings. `get` returns the value of a key, and `wrong` takes a key and its problem."""
    needed = ("trusted_proxies", "proxy_user_header")
    optional = ("proxy_scopes", "proxy_groups_header", "proxy_secret_file")
    if given := next((key for key in (*needed, *optional) if get(key)), None):
        for key in (key for key in needed if not get(key)):
            wrong(given, f"requires --{key.replace('_', '-')}")
    for key in ("proxy_user_header", "proxy_groups_header"):
        if get(key) and not _HEADER.fullmatch(get(key)):
            wrong(key, f"must be the name of a header, such as X-Forwarded-User, not {get(key)!r}")
    networks = []
    for text in get("trusted_proxies"):
        try:
            networks.append(ip_network(text.strip("[]"), strict=False))
        except ValueError:
            wrong("trusted_proxies", f"must be IP addresses or networks, such as 10.0.0.5 or 10.0.0.0/24, not {text!r}")
    if any(network.prefixlen == 0 for network in networks):
        wrong("trusted_proxies", "must be the addresses of the proxies, and not all addresses")
    scopes = {}
    for group, text in (get("proxy_scopes") or {}).items():
        names = [name.strip() for name in text.split("+")]
        if all(name in _OF_PEOPLE for name in names):
            scopes[group] = tuple(map(Scope, names))
        else:
            wrong("proxy_scopes", f"{group}={text}: must be one of {', '.join(_OF_PEOPLE)}, or several joined by +")
        if group != EVERYONE and not get("proxy_groups_header"):
            wrong("proxy_scopes", f"group {group} requires --proxy-groups-header; {EVERYONE} stands for every user")
    return ProxySignIn(tuple(networks), get("proxy_user_header"), get("proxy_groups_header"), scopes, secret)
