"""A caller without a credential, who tries a port of a node as a client, as a worker or as a peer. It needs root."""

from __future__ import annotations

import json
import os
import re
import socket
import ssl
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from peercron.core.feature_level import LEVEL
from peercron.core.model.members import MemberInfo
from peercron.errors import PeerRejected
from peercron.formats.wire import worker_messages
from peercron.formats.wire.frames import NONCE_BYTES, Channel, credentials_of
from peercron.formats.wire.untyped_msgpack import pack
from peercron.http_api.route_table import ROUTES
from peercron.system.net.address import host_in_proc
from tests.e2e.netns import in_namespace
from tests.e2e.websocket_client import WebSocket

NOBODY = 65_534
TIMEOUT_S = 30.0
#: Docker's own name server listens there in each container.
_DOCKER_DNS = "127.0.0.11"
_LISTENING = "0A"
#: Values for the parameters of paths. All others get "1".
_PARAMETERS = {"folder": "lib", "file": "api.js"}
#: Some routes read the request before they ask for a credential. These requests are valid, so that they get that far.
_BODIES = {"saveCheckpoint": {"token": 1, "data": 1}, "reportDefaults": {"token": 1, "params": {}}}
_PATHS = {"openFile": "/ui/icons.svg"}


def listeners(namespace: str) -> set[tuple[str, int]]:
    """Return the host and the port of each TCP socket that listens in a network namespace."""
    with in_namespace(namespace):
        rows = [
            row.split()
            for table in Path("/proc/thread-self/net").glob("tcp*")
            for row in table.read_text().splitlines()
        ]
    found = (row[1].partition(":") for row in rows if row[3] == _LISTENING)
    return {(host, int(port, 16)) for each, _, port in found if (host := str(host_in_proc(each))) != _DOCKER_DNS}


@dataclass(frozen=True)
class Caller:
    """A user in a network namespace, who connects to one address."""

    uid: int
    namespace: str
    address: tuple[str, int]
    uses_tls: bool

    def status_of(self, method: str, path: str, body: object = None) -> int:
        """Return the status of the answer, or 0 if there is none."""
        with (
            suppress(OSError, HTTPException),
            self._connected() as connected,
            closing(HTTPConnection(*self.address)) as connection,
        ):
            connection.sock = connected
            content = None if body is None else json.dumps(body)
            connection.request(method, path, content, {"Content-Type": "application/json"})
            with connection.getresponse() as response:
                return response.status
        return 0

    def unrefused_routes(self) -> dict[str, int]:
        """Try each route. Returns id -> status for those that do not ask for a credential."""
        found = {}
        for endpoint in (route.endpoint for route in ROUTES):
            path = re.sub(r"{(\w+)}", lambda name: _PARAMETERS.get(name[1], "1"), endpoint.template)
            if endpoint.id == "connectWorker":
                found[endpoint.id] = 401 if self._is_refused_as_worker(path) else 101
            else:
                body = None if endpoint.method == "GET" else _BODIES.get(endpoint.id, {})
                found[endpoint.id] = self.status_of(endpoint.method, _PATHS.get(endpoint.id, path), body)
        return {name: status for name, status in found.items() if status != 401}

    def _is_refused_as_worker(self, path: str) -> bool:
        """A worker shows its key only in its first message, so the route opens the WebSocket for every caller."""
        hello = worker_messages.Hello(MemberInfo("0" * 32, "stranger", "", "", level=LEVEL), "0" * 64, 1)
        with self._connected() as connected:
            line = WebSocket(connected, self.address[0], path)
            line.send(worker_messages.pack(hello))
            answer = worker_messages.unpack_from_voter(line.receive())
        return isinstance(answer, worker_messages.Rejected) and answer.code == worker_messages.UNAUTHORIZED

    def is_taken_for_peer(self) -> bool:
        """Return whether the node answers the first question of a new node that has no secret."""
        own = credentials_of((), "stranger", "", address="127.0.0.1:9")
        channel, has_asked = Channel(own, os.urandom(NONCE_BYTES), dialer=True), False
        with suppress(ConnectionError, ssl.SSLError, PeerRejected), self._connected() as connected:
            connected.sendall(channel.greeting())
            while received := connected.recv(65_536):
                if channel.receive(received):
                    return True
                connected.sendall(channel.take())
                if channel.peer is not None and not has_asked:
                    has_asked = True
                    connected.sendall(channel.seal(pack({"type": "look"})))
        return False

    def can_connect(self) -> bool:
        with self._socket() as plain:
            return plain.connect_ex(self.address) == 0

    def _socket(self) -> socket.socket:
        """A socket keeps the user and the namespace with which it was created."""
        with in_namespace(self.namespace):
            os.seteuid(self.uid)
            try:
                plain = socket.socket()
            finally:
                os.seteuid(0)
        plain.settimeout(TIMEOUT_S)
        return plain

    @contextmanager
    def _connected(self) -> Iterator[socket.socket]:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        with self._socket() as plain:
            plain.connect(self.address)
            with context.wrap_socket(plain) if self.uses_tls else plain as connected:
                yield connected
