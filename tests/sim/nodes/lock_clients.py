"""Programs that use the real `Lock` of the client library. Nodes run the real code for locks. Connections can stall.

After a stall, a client gets its answers late. If an answer grants the lock, the grant may have expired, and another
client may hold the lock. Then the client must not start its work.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Mapping
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any

from peercron.client.lock_holds import LockHold, UnfinishedRequests
from peercron.client.lock_options import LockOptions
from peercron.client.session import RecentlyLost
from peercron.core.commands.locks import AcquireLock, ReleaseLock
from peercron.core.limits import LOCK_DELAY_MS
from peercron.core.model.locks import Claim, LockKind
from peercron.errors import PeercronError
from peercron.node import NodeApi
from peercron.node.coordination.lock_waiters import LockRequest, LockWaiters
from peercron.node.replication.commit import TIMEOUT_S
from peercron.units import parse_duration_ms
from tests.sim.nodes.clients import PATIENCE_S
from tests.sim.nodes.host import Host
from tests.sim.nodes.workload import Work

CLIENTS = 4
LOCK = "default/shared"
TTLS = ("1s", "2s", "4s")
#: A connection stalls for a random time in this range: from shorter than all TTLs to longer than all TTLs.
STALLS_S = (0.5, 12.0)


@dataclass(eq=False)
class LockRequestOfClient:
    """A request of a client to a node."""

    waiters: LockWaiters
    #: True: the client has closed its connection.
    closed: bool = False


class StallingConnection:
    """The connection of one client. Used instead of `client.connection.AsyncConnection`."""

    def __init__(self, clients: LockClients, name: str) -> None:
        self._clients, self.name = clients, name
        self.stalled_until_s = 0.0
        self.clock: Any = SimpleNamespace(monotonic=lambda: clients.work.now_s)
        self.sessions: Any = SimpleNamespace(recently_lost=RecentlyLost(self.clock))
        self.background = UnfinishedRequests()

    async def request(self, method: str, path: str, body: Any, *, answer_s: float = 0.0, **_: object) -> Any:
        """Send a request. Ignores `on_accepted`, which only lets the real client leave `async with lock` sooner."""
        del method
        work, host = self._clients.work, self._clients.any_host()
        await self._continue()
        sent: list[LockRequestOfClient] = []

        async def serve(node: NodeApi) -> Any:
            sent.append(LockRequestOfClient(self._clients.waiters_of(host, node)))
            return await _serve(sent[0], node, path.rpartition(":")[2], body)

        try:
            answer = await work.clients.ask(host, serve, answer_s + PATIENCE_S)
        finally:
            for request in sent:
                request.closed = True
        await self._continue()
        return SimpleNamespace(json=answer)

    async def _continue(self) -> None:
        """Wait until the connection is no longer stalled."""
        while (left_s := self.stalled_until_s - self._clients.work.now_s) > 0:
            await asyncio.sleep(left_s)


class LockClients:
    """Clients that compete for one lock."""

    def __init__(self, work: Work) -> None:
        self.work = work
        self.rng = random.Random(f"lock clients {work.cluster.plan.seed}")
        self.connections = [StallingConnection(self, f"l{number}") for number in range(CLIENTS)]
        self._waiters: dict[NodeApi, LockWaiters] = {}
        #: The clients that work because they believe that they hold the lock. More than one is a violation.
        self._holders: list[str] = []
        self._count = 0

    def start(self) -> None:
        for connection in self.connections:
            self.work.go(self._use_lock(connection))

    def stall(self) -> None:
        """Stall the connection of one client for a while."""
        connection = self.rng.choice(self.connections)
        connection.stalled_until_s = self.work.now_s + self.rng.uniform(*STALLS_S)
        self.work.cluster.note("client stalls", connection.name, connection.stalled_until_s)

    def any_host(self) -> Host:
        return self.rng.choice(list(self.work.cluster.hosts.values()))

    def waiters_of(self, host: Host, node: NodeApi) -> LockWaiters:
        if node not in self._waiters:
            assert host.process is not None
            self._waiters[node] = LockWaiters(node, host.process.clock)
        return self._waiters[node]

    async def _use_lock(self, connection: StallingConnection) -> None:
        while not self.work.over:
            await asyncio.sleep(self.rng.uniform(0.1, 4.0))
            await self.hold(connection, self.rng.choice(TTLS), self.rng.uniform(0.1, 3.0))

    async def hold(self, connection: StallingConnection, ttl: str, seconds: float) -> None:
        """Ask for the lock once, and work under it for this long."""
        name, options = connection.name, LockOptions(LOCK, ttl, wait="10s")
        lock = LockHold(connection, connection.sessions, connection.background, options, name)  # type: ignore[arg-type]
        self._count += 1
        lock._clock, lock._request_id = connection.clock, f"r{self._count}"
        try:
            async with lock:
                await self._work_under_lock(name, lock.token, seconds)
        except PeercronError as error:
            self.work.cluster.note("no lock", name, type(error).__name__)

    async def _work_under_lock(self, name: str, token: int, seconds: float) -> None:
        cluster = self.work.cluster
        cluster.note("lock held", name, token)
        self.work.tally["holds of locks"] += 1
        if self._holders:
            cluster.violation("lock", f"{name} began its work with token {token} while {self._holders} still worked")
        self._holders.append(name)
        try:
            await asyncio.sleep(seconds)
        finally:
            self._holders.remove(name)
            cluster.note("lock left", name, token)


async def _serve(request: LockRequestOfClient, node: NodeApi, action: str, body: Mapping[str, Any]) -> Any:
    """Do what `peercron.http_api.routes.coordination.locks` does."""
    namespace, _, name = LOCK.partition("/")
    if action == "acquire":
        wait_ms = parse_duration_ms(body.get("wait", "0s"))
        claim = Claim(
            owner=body["owner"], ttl_ms=parse_duration_ms(body["ttl"]), request=body["request"], delay_ms=LOCK_DELAY_MS
        )
        command = AcquireLock(namespace, name, claim, wait_ms > 0, LockKind.MUTEX, 1)
        held = await request.waiters.acquire(
            LockRequest(command, wait_ms / 1_000, is_repeatable=True, is_abandoned=lambda: request.closed)
        )
        return {"token": held.token, "expires_in": held.left_ms / 1_000}
    if action == "renew":
        return {"expires_in": await node.renew(body["token"], TIMEOUT_S) / 1_000}
    await node.propose(ReleaseLock(namespace, name, body["token"]), TIMEOUT_S)
    return {}
