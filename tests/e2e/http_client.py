"""An HTTP client with one keep-alive connection to a node, opened in the node's network namespace."""

from __future__ import annotations

import contextlib
import http.client
import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from tests.e2e.netns import in_namespace

Json = Any


@dataclass(frozen=True, slots=True)
class HttpResponse:
    """A response. Status 0: no response came, and `sent` says whether the node may have received the request."""

    status: int
    body: Json = None
    etag: int | None = None
    sent: bool = True

    @property
    def ok(self) -> bool:
        return 200 <= self.status < 300

    @property
    def code(self) -> str:
        """The error code in the body, or an empty string."""
        return str(self.body.get("code", "")) if isinstance(self.body, dict) else ""


class Connection(http.client.HTTPConnection):
    """A connection that is opened in a network namespace. An empty name means the namespace of this process."""

    def __init__(self, host: str, port: int, timeout: float, namespace: str) -> None:
        super().__init__(host, port, timeout=timeout)
        self._namespace = namespace

    def connect(self) -> None:
        with in_namespace(self._namespace) if self._namespace else contextlib.nullcontext():
            super().connect()


class HttpClient:
    """A keep-alive connection to host:port, optionally opened in a network namespace."""

    def __init__(self, host: str, port: int, timeout: float, namespace: str = "") -> None:
        self._connection = Connection(host, port, timeout, namespace)

    def close(self) -> None:
        self._connection.close()

    def request(
        self, method: str, path: str, body: Json = None, headers: Mapping[str, str] | None = None
    ) -> HttpResponse:
        """Send bytes unchanged and any other body as JSON. Network errors give a response with status 0."""
        raw = body if isinstance(body, bytes) else b"" if body is None else json.dumps(body).encode()
        kind = "application/octet-stream" if isinstance(body, bytes) else "application/json"
        connection = self._connection
        try:
            if connection.sock is None:
                connection.connect()
        except OSError:
            connection.close()
            return HttpResponse(0, sent=False)
        try:
            connection.request(method, path, raw or None, {"Content-Type": kind, **(headers or {})})
            response = connection.getresponse()
            content = response.read()
        except (OSError, http.client.HTTPException):
            connection.close()
            return HttpResponse(0)
        return HttpResponse(response.status, decoded(content), revision_of(response.getheader("ETag")))


def decoded(content: bytes) -> Json:
    """Parse the content as JSON; return the bytes if it is not JSON."""
    try:
        return json.loads(content)
    except ValueError:
        return content


def revision_of(etag: str | None) -> int | None:
    return int(etag.strip('"')) if etag and etag.strip('"').isdecimal() else None  # other ETags are hashes
