"""An HTTP client that sends its writes over one WebSocket. Tests use it together with the ordinary HTTP client."""

from __future__ import annotations

import base64
import json
import os
import socket
import struct
from collections.abc import Mapping

import msgspec

from peercron.formats.api.frames import PATH, RequestFrame, Requests, Responses
from tests.e2e.http_client import Connection, HttpClient, HttpResponse, Json, decoded, revision_of

_BINARY, _CLOSE, _PING, _PONG = 0x2, 0x8, 0x9, 0xA


class WebSocket:
    """A blocking WebSocket. Each message is one frame."""

    def __init__(self, connected: socket.socket, host: str, path: str = PATH) -> None:
        self._socket = connected
        key = base64.b64encode(os.urandom(16)).decode()
        head = f"GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
        self._socket.sendall(f"{head}Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {key}\r\n\r\n".encode())
        answer = b""
        while not answer.endswith(b"\r\n\r\n"):
            answer += self._read(1)
        if not answer.startswith(b"HTTP/1.1 101 "):
            raise ConnectionError(answer.split(b"\r\n")[0])

    def send(self, content: bytes, kind: int = _BINARY) -> None:
        """Send a message. A client must mask it, but a mask of zero is allowed and does not change the content."""
        self._socket.sendall(struct.pack("!BBQ4x", 0x80 | kind, 0x80 | 127, len(content)) + content)

    def receive(self) -> bytes:
        while True:
            kind, size = self._read(2)
            if size > 125:
                (size,) = struct.unpack("!H", self._read(2)) if size == 126 else struct.unpack("!Q", self._read(8))
            content = self._read(size)
            if kind & 0xF == _BINARY:
                return content
            if kind & 0xF == _CLOSE:
                raise ConnectionError("closed by the node")
            if kind & 0xF == _PING:
                self._socket.sendall(struct.pack("!BB4x", 0x80 | _PONG, 0x80 | size) + content)

    def _read(self, size: int) -> bytes:
        content = b""
        while len(content) < size:
            if not (part := self._socket.recv(size - len(content))):
                raise ConnectionError("the connection ended")
            content += part
        return content


class FrameClient(HttpClient):
    """Like HttpClient, but all requests except GET share one WebSocket."""

    def __init__(self, host: str, port: int, timeout: float, namespace: str = "") -> None:
        super().__init__(host, port, timeout, namespace)
        self._own = Connection(host, port, timeout, namespace)
        self._socket: WebSocket | None = None
        self._count = 0

    def close(self) -> None:
        super().close()
        self._own.close()
        self._socket = None

    def request(
        self, method: str, path: str, body: Json = None, headers: Mapping[str, str] | None = None
    ) -> HttpResponse:
        if method == "GET":
            return super().request(method, path, body, headers)
        raw = body if isinstance(body, bytes) else b"" if body is None else json.dumps(body).encode()
        kind = "application/octet-stream" if isinstance(body, bytes) else "application/json"
        self._count += 1
        frame = RequestFrame(self._count, method, path, {"Content-Type": kind, **(headers or {})}, raw)
        try:
            if self._socket is None:
                self._own.connect()
                assert self._own.sock is not None
                self._socket = WebSocket(self._own.sock, self._own.host)
        except OSError:
            self._own.close()
            return HttpResponse(0, sent=False)
        try:
            self._socket.send(msgspec.msgpack.encode(Requests([frame])))
            while True:
                for response in msgspec.msgpack.decode(self._socket.receive(), type=Responses).responses:
                    if response.id == frame.id:
                        return HttpResponse(
                            response.status, decoded(response.body), revision_of(response.headers.get("ETag"))
                        )
        except OSError:
            self._own.close()
            self._socket = None
            return HttpResponse(0)
