"""The guardian as a child process of the node, and the node's end of the socket to it."""

from __future__ import annotations

import asyncio
import logging
import os
import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

from peercron.execution.constants import GUARDIAN_START_S
from peercron.execution.guardian_protocol import LineBuffer, LineTooLong, decode, encode
from peercron.host.open_files_limit import SOFT_AT_START

log = logging.getLogger(__name__)

#: The code that starts the guardian. `sys.argv[1]` is the folder that contains the package peercron. Python runs with
#: -I and -S, so it imports no code from PYTHONPATH, the working directory or .pth files, and starts in half the time.
_PROGRAM = (
    "import sys; sys.path.append(sys.argv[1]); from peercron.execution.guardian.main import main;"
    " main(sys.argv[2], int(sys.argv[3]), int(sys.argv[4]), int(sys.argv[5]))"
)
_ROOT = Path(__file__).resolve().parents[2]


def _spawn(data_dir: Path, node_name: str, channel: socket.socket, lock: int) -> subprocess.Popen[bytes]:
    # The guardian does not use the argument `guardian-of-...`. It only shows the node's name in `ps`.
    numbers = (channel.fileno(), lock, SOFT_AT_START)
    arguments = (str(_ROOT), str(data_dir.resolve()), *map(str, numbers), f"guardian-of-{node_name}")
    return subprocess.Popen(
        [sys.executable, "-I", "-S", "-X", "utf8", "-c", _PROGRAM, *arguments],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        pass_fds=(channel.fileno(), lock),
        start_new_session=True,
    )


class GuardianProcess(asyncio.Protocol):
    """A running guardian. Create it with `start`.

    `on_message` gets each message from the guardian, except the initial "ready". `on_exit` is called once, when the
    guardian exits. It is not called if the guardian exits before it is ready.
    """

    def __init__(
        self,
        process: subprocess.Popen[bytes],
        on_message: Callable[[dict[str, Any]], None],
        on_exit: Callable[[], None],
    ) -> None:
        self._process = process
        self._on_message = on_message
        self._on_exit = on_exit
        self._lines = LineBuffer()
        self.ready = asyncio.get_running_loop().create_future()
        self._transport: asyncio.Transport | None = None
        self._unsent: list[bytes] = []
        self.disconnected = asyncio.Event()

    @classmethod
    async def start(
        cls,
        data_dir: Path,
        node_name: str,
        lock: int,
        on_message: Callable[[dict[str, Any]], None],
        on_exit: Callable[[], None],
    ) -> GuardianProcess:
        """Start a guardian and return it when it is ready. Raises OSError or TimeoutError.

        `lock` is the descriptor of the lock file, which this process has already locked. The guardian inherits the
        descriptor, and this process closes its own copy.
        """
        own, guardians = socket.socketpair()
        try:
            process = _spawn(data_dir, node_name, guardians, lock)
        except OSError:
            own.close()
            raise
        finally:
            guardians.close()
            os.close(lock)
        own.setblocking(False)
        loop = asyncio.get_running_loop()
        _, guardian = await loop.create_unix_connection(lambda: cls(process, on_message, on_exit), sock=own)
        try:
            await asyncio.wait_for(guardian.ready, GUARDIAN_START_S)
        except BaseException:
            await guardian.kill()
            raise
        return guardian

    @property
    def pid(self) -> int:
        return self._process.pid

    def send(self, message: dict[str, Any]) -> None:
        """Send a message. Messages of one event loop iteration are batched, so the guardian wakes only once."""
        if not self._unsent:
            asyncio.get_running_loop().call_soon(self._flush)
        self._unsent.append(encode(message))

    def _flush(self) -> None:
        if self._transport is not None:
            self._transport.write(b"".join(self._unsent))
        self._unsent.clear()

    async def kill(self) -> None:
        """Kill the guardian and wait until it is dead. Its shepherds then end their attempts."""
        self._process.kill()
        await self.wait()

    async def wait(self) -> None:
        """Wait until the guardian has exited and was reaped."""
        await self.disconnected.wait()
        await asyncio.to_thread(self._process.wait)

    # Methods of asyncio.Protocol.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        try:
            for line in self._lines.feed(data):
                self._handle_line(line)
        except LineTooLong:
            log.exception("the guardian sent an invalid message: replacing the guardian")
            self._process.kill()

    def _handle_line(self, line: bytes) -> None:
        try:
            message = decode(line)
            if message.get("is") != "ready":
                self._on_message(message)
            elif not self.ready.done():
                self.ready.set_result(None)
        except Exception:
            log.exception("ignored an invalid message of the guardian")

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self.disconnected.set()
        if self.ready.done() and not self.ready.cancelled():
            self._on_exit()
        elif not self.ready.done():
            self.ready.set_exception(OSError("the guardian died while it started"))
