"""Unknown connections to the peer port neither stop a node nor fill its memory or its log."""

from __future__ import annotations

import os
import random
import socket
import struct
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.e2e.processes import Cluster, Node, running, wait_for
from tests.e2e.slow_clients import SlowClients, with_few_files

#: Files that each node may open. The slow clients open more connections than that to each port.
OPEN_FILES = 256
#: Number of connections, one after the other, that send the same invalid data.
CONNECTIONS = 60
#: Number of log lines that these connections may cause. Repeated refusals are logged once a minute.
LINES_MAX = 10
MIB = 1 << 20


def resident_bytes(node: Node) -> int:
    pages = int(Path(f"/proc/{node.pid}/statm").read_text(encoding="ascii").split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE")


def send_payload(node: Node, payload: bytes) -> None:
    """Send as much of the payload as the node accepts, and wait until the node closes the connection or is silent."""
    with socket.create_connection(("127.0.0.1", node.peer_port), timeout=2) as connection:
        connection.settimeout(0.2)
        try:
            connection.sendall(payload)
            while connection.recv(65536):
                pass
        except OSError:
            return


def garbage(size: int) -> Callable[[], bytes]:
    return lambda: random.Random(size).randbytes(size)


PAYLOADS: dict[str, Callable[[], bytes]] = {
    "a few random bytes": garbage(40),
    "a lot of random bytes": garbage(4 * MIB),
    "a frame that claims four gigabytes": lambda: struct.pack(">I", 0xFFFFFFFF) + b"x" * MIB,
    "a little-endian frame length": lambda: struct.pack("<I", 0x7FFFFFFF) + b"x" * MIB,
    "an empty frame": lambda: b"\0" * 64,
    "an HTTP request": lambda: b"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
    "nothing": lambda: b"",
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> object:
    with running(with_few_files(Cluster(tmp_path_factory.mktemp("strangers")), OPEN_FILES)) as cluster:
        yield cluster


@pytest.mark.parametrize("payload", PAYLOADS)
def test_a_node_survives_invalid_data_on_its_peer_port(cluster: Cluster, payload: str) -> None:
    node = cluster.leader()
    content = PAYLOADS[payload]()
    send_payload(node, content)
    lines, memory = node.log_text().count("\n"), resident_bytes(node)
    for _ in range(CONNECTIONS):
        send_payload(node, content)
    assert node.alive
    assert resident_bytes(node) - memory < 8 * MIB
    assert node.log_text().count("\n") - lines <= LINES_MAX
    assert cluster.leader() is node, "the leader must not change"
    cluster.request("PUT", "/v1/state/strangers/k", b"v")


def test_silent_connections_are_closed(cluster: Cluster) -> None:
    """Connections that never identify themselves do not accumulate."""
    node = cluster.leader()
    silent = [socket.create_connection(("127.0.0.1", node.peer_port), timeout=2) for _ in range(200)]
    try:
        cluster.request("PUT", "/v1/state/strangers/k", b"v")
        for connection in silent:
            connection.settimeout(15)
            assert connection.recv(4096) is not None
        wait_for(lambda: open_sockets(node) < 100, "the node to close the connections")
    finally:
        for connection in silent:
            connection.close()


def test_slow_connections_to_all_ports_do_not_keep_others_out(cluster: Cluster) -> None:
    leader = cluster.leader()
    with SlowClients(cluster.nodes, OPEN_FILES + 50) as clients:
        wait_for(lambda: clients.opened > len(cluster.nodes) * 2 * OPEN_FILES, "the slow clients to connect")
        for node in cluster.nodes * 3:
            assert node.request("PUT", "/v1/state/strangers/k", b"v")[0] in (200, 201)
    assert cluster.leader() is leader


def open_sockets(node: Node) -> int:
    links = (os.readlink(fd) for fd in Path(f"/proc/{node.pid}/fd").iterdir() if fd.is_symlink())
    return sum(link.startswith("socket:") for link in links)


def test_a_node_with_a_wrong_secret_cannot_join(tmp_path: Path) -> None:
    (tmp_path / "right").write_text("a secret that three hosts share")
    (tmp_path / "wrong").write_text("another secret that only one host has")
    own = {i: ("--secret-file", str(tmp_path / ("wrong" if i == 2 else "right"))) for i in range(3)}
    cluster = Cluster(tmp_path, own_flags=own)
    try:
        for node in cluster.nodes:
            node.spawn()
        stranger = cluster.nodes[2]
        for node in cluster.nodes[:2]:
            node.wait_ready()
        cluster.request("PUT", "/v1/state/strangers/k", b"v")
        lines = [node.log_text().count("\n") for node in cluster.nodes[:2]]
        # Both sides keep trying to connect. The logs must not show each attempt.
        wait_for(lambda: "secret" in stranger.log_text(), "the node to report its wrong secret")
        cluster.request("PUT", "/v1/state/strangers/k2", b"v")
        assert not stranger.ready
        assert all(
            node.log_text().count("\n") - n <= LINES_MAX for node, n in zip(cluster.nodes[:2], lines, strict=True)
        )
        wait_for(
            lambda: any("secret" in node.log_text() for node in cluster.nodes[:2]),
            "another node to report the wrong secret",
        )
    finally:
        cluster.close()
