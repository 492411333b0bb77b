"""Client sessions hold locks and queue items. When a session ends, the cluster releases them."""

from __future__ import annotations

import asyncio
from collections import Counter
from contextlib import suppress
from typing import Final

from peercron.client.connection import AsyncConnection
from peercron.client.endpoints import call, path_of
from peercron.client.leases import TRANSIENT, ClientLease, Grant, OnLost, RenewedLease
from peercron.client.request_encoding import format_duration
from peercron.clock import Clock, LeaseClock
from peercron.core.limits import NAME_LENGTH_MAX
from peercron.errors import Refused
from peercron.formats.api import client_sessions as api
from peercron.formats.api.endpoint import NoQuery

#: After a client has lost a lease, the cluster may count the lease as held for up to TTLS_MAX * TTL + DELAY_S: one TTL
#: at the old leader, DELAY_S for an election, and one TTL at the new leader.
TTLS_MAX: Final = 2.0
DELAY_S: Final = 2.0

CLOSED: Final = "the client was closed"


class RecentlyLost:
    """Tracks the owners that have just lost or released a lock. The cluster may still count such a lock as held.

    If such an owner asks for the lock again, it seems to wait for itself, and the cluster reports a deadlock.
    """

    def __init__(self, clock: Clock | None = None) -> None:
        self._clock = clock or LeaseClock()
        #: Owner of a lost lock -> latest time at which the cluster frees the lock, in seconds of LeaseClock.
        self._until_s: dict[str, float] = {}
        #: Owner -> number of locks that it is releasing: the request was sent, and the release is not committed yet.
        self.releasing: Counter[str] = Counter()

    def add(self, owner: str, ttl_s: float) -> None:
        """Record that this owner has lost a lease with this TTL."""
        now_s = self._clock.monotonic()
        self._until_s = {each: until_s for each, until_s in self._until_s.items() if until_s > now_s}
        self._until_s[owner] = max(self._until_s.get(owner, 0.0), now_s + TTLS_MAX * ttl_s + DELAY_S)

    def has(self, owner: str) -> bool:
        """Return True if this owner has lost or released a lock, and the cluster may not have freed it yet."""
        return self.releasing[owner] > 0 or self._until_s.get(owner, 0.0) > self._clock.monotonic()


class Session(RenewedLease):
    """One session, from its creation to its end. `id` is the client id in HTTP requests."""

    def __init__(self, connection: AsyncConnection, answer: api.ClientOpened, sent_s: float, on_lost: OnLost | None):
        self.id: int = int(answer["client"])
        self._connection = connection
        #: Fencing token -> lease that the cluster granted to this session.
        self._granted: dict[int, ClientLease] = {}
        grant = Grant(sent_s, float(answer["expires_in"]))
        super().__init__(f"client session {self.id}", grant, self._keep_alive, on_lost=on_lost)

    def add_lease(self, token: int, lease: ClientLease) -> None:
        """Track a lease of this session. It is lost if a node that knows of its grant no longer lists `token`."""
        self._granted[token] = lease

    def remove_lease(self, token: int) -> None:
        self._granted.pop(token, None)

    async def _keep_alive(self) -> float:
        response = await self._connection.request(api.RENEW.method, path_of(api.RENEW, {"id": str(self.id)}), {})
        answer: api.ClientRenewed = response.json
        index = int(response.headers["peercron-index"])
        held = frozenset(answer["leases"])
        # A token is the state index at which its lease was granted. If the node has not applied the log that far, the
        # lease is missing from its answer, but not lost.
        for token in [token for token in self._granted if token <= index and token not in held]:
            lease = self._granted.pop(token)
            lease.lose(f"{lease.what} was lost: the cluster has released it")
        return float(answer["expires_in"])


class SessionManager:
    """Opens a session when one is needed and none is live.

    Args:
        connection: the connection to the cluster.
        label: name of this program in lists of locks.
        ttl_s: how long the cluster keeps a session that is not renewed.
        on_lost: called whenever a session is lost.
    """

    def __init__(self, connection: AsyncConnection, label: str, ttl_s: float, on_lost: OnLost | None = None) -> None:
        self._connection, self._ttl_s, self._on_lost = connection, ttl_s, on_lost
        self._label = label[:NAME_LENGTH_MAX]
        self.recently_lost: RecentlyLost = RecentlyLost()
        self._opening = asyncio.Lock()
        self._session: Session | None = None

    async def current(self) -> Session:
        """Return the live session, and open one if there is none. Raises the errors of `AsyncConnection.request`."""
        async with self._opening:
            if self._session is None or not self._session.held:
                body = api.ClientBody(self._label, format_duration(self._ttl_s))
                sent_s = LeaseClock().monotonic()
                opened = await call(self._connection, api.OPEN, body)
                self._session = Session(self._connection, opened, sent_s, self._on_lost)
            return self._session

    def mark_ended(self, session: Session) -> None:
        """Mark a session as lost, because the cluster no longer knows it."""
        session.lose(f"{session.what} has ended")

    async def close(self) -> None:
        """End the session and all its leases."""
        session, self._session = self._session, None
        if session is None:
            return
        await session.stop()
        session.lose_children(CLOSED)  # after `stop`, because until then the session can still get new leases
        if not session.lost:
            # If no node can be reached, the session times out by itself.
            with suppress(*TRANSIENT, Refused):
                await call(self._connection, api.CLOSE, NoQuery(), {"id": str(session.id)})
