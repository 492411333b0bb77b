"""Completes the HTTP addresses that people give in --addr, in PEERCRON_ADDR and to a client."""

from __future__ import annotations

import re
from typing import Final

from peercron.system.net.address import is_ip_address, join_address

HTTP_PORT: Final = 8400


def is_host_alone(address: str) -> bool:
    """Return whether an address has no scheme, port or path."""
    return is_ip_address(address) or bool(re.fullmatch(r"[\w.-]+|\[[0-9A-Fa-f:.]+\]", address))


def node_url(address: str, *, uses_tls: bool) -> str:
    """Return the URL for an address. One that has a scheme stays as it is, and any other has port 8400 by default.

    >>> [node_url(each, uses_tls=True) for each in ("a", "::1", "a:81", "a/cron", "http://a")]
    ['https://a:8400', 'https://[::1]:8400', 'https://a:81', 'https://a:8400/cron', 'http://a']
    """
    if "://" in (address := address.strip()):
        return address
    host, slash, path = address.partition("/")
    if is_host_alone(host):
        host = join_address(host.strip("[]"), HTTP_PORT)
    return f"{'https' if uses_tls else 'http'}://{host}{slash}{path}"
