"""A process's connection to the node of its host. `host_node.connections` is the other end."""

from __future__ import annotations

import asyncio
import logging
import os
import socket
from collections.abc import Callable
from contextlib import suppress
from typing import Final, Protocol

from peercron.client.application import Application
from peercron.client.launcher import node_socket, server_processes
from peercron.client.launcher.node_enabled import VARIABLE
from peercron.client.launcher.node_process import NodeStarter, closed_in_children
from peercron.client.launcher.node_socket import LINE_BYTES_MAX
from peercron.client.launcher.node_spec import NodeSpec
from peercron.client.own_cluster import STARTED
from peercron.embedded.node_log import NodeLog
from peercron.errors import ConfigError, Problem
from peercron.execution.attached import messages
from peercron.execution.attached.messages import Message
from peercron.system.background_tasks import start_task

#: Pause between two tries to connect to a node or to start one, and the longer pause after an error.
POLL_S, RETRY_S = 0.05, 1.0
#: Longest wait for the exit of a node. One that was killed closes its connections before it frees its memory.
EXIT_S: Final = 1.0
#: After its node was replaced, a process leaves the start of the next one to the newer process for this long.
YIELD_S: Final = 5.0
#: How long `start` waits for the node's address. The process goes on trying afterwards.
ADDRESS_S: Final = 10.0
#: How long the last process waits for the end of its node, besides the time that the node gives its runs.
NODE_END_S: Final = 30.0
#: A node with so many unread bytes is disconnected.
UNSENT_BYTES_MAX: Final = 8 * LINE_BYTES_MAX
#: The exit status of a node that has refused its settings.
USAGE: Final = 2

log = logging.getLogger(__name__)


class Jobs(Protocol):
    """The part of this process that declares and runs jobs."""

    def connected(self, send: Callable[[Message], None]) -> None: ...
    def receive(self, message: Message) -> None: ...
    def disconnected(self) -> None: ...


class Attachment:
    """Keeps this process attached, and starts a node whenever there is none.

    `on_node` gets the node's address and the URLs of the cluster. `shutdown_s` is that of `messages.Hello`.
    """

    def __init__(
        self,
        application: Application,
        spec: NodeSpec,
        jobs: Jobs,
        on_node: Callable[[str, list[str]], None],
        shutdown_s: float,
    ) -> None:
        self._application, self._spec, self._jobs, self._on_node = application, spec, jobs, on_node
        self._shutdown_s = shutdown_s
        self._is_script = os.environ.get(VARIABLE) != "1" and server_processes.is_imported_by_script()
        self._starter = NodeStarter(application.folder, spec)
        self._loop = asyncio.get_running_loop()
        self._log = NodeLog(self._send)
        self._task: asyncio.Task[None] | None = None
        self._writer: asyncio.StreamWriter | None = None
        #: Set when the node has answered, or has failed.
        self._answered = asyncio.Event()
        #: Why a node has refused the settings of this process, before any node has answered.
        self._refusal = ""
        self._is_leaving = False
        #: How long this process starts no node after the current connection has ended, and when that time is over.
        self._yield_s = self._yields_until_s = 0.0
        #: False once a node of this process has failed: wrong options must not end a working node again and again.
        self._may_replace = True

    async def start(self) -> None:
        """Attach, and wait for the node's address. Raises ConfigError, or OSError for an unusable data directory."""
        self._starter.prepare_folder()
        connection = self._connect()
        self._application.is_attached = True
        STARTED.add(self._application)
        self._task = start_task(self._stay_attached(connection))
        with suppress(TimeoutError):
            async with asyncio.timeout(ADDRESS_S):
                await self._answered.wait()
        if self._refusal:
            raise ConfigError([Problem("", self._refusal)])

    async def close(self) -> None:
        """Leave. If the node ends with this process, wait for its end."""
        self._is_leaving, self._application.is_attached = True, False
        if self._task is None:
            return
        try:
            if self._writer is not None:
                self._send(messages.Bye())
                await asyncio.wait([self._task], timeout=self._shutdown_s + NODE_END_S)
        finally:
            self._task.cancel()
            await asyncio.wait([self._task])
            self._starter.exit_status()
            await self._log.close()

    def _connect(self) -> socket.socket | None:
        folder = self._application.folder
        try:
            connection = node_socket.connect(folder)
        except FileNotFoundError:  # the directory was deleted
            connection = None
        except PermissionError as error:
            advice = "run all processes of the application as one user, or give this one another data_dir"
            raise PermissionError(error.errno, f"the node in {folder} belongs to another user: {advice}") from None
        if connection is None and self._loop.time() >= self._yields_until_s and self._starter.try_start():
            connection = node_socket.connect(folder)
        return connection

    async def _stay_attached(self, connection: socket.socket | None) -> None:
        logged = ""
        while True:
            if connection is not None:
                with connection, closed_in_children(connection.fileno()):
                    await self._serve(connection)
            if self._is_leaving:
                return
            await asyncio.sleep(POLL_S)
            if connection is not None:
                await self._wait_for_own_node()
            if not self._answered.is_set() and (refusal := self._starter.take_refusal()):
                self._refusal = refusal
                self._answered.set()
                await asyncio.sleep(RETRY_S)  # `start` ends this task, unless it has stopped waiting
                log.error("the node has refused its settings: %s", refusal)
            self._check_own_node()
            try:
                connection = self._connect()
            except OSError as error:  # for example, too many files are open; the next try may succeed
                if str(error) != logged:
                    logged = str(error)
                    log.warning("this process cannot reach or start its node yet: %s", logged)
                connection = None
                await asyncio.sleep(RETRY_S)

    async def _wait_for_own_node(self) -> None:
        """Wait a moment for the end of a node that this process has started, so that its exit status is logged."""
        until_s = self._loop.time() + EXIT_S
        while self._starter.has_live_node and self._loop.time() < until_s:  # noqa: ASYNC110 - Popen has no event
            await asyncio.sleep(POLL_S)

    def _check_own_node(self) -> None:
        if status := self._starter.exit_status():
            log.warning("the node in %s ended with status %d; it starts again", self._application.folder, status)
            if status > 0:  # it was not killed
                self._may_replace, self._application.has_failed = False, True
                if status != USAGE:  # otherwise the next turn finds the reason
                    self._answered.set()

    async def _serve(self, connection: socket.socket) -> None:
        """Handle the messages of one connection until it is closed."""
        reader, writer = await asyncio.open_unix_connection(sock=connection, limit=LINE_BYTES_MAX)
        self._writer = writer
        try:
            identity, is_worker = self._spec["identity"], server_processes.is_worker()
            self._send(messages.Hello(identity, self._may_replace, is_worker, self._shutdown_s, self._is_script))
            self._log.connected()
            self._jobs.connected(self._send)
            with suppress(OSError, ValueError):
                while (line := await reader.readline()).endswith(b"\n"):
                    try:
                        if (message := messages.decode(line)) is not None:
                            self._receive(message)
                    except Exception:
                        log.exception("this process could not handle a message of its node")
        finally:
            self._writer = None
            self._yields_until_s, self._yield_s = self._loop.time() + self._yield_s, 0.0
            writer.transport.abort()
            self._jobs.disconnected()
            await asyncio.sleep(0)  # lets the loop forget the socket before it is closed

    def _send(self, message: Message) -> None:
        if self._writer is not None and not self._writer.is_closing():
            self._writer.write(messages.encode(message))
            if self._writer.transport.get_write_buffer_size() > UNSENT_BYTES_MAX:
                self._writer.transport.abort()

    def _receive(self, message: Message) -> None:
        match message:
            case messages.Announce():
                self._on_node(message.address, message.urls)
                if message.serves:
                    self._application.has_failed = False
                self._answered.set()
            case messages.LogLine():
                self._log.add(message)
            case messages.Replace():
                self._yield_s = 0.0 if message.by_you else YIELD_S
            case _:
                self._jobs.receive(message)
