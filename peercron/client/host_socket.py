"""Sends requests to the node of this host over its Unix socket, on connections that stay open.

`launcher.request_frames` has the format, and `embedded.host_node.request_connections` is the other end.
"""

from __future__ import annotations

import json
import os
import socket
from collections import deque
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple
from weakref import WeakSet

from peercron.client.errors import no_response_error, reason_of
from peercron.client.kept_links import is_silent
from peercron.client.launcher import node_socket
from peercron.client.launcher.request_frames import CLOSED, DECLINED, LENGTHS, OPENING, REQUEST_BYTES_MAX, frame
from peercron.client.node_directory import RECORD, SOCKET, is_locked
from peercron.errors import Unreachable

#: A process keeps at most so many idle connections.
IDLE_MAX: Final = 16
_CHUNK_BYTES: Final = 64 * 1024

#: All connections of this process, also those in use.
_links: Final[WeakSet[socket.socket]] = WeakSet()


class Response(NamedTuple):
    status: int
    state_index: int
    level: int
    body: bytes


class HostSocket:
    """The socket of the one node whose record is in `folder` now.

    Any thread may use it: it has no lock, which a forked child could find taken.
    """

    def __init__(self, folder: Path) -> None:
        self.folder, self._record, self.name = folder, str(folder / RECORD), str(folder / SOCKET)
        self._idle: deque[socket.socket] = deque()
        self._stamp = _stamp_of(self._record)

    def has_same_record(self) -> bool:
        """Return whether the directory still has that record. It may have been deleted while its node runs on."""
        return _stamp_of(self._record) == self._stamp is not None

    def is_connected(self) -> bool:
        """Return whether an idle connection shows that the node serves. It closes them all when it begins to stop."""
        if (link := self._take()) is not None:
            self._idle.append(link)
        return link is not None

    def exchange(self, head: tuple[str, str, dict[str, str]], body: bytes, timeout_s: float) -> Response | None:
        """Send a request, and return the response. None: the request has had no effect, and must go over HTTP.

        Raises Unreachable if it has had no effect, and OutcomeUnknown if a write has got no answer.
        """
        if len(data := frame(head, body)) > REQUEST_BYTES_MAX:
            return None
        link, response, is_sent = self._take(), None, False
        try:
            if link is None and (link := self._open(timeout_s)) is None:
                return None
            link.settimeout(timeout_s)
            link.sendall(data, socket.MSG_NOSIGNAL)  # the program may have asked to die of SIGPIPE
            is_sent = True
            response = _read(link)
        except OSError as error:
            raise no_response_error(self.name, head[0] if is_sent else "GET", reason_of(error)) from None
        finally:
            # After any exception, also KeyboardInterrupt, a later request would read the answer to this one.
            if link is not None and response is not None and len(self._idle) < IDLE_MAX:
                self._idle.append(link)
            elif link is not None:
                link.close()
        return None if response.status == DECLINED else response

    def close(self) -> None:
        with suppress(IndexError):
            while True:
                with suppress(OSError):  # a daemon closes all its descriptors
                    self._idle.pop().close()

    __del__ = close

    def _take(self) -> socket.socket | None:
        with suppress(IndexError):
            while not is_silent(link := self._idle.pop()):
                with suppress(OSError):
                    link.close()
            return link
        return None

    def _open(self, timeout_s: float) -> socket.socket | None:
        """Return a new connection. None: the node serves, but its socket does not take this process. Raises OSError."""
        self._check_node()
        link, is_open = None, False
        try:
            # The socket may belong to another user. The node closes the connection of such a process.
            with suppress(PermissionError, ConnectionError):
                if (link := node_socket.connect(self.folder)) is not None:
                    _links.add(link)
                    link.settimeout(timeout_s)
                    link.sendall(OPENING, socket.MSG_NOSIGNAL)
                    is_open = _read(link).status != DECLINED
        finally:
            if link is not None and not is_open:
                link.close()
        if not is_open:
            self._check_node()
        return link if is_open else None

    def _check_node(self) -> None:
        """Raise Unreachable if the node has ended. The next one may be of another release, and have other ports."""
        if not (is_locked(Path(self._record)) and self.has_same_record()):
            raise Unreachable(f"cannot reach {self.name}: the node has stopped")


def _read(link: socket.socket) -> Response:
    """Read a frame. Raises OSError, and Unreachable if the node has not taken the request."""
    data, head_end, end = bytearray(), LENGTHS.size, LENGTHS.size
    while len(data) < end:
        if not (piece := link.recv(_CHUNK_BYTES)):
            raise ConnectionResetError("the node has closed the connection")
        data += piece
        if len(data) >= LENGTHS.size:
            head_bytes, body_bytes = LENGTHS.unpack_from(data)
            head_end, end = LENGTHS.size + head_bytes, LENGTHS.size + head_bytes + body_bytes
    status, state_index, level, *_ = json.loads(data[LENGTHS.size : head_end].decode())
    if status == CLOSED:
        raise Unreachable("the node of this host is stopping")
    if len(data) > end:  # only CLOSED comes unasked
        link.shutdown(socket.SHUT_RDWR)
    return Response(status, state_index, level, bytes(data[head_end:end]))


def _stamp_of(path: str) -> tuple[int, ...] | None:
    try:
        found = os.stat(path)
    except OSError:
        return None
    return found.st_dev, found.st_ino, found.st_mtime_ns


def _close_links() -> None:
    for link in list(_links):
        with suppress(OSError):
            link.close()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_links)  # parent and child would read each other's answers
