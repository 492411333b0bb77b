"""Acceptor: accepts TCP connections, and limits the number of unfinished TLS handshakes.

asyncio's own server has no such limit, and reports a connection only after its handshake. With that server,
unauthenticated clients could use up the file descriptors of this process.

The answer to a client's first message is the costly step of a handshake. Only a few clients get it in one turn of the
event loop, so that a burst of them delays no heartbeat. A handshake that waits for its client holds up no other one.
"""

from __future__ import annotations

import asyncio
import logging
import math
import select
import socket
import ssl
from collections import deque
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from functools import partial
from typing import Final

from peercron.first_use import dataclass
from peercron.system.net.host_addresses import is_missing_address, look_up
from peercron.system.net.tls.handshake_errors import reason_of, tls_errors

log: logging.Logger = logging.getLogger(__name__)

BACKLOG: Final = 1_024
#: Maximum number of unfinished TLS handshakes. Further clients wait in the backlog until one ends or has stalled.
OPENING_MAX: Final = 128
#: A connection has stalled when its client has sent nothing for STALLED_S, or has not completed the handshake
#: STALLED_HANDSHAKE_S after it began. Then another client may take its place. One that waits for its turn keeps it.
STALLED_S, STALLED_HANDSHAKE_S = 0.25, 1.0
#: In one turn of the event loop, at most this many connections are accepted, and this many handshakes begin.
#: A handshake takes 1 to 8 ms. With fewer, a busy node with long turns admits the workers of a lost one too late.
PER_TURN_MAX: Final = 12
#: After a turn with handshakes that took longer, half as many begin in the next. Otherwise the heartbeats of connected
#: workers would be late, and these workers would connect anew too.
LONG_TURN_S: Final = 0.08
#: Maximum duration of a handshake.
OPENING_S: Final = 5.0
#: Pause after the system refused to accept a connection, for example because this process has too many open files.
PAUSE_S: Final = 0.2


@dataclass(slots=True)
class _Opening:
    """An accepted connection that is not set up yet."""

    accepted: socket.socket
    origin: str
    #: From when it counts as stalled, by the clock of the event loop.
    stalls_s: float
    #: True: a transport owns the socket and will close it. An earlier close would let another connection reuse the
    #: descriptor while the transport still reads from it.
    has_transport: bool = False


class _Turns:
    """Gives each handshake a turn of the event loop in which it may begin, in the order of their arrival."""

    def __init__(self) -> None:
        self._waiting: deque[tuple[asyncio.Future[bool], socket.socket]] = deque()
        self._per_turn = PER_TURN_MAX
        self._is_scheduled = False

    async def wait(self, accepted: socket.socket) -> bool:
        """Wait for the turn. Returns False if the client has given up meanwhile."""
        loop = asyncio.get_running_loop()
        turn: asyncio.Future[bool] = loop.create_future()
        self._waiting.append((turn, accepted))
        if not self._is_scheduled:
            self._is_scheduled = True
            loop.call_soon(self._admit, loop.time())
        return await turn

    def _admit(self, previous_s: float) -> None:
        loop = asyncio.get_running_loop()
        is_long = loop.time() - previous_s > LONG_TURN_S
        left = self._per_turn = max(1, self._per_turn // 2) if is_long else min(PER_TURN_MAX, self._per_turn + 1)
        while self._waiting and left:
            turn, accepted = self._waiting.popleft()
            if not turn.done():
                turn.set_result(not _has_hung_up(accepted))
                left -= turn.result()
        self._is_scheduled = bool(self._waiting)
        if self._is_scheduled:
            loop.call_soon(self._admit, loop.time())


class Acceptor:
    """Accepts connections on one or more addresses.

    Args:
        protocol: returns a new protocol object for a connection.
        tls: returns the TLS context for a new connection to this IP address of the host. None: no TLS.
        admit: called for each new connection before anything is read. If it returns False, the connection is closed.
        failed: called with the client's IP address and the error if a TLS handshake fails.
        plain_response: the answer to a client that sends an HTTP request without TLS although TLS is required.
        prepare: awaited with each new connection before it gets its protocol. It may raise OSError.
    """

    def __init__(
        self,
        protocol: Callable[[], asyncio.Protocol],
        *,
        tls: Callable[[str], ssl.SSLContext | None] = lambda _: None,
        admit: Callable[[], bool] = lambda: True,
        failed: Callable[[str, ssl.SSLError], None] | None = None,
        plain_response: bytes = b"",
        prepare: Callable[[socket.socket], Awaitable[None]] | None = None,
    ) -> None:
        self._protocol, self._tls, self._admit, self._failed = protocol, tls, admit, failed or _log_failure
        self._plain_response, self.prepare = plain_response, prepare
        #: IP address -> the socket that listens there, and the task that accepts its connections.
        self._accepting: dict[str, tuple[socket.socket, asyncio.Task[None]]] = {}
        #: The connections that are being set up, by their tasks.
        self._opening: dict[asyncio.Task[None], _Opening] = {}
        self._one_ended = asyncio.Event()
        self._turns = _Turns()

    async def listen(self, host: str, port: int) -> None:
        """Listen at those addresses of `host` that this machine has. Raises OSError if none, or if one is in use."""
        addresses = await look_up(host)
        errors = [*self.listen_at(addresses, port).values()]
        if fatal := [error for error in errors if not is_missing_address(error) or len(errors) == len(addresses)]:
            await self.close()
            raise fatal[0]

    def listen_at(self, addresses: Collection[str], port: int) -> dict[str, OSError]:
        """Listen at these IP addresses, and no others. Returns the error of each that failed. Connections stay open."""
        loop, failed = asyncio.get_running_loop(), {}
        for address in [each for each in self._accepting if each not in addresses]:
            listening, task = self._accepting.pop(address)
            task.cancel()
            task.add_done_callback(partial(_close, listening))  # until then, the task waits for the descriptor
        for address in [each for each in addresses if each not in self._accepting]:
            try:
                listening = _listening_socket(address, port)
            except OSError as error:
                failed[address] = error
            else:
                self._accepting[address] = listening, loop.create_task(self._accept(listening))
        return failed

    def hosts(self) -> list[str]:
        """Return the IP addresses at which it listens."""
        return list(self._accepting)

    async def close(self) -> None:
        """Stop listening, and cancel unfinished handshakes. Open connections stay open."""
        tasks = [*(task for _, task in self._accepting.values()), *self._opening]
        for task in tasks:
            task.cancel()
        try:
            await asyncio.gather(*tasks, return_exceptions=True)
        finally:  # also if the caller is cancelled; otherwise the address would stay in use
            for listening, _ in self._accepting.values():
                listening.close()
            self._accepting.clear()

    async def _accept(self, listening: socket.socket) -> None:
        refused, in_turn = False, 0
        while True:
            if len(self._opening) >= OPENING_MAX:
                await _wait_until_readable(listening)
                await self._make_room()
            try:
                accepted, address = listening.accept()
            except BlockingIOError:
                await _wait_until_readable(listening)
                continue
            except ConnectionAbortedError:
                continue
            except OSError as error:
                if not refused:
                    log.warning("accept_failed", extra={"reason": error.strerror or str(error)})
                refused = True
                await asyncio.sleep(PAUSE_S)
                continue
            refused, in_turn = False, (in_turn + 1) % PER_TURN_MAX
            accepted.setblocking(False)
            if self._admit():
                self._open(accepted, str(address[0]))
            else:
                accepted.close()
            if not in_turn:
                await asyncio.sleep(0)  # let other tasks run while more connections are waiting

    async def _make_room(self) -> None:
        """Wait until fewer than OPENING_MAX handshakes are unfinished. Cancel the one that has stalled the longest."""
        loop = asyncio.get_running_loop()
        while len(self._opening) >= OPENING_MAX:
            task = min(self._opening, key=lambda each: self._opening[each].stalls_s)
            stalls_in_s = min(self._opening[task].stalls_s - loop.time(), STALLED_S)
            if stalls_in_s <= 0 and not task.cancelling():
                task.cancel()
            self._one_ended.clear()
            with suppress(TimeoutError):
                async with asyncio.timeout(stalls_in_s if stalls_in_s > 0 else None):
                    await self._one_ended.wait()

    def _open(self, accepted: socket.socket, origin: str) -> None:
        loop = asyncio.get_running_loop()
        opening = _Opening(accepted, origin, loop.time() + STALLED_S)
        task = loop.create_task(self._set_up(opening))
        self._opening[task] = opening
        task.add_done_callback(self._opened)

    async def _set_up(self, opening: _Opening) -> None:
        """Give the connection to its protocol. If TLS is required and the client sent HTTP, send `plain_response`."""
        with suppress(OSError):  # also TimeoutError
            if self.prepare is not None:
                opening.stalls_s = math.inf
                await self.prepare(opening.accepted)
            tls = self._tls(opening.accepted.getsockname()[0])
            if tls is not None and not await self._wait_for_turn(opening):
                return
            if not self._plain_response:
                await self._handshake(opening, tls)
                return
            # asyncio closes the socket if the handshake fails, so `plain_response` needs a copy of it.
            with opening.accepted.dup() as copy:
                if await self._handshake(opening, tls):
                    copy.send(self._plain_response)

    async def _wait_for_turn(self, opening: _Opening) -> bool:
        """Wait for the client's first bytes, and then for the turn of its handshake. Returns False if it has left."""
        async with asyncio.timeout(OPENING_S):
            await _wait_until_readable(opening.accepted)
        opening.stalls_s = math.inf
        may_begin = await self._turns.wait(opening.accepted)
        opening.stalls_s = asyncio.get_running_loop().time() + STALLED_HANDSHAKE_S
        return may_begin

    async def _handshake(self, opening: _Opening, tls: ssl.SSLContext | None) -> bool:
        """Set up an accepted connection. Returns True if its TLS handshake failed because the client sent HTTP."""

        def protocol() -> asyncio.Protocol:
            made = self._protocol()
            opening.has_transport = True
            return made

        try:
            with tls_errors():
                await asyncio.get_running_loop().connect_accepted_socket(
                    protocol, opening.accepted, ssl=tls, ssl_handshake_timeout=OPENING_S if tls is not None else None
                )
        except ssl.SSLError as error:
            self._failed(opening.origin, error)
            return error.reason == "HTTP_REQUEST"
        except OSError as error:
            log.debug("handshake_failed", extra={"reason": str(error)})
        return False

    def _opened(self, task: asyncio.Task[None]) -> None:
        opening = self._opening.pop(task)
        self._one_ended.set()
        if not opening.has_transport:
            opening.accepted.close()
        if not task.cancelled() and (error := task.exception()) is not None:
            log.error("connection_failed", exc_info=error)


def _listening_socket(address: str, port: int) -> socket.socket:
    family, *_, target = socket.getaddrinfo(address, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)[0]
    listening = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)  # asyncio sets TCP_NODELAY only with this
    try:
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            listening.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        listening.bind(target)
        listening.listen(BACKLOG)
    except OSError:
        listening.close()
        raise
    listening.setblocking(False)
    return listening


def _close(listening: socket.socket, _: object) -> None:
    listening.close()


async def _wait_until_readable(waited_for: socket.socket) -> None:
    """Wait until a client has connected to a listening socket, or has sent something on an accepted one.

    `loop.sock_accept` is not used. It would lose a connection that arrives just when the calling task is cancelled.
    """
    loop = asyncio.get_running_loop()
    arrived = asyncio.Event()
    loop.add_reader(waited_for, arrived.set)
    try:
        await arrived.wait()
    finally:
        loop.remove_reader(waited_for)


def _has_hung_up(accepted: socket.socket) -> bool:
    """Return whether the client has closed its side, even if its data is unread. Only Linux can tell."""
    poll = select.poll()
    poll.register(accepted, getattr(select, "POLLRDHUP", 0))
    return bool(poll.poll(0))


def _log_failure(address: str, error: ssl.SSLError) -> None:
    log.info("handshake_failed", extra={"origin": address, "reason": reason_of(error)})
