"""Connects to a member by TCP. The DNS look-up and the connection attempt have separate time limits."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from typing import Final, TypeVar

from peercron.system.net.host_addresses import look_up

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
        addresses = await look_up(host)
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
