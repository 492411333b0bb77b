"""Keeps a port open at the right addresses while the addresses of the host, and the answers of DNS, come and go.

A port listens at the addresses of its name. But Debian and Ubuntu map the host's own name to 127.0.1.1 in /etc/hosts,
where no other host can reach it. Such a port listens at all addresses of the host if it needs a secret or a token.
Otherwise it adds only the addresses from which the host reaches the other members.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Final

from peercron.clock import Clock
from peercron.first_use import dataclass
from peercron.system import periodic
from peercron.system.net.address import is_ip_address, is_loopback, is_unspecified, split_address
from peercron.system.net.host_addresses import host_addresses, is_missing_address, look_up, source_towards
from peercron.system.telemetry.recent_warnings import PROBLEMS

log = logging.getLogger(__name__)

#: Pause between two looks at the addresses of the host.
CHECK_S: Final = 1.0
#: Names are resolved when the host's addresses or the members change, and otherwise after LOOK_UP_S. After a failure,
#: and while the host has none of the addresses of a port, they are resolved after RETRY_S.
LOOK_UP_S, RETRY_S = 60.0, 2.0
#: The address of the host's own name on Debian.
DEBIAN_HOSTNAME: Final = "127.0.1.1"


@dataclass(frozen=True, slots=True)
class Port:
    """One of the node's two ports."""

    #: HOST:PORT from the settings.
    address: str
    #: Returns whether each client needs the secret or a token.
    is_guarded: Callable[[], bool]
    #: Listens at these IP addresses and no others. Returns the error of each one that failed.
    listen_at: Callable[[Collection[str]], Mapping[str, OSError]]
    #: Gets the addresses under which members and commands know this host.
    known_at: Callable[[Iterable[str]], None] = lambda _: None
    #: IP addresses at which it also listens, whether or not the host has `address`.
    always: frozenset[str] = frozenset()


class Listeners:
    """Follows the host's addresses for these ports. `members` returns the addresses of the members, as HOST:PORT."""

    def __init__(self, ports: Iterable[Port], members: Callable[[], Iterable[str]], clock: Clock) -> None:
        self._ports, self._members, self._clock = tuple(ports), members, clock
        #: Name -> its addresses at the last look-up that has worked. An outage of DNS closes no socket.
        self._resolved: dict[str, list[str]] = {}
        #: The host's addresses and the members at the last look-up, and when the next one is due.
        self._looked_up_for: tuple[frozenset[str], frozenset[str]] | None = None
        self._next_look_up_s = 0.0
        #: Port -> the IP addresses at which it listens, and the problem that was logged last.
        self._open: dict[str, set[str]] = {}
        self._problems: dict[str, str] = {}

    def is_complete(self) -> bool:
        """Return whether each port listens at its address."""
        return bool(self._problems) and not any(self._problems.values())

    async def run(self) -> None:
        """Follow the addresses for ever. Returns if nothing can change any more."""
        while True:
            await self.check()
            if all(_is_fixed(port) and not self._problems[port.address] for port in self._ports):
                return
            await periodic.pause(CHECK_S)

    async def check(self) -> None:
        """Open and close sockets once."""
        is_needed = not all(map(_is_fixed, self._ports))
        members = frozenset(split_address(member)[0] for member in self._members())
        if is_needed and self._looked_up_for is not None and len(set(self._members())) <= 1:
            # Call this in the event loop: a thread would wake an idle node five times. Blocking is harmless here,
            # because the only member of a cluster cannot lose its lease.
            own = host_addresses()
        else:
            own = await asyncio.to_thread(host_addresses) if is_needed else frozenset()
        if (own, members) != self._looked_up_for or self._clock.monotonic() >= self._next_look_up_s:
            self._looked_up_for = own, members
            await self._look_up(own, members)
        self._listen(own, members)

    async def _look_up(self, own: frozenset[str], members: frozenset[str]) -> None:
        names = {_name(port) for port in self._ports}
        is_complete = await self._resolve(names)
        if any(self._is_hidden(name) for name in names):
            self._listen(own, members)  # a name server that does not answer takes many seconds
            is_complete &= await self._resolve(members - names)
        self._resolved = {name: found for name, found in self._resolved.items() if name in names | members}
        self._next_look_up_s = self._clock.monotonic() + (LOOK_UP_S if is_complete else RETRY_S)

    async def _resolve(self, names: Iterable[str]) -> bool:
        """Return whether all names were resolved. One at a time, because each look-up may block a thread."""
        is_complete = True
        for name in sorted(names):
            try:
                self._resolved[name] = await look_up(name)
            except OSError:
                is_complete = False
        return is_complete

    def _is_hidden(self, name: str) -> bool:
        """Return whether a name is meant for other hosts too, but resolves to loopback here."""
        found = self._resolved.get(name)
        return not is_loopback(name) and found is not None and all(map(is_loopback, found))

    def _listen(self, own: frozenset[str], members: frozenset[str]) -> None:
        for port in self._ports:
            if (name := _name(port)) not in self._resolved:
                self._report(port, f"{name} cannot be resolved")
                continue
            named, further = set(self._resolved[name]), set[str]()
            if self._is_hidden(name):
                named |= {source_towards(ip) for each in members for ip in self._resolved.get(each, ())} - {""}
                further = set(own) if port.is_guarded() and self._is_own_name(name) else further
            elif own and not any(ip in own or is_loopback(ip) or is_unspecified(ip) or "%" in ip for ip in named):
                # The name resolves to none of the host's addresses: DNS or the host has changed first. Retry soon.
                self._next_look_up_s = min(self._next_look_up_s, self._clock.monotonic() + RETRY_S)
                further = self._open.get(port.address, further) & own
            self._listen_at(port, named, further)
            port.known_at(sorted(ip for ip in self._open[port.address] if not is_unspecified(ip)))

    def _listen_at(self, port: Port, named: set[str], further: set[str]) -> None:
        failed = port.listen_at(named | further | port.always)
        before, now = self._open.get(port.address), (named | further) - failed.keys()
        self._open[port.address] = now
        if now != before and (before is not None or now - set(self._resolved[_name(port)])):
            log.info("listening", extra={"address": port.address, "at": ", ".join(sorted(now))})
        errors = [f"{ip}: {error.strerror}" for ip, error in sorted(failed.items()) if not is_missing_address(error)]
        self._report(port, "; ".join(errors) or ("" if now else f"this host has no address {', '.join(sorted(named))}"))

    def _is_own_name(self, name: str) -> bool:
        """Return whether a name is that of this host. Other names of loopback are for clusters on one machine."""
        is_hostname = name.partition(".")[0] == socket.gethostname().lower().partition(".")[0]
        return is_hostname or DEBIAN_HOSTNAME in self._resolved[name]

    def _report(self, port: Port, problem: str) -> None:
        if problem and problem != self._problems.get(port.address):
            log.warning("cannot_listen", extra={"address": port.address, "reason": problem})
        has_healed = not problem and self._problems.get(port.address)
        self._problems[port.address] = problem
        if has_healed and self.is_complete():
            PROBLEMS.forget(["cannot_listen"])


def _name(port: Port) -> str:
    return split_address(port.address)[0]


def _is_fixed(port: Port) -> bool:
    """Return whether the port is set to an IP address or to loopback, so that its sockets never need to change.

    A listening socket stays valid while the host temporarily lacks its address.
    """
    return is_ip_address(_name(port)) or is_loopback(_name(port))
