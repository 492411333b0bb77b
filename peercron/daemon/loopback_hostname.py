"""Makes a node reachable on a host whose own name resolves to a loopback address.

Debian and Ubuntu map the host's name to 127.0.1.1 in /etc/hosts. No other member can reach a node that listens only
there. So the node also listens on the addresses from which this host reaches the other members, and on no others.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, Final, NamedTuple

from peercron.system.net.address import is_loopback, source_address, split_address

log = logging.getLogger(__name__)

#: Pause before another try if the name of a member cannot be resolved, or the node cannot listen on an address.
RETRY_S: Final = 5.0


class LocalAddresses(NamedTuple):
    """Addresses of this host from which it reaches other members."""

    found: frozenset[str]
    #: Names of members that cannot be resolved now.
    unresolved: tuple[str, ...]


async def listen_for_members(address: str, members: Iterable[str], listen: Callable[[str], Awaitable[None]]) -> None:
    """If `address` has a name that resolves to loopback, also listen on addresses that other hosts can reach.

    For each member, the node listens on the local address from which this host reaches that member. If resolving a name
    or listening fails, the function retries until it succeeds. It does nothing if `address` is meant for this host
    only, such as localhost:8400.

    Args:
        address: HOST:PORT at which the node already listens.
        members: HOST:PORT of the members. This node may be among them.
        listen: a callback that starts listening on one more address of this host, at the same port.
    """
    name, others = split_address(address)[0], [split_address(member) for member in members if member != address]
    if is_loopback(name) or not await _means_loopback(name):
        return
    done: set[str] = set()
    while True:
        local = await local_addresses(others)
        failed = False
        for host in sorted(local.found - done):
            try:
                await listen(host)
            except OSError as error:
                failed = True
                log.error("cannot_listen", extra={"address": host, "reason": error.strerror or str(error)})  # noqa: TRY400
                continue
            done.add(host)
            reason = f"{name} resolves to loopback on this host, and the other members are reached from {host}"
            log.info("listening_also", extra={"address": host, "reason": reason})
        if not local.unresolved and not failed:
            return
        if local.unresolved and not done:
            names = ", ".join(local.unresolved)
            cause = f"{name} resolves to loopback here, and {names} cannot be resolved"
            reason = f"members on other hosts cannot connect: {cause}"
            log.warning("loopback_only", extra={"reason": reason})
        await asyncio.sleep(RETRY_S)


async def local_addresses(members: Iterable[tuple[str, int]]) -> LocalAddresses:
    """Return the addresses from which this host reaches these members. A member on this host adds no address."""
    found: set[str] = set()
    unresolved = []
    for host, port in members:
        targets = await _resolve(host, port)
        if not targets:
            unresolved.append(host)
        found.update(source for family, target in targets if (source := source_address(family, target)))
    return LocalAddresses(frozenset(found), tuple(dict.fromkeys(unresolved)))


async def _means_loopback(name: str) -> bool:
    targets = await _resolve(name, 0)
    return bool(targets) and all(is_loopback(target[0]) for _, target in targets)


async def _resolve(host: str, port: int) -> list[tuple[int, Any]]:
    """Return (family, socket address) of each address of a host, or [] if the name cannot be resolved."""
    try:
        found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_DGRAM)
    except OSError:
        return []
    return [(family, target) for family, _, _, _, target in found]
