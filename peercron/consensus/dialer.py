"""Dialer: keeps one connection to each peer.

The member with the larger id dials. If there is no connection for one second, the other member dials too, because the
member with the larger id may know only an old address or an old configuration.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Iterable, Mapping
from typing import Final, Protocol

from peercron.consensus.peer_connection import PeerConnection
from peercron.system.background_tasks import start_task

Address = tuple[str, int]

#: Shortest and longest pause between two attempts to connect to a peer, for the member with the larger id. The pause
#: grows with each failure. All pauses in this module are lengthened or shortened at random by up to 30 %.
BACKOFF_S: Final = (0.02, 0.5)
#: If two members have had no connection for this long, the one with the smaller id dials too. If one member
#: rejects the other's connection, both wait this long before they dial again.
SECOND_DIAL_S: Final = 1.0
#: Pause between two attempts to connect to a hint: an address where a member with an unknown id may listen.
DISCOVERY_S: Final = 3.0


class ConnectionPool(Protocol):
    """The interface that the dialer needs from the transport."""

    @property
    def me(self) -> str: ...
    def connection_to(self, peer: str) -> PeerConnection | None: ...
    async def dial(self, address: Address, expect: str | None) -> PeerConnection | None: ...


class Dialer:
    """Dials each peer and each hint in a task of its own. A hint is an address where an unknown member may listen."""

    def __init__(self, pool: ConnectionPool, rng: random.Random) -> None:
        self._pool, self._rng = pool, rng
        #: (member id, address) -> the task that dials this address. The member id of a hint is None.
        self._tasks: dict[tuple[str | None, Address], asyncio.Task[None]] = {}

    @property
    def tasks(self) -> Iterable[asyncio.Task[None]]:
        return self._tasks.values()

    def set_targets(self, peers: Mapping[str, Address], hints: Iterable[Address]) -> None:
        """Dial these peers and hints from now on, and no others.

        Args:
            peers: member id -> its address.
            hints: addresses where a member with an unknown id may listen.
        """
        # A new hint may be an address that was in `peers` until now. That peer probably still listens there, so do not
        # dial the hint while the peer is connected. A second connection could replace the first and lose messages.
        last_peers = {address: peer for peer, address in self._tasks if peer is not None}
        targets: list[tuple[str | None, Address]] = [*peers.items(), *((None, hint) for hint in hints)]
        for target in [target for target in self._tasks if target not in targets]:
            self._tasks.pop(target).cancel()
        for target in targets:
            if target not in self._tasks:
                peer, address = target
                last_peer = last_peers.get(address, "")
                work = self._discover(address, last_peer) if peer is None else self._keep_connected(peer, address)
                self._tasks[target] = start_task(work)

    async def _keep_connected(self, peer: str, address: Address) -> None:
        first = self._pool.me > peer
        shortest_s, longest_s = BACKOFF_S if first else (SECOND_DIAL_S, SECOND_DIAL_S)
        delay_s = 0.0 if first else SECOND_DIAL_S
        while True:
            await self._pause(delay_s)
            delay_s = min(max(delay_s * 1.6, shortest_s), longest_s)
            connection = self._pool.connection_to(peer) or await self._pool.dial(address, peer)
            if connection is not None and await _wait_closed(connection):
                was_rejected = connection.rejected or connection.rejected_by_peer
                delay_s = SECOND_DIAL_S if was_rejected else shortest_s

    async def _discover(self, address: Address, peer: str) -> None:
        """Dial an address again and again, to find the member that listens there.

        `peer` is the id of the member that probably listens there, or "" if unknown. Dialing pauses while that member
        is connected. Dialing stops for good if the address turns out to be this member's own.
        """
        while True:
            known = peer and (peer == self._pool.me or self._pool.connection_to(peer) is not None)
            connection = None if known else await self._pool.dial(address, None)
            if connection is not None:
                await _wait_closed(connection)
                peer = connection.claim.member or peer
            await self._pause(DISCOVERY_S)

    async def _pause(self, delay_s: float) -> None:
        await asyncio.sleep(delay_s * self._rng.uniform(0.7, 1.3))


async def _wait_closed(connection: PeerConnection) -> bool:
    """Wait until a connection has ended. Returns whether the peer had proven that it has the cluster's secret."""
    # Not `await connection.closed`: a cancelled task would cancel the future too, and other tasks may wait for it.
    await asyncio.wait([connection.closed])
    return connection.closed.result()
