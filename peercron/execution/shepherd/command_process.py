"""The process that a shepherd starts, and the shepherd's ends of the pipes to it.

The process is the command, a class process, the runner of a container, or the stand-in for a keeper's command.
"""

from __future__ import annotations

import fcntl
import json
import os
import selectors
import socket
from base64 import b64decode
from collections.abc import Callable

from peercron.execution.constants import OUTPUT_CHUNK_BYTES
from peercron.execution.containers.watch import ContainerWatch
from peercron.execution.death_signal import DeathSignal
from peercron.execution.guardian.protocol import Launch
from peercron.execution.ipc_socket import LineSocket
from peercron.execution.job_users.stand_in import KeeperLink
from peercron.execution.outputs.output import Output
from peercron.execution.shepherd.command_start import ChildPipes, run_command
from peercron.execution.shepherd.guardian_context import GuardianContext
from peercron.execution.shepherd.spawn import CannotSpawn, spawn_command
from peercron.system import linux
from peercron.system.redaction.masking import Mask

#: When an attempt ends, the shepherd drains the output pipe. It stops after about this many bytes, because a background
#: process could keep writing for ever. If a command has made its pipe larger, that size counts.
PIPE_BYTES_MAX = 1024 * 1024
#: Lets a command of another user open /dev/stdout and /dev/stderr. Only processes that have the pipe can name it.
OUTPUT_PIPE_MODE = 0o622


class StartPipe:
    """The pipe on which the forked process waits before it executes the command.

    `held`: True if the command must not start before the node releases the attempt.
    """

    def __init__(self, *, held: bool) -> None:
        self.held = held
        self._write_end = -1

    def connect(self, write_end: int) -> None:
        self._write_end = write_end

    def start(self) -> None:
        """Let the command start. Raises OSError if its process has exited."""
        self.held = False
        if self._write_end >= 0:
            os.write(self._write_end, b"!")
            self.close()

    def close(self) -> None:
        """Close the pipe. A process that still waits on it exits without running the command."""
        if self._write_end >= 0:
            os.close(self._write_end)
            self._write_end = -1


class OutputPipes:
    """The pipes with the standard output and the standard error of the command.

    Both share one pipe, which keeps their order, unless the launch has `reports_error_output`.
    """

    def __init__(self, selector: selectors.BaseSelector) -> None:
        self._selector = selector
        #: That of the standard output comes first.
        self.read_ends: list[int] = []
        #: Those on which the shepherd listens, and whose output has not ended.
        self.open_ends: list[int] = []

    def create(self, launch: Launch) -> list[int]:
        """Create the pipes, and return their write ends, which the caller must close."""
        pipes = [os.pipe2(os.O_CLOEXEC) for _ in range(2 if launch.get("reports_error_output") else 1)]
        self.read_ends = [read_end for read_end, _ in pipes]
        return [write_end for _, write_end in pipes]

    def listen(self, on_readable: Callable[[int], object]) -> None:
        """`on_readable` gets the read end."""
        self.open_ends = list(self.read_ends)
        for read_end in self.read_ends:
            os.set_blocking(read_end, False)
            self._selector.register(read_end, selectors.EVENT_READ, lambda _, end=read_end: on_readable(end))

    def read_into(self, output: Output, read_end: int) -> bool:
        """Read one chunk. Returns False if no output is waiting, or if the output has ended."""
        if read_end not in self.open_ends:
            return False
        try:
            chunk = os.read(read_end, OUTPUT_CHUNK_BYTES)
        except BlockingIOError:
            return False
        if not chunk:
            self._selector.unregister(read_end)
            self.open_ends.remove(read_end)
        write = output.write if read_end == self.read_ends[0] else output.write_error
        write(chunk)
        return bool(chunk)

    def finish(self, output: Output) -> None:
        """Read what waits in the pipes, and finish the output."""
        for read_end in tuple(self.open_ends):
            capacity = fcntl.fcntl(read_end, fcntl.F_GETPIPE_SZ)
            for _ in range(max(PIPE_BYTES_MAX, capacity) // OUTPUT_CHUNK_BYTES + 1):
                if not self.read_into(output, read_end):
                    break
        output.finish()

    def close(self) -> None:
        while self.read_ends:
            os.close(self.read_ends.pop())


class ErrorPipe:
    """The pipe that closes with the exec. The forked process writes to it only if it cannot start the command."""

    def __init__(self, selector: selectors.BaseSelector) -> None:
        self._selector = selector
        self.read_end = -1
        #: True: the exec of the command is over, whether it succeeded or failed.
        self.is_exec_over = False
        #: (why the exec failed, exit code to report). None: it has not failed.
        self.failure: tuple[str, int | None] | None = None

    def read(self) -> None:
        data = os.read(self.read_end, 65_536)
        self._selector.unregister(self.read_end)
        self.is_exec_over = True
        if data:
            message, code = json.loads(data)
            self.failure = (message, code)


class CommandProcess:
    """The one child that a shepherd starts. A class process lives on through several attempts."""

    def __init__(self, selector: selectors.BaseSelector, *, held: bool) -> None:
        self._selector = selector
        #: `leftover_processes` recognizes the process and its descendants by this value.
        self.mark = os.urandom(16).hex()
        #: 0: no process was started.
        self.pid = 0
        #: The reason after an error of the system during the start. Empty: there was none.
        self.why_not_started = ""
        self.start_pipe = StartPipe(held=held)
        self.output_pipes = OutputPipes(selector)
        self.error_pipe = ErrorPipe(selector)
        #: The socket to the process, if it is a class process.
        self.class_socket: LineSocket | None = None
        self.container: ContainerWatch | None = None
        #: With a keeper, the process is the stand-in, and the keeper reports how the command ends.
        self.keeper: KeeperLink | None = None

    def spawn(self, launch: Launch, context: GuardianContext, death_signal: DeathSignal) -> bool:
        """Start the command without a fork. Returns False if it has not started."""
        outputs = self.output_pipes.create(launch)
        try:
            self.pid = spawn_command(
                launch,
                mark=self.mark,
                outputs=(outputs[0], outputs[-1]),
                death_signal=death_signal,
                oom_score=context.oom_score,
            )
        except CannotSpawn:
            self.output_pipes.close()
            return False
        finally:
            for output in outputs:
                os.close(output)
        self.error_pipe.is_exec_over = True
        return True

    def fork(self, launch: Launch, context: GuardianContext, mask: Mask, on_line: Callable[[bytes], None]) -> None:
        """Fork the process, which then waits for `start_pipe`. `on_line` gets the messages of a class process."""
        go, start = os.pipe2(os.O_CLOEXEC)
        outputs = self.output_pipes.create(launch)
        self.error_pipe.read_end, error = os.pipe2(os.O_CLOEXEC)
        shepherd, stdin = os.getpid(), -1
        for output in outputs if launch["user"] or self.keeper else ():
            os.fchmod(output, OUTPUT_PIPE_MODE)
        if launch["worker"]:
            stdin = self._open_class_socket(on_line)
        elif "input" in launch:
            stdin = linux.file_in_memory(b64decode(launch["input"]))
        if "container" in launch:
            self.container = ContainerWatch(launch, context.records, mask)
        self.pid = os.fork()
        if self.pid == 0:
            os.close(start)  # otherwise the child would not notice that the shepherd has closed the pipe
            run_command(
                launch,
                mark=self.mark,
                pipes=ChildPipes(go=go, input=stdin, output=outputs[0], error=error, error_output=(*outputs, -1)[1]),
                shepherd=shepherd,
                context=context,
                container=self.container,
                keeper=self.keeper,
            )
        if self.container is not None:
            self.container.runner = self.pid
        for end in (go, *outputs, error, *([stdin] if stdin >= 0 else [])):
            os.close(end)
        self.start_pipe.connect(start)

    def _open_class_socket(self, on_line: Callable[[bytes], None]) -> int:
        """Open the socket to the class process, and return the descriptor of its other end, which is its stdin."""
        own, class_processes = socket.socketpair()
        self.class_socket = LineSocket(
            own,
            self._selector,
            on_line=on_line,
            on_close=lambda: None,  # `ProcessTree.reap` notices the exit of the class process
            close_on_send_error=False,
        )
        return class_processes.detach()

    def close(self) -> None:
        self.start_pipe.close()
        self.output_pipes.close()
        for pipe in (self.error_pipe.read_end, self.keeper.reports if self.keeper else -1):
            if pipe >= 0:
                os.close(pipe)
