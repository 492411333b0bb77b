"""Connects to a member by TCP. The DNS look-up and the connection attempt have separate time limits."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Callable
from typing import Final, TypeVar

from peercron.system.net.address import is_ip_address

#: Time limit for the look-up of a host name. By default, Linux waits 5 s before it asks the second name server.
LOOK_UP_TIMEOUT_S: Final = 15.0

P = TypeVar("P", bound=asyncio.BaseProtocol)


async def connect(
    make_protocol: Callable[[], P], host: str, port: int, tls: ssl.SSLContext | None, timeout_s: float
) -> tuple[asyncio.Transport, P]:
    """Connect to a host. Its addresses are tried in turn, until one accepts the connection.

    Args:
        make_protocol: creates the asyncio protocol object for the connection.
        host: a name or an IP address.
        port: the TCP port.
        tls: the TLS settings; None: connect without TLS.
        timeout_s: time limit for each address, including the TLS handshake. The look-up of the name does not count.

    Raises:
        OSError, TimeoutError: the look-up or the TLS handshake failed, or no address accepted the connection in time.
    """
    loop = asyncio.get_running_loop()
    async with asyncio.timeout(LOOK_UP_TIMEOUT_S):
        addresses = await _look_up(host, port)
    while True:
        address = addresses.pop(0)
        try:
            async with asyncio.timeout(timeout_s):
                return await loop.create_connection(
                    make_protocol, address, port, ssl=tls, server_hostname=host if tls else None
                )
        except OSError as error:  # a TimeoutError is an OSError too
            if isinstance(error, ssl.SSLError) or not addresses:
                raise


async def _look_up(host: str, port: int) -> list[str]:
    """Return the IP addresses of a host, at least one. Raises OSError if the name cannot be resolved."""
    if is_ip_address(host):
        return [host]
    try:
        found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except (UnicodeError, RuntimeError) as error:
        # A part of the name is too long, or the system allows no more threads. asyncio looks up names in threads.
        raise OSError(str(error)) from error
    return [_with_interface(*address) for *_, address in found]


def _with_interface(address: str, port: int, flow: int = 0, interface: int = 0) -> str:
    """Return an IP address with its interface, if it has one. A link-local IPv6 address is invalid without it."""
    return f"{address}%{interface}" if interface else address
