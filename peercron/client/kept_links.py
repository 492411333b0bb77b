"""Connections without TLS to a node of this host, which stay open for the next blocking request."""

from __future__ import annotations

import atexit
import os
import socket
from collections import deque
from contextlib import suppress
from http.client import HTTPConnection
from typing import Final, NamedTuple

#: At most this many connections are kept, and each is used again only within KEPT_S. A node closes an idle connection
#: much later, so it never does that while a request is on its way.
LINKS_MAX: Final = 8
KEPT_S: Final = 1.0


class _Kept(NamedTuple):
    address: str
    link: HTTPConnection
    since_s: float


class KeptLinks:
    """Idle connections. Any thread may use it: it has no lock, which a forked child could find taken."""

    def __init__(self) -> None:
        self._idle: deque[_Kept] = deque()

    def take(self, address: str, now_s: float) -> HTTPConnection | None:
        """Return a connection to this address that its node has not closed, or None."""
        with suppress(IndexError):
            for _ in range(LINKS_MAX):
                kept = self._idle.pop()
                if kept.address == address and now_s - kept.since_s <= KEPT_S and is_silent(kept.link.sock):
                    return kept.link
                kept.link.close()
        return None

    def keep(self, address: str, link: HTTPConnection, now_s: float) -> None:
        """Keep or close a connection whose response was read to its end."""
        if link.sock is not None and len(self._idle) < LINKS_MAX:
            self._idle.append(_Kept(address, link, now_s))
        else:
            link.close()

    def close(self) -> None:
        with suppress(IndexError):
            while True:
                with suppress(OSError):  # a daemon closes all its descriptors
                    self._idle.pop().link.close()


def is_silent(link: socket.socket) -> bool:
    """Return whether an idle connection is open, and has nothing to read."""
    try:
        link.settimeout(0)
        link.recv(1, socket.MSG_PEEK)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


#: Those of this process.
OWN_LINKS: Final = KeptLinks()
atexit.register(OWN_LINKS.close)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=OWN_LINKS.close)  # parent and child would read each other's answers
