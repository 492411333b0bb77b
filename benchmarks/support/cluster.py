"""Starts clusters for the benchmarks: each node is a child process that listens on free loopback ports."""

from __future__ import annotations

import asyncio
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol

from benchmarks.support.http_client import call_api, encode_request

START_S = 30.0
STOP_S = 15.0
THIS_CHECKOUT = Path(__file__).resolve().parents[2]


class BenchmarkFailed(Exception):
    """The benchmark cannot continue. The message says why."""


@dataclass(slots=True)
class Node:
    """A node: its process, and the address of its HTTP API."""

    name: str
    http: tuple[str, int]
    command: list[str]
    log: Path
    process: subprocess.Popen[bytes] | None = None
    #: The working directory. `python -m peercron` runs the code that it finds there.
    checkout: Path | None = None

    @property
    def alive(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def spawn(self) -> None:
        assert not self.alive, f"{self.name} is already running"
        # The processes that the node starts in other directories must run the same code.
        environ = os.environ | {"PEERCRON_STOP_WAIT": "1s"}  # a benchmark leaves runs behind
        environ |= {"PYTHONPATH": str(self.checkout)} if self.checkout else {}
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.checkout, env=environ
            )

    def signal(self, number: signal.Signals) -> int:
        """Send a signal to the process. Return the value of time.monotonic_ns() just before the signal."""
        assert self.process is not None
        sent_ns = time.monotonic_ns()
        os.kill(self.process.pid, number)
        return sent_ns

    async def wait_until_ended(self, timeout: float = STOP_S) -> None:
        process = self.process
        assert process is not None
        await wait_until(lambda: process.poll() is not None, timeout, f"{self.name} to end")


class Cluster(Protocol):
    """The interface of clusters that can be measured."""

    label: str
    nodes: list[Node]
    #: An HTTP request that writes 16 bytes.
    write_request: bytes

    async def leader(self) -> Node | None:
        """Return the leader if a majority of the nodes reports the same one."""
        ...

    async def caught_up(self) -> bool:
        """Return whether all nodes are running and have all log entries."""
        ...


async def wait_until(
    condition: Callable[[], bool | Awaitable[bool]], timeout: float, what: str, every: float = 0.02
) -> None:
    """Check a condition again and again until it is true. Raise BenchmarkFailed after `timeout` seconds."""
    deadline = time.monotonic() + timeout
    while True:
        result = condition()
        if result if isinstance(result, bool) else await result:
            return
        if time.monotonic() > deadline:
            raise BenchmarkFailed(f"waited {timeout:g} s for {what}")
        await asyncio.sleep(every)


def free_ports(count: int) -> list[int]:
    """Return ports of 127.0.0.1 that are free now."""
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports: list[int] = [s.getsockname()[1] for s in sockets]
    for s in sockets:
        s.close()
    return ports


def free_peers(count: int = 3) -> list[str]:
    """Return free addresses for nodes. The HTTP port of each node is 1,000 higher, and is free too."""
    for first in random.Random().sample(range(20_000, 30_000, count), 100):
        ports = [port for n in range(count) for port in (first + n, first + n + 1_000)]
        with ExitStack() as listeners, suppress(OSError):
            for port in ports:
                listeners.enter_context(socket.create_server(("127.0.0.1", port)))
            return [f"127.0.0.1:{first + n}" for n in range(count)]
    raise AssertionError("no free ports")


@contextmanager
def temporary_folder(keep: bool = False) -> Iterator[Path]:
    """Create a folder for data and logs. Delete it at the end, unless `keep` is set or an error occurred."""
    folder = Path(tempfile.mkdtemp(prefix="peercron-bench-"))
    try:
        yield folder
    except BaseException:
        print(f"logs and data are kept in {folder}", file=sys.stderr)
        raise
    if not keep:
        shutil.rmtree(folder, ignore_errors=True)


async def start_nodes(cluster: Cluster) -> Node:
    """Start all nodes, wait until they are ready, and return the leader."""
    for node in cluster.nodes:
        node.spawn()
    return await wait_until_ready(cluster)


async def wait_until_ready(cluster: Cluster, timeout: float = START_S) -> Node:
    """Wait until there is a leader and all nodes have caught up. Return the leader."""
    await wait_until(cluster.caught_up, timeout, f"all nodes of {cluster.label} to catch up")
    leader = await cluster.leader()
    if leader is None:
        return await wait_until_ready(cluster, timeout)
    return leader


async def stop_nodes(cluster: Cluster) -> None:
    """Send SIGTERM to all nodes. Send SIGKILL to a node that is still running after STOP_S seconds."""
    for node in cluster.nodes:
        if node.alive:
            node.signal(signal.SIGCONT)
            node.signal(signal.SIGTERM)
    for node in cluster.nodes:
        try:
            if node.process is not None:
                await node.wait_until_ended()
        except BenchmarkFailed:
            node.signal(signal.SIGKILL)
            await node.wait_until_ended()


@dataclass(slots=True)
class Peercron:
    """A peercron cluster with default settings. Every node gets the extra `flags`."""

    folder: Path
    size: int = 3
    flags: Sequence[str] = ()
    label: str = "peercron"
    #: The folder with the code that the nodes run. None: the installed one.
    checkout: Path | None = None
    nodes: list[Node] = field(init=False)
    write_request: bytes = field(init=False)

    def __post_init__(self) -> None:
        ports = free_ports(2 * self.size)
        peers = [f"127.0.0.1:{port}" for port in ports[: self.size]]
        self.nodes = [
            Node(
                name=(name := f"n{i + 1}"),
                http=("127.0.0.1", ports[self.size + i]),
                command=[
                    *(sys.executable, "-m", "peercron", "--peers", ",".join(peers), "--self", peer, "--name", name),
                    *("--data-dir", str(self.folder / name), "--http", f"127.0.0.1:{ports[self.size + i]}"),
                    *self.flags,
                ],
                log=self.folder / f"{name}.log",
                checkout=self.checkout,
            )
            for i, peer in enumerate(peers)
        ]
        self.write_request = encode_request("PUT", "/v1/state/bench/k", b"x" * 16, "application/octet-stream")

    async def status(self, node: Node) -> dict[str, Any]:
        """Return the status of a node, or {} if it does not respond."""
        try:
            status, body = await call_api(node.http, "GET", "/v1/status?consistency=stale", timeout=1.0)
        except (OSError, TimeoutError):
            return {}
        return body if status == 200 and isinstance(body, dict) else {}

    async def leader(self) -> Node | None:
        reported = [(await self.status(node)).get("leader") for node in self.nodes]
        return next((node for node in self.nodes if reported.count(node.name) > self.size // 2), None)

    async def caught_up(self) -> bool:
        for node in self.nodes:
            try:
                if (await call_api(node.http, "GET", "/readyz", timeout=1.0))[0] != 200:
                    return False
            except (OSError, TimeoutError):
                return False
        leader = await self.leader()
        members = (await self.status(leader)).get("members", []) if leader else []
        return len(members) == self.size and all(not member["behind"] for member in members)
