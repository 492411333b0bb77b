"""Simulated clients, which send requests to any node and wait for the answer for a limited time."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from peercron.core.command_result import Done
from peercron.core.commands import Command
from peercron.core.commands.jobs import PutJob
from peercron.core.model.jobs import Definition
from peercron.errors import Busy, NoLeader, OutcomeUnknown, PeercronError, Unreachable
from peercron.node import NodeApi
from peercron.node.replication.commit import TIMEOUT_S
from tests.sim.nodes.cluster import Cluster
from tests.sim.nodes.event_loop import ProcessLoop
from tests.sim.nodes.host import Host, Process

#: Timeout of a client, which is longer than that of the node.
PATIENCE_S = 7.0

Request = Callable[[NodeApi], Awaitable[Any]]


async def commit(node: NodeApi, command: Command) -> Done:
    """Submit a command and wait until the node has applied it, as `peercron.http_api.writes.commit.commit` does."""
    done = await node.propose(command, TIMEOUT_S)
    await node.wait_changed(done.index - 1, TIMEOUT_S)
    if node.state.index < done.index:
        raise OutcomeUnknown("this node is too far behind to show the result")
    return done


def write(command: Any) -> Request:
    """Return a request that submits a command and returns the value of its result."""

    async def request(node: NodeApi) -> Any:
        return (await commit(node, command)).value

    return request


def put_job(definition: Definition, *, paused: bool | None = None) -> Request:
    """Return a request that creates or changes a job and returns its uid."""

    async def request(node: NodeApi) -> Any:
        await commit(node, PutJob(definition, paused=paused))
        return node.state.job_uids[f"{definition.namespace}/{definition.name}"]

    return request


class Clients:
    """Delivers requests and answers. All clients share one event loop, which has no faults."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.time = cluster, cluster.time
        self.loop = ProcessLoop(
            "clients",
            cluster.time,
            lambda s: s,
            lambda s: s,
            lambda what: cluster.violation("defect", f"client: {what}"),
            lambda: None,
            lambda: 0.0,
        )
        self._open: dict[Process, list[asyncio.Future[Any]]] = {}
        cluster.on_death = self._broken

    def start(self, work: Awaitable[None]) -> None:
        self.loop.call_soon(lambda: self.loop.create_task(work))

    async def ask(self, host: Host, request: Request, patience_s: float = PATIENCE_S) -> Any:
        """Send a request to a node and return its answer. The client waits at most `patience_s`.

        Raises:
            NoLeader, Busy, Unreachable: nothing happened.
            Refused: the cluster refused the command.
            OutcomeUnknown: the command may have been applied.
        """
        future: asyncio.Future[Any] = self.loop.create_future()
        process = host.process
        if host.name in self.cluster.network.powered_off:
            await asyncio.sleep(1.0)
            raise Unreachable
        self.time.after(self._way_s(), lambda: self._arrive(process, request, future))
        if process is not None:
            self._open.setdefault(process, []).append(future)
        try:
            async with asyncio.timeout(patience_s):
                return await future
        except TimeoutError:
            raise OutcomeUnknown("no answer") from None
        finally:
            if process in self._open and future in self._open[process]:
                self._open[process].remove(future)

    def _way_s(self) -> float:
        return self.cluster.rng.uniform(*self.cluster.network.latency_s)

    def _arrive(self, process: Process | None, request: Request, future: asyncio.Future[Any]) -> None:
        if process is None or not process.loop.alive or not process.started:
            self.time.after(self._way_s(), lambda: self._end(future, Unreachable()))
            return
        process.loop.call_soon(lambda: process.loop.create_task(self._serve(process, request, future)))

    async def _serve(self, process: Process, request: Request, future: asyncio.Future[Any]) -> None:
        assert process.api is not None
        try:
            result = await request(process.api)
        except PeercronError as error:
            result = error
        except Exception as error:
            self.cluster.violation("defect", f"{process.host.name} answered {error!r}")
            return
        said_s = process.loop.now_s

        def arrive() -> None:
            if process.loop.died_s >= said_s:
                self._end(future, result)

        self.time.at(said_s + self._way_s(), arrive)

    def _end(self, future: asyncio.Future[Any], result: Any) -> None:
        if future.done():
            return
        if isinstance(result, BaseException):
            future.set_exception(result)
        else:
            future.set_result(result)

    def _broken(self, process: Process, power: bool) -> None:
        """Break the connections to a dead process. A power failure breaks none: the clients wait for their timeout."""
        for future in self._open.pop(process, ()):
            if not power:
                self.time.after(
                    self._way_s(),
                    lambda f=future: self._end(f, OutcomeUnknown("the connection broke")),  # type: ignore[misc]
                )


#: Errors that prove that the request had no effect.
NO_EFFECT = (NoLeader, Busy, Unreachable)
