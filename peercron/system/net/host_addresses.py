"""The IP addresses that this host has now, and those that a name has. Both change, for example with DHCP."""

from __future__ import annotations

import asyncio
import errno
import socket
from typing import Any

from peercron.errors import AddressUnavailable, ConfigError, Problem
from peercron.system.net.address import is_ip_address, is_loopback, source_address


def host_addresses() -> frozenset[str]:
    """Return the addresses of all interfaces, except loopback and link-local ones of IPv6. Empty: none, or unknown."""
    import ifaddr  # imported here, because it starts a program to find the C library

    try:
        found = [each.ip for adapter in ifaddr.get_adapters() for each in adapter.ips]
    except (OSError, UnicodeError):  # a sandbox may forbid the question
        return frozenset()
    plain = (ip if isinstance(ip, str) else ip[0] for ip in found if isinstance(ip, str) or not ip[2])
    return frozenset(ip for ip in plain if not is_loopback(ip))


async def look_up(host: str) -> list[str]:
    """Return the IP addresses of a host, at least one. Raises OSError if the name cannot be resolved."""
    if is_ip_address(host):
        return [host]
    try:
        found = await asyncio.get_running_loop().getaddrinfo(host, 0, type=socket.SOCK_STREAM)
    except (UnicodeError, RuntimeError) as error:
        # A part of the name is too long, or the system allows no more threads. asyncio looks up names in threads.
        raise OSError(str(error)) from error
    return list(dict.fromkeys(_with_interface(*address) for *_, address in found))


def _with_interface(address: Any, port: Any, flow: int = 0, interface: int = 0) -> str:
    """Return an IP address with its interface, if it has one. A link-local IPv6 address is invalid without it."""
    return f"{address}%{interface}" if interface else str(address)


def source_towards(target: str) -> str:
    """Return the address from which this host reaches an IP address; "" if there is no route, or it is this host."""
    try:
        family, *_, address = socket.getaddrinfo(target, 1, type=socket.SOCK_DGRAM, flags=socket.AI_NUMERICHOST)[0]
        return source_address(family, address)
    except OSError:  # the kernel has no IPv6, for example
        return ""


def is_missing_address(error: OSError) -> bool:
    """Return whether listening has failed because this host does not have the address, or cannot resolve the name."""
    return isinstance(error, socket.gaierror) or error.errno in (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT, errno.ENODEV)


def cannot_listen(flag: str, address: str, error: OSError) -> ConfigError:
    """Return the error for a node that cannot listen at the address of a flag."""
    kind = AddressUnavailable if error.errno == errno.EADDRINUSE or is_missing_address(error) else ConfigError
    return kind([Problem(flag, f"cannot listen on {address}: {error.strerror or error}")])
