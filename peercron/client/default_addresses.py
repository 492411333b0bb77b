"""Finds the node on this host, for a program that was given no address and belongs to no application."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from peercron.system.net.address import host_in_proc, join_address
from peercron.system.net.node_urls import HTTP_PORT as HTTP_PORT

DEFAULT_ADDRESS: Final = f"http://127.0.0.1:{HTTP_PORT}"
#: State of a listening socket in /proc/net/tcp.
_LISTENING: Final = "0A"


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
            yield host_in_proc(host)
