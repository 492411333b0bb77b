"""Acceptor: accepts TCP connections, and limits the number of unfinished TLS handshakes.

asyncio's own server has no such limit, and reports a connection only after its handshake. With that server,
unauthenticated clients could use up the file descriptors of this process.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from peercron.net.tls.handshake_errors import reason_of, tls_errors

log: logging.Logger = logging.getLogger(__name__)

BACKLOG: Final = 1_024
#: Maximum number of unfinished TLS handshakes. If one more client connects, the oldest handshake is cancelled.
OPENING_MAX: Final = 128
#: Maximum duration of a handshake.
OPENING_S: Final = 5.0
#: Pause after the system refused to accept a connection, for example because this process has too many open files.
PAUSE_S: Final = 0.2


class Acceptor:
    """Accepts connections on one or more addresses.

    Args:
        protocol: returns a new protocol object for a connection.
        tls: returns the TLS context for a new connection. None: no TLS.
        admit: called for each new connection before anything is read. If it returns False, the connection is closed.
        failed: called with the client's IP address and the error if a TLS handshake fails.
        plain_response: the answer to a client that sends an HTTP request without TLS although TLS is required.
    """

    def __init__(
        self,
        protocol: Callable[[], asyncio.Protocol],
        *,
        tls: Callable[[], ssl.SSLContext | None] = lambda: None,
        admit: Callable[[], bool] = lambda: True,
        failed: Callable[[str, ssl.SSLError], None] | None = None,
        plain_response: bytes = b"",
    ) -> None:
        self._protocol, self._tls, self._admit, self._failed = protocol, tls, admit, failed or _log_failure
        self._plain_response = plain_response
        #: Listening socket -> the task that accepts its connections.
        self._accepting: dict[socket.socket, asyncio.Task[None]] = {}
        #: Handshake task -> its accepted socket, for the handshakes that have not finished. Oldest first.
        self._opening: dict[asyncio.Task[Any], socket.socket] = {}

    async def listen(self, host: str, port: int) -> None:
        """Start listening at this address, in addition to earlier ones. Raises OSError if it is not available."""
        loop = asyncio.get_running_loop()
        server = await loop.create_server(asyncio.Protocol, host, port, reuse_address=True, start_serving=False)
        listening = [bound.dup() for bound in server.sockets]
        server.close()
        try:
            for each in listening:
                each.setblocking(False)
                each.listen(BACKLOG)
        except OSError:
            for each in listening:
                each.close()
            raise
        self._accepting |= {each: loop.create_task(self._accept(each)) for each in listening}

    async def close(self) -> None:
        """Stop listening, and cancel unfinished handshakes. Open connections stay open."""
        tasks = [*self._accepting.values(), *self._opening]
        for task in tasks:
            task.cancel()
        try:
            await asyncio.gather(*tasks, return_exceptions=True)
        finally:  # also if the caller is cancelled; otherwise the address would stay in use
            for listening in self._accepting:
                listening.close()

    async def _accept(self, listening: socket.socket) -> None:
        refused = False
        while True:
            try:
                accepted, address = listening.accept()
            except BlockingIOError:
                await _wait_for_connection(listening)
                continue
            except ConnectionAbortedError:
                continue
            except OSError as error:
                if not refused:
                    log.warning("accept_failed", extra={"reason": error.strerror or str(error)})
                refused = True
                await asyncio.sleep(PAUSE_S)
                continue
            refused = False
            accepted.setblocking(False)
            if self._admit():
                self._open(accepted, str(address[0]))
            else:
                accepted.close()
            await asyncio.sleep(0)  # let other tasks run while more connections are waiting

    def _open(self, accepted: socket.socket, origin: str) -> None:
        if len(self._opening) >= OPENING_MAX:
            next(iter(self._opening)).cancel()
        opening = self._open_tls if self._plain_response else self._handshake
        task = asyncio.get_running_loop().create_task(opening(accepted, origin))
        self._opening[task] = accepted
        task.add_done_callback(self._opened)

    async def _open_tls(self, accepted: socket.socket, origin: str) -> None:
        """Do the TLS handshake on an accepted connection. If the client sent plain HTTP, send it `plain_response`."""
        try:
            # asyncio closes `accepted` if the handshake fails, so `plain_response` needs a copy of the socket.
            copy = accepted.dup()
        except OSError:
            accepted.close()
            return
        with copy, suppress(OSError):
            if await self._handshake(accepted, origin):
                copy.send(self._plain_response)

    async def _handshake(self, accepted: socket.socket, origin: str) -> bool:
        """Set up an accepted connection. Returns True if its TLS handshake failed because the client sent HTTP."""
        tls = self._tls()
        try:
            with tls_errors():
                await asyncio.get_running_loop().connect_accepted_socket(
                    self._protocol, accepted, ssl=tls, ssl_handshake_timeout=OPENING_S if tls is not None else None
                )
        except ssl.SSLError as error:
            self._failed(origin, error)
            return error.reason == "HTTP_REQUEST"
        except OSError as error:
            log.debug("handshake_failed", extra={"reason": str(error)})
        return False

    def _opened(self, task: asyncio.Task[Any]) -> None:
        accepted = self._opening.pop(task)
        if task.cancelled():
            accepted.close()
        elif (error := task.exception()) is not None:
            log.error("connection_failed", exc_info=error)


async def _wait_for_connection(listening: socket.socket) -> None:
    """Wait until a client has connected.

    `loop.sock_accept` is not used. It would lose a connection that arrives just when the calling task is cancelled.
    """
    loop = asyncio.get_running_loop()
    arrived = asyncio.Event()
    loop.add_reader(listening, arrived.set)
    try:
        await arrived.wait()
    finally:
        loop.remove_reader(listening)


def _log_failure(address: str, error: ssl.SSLError) -> None:
    log.info("handshake_failed", extra={"origin": address, "reason": reason_of(error)})
