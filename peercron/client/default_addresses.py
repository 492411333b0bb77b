"""Finds the cluster for a program that was given no address.

A program with an embedded node uses that node's cluster. Any other program uses the cluster of the node on this host.
"""

from __future__ import annotations

import ipaddress
import struct
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from peercron.net.address import join_address

HTTP_PORT: Final = 8400
DEFAULT_ADDRESS: Final = f"http://127.0.0.1:{HTTP_PORT}"
#: State of a listening socket in /proc/net/tcp.
_LISTENING: Final = "0A"
#: HTTP addresses of the cluster to which the node of this application belongs. Empty: the application has no node.
_application: tuple[str, ...] = ()


def set_application_addresses(addresses: Sequence[str]) -> None:
    """Set the default addresses for clients in this program. The embedded node may use other ports than 8400."""
    global _application  # noqa: PLW0603 - `enqueue` and `Client` get no handle of the node
    _application = tuple(addresses)


def application_addresses() -> tuple[str, ...]:
    """Return the addresses of the application's cluster, or `default_addresses()` if the application has no node."""
    return _application or default_addresses()


def default_addresses() -> tuple[str, ...]:
    """Return the HTTP addresses at which a node of this host may listen.

    Usually the result is just DEFAULT_ADDRESS. But a program may listen on port 8400 without being reachable at
    127.0.0.1. The result then has the addresses at which that program listens.
    """
    hosts = {host for table in ("tcp", "tcp6") for host in _listening_hosts(Path("/proc/net", table))}
    if not hosts or any(host.is_unspecified or str(host) == "127.0.0.1" for host in hosts):
        return (DEFAULT_ADDRESS,)
    ordered = sorted(hosts, key=lambda host: (not host.is_loopback, host.version, int(host)))
    return tuple(f"http://{join_address(str(host), HTTP_PORT)}" for host in ordered)


def _listening_hosts(table: Path) -> Iterator[ipaddress.IPv4Address | ipaddress.IPv6Address]:
    """Yield the addresses of this host at which a program listens on HTTP_PORT."""
    try:
        lines = table.read_text(encoding="ascii").splitlines()[1:]
    except OSError:  # not Linux, or no IPv6
        return
    for line in lines:
        _, local, _, state, *_ = line.split()
        host, _, port = local.partition(":")
        if state == _LISTENING and int(port, 16) == HTTP_PORT:
            # The kernel prints each 32-bit word of the address as a number in the byte order of the machine.
            words = [int(host[start : start + 8], 16) for start in range(0, len(host), 8)]
            yield ipaddress.ip_address(struct.pack(f"={len(words)}I", *words))
