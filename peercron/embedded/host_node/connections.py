"""Serves the processes of the application, and decides when the node ends."""

from __future__ import annotations

import asyncio
import logging
import os
import socket
from collections import deque
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from peercron.client.launcher import node_socket
from peercron.client.launcher.node_socket import BACKLOG, LINE_BYTES_MAX
from peercron.client.launcher.node_spec import Identity, NodeSpec, reason_to_replace
from peercron.client.launcher.request_frames import OPENING, PROTOCOL
from peercron.daemon.signals import Signals
from peercron.execution.attached import messages
from peercron.execution.attached.messages import Message
from peercron.execution.attached.processes import AttachedProcess, AttachedProcesses
from peercron.execution.stop_wait import wait_for_runs

if TYPE_CHECKING:
    from peercron.clock import Clock
    from peercron.embedded.host_node.request_connections import RequestConnections
    from peercron.node.port import NodePort

#: How long the node waits for a successor of its last process, if that was a server's worker.
LINGER_S: Final = 15.0
#: After SIGTERM, the node serves its processes for at most this long, plus the longest time that one of them gives its
#: jobs. A server first lets its requests finish.
TERMINATE_S: Final = 20.0
#: The node keeps so many of its newest log lines while no process is attached.
LOG_LINES_MAX: Final = 1_000
#: A process with so many unread bytes gets no log lines. With UNSENT_BYTES_MAX, it is disconnected.
LOG_UNSENT_BYTES_MAX, UNSENT_BYTES_MAX = 1 << 20, 8 * LINE_BYTES_MAX
#: `Forget` waits at most this long for another message, so that the process wakes only once for both.
FORGET_WAIT_S: Final = 0.05

log = logging.getLogger(__name__)


@dataclass(eq=False, slots=True)
class _Process:
    writer: asyncio.StreamWriter
    is_server_worker: bool
    shutdown_s: float
    is_log_paused: bool = False
    #: When its `shutdown_s` are over, on the clock of the event loop. None: it has not begun to stop.
    stops_at_s: float | None = None
    _unsent: bytes = b""
    _timer: asyncio.TimerHandle | None = None

    def send(self, message: Message) -> None:
        self._unsent += messages.encode(message)
        if not isinstance(message, messages.Forget):
            self._flush()
        elif self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(FORGET_WAIT_S, self._flush)

    def _flush(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        unsent, self._unsent = self._unsent, b""
        if unsent and not self.writer.is_closing():
            self.writer.write(unsent)
            if self.writer.transport.get_write_buffer_size() > UNSENT_BYTES_MAX:
                self.writer.transport.abort()


class Connections:
    """The connections of the application's processes. Sets the events of `received` when the node must end."""

    def __init__(self, spec: NodeSpec, received: Signals, attached: AttachedProcesses) -> None:
        self._identity: Identity = spec["identity"].copy()
        # A node that leaves its cluster needs time for that. Its container would kill it with the last process.
        self._lingers = not spec["leaves"]
        self._only_stores = spec.get("only_stores", False)
        self._received, self._attached = received, attached
        self._loop = asyncio.get_running_loop()
        self._server: asyncio.Server | None = None
        self._requests: RequestConnections | None = None
        #: The oldest connection comes first.
        self._processes: list[_Process] = []
        #: The last process, which waits for the end of the node.
        self._last: _Process | None = None
        #: The workers of a server that have left, and wait for the runs of the node.
        self._waiting: list[_Process] = []
        #: When the `shutdown_s` of the last process are over.
        self._stops_at_s = 0.0
        attached.shutdown_left_s = self._shutdown_left_s
        self._timer: asyncio.TimerHandle | None = None
        self._is_terminated = False
        self._node: Message | None = None
        self._unsent_log: deque[Message] = deque(maxlen=LOG_LINES_MAX)

    async def start(self, listener: socket.socket) -> None:
        # Since Python 3.13, `start_unix_server` looks up the socket's name, and later deletes that file. But the name
        # is a path through a descriptor of the process that started this one, and means another file here.
        self._server = await asyncio.start_server(self._serve, sock=listener, limit=LINE_BYTES_MAX, backlog=BACKLOG)
        self._end_after(LINGER_S)

    def serve_requests(self, node: NodePort, clock: Clock) -> int:
        """Answer requests on the socket from now on. Returns the `socket_protocol` for the node's record."""
        from peercron.embedded.host_node.request_connections import RequestConnections  # it needs the node's modules

        self._requests = RequestConnections(node, clock)
        return PROTOCOL

    def stop_listening(self) -> None:
        """Refuse further processes and requests. The processes start the next node when this one has ended."""
        if self._requests is not None:
            self._requests.close()
        if self._server is not None:
            self._server.close()
            self._server = None

    def announce(self, address: str, urls: list[str], *, serves: bool) -> None:
        """Tell the processes, also later ones, where the node is."""
        self._node = messages.Announce(address, urls, serves)
        for process in self._processes:
            process.send(self._node)

    def log(self, message: Message) -> None:
        """Let one process log a line. Keeps the line if none can."""
        self._unsent_log.append(message)
        self._flush_log()

    def is_log_sent(self) -> bool:
        """Send the log lines that wait, as far as a process takes them. Returns whether none is left."""
        self._flush_log()
        return not self._unsent_log

    def terminate(self) -> None:
        """Handle SIGTERM. A service manager sends it to all processes at once, and they may still need the node."""
        if self._is_terminated or not self._processes:
            self.stop_listening()
            self._received.stop()
        else:
            self._end_after(TERMINATE_S + max(each.shutdown_s for each in self._processes))
        self._is_terminated = True

    def _shutdown_left_s(self) -> float:
        return max((each.shutdown_s for each in self._processes), default=self._stops_at_s - self._loop.time())

    def _flush_log(self) -> None:
        for process in filter(None, (*self._processes, *self._waiting, self._last)):
            while self._unsent_log and not process.is_log_paused and not process.writer.is_closing():
                if process.writer.transport.get_write_buffer_size() > LOG_UNSENT_BYTES_MAX:
                    break
                process.send(self._unsent_log.popleft())

    def _pause_log(self, process: _Process, message: messages.PauseLog) -> None:
        process.is_log_paused = message.is_paused
        self._flush_log()

    def _end_after(self, delay_s: float | None) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._loop.call_later(delay_s, self._end) if delay_s is not None else None

    def _end(self) -> None:
        self.stop_listening()
        self._received.stopping.set()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            pid, uid = node_socket.peer_of(writer.get_extra_info("socket"))
            if uid in (os.geteuid(), 0) and (line := await reader.readline()):
                if line == OPENING:
                    if self._requests is not None:
                        await self._requests.serve(reader, writer)
                elif isinstance(hello := messages.decode(line), messages.Hello):
                    await self._greet(pid, hello, reader, writer)
                else:
                    raise ValueError("the first message must be `hello`")
        except (ValueError, KeyError, TypeError) as error:
            log.warning("process_disconnected", extra={"reason": f"it sent an invalid message: {error!r}"})
        except (OSError, asyncio.CancelledError):  # asyncio would log a cancelled task as an error
            pass
        finally:
            writer.close()

    async def _greet(
        self, pid: int, hello: messages.Hello, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        process, asked = _Process(writer, hello.is_server_worker, float(hello.shutdown_s)), hello.identity
        if self._received.stopping.is_set():
            return
        if reason := hello.may_replace and reason_to_replace(self._identity, asked):
            log.warning("node_replaced", extra={"pid": pid, "reason": reason})
        if reason or self._only_stores:
            for each in (*self._processes, process):
                each.send(messages.Replace(by_you=each is process))
            self.stop_listening()
            self._received.restart()
            return
        if asked["digest"] == self._identity["digest"]:
            self._identity["began_s"] = max(self._identity["began_s"], asked["began_s"])
        self._processes.append(process)
        if not self._is_terminated:
            self._end_after(None)
        if self._node is not None:
            process.send(self._node)
        self._flush_log()
        try:
            jobs = self._attached.attach(pid, process.send, is_script=hello.is_script)
            await self._pass_messages(process, jobs, reader)
        finally:
            self._remove(process)
        if self._last is process:
            # The process waits for the end of the connection. With this copy, that is the end of this program.
            os.dup(writer.get_extra_info("socket").fileno())
            with suppress(OSError):
                while (line := await reader.readline()).endswith(b"\n"):
                    if isinstance(message := messages.decode(line), messages.PauseLog):
                        self._pause_log(process, message)
        elif process.stops_at_s is not None and not self._processes:
            await self._hold(process)

    async def _hold(self, process: _Process) -> None:
        """Keep the last worker of a server until the runs have ended, or a successor has come.

        If the server is stopping, its container or its service manager kills this node when the worker has exited.
        """
        begun = set(self._attached.running())

        def jobs() -> list[str]:
            return [] if self._processes else [job for key, job in self._attached.running().items() if key in begun]

        self._waiting.append(process)
        try:
            await wait_for_runs(jobs, self._shutdown_left_s())
        finally:
            self._waiting.remove(process)

    async def _pass_messages(self, process: _Process, jobs: AttachedProcess, reader: asyncio.StreamReader) -> None:
        try:
            while (line := await reader.readline()).endswith(b"\n"):
                if isinstance(message := messages.decode(line), messages.Bye):
                    return
                if isinstance(message, messages.Leaving):
                    process.stops_at_s = self._loop.time() + process.shutdown_s
                if isinstance(message, messages.PauseLog):
                    self._pause_log(process, message)
                elif message is not None:
                    jobs.receive(message)
        finally:
            jobs.disconnected()

    def _remove(self, process: _Process) -> None:
        self._processes.remove(process)
        if self._processes:
            return
        self._stops_at_s = process.stops_at_s or self._loop.time() + process.shutdown_s
        if process.is_server_worker and self._lingers and not self._is_terminated:
            self._end_after(LINGER_S)
        else:
            self._last = process
            self._end()
