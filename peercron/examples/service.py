"""An HTTP service that refuses writes with a stale fencing token, which it gets in a header.

A service can check the token in either of two ways:

- `Fences` remembers the largest token of each lock and refuses smaller ones. Store the tokens together with
  the data: if the tokens are lost, so is the protection.
- `holds` asks the cluster whether the token still holds the lock. The service has to store nothing, but the lock may
  expire between the answer and the write.

>>> fences = Fences()
>>> fences.admit("default/db", 7), fences.admit("default/db", 9), fences.admit("default/db", 7)
(True, True, False)
"""

from __future__ import annotations

import json
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from threading import Lock
from typing import Final
from urllib.parse import quote
from urllib.request import urlopen

#: The header in which HTTP tasks send PEERCRON_FENCING_TOKEN.
HEADER: Final = "Peercron-Fencing-Token"


class Fences:
    """Remembers the largest token that was used for each lock."""

    def __init__(self) -> None:
        self._largest: dict[str, int] = {}
        self._mutex = Lock()

    def admit(self, lock: str, token: int) -> bool:
        """Return whether a write with this token is allowed, and remember the token."""
        with self._mutex:
            if token < self._largest.get(lock, 0):
                return False
            self._largest[lock] = token
            return True


def holds(cluster_url: str, lock: str, token: int) -> bool:
    """Return whether the token holds the lock ("namespace/name") now. `cluster_url` may be the URL of any node."""
    with urlopen(f"{cluster_url}/v1/fence/{quote(lock)}?token={token}", timeout=5) as answer:  # noqa: S310 - uses http
        return not json.load(answer)["stale"]


class FencedHandler(BaseHTTPRequestHandler):
    """Accepts a POST with a valid token. Answers 409 if the token is stale, and 400 if there is none."""

    fences = Fences()
    lock = "default/reports"
    taken: Final[list[bytes]] = []

    def do_POST(self) -> None:
        content = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        token = self.headers.get(HEADER, "")
        if not (token.isascii() and token.isdigit()):
            self.send_error(HTTPStatus.BAD_REQUEST, f"{HEADER} must be a fencing token")
            return
        if not self.fences.admit(self.lock, int(token)):
            self.send_error(HTTPStatus.CONFLICT, f"stale fencing token {token}")
            return
        self.taken.append(content)
        self.send_response(HTTPStatus.NO_CONTENT)
        self.end_headers()
