"""The nodes of a demo: real processes, started with the same command that a user would type."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from peercron.client import Connection
from peercron.client.node_directory import reserve_port
from peercron.errors import PeercronError
from peercron.formats.api import routes
from peercron.formats.api.routes import Out, Route
from peercron.system.host import parent_process

#: Default ports of the first node. The CLI connects to FIRST_HTTP_PORT by default, so commands need no --addr.
FIRST_PEER_PORT = 7_400
FIRST_HTTP_PORT = 8_400
#: When the demo ends, each node has this long to stop after SIGTERM. Then it gets SIGKILL.
STOP_S = 10.0


class NodeEnded(PeercronError):
    """A node of the demo ended by itself, or a wait for the nodes timed out."""


@dataclass(slots=True)
class DemoNode:
    """One node of the demo. `directory` holds the data and logs of all nodes. A restart replaces `process`."""

    name: str
    peer: str
    http: str
    directory: Path
    peers: tuple[str, ...]
    process: subprocess.Popen[bytes] | None = None

    @property
    def url(self) -> str:
        return f"http://{self.http}"

    @property
    def log(self) -> Path:
        return self.directory / f"{self.name}.log"

    @property
    def alive(self) -> bool:
        return self.process is not None and self.process.poll() is None

    @property
    def killed(self) -> bool:
        """Whether somebody has ended the process with a signal. A node exits with 0 on SIGTERM."""
        return self.process is not None and self.process.poll() in (-signal.SIGKILL, -signal.SIGTERM, 0)

    @property
    def found_port_taken(self) -> bool:
        return not self.alive and "address already in use" in self.log.read_text(errors="replace").lower()

    def start(self) -> None:
        command = [sys.executable, "-m", "peercron", "--peers", ",".join(self.peers), "--self", self.peer]
        command += ["--name", self.name, "--http", self.http, "--data-dir", str(self.directory / self.name)]
        command += ["--profile", "demo", "--dc", "demo", "--stop-wait", "1s"]
        # Leave out the user's PEERCRON_ variables, because they would change the settings of the node.
        environ = {key: value for key, value in os.environ.items() if not key.startswith("PEERCRON_")}
        environ[parent_process.VARIABLE] = str(os.getpid())
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=environ,
                process_group=0,  # Ctrl-C must not reach the nodes, because the demo still has to check their ledger
            )

    def kill(self) -> None:
        """Send SIGKILL. On a busy host, the process can exit long after the election of the next leader."""
        assert self.process is not None
        self.process.kill()

    def wait_for_exit(self) -> None:
        assert self.process is not None
        self.process.wait()

    def get(self, route: Route[Out], **params: object) -> Out | None:
        """Return the JSON of a GET to this node, or None if the request failed."""
        try:
            return Connection([self.url], 1.0).ask(route, params=params)
        except PeercronError:
            return None

    def check(self) -> None:
        """Raise NodeEnded if the process of this node has ended. The error quotes the end of the node's log."""
        if not self.alive:
            raise NodeEnded(f"{self.name} ended:\n{self.end_of_log()}")

    def end_of_log(self) -> str:
        return self.log.read_text(errors="replace")[-2_000:] or "its log is empty"

    def is_ready(self) -> bool:
        """Return whether the node is ready. Raises NodeEnded if its process has ended."""
        self.check()
        try:
            return Connection([self.url], 1.0).request(*routes.IS_READY).status == 200
        except PeercronError:
            return False


def make_nodes(count: int, directory: Path, claim: contextlib.ExitStack) -> list[DemoNode]:
    """Return nodes n1, n2, … on the default ports, or on other ports if a default port is taken.

    Until `claim` is closed, applications and other demos leave the default ports alone, also before the nodes listen.
    """
    return _nodes_on(_default_ports(count, claim) or _free_ports(count), directory)


def move_to_free_ports(nodes: list[DemoNode]) -> None:
    """End the nodes, delete their data and logs, and replace them in the list with new ones on other ports."""
    _end(nodes)
    for node in nodes:
        shutil.rmtree(node.directory / node.name, ignore_errors=True)
        node.log.unlink(missing_ok=True)
    nodes[:] = _nodes_on(_free_ports(len(nodes)), nodes[0].directory)


def _nodes_on(ports: list[tuple[int, int]], directory: Path) -> list[DemoNode]:
    peers = tuple(f"127.0.0.1:{peer}" for peer, _ in ports)
    return [DemoNode(f"n{n + 1}", peers[n], f"127.0.0.1:{http}", directory, peers) for n, (_, http) in enumerate(ports)]


def _default_ports(count: int, claim: contextlib.ExitStack) -> list[tuple[int, int]] | None:
    default = [(FIRST_PEER_PORT + n, FIRST_HTTP_PORT + n) for n in range(count)]
    with contextlib.ExitStack() as marks, contextlib.ExitStack() as listeners:
        for _, http in default:
            if (mark := reserve_port(http, "127.0.0.1", "demo")) is None:
                return None
            marks.enter_context(mark)
        try:
            for port in (port for pair in default for port in pair):
                listeners.enter_context(socket.create_server(("127.0.0.1", port)))
        except OSError:
            return None
        claim.enter_context(marks.pop_all())
    return default


def _free_ports(count: int) -> list[tuple[int, int]]:
    with contextlib.ExitStack() as listeners:
        free = [listeners.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(2 * count)]
        found = [listener.getsockname()[1] for listener in free]
    return list(zip(found[:count], found[count:], strict=True))


@contextlib.contextmanager
def ended_on_exit(nodes: list[DemoNode]) -> Iterator[None]:
    """End all nodes at the end of the block: SIGTERM first, SIGKILL after STOP_S."""
    try:
        yield
    finally:
        _end(nodes)


def _end(nodes: list[DemoNode]) -> None:
    running = [node.process for node in nodes if node.process is not None and node.alive]
    for process in running:
        process.terminate()
    for process in running:
        try:
            process.wait(STOP_S)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
