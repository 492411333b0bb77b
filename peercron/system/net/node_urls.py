"""Completes the HTTP addresses that people give in --addr, in PEERCRON_ADDR and to a client."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from typing import Final

from peercron.system.net.address import is_ip_address, join_address

HTTP_PORT: Final = 8400


def is_host_alone(address: str) -> bool:
    """Return whether an address has no scheme, port or path."""
    return is_ip_address(address) or bool(re.fullmatch(r"[\w.-]+|\[[0-9A-Fa-f:.]+\]", address))


def node_url(address: str, *, uses_tls: bool) -> str:
    """Return the URL of the node on a host that is given alone. Other addresses stay as they are.

    >>> [node_url(each, uses_tls=True) for each in ("a", "::1", "a:81", "http://a")]
    ['https://a:8400', 'https://[::1]:8400', 'a:81', 'http://a']
    """
    if not is_host_alone(address):
        return address
    return f"{'https' if uses_tls else 'http'}://{join_address(address.strip('[]'), HTTP_PORT)}"


def addresses_to_try(given: Sequence[str], *, uses_tls: bool) -> tuple[str, ...]:
    """Return the addresses in the order of trying. The caller adds the schemes that are still missing.

    A host alone may also be a proxy at the port of its scheme, so it comes again after all nodes.

    >>> addresses_to_try(["a", "b:81"], uses_tls=False)
    ('http://a:8400', 'b:81', 'a')
    """
    addresses = [each.strip() for each in given]
    proxies = [each for each in addresses if is_host_alone(each) and (":" not in each or "[" in each)]
    return (*(node_url(each, uses_tls=uses_tls) for each in addresses), *proxies)


def is_possible_proxy(url: str, urls: Collection[str]) -> bool:
    """Return whether `url` is the second form of a host alone. It may just as well lead to any web server.

    >>> is_possible_proxy("http://a", ["https://a:8400", "http://a"]), is_possible_proxy("http://a", ["http://a"])
    (True, False)
    """
    host = url.partition("://")[2]
    return f"http://{host}:{HTTP_PORT}" in urls or f"https://{host}:{HTTP_PORT}" in urls
