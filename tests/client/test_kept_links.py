"""Blocking requests to the node of this host share a connection, unless it is old, closed or the parent's."""

from __future__ import annotations

import os
import socket
import threading
from collections.abc import Iterator
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from peercron.client import own_cluster
from peercron.client.application import Location
from peercron.client.blocking_connection import Connection
from peercron.client.errors import NODE_HEADER
from peercron.client.kept_links import KEPT_S, LINKS_MAX, OWN_LINKS
from peercron.clock import ManualClock

#: The server's ends of the connections.
ACCEPTED: list[socket.socket] = []


class Handler(BaseHTTPRequestHandler):
    """Answers with the number of the connection."""

    protocol_version = "HTTP/1.1"

    def setup(self) -> None:
        super().setup()
        ACCEPTED.append(self.connection)

    def do_POST(self) -> None:
        body = str(ACCEPTED.index(self.connection))
        self.wfile.write(f"HTTP/1.1 200 OK\r\n{NODE_HEADER}: a\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())


@pytest.fixture
def connection() -> Iterator[Connection]:
    ACCEPTED.clear()
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        found = own_cluster.connect(Location((f"http://127.0.0.1:{server.server_port}",)), 30)
        yield replace(found, clock=ManualClock())
        OWN_LINKS.close()
        server.shutdown()


def number(connection: Connection) -> int:
    return int(connection.request("POST", "/v1/x").json)


def test_a_connection_is_used_again_until_it_is_old_or_its_node_closes_it(connection: Connection) -> None:
    assert [number(connection), number(connection)] == [0, 0]
    ACCEPTED[0].shutdown(socket.SHUT_RDWR)
    assert number(connection) == 1, "a write on a closed connection would have an unknown outcome"
    assert isinstance(connection.clock, ManualClock)
    connection.clock.advance(2 * KEPT_S)
    assert number(connection) == 2


def test_few_connections_are_kept_and_each_only_for_its_address(connection: Connection) -> None:
    links = [connection._connect(connection.addresses[0], "", 30) for _ in range(LINKS_MAX + 1)]
    for link in links:
        OWN_LINKS.keep("a", link, 0)
    assert [link.sock is None for link in links] == [False] * LINKS_MAX + [True]
    assert OWN_LINKS.take("b", 0) is None


@pytest.mark.parametrize("address", ["https://127.0.0.1:8400", "http://192.0.2.1:8400"])
def test_no_connection_to_another_host_or_with_tls_is_kept(address: str) -> None:
    assert own_cluster.connect(Location((address,)), 30).links is None


@pytest.mark.processes
@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_forked_child_does_not_use_the_connection_of_its_parent(connection: Connection) -> None:
    assert number(connection) == 0
    if not (pid := os.fork()):
        try:
            os._exit(number(connection))
        finally:
            os._exit(99)
    assert (os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]), number(connection)) == (1, 0)
