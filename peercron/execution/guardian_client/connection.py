"""The guardian as a process, and the node's end of the socket to it."""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

from peercron.execution.constants import ADOPTION_S, GUARDIAN_START_S
from peercron.execution.guardian.protocol import LineBuffer, LineTooLong, Options, decode, encode
from peercron.execution.guardian_client.unit import read_credentials, request_guardian
from peercron.execution.host_processes import Process, send_signal
from peercron.execution.interfaces import ExecutionConfig
from peercron.execution.leftover_processes import lock_holder
from peercron.system.host.open_files_limit import SOFT_AT_START
from peercron.system.late_imports import moved_code
from peercron.system.linux import file_in_memory

log = logging.getLogger(__name__)

#: The code that starts the guardian. `sys.argv[1]` is the folder that contains the package peercron. Python runs with
#: -I and -S, so it imports no code from PYTHONPATH, the working directory or .pth files, and starts in half the time.
_PROGRAM = (
    "import sys; sys.path.append(sys.argv[1]); from peercron.execution.guardian.main import main;"
    " main(sys.argv[2], int(sys.argv[3]), int(sys.argv[4]), int(sys.argv[5]), sys.argv[6])"
)
_ROOT = Path(__file__).resolve().parents[3]
#: The interpreter outside a virtual environment, which a deployment may delete.
_BASE_PYTHON = os.path.realpath(getattr(sys, "_base_executable", sys.executable))
_DIED = "the guardian died while it started"


def _command(config: ExecutionConfig, channel: socket.socket, lock: int, options: Options) -> list[str]:
    # The guardian does not use the argument `guardian-of-...`. It only shows the node's name in `ps`.
    numbers = map(str, (channel.fileno(), lock, SOFT_AT_START))
    python, root = (_BASE_PYTHON, moved) if (moved := moved_code()) else (sys.executable, _ROOT)
    arguments = (str(root), str(config.data_dir.resolve()), *numbers, json.dumps(options))
    return [python, "-I", "-S", "-X", "utf8", "-c", _PROGRAM, *arguments, f"guardian-of-{config.node_name}"]


def _spawn(config: ExecutionConfig, channel: socket.socket, lock: int, options: Options) -> subprocess.Popen[bytes]:
    return subprocess.Popen(
        _command(config, channel, lock, options),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        pass_fds=(channel.fileno(), lock),
        start_new_session=True,
    )


def _start_in_unit(config: ExecutionConfig, channel: socket.socket, lock: int, options: Options) -> None:
    assert config.guardian_socket is not None
    credentials = file_in_memory(encode(read_credentials()))
    try:
        command = _command(config, channel, lock, options | {"credentials": credentials})
        descriptors = (channel.fileno(), lock, credentials)
        request_guardian(config.guardian_socket, config.data_dir.resolve(), command, descriptors)
    finally:
        os.close(credentials)


class _UnrelatedProcess:
    """A guardian that is not a child of this process. It has written its identity into the lock file of its folder."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._process: Process | None = None
        self.pid = 0

    async def identify(self) -> None:
        self._process = await asyncio.to_thread(lock_holder, self._folder)
        self.pid = self._process.pid if self._process else 0

    def kill(self) -> None:
        if self._process is not None:
            send_signal(self._process, signal.SIGKILL)

    def wait(self) -> None:
        """Do nothing, because another process reaps the guardian. Its lock shows when it is dead."""


class GuardianProcess(asyncio.Protocol):
    """A running guardian. Create it with `start` or `adopt`.

    `on_message` gets each message from the guardian, except the initial "ready". `on_exit` is called once, when the
    guardian exits. It is not called if the guardian exits before it is ready.
    """

    def __init__(
        self,
        process: subprocess.Popen[bytes] | _UnrelatedProcess,
        on_message: Callable[[dict[str, Any]], None],
        on_exit: Callable[[], None],
    ) -> None:
        self._process = process
        self._on_message = on_message
        self._on_exit = on_exit
        self._lines = LineBuffer()
        #: Gets the message "ready".
        self.ready: asyncio.Future[dict[str, Any]] = asyncio.get_running_loop().create_future()
        self._transport: asyncio.Transport | None = None
        self._channel: socket.socket | None = None
        self._unsent: list[bytes] = []
        self.disconnected = asyncio.Event()

    @classmethod
    async def start(
        cls,
        config: ExecutionConfig,
        folder: Path,
        lock: int,
        on_message: Callable[[dict[str, Any]], None],
        on_exit: Callable[[], None],
    ) -> GuardianProcess:
        """Start a guardian and return it when it is ready. Raises OSError or TimeoutError.

        `lock` is the descriptor of the lock file in `folder`, which this process has already locked. The guardian
        inherits the descriptor, and this process closes its own copy.
        """
        own, guardians = socket.socketpair()
        options = Options(folder=os.path.realpath(folder), outlives_node=config.guardian_outlives_node)  # noqa: ASYNC240
        process: subprocess.Popen[bytes] | _UnrelatedProcess = _UnrelatedProcess(folder)
        try:
            await asyncio.to_thread(moved_code)  # so that `_command` need not unpack it in the event loop
            if config.guardian_socket is None:
                process = _spawn(config, guardians, lock, options)
            else:
                await asyncio.to_thread(_start_in_unit, config, guardians, lock, options)
        except BaseException:
            own.close()
            raise
        finally:
            guardians.close()
            os.close(lock)
        guardian = await cls(process, on_message, on_exit).connect(own, GUARDIAN_START_S)
        if guardian.disconnected.is_set():
            await guardian.wait()
            raise OSError(_DIED)
        return guardian

    @classmethod
    async def adopt(
        cls,
        folder: Path,
        channel: socket.socket,
        on_message: Callable[[dict[str, Any]], None],
        on_exit: Callable[[], None],
    ) -> GuardianProcess:
        """Return the guardian of an earlier start when it has listed its attempts. Kills it if it does not answer.

        Raises OSError or TimeoutError.
        """
        return await cls(_UnrelatedProcess(folder), on_message, on_exit).connect(channel, ADOPTION_S)

    async def connect(self, channel: socket.socket, timeout_s: float) -> GuardianProcess:
        """Wait until the guardian is ready. Otherwise kill it, and raise OSError or TimeoutError."""
        channel.setblocking(False)
        self._channel = channel
        await asyncio.get_running_loop().create_unix_connection(lambda: self, sock=channel)
        try:
            try:
                await asyncio.wait_for(self.ready, timeout_s)
            finally:
                if isinstance(self._process, _UnrelatedProcess):
                    await self._process.identify()
        except BaseException:
            await self.kill()
            raise
        return self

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
        if self._transport is not None and not self.pid:  # systemd has not started the guardian yet
            self._transport.abort()
        await self.wait()

    def detach(self) -> None:
        """Close the connection, and let the guardian run on. `on_exit` is not called."""
        self._on_exit = lambda: None
        self._flush()
        if self._transport is not None:
            self._transport.close()
            self._transport = None
        threading.Thread(target=self._process.wait, name="reaps-guardian", daemon=True).start()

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
                self.ready.set_result(message)
        except Exception:
            log.exception("ignored an invalid message of the guardian")

    def connection_lost(self, exc: Exception | None) -> None:
        # After a failed write, asyncio reads no more. But a guardian may have sent a result just before it exited.
        if exc is not None and self._channel is not None and self._transport is not None:
            with contextlib.suppress(OSError):
                while data := self._channel.recv(1 << 16):
                    self.data_received(data)
        self._transport = None
        self.disconnected.set()
        if self.ready.done() and not self.ready.cancelled():
            self._on_exit()
        elif not self.ready.done():
            self.ready.set_exception(OSError(_DIED))
