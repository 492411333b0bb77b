"""Starts and controls a cluster of real peercron processes, and sends HTTP requests to them."""

from __future__ import annotations

import os
import secrets
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import takewhile
from pathlib import Path
from typing import Any

from peercron.execution.guardian.folders import guardian_folders
from peercron.execution.host_processes import Process, send_signal_to_all
from peercron.execution.leftover_processes import lock_holder
from tests.e2e.http_client import HttpClient, Json
from tests.e2e.netns import Host, Network, namespace_command
from tests.e2e.node_launcher import ForkedNode, fork_node
from tests.reserved_ports import free_ports

#: Default time to wait for a condition. A busy machine needs long to start a process.
START_S = 60.0
STOP_S = 20.0
#: Timeout of one HTTP request. A node without a quorum may respond late.
REQUEST_S = 8.0
POLL_S = 0.05

PEERCRON = [sys.executable, "-m", "peercron"]
#: These programs of a node need not change anything before its modules are imported.
FORKED_MODULES = ("peercron", "tests.e2e.frequent_comparisons", "tests.e2e.wrong_clock")
LOOPBACK = "127.0.0.1"
#: Ports of each node that has its own network namespace.
PEER_PORT, HTTP_PORT = 7400, 8400


class WaitTimedOut(AssertionError):
    """The condition did not become true in time."""


def wait_for(condition: Callable[[], Any], what: str, timeout: float = START_S) -> Any:
    """Return the first true result of `condition`; raise WaitTimedOut after `timeout` seconds."""
    deadline = time.monotonic() + timeout
    while not (answer := condition()):
        if time.monotonic() > deadline:
            raise WaitTimedOut(f"waited {timeout:g} s for {what}")
        time.sleep(POLL_S)
    return answer


@dataclass(frozen=True, slots=True)
class Endpoint:
    """The addresses that a node listens on, and its network namespace."""

    host: str
    peer_port: int
    http_port: int
    namespace: str = ""

    @property
    def peer(self) -> str:
        return f"{self.host}:{self.peer_port}"


def endpoint_on(host: Host) -> Endpoint:
    return Endpoint(host.address, PEER_PORT, HTTP_PORT, host.namespace)


def _split_release(command: list[str]) -> tuple[list[str], list[str]]:
    """Return the variables with which `env` selects a release at the start of a command, and the rest of it."""
    variables = list(takewhile(lambda word: word.startswith("PYTHON"), command[1:])) if command[0] == "env" else []
    return (variables, command[1 + len(variables) :]) if variables else ([], command)


@dataclass(slots=True)
class Node:
    """One node: its process, its data directory and its addresses."""

    name: str
    peer_port: int
    http_port: int
    data_dir: Path
    log: Path
    command: list[str]
    host: str = LOOPBACK
    #: The network namespace of the process and of its clients; empty: the default one.
    namespace: str = ""
    #: Whether the node may be a fork of a process that has already imported peercron. Such a node starts much faster.
    forked: bool = True
    process: subprocess.Popen[bytes] | ForkedNode | None = None
    #: Both limits of the open files of the process; 0: those of this process.
    open_files_max: int = 0
    #: Further variables of the process. Most tests leave runs behind, for which a stop must not wait a minute.
    environ: dict[str, str] = field(default_factory=lambda: {"PEERCRON_STOP_WAIT": "1s"})

    @property
    def alive(self) -> bool:
        return self.process is not None and self.process.poll() is None

    @property
    def pid(self) -> int:
        assert self.process is not None
        return self.process.pid

    def spawn(self) -> None:
        assert not self.alive, f"{self.name} is already running"
        release, rest = _split_release(self.command)
        with self.log.open("ab") as log:
            if self.forked and rest[:2] == [sys.executable, "-m"] and rest[2] in FORKED_MODULES:
                options = {"release": release, "open_files_max": self.open_files_max, "environ": self.environ}
                self.process = fork_node(rest[2:], log.fileno(), self.namespace, **options)
                return
            limit = ["sh", "-c", f'ulimit -n {self.open_files_max}; exec "$@"', "sh"] if self.open_files_max else []
            command = [*(namespace_command(self.namespace) if self.namespace else ()), *limit, *self.command]
            environ = os.environ | self.environ
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environ)

    def signal(self, number: signal.Signals) -> None:
        assert self.process is not None
        self.process.send_signal(number)

    def kill(self) -> None:
        """Send SIGKILL and wait until the process has ended."""
        assert self.process is not None
        self.process.kill()
        self.process.wait(STOP_S)

    def stop(self) -> int:
        """Send SIGTERM and return the exit code. Kill a process that does not end, and raise TimeoutExpired."""
        assert self.process is not None
        self.signal(signal.SIGCONT)
        self.process.terminate()
        try:
            return self.process.wait(STOP_S)
        except subprocess.TimeoutExpired:
            self.kill()
            raise

    def guardians(self) -> list[Process]:
        """Return the living guardians of this node, also those of its earlier processes."""
        return [each for each in map(lock_holder, guardian_folders(self.data_dir)) if each and each.alive]

    def log_text(self) -> str:
        """Return all output of the process (stdout and stderr)."""
        return self.log.read_text(encoding="utf-8", errors="replace")

    def request(
        self,
        method: str,
        path: str,
        body: Json = None,
        *,
        timeout: float = REQUEST_S,
        headers: dict[str, str] | None = None,
    ) -> tuple[int, Json]:
        """Send a request and return (status, decoded body); (0, None): no response. A `bytes` body is sent as it is."""
        client = self.http_client(timeout)
        response = client.request(method, path, body, headers)
        client.close()
        return response.status, response.body

    def http_client(self, timeout: float = REQUEST_S) -> HttpClient:
        """Return a new connection, opened in the node's network namespace."""
        return HttpClient(self.host, self.http_port, timeout, self.namespace)

    def get(self, path: str, **more: Any) -> Json:
        """Return the body of a GET request that must succeed."""
        status, body = self.request("GET", path, **more)
        assert status == 200, f"GET {path} at {self.name}: {status} {body}"
        return body

    @property
    def ready(self) -> bool:
        return self.request("GET", "/readyz", timeout=1.0)[0] == 200

    def wait_ready(self, timeout: float = START_S) -> None:
        """Wait until the node has caught up and knows a leader. Fails if its process ends."""
        wait_for(lambda: self.ready or not self.alive, f"{self.name} to be ready", timeout)
        assert self.alive, f"{self.name} ended: {self.log_text()[-2000:]}"

    def status(self) -> Json:
        """Return the status JSON as this node sees it, or {} if the node does not respond."""
        code, body = self.request("GET", "/v1/status?consistency=stale", timeout=1.0)
        return body if code == 200 else {}


@dataclass(slots=True)
class Cluster:
    """A cluster of `size` nodes in one folder. `flags` go to every node, `own_flags[i]` only to `nodes[i]`."""

    folder: Path
    size: int = 3
    flags: Sequence[str] = ()
    own_flags: Mapping[int, Sequence[str]] = field(default_factory=dict)
    #: Runs each node in a network namespace of its own; None: all nodes use loopback.
    network: Network | None = None
    #: Whether the nodes may be forks of a process that has already imported peercron. This makes them start faster.
    forked: bool = True
    nodes: list[Node] = field(init=False)

    def __post_init__(self) -> None:
        if self.network is not None:
            (self.folder / "secret").write_text(secrets.token_hex(32), encoding="ascii")
            self.flags = ("--tls", "off", *self.flags, "--secret-file", str(self.folder / "secret"))
        endpoints = self._endpoints()
        founders = "--peers", ",".join(endpoint.peer for endpoint in endpoints)
        own = [self.own_flags.get(i, ()) for i in range(self.size)]
        self.nodes = [self._node(f"n{i + 1}", endpoint, *founders, *own[i]) for i, endpoint in enumerate(endpoints)]

    def _endpoints(self) -> list[Endpoint]:
        if self.network is not None:
            return [endpoint_on(host) for host in self.network.hosts[: self.size]]
        ports = free_ports(2 * self.size)
        return [Endpoint(LOOPBACK, ports[i], ports[self.size + i]) for i in range(self.size)]

    def _node(self, name: str, endpoint: Endpoint, *flags: str) -> Node:
        data_dir = self.folder / name
        command = [
            *PEERCRON,
            *("--self", endpoint.peer, "--http", f"{endpoint.host}:{endpoint.http_port}"),
            *("--name", name, "--data-dir", str(data_dir), *self.flags, *flags),
        ]
        return Node(
            name,
            endpoint.peer_port,
            endpoint.http_port,
            data_dir,
            log=self.folder / f"{name}.log",
            command=command,
            host=endpoint.host,
            namespace=endpoint.namespace,
            forked=self.forked,
        )

    def add_node(self, *flags: str, via: Node | None = None, name: str = "", peer_port: int = 0) -> Node:
        """Create a node that joins through `via` (default: the first running node). The caller must spawn it.

        With a network, the node gets the first free namespace.
        """
        via = via or self.alive_nodes[0]
        ports = free_ports(2)
        endpoint = Endpoint(LOOPBACK, peer_port or ports[0], ports[1])
        if self.network is not None:
            taken = {node.namespace for node in self.nodes}
            endpoint = endpoint_on(next(host for host in self.network.hosts if host.namespace not in taken))
        joining = "--join", f"{via.host}:{via.peer_port}"
        node = self._node(name or f"n{len(self.nodes) + 1}", endpoint, *joining, *flags)
        self.nodes.append(node)
        return node

    def remove_node(self, node: Node) -> None:
        """Take a node off the list of nodes. Its process must have ended."""
        assert not node.alive
        self.nodes.remove(node)

    def __getitem__(self, name: str) -> Node:
        return next(node for node in self.nodes if node.name == name)

    @property
    def alive_nodes(self) -> list[Node]:
        return [node for node in self.nodes if node.alive]

    def start(self) -> Node:
        """Start every node that does not run. Returns the leader once all nodes are ready."""
        for node in self.nodes:
            if not node.alive:
                node.spawn()
        return self.wait_ready()

    def wait_ready(self) -> Node:
        """Wait until every running node is ready. Returns the leader."""
        for node in self.alive_nodes:
            node.wait_ready()
        return self.leader()

    def leader(self) -> Node:
        """Wait for a running node that a majority of all nodes names as leader, and return it."""

        def agreed() -> Node | None:
            named = [node.status().get("leader") for node in self.alive_nodes]
            winners = {name for name in named if name and named.count(name) > len(self.nodes) // 2}
            return next((node for node in self.alive_nodes if node.name in winners), None)

        found = wait_for(agreed, "a leader")
        assert isinstance(found, Node)
        return found

    def others(self, node: Node) -> list[Node]:
        return [other for other in self.nodes if other is not node]

    def request(self, method: str, path: str, body: Json = None, *, timeout: float = START_S) -> Json:
        """Send a request to one running node after another until one responds without a 5xx status. Fails on a 4xx."""
        last: tuple[int, Json] = (0, None)

        def accepted() -> bool:
            nonlocal last
            for node in self.alive_nodes:
                last = node.request(method, path, body)
                if 0 < last[0] < 500:
                    return True
            return False

        wait_for(accepted, f"{method} {path}", timeout)
        assert last[0] < 300, f"{method} {path}: {last}"
        return last[1]

    def add_job(self, job: dict[str, Json]) -> None:
        self.request("PUT", f"/v1/jobs/{job['name']}", job)

    def ledger(self, job: str) -> list[dict[str, Json]]:
        """Return up to 1,000 entries of a job's ledger, oldest first."""
        return entries(self.request("GET", f"/v1/jobs/{job}/ledger?limit=1000"))

    def runs(self, job: str) -> list[dict[str, Json]]:
        return entries(self.request("GET", f"/v1/jobs/{job}/runs?limit=1000"))

    def digests(self) -> dict[str, tuple[int, str]]:
        """Wait until all running nodes are at the same log index, and return node name -> (index, digest)."""

        def at_one_index() -> dict[str, tuple[int, str]] | None:
            responses = {node.name: node.request("GET", "/v1/digest", timeout=2.0) for node in self.alive_nodes}
            if any(status != 200 for status, _ in responses.values()):
                return None
            pairs = {name: (body["index"], body["digest"]) for name, (_, body) in responses.items()}
            return pairs if len({index for index, _ in pairs.values()}) == 1 else None

        found = wait_for(at_one_index, "all nodes to reach the same index")
        assert isinstance(found, dict)
        return found

    def close(self) -> None:
        """End all node processes, also those that SIGSTOP has paused."""
        for node in self.alive_nodes:
            node.signal(signal.SIGCONT)
            node.signal(signal.SIGTERM)
        for node in self.nodes:
            if node.process is not None:
                try:
                    node.process.wait(STOP_S)
                except subprocess.TimeoutExpired:
                    node.kill()
            # The guardian of a killed node would wait for the next one, for as long as the `lost_after` of its runs.
            send_signal_to_all(node.guardians(), signal.SIGTERM)


def entries(body: Json) -> list[dict[str, Json]]:
    """Return the rows of a list response, which is either a bare list or an object with one list."""
    if isinstance(body, list):
        return body
    lists = [value for value in body.values() if isinstance(value, list)]
    assert len(lists) == 1, f"expected exactly one list in {body}"
    return lists[0]


@contextmanager
def cluster_in(folder: Path, **more: Any) -> Iterator[Cluster]:
    """Run a new cluster during the `with` block. If the block fails, print the end of each node's log."""
    with running(Cluster(folder, **more)) as cluster:
        yield cluster


@contextmanager
def running(cluster: Cluster) -> Iterator[Cluster]:
    """Run the given cluster during the `with` block; see `cluster_in`."""
    try:
        cluster.start()
        yield cluster
    except BaseException:
        for node in cluster.nodes:
            if node.log.exists():
                print(f"--- end of the log of {node.name} ({'running' if node.alive else 'ended'}):")
                print(node.log_text()[-4000:])
        raise
    finally:
        cluster.close()
