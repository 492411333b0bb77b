"""The shepherd: starts the command of an attempt, reads its output, and reports how the attempt ended.

A shepherd process serves one attempt at a time. It is a child subreaper: every orphan among the command's descendants
becomes its child. "No children left" therefore means that the attempt has ended. Processes that the command leaves
behind are ended too, unless the job keeps them in the background.

A class process may outlive its attempt. The attempt has then ended when the process says so, and is the only child.
"""

from __future__ import annotations

import contextlib
import errno
import json
import math
import os
import selectors
import socket
from base64 import b64decode
from collections.abc import Callable
from typing import Any, NamedTuple

from peercron.clock import SystemClock
from peercron.execution import host_processes, reasons
from peercron.execution.attempt_records import AttemptRecord, identity_of, write_record
from peercron.execution.constants import (
    ASSIGNMENT_BYTES_MAX,
    LEFT_BEHIND_S,
    OUTPUT_CHUNK_BYTES,
    REASON_CHARS_MAX,
    START_REPORT_S,
)
from peercron.execution.containers.watch import ContainerWatch
from peercron.execution.death_signal import DeathSignal
from peercron.execution.flow_result_files import StepResult
from peercron.execution.guardian.protocol import Launch, decode
from peercron.execution.ipc_socket import LineSocket
from peercron.execution.job_users.stand_in import KeeperLink, user_for_keeper
from peercron.execution.lease import attempt_deadlines, now
from peercron.execution.outputs.output import Output
from peercron.execution.shepherd.attempt_file import AttemptFile
from peercron.execution.shepherd.authority_file import read_authorities, write_authorities
from peercron.execution.shepherd.command_start import ChildPipes, exit_failure, explain_exit, run_command
from peercron.execution.shepherd.environment import read_references, resolve
from peercron.execution.shepherd.guardian_context import GuardianContext
from peercron.execution.shepherd.late_writers import LateWriters
from peercron.execution.shepherd.launch_errors import NOT_STARTED
from peercron.execution.shepherd.memory_limit import MemoryLimit
from peercron.execution.shepherd.process_groups import ProcessGroups
from peercron.execution.shepherd.resource_usage import Usage, cpu_ms_of
from peercron.execution.shepherd.script_file import write_ruby_preamble, write_script
from peercron.execution.shepherd.script_folders import ScriptFolder
from peercron.execution.shepherd.spawn import CannotSpawn, can_spawn, spawn_command
from peercron.execution.shepherd.users import explain_sandbox
from peercron.execution.shepherd.wait_for_background import stay_with_background
from peercron.execution.termination import Termination
from peercron.system import linux
from peercron.system.host.references import Unresolved
from peercron.system.redaction.masking import NO_MASK
from peercron.system.serialization.exception_json import exception_json

#: When an attempt ends, the shepherd drains the output pipe. It stops after about this many bytes, because a background
#: process could keep writing for ever. By default, a pipe on Linux cannot hold more than this.
PIPE_BYTES_MAX = 1024 * 1024
#: `select` refuses a timeout of more than 24 days, and a `lost_after` may be longer.
SLEEP_S_MAX = 24 * 3_600.0
#: Lets a command of another user open /dev/stdout and /dev/stderr. Only processes that have the pipe can name it.
OUTPUT_PIPE_MODE = 0o622
#: The errors of a disk that is full, read-only or broken.
UNWRITABLE = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EROFS, errno.EIO})


class ShepherdContext(NamedTuple):
    """The resources that all attempts of a shepherd process share."""

    guardian: GuardianContext
    #: Pid and start time of this process, from `attempt_records.identity_of`.
    identity: tuple[int, int]
    #: The file descriptor from `host_processes.child_exit_pipe`. It becomes readable when a child exits.
    child_exits: int
    #: Makes the kernel kill the command if this shepherd dies. None: the kernel does not support this. Then the
    #: shepherd starts every command with a fork, which is slower.
    death_signal: DeathSignal | None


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


class Shepherd:
    """Serves one command, or one class process with its attempts. The process creates a new object for each."""

    def __init__(self, launch: Launch, channel: socket.socket, own: ShepherdContext) -> None:
        self._guardian, self._context = channel, own.guardian
        self._identity, self._child_exits, self._death_signal = own.identity, own.child_exits, own.death_signal
        self._selector = selectors.DefaultSelector()
        self._mark = os.urandom(16).hex()
        self._class_process: LineSocket | None = None
        self._guardian_died = False

        #: Pid of the command. 0: no process was started for it.
        self._command = 0
        self._start_pipe = StartPipe(held=launch["held"])
        #: True: the exec of the command is over, whether it succeeded or failed.
        self._exec_done = False
        self._error_pipe = -1
        self._childless = False
        self._result_files: StepResult | None = None
        self._files: list[AttemptFile | None] = []
        self._script: ScriptFolder | None = None
        #: The folder with the files that the script has written beside itself. Empty: none.
        self._kept_folder = ""
        #: True: no folder took the copy of the script.
        self._is_script_unnamed = False
        self._output_pipe = -1
        self._output_open = False

        self._container: ContainerWatch | None = None
        #: With a keeper, `_command` is the stand-in, and the keeper reports how the command ends.
        self._keeper: KeeperLink | None = None
        self._termination: Termination | ContainerWatch | None = None
        self._kill_at = math.inf
        #: Text for users about the processes that were alive when the command exited.
        self._left_behind = ""
        self._late_writers, self._writers_seen_at = LateWriters(), -math.inf
        #: True: the command has left background processes, and they may keep running after the attempt has ended.
        self._released = False
        self._begin(launch)

    def _begin(self, launch: Launch) -> None:
        """Set all that belongs to one attempt. This is called again when a class process begins to wait again."""
        self._launch = launch
        #: The launch with which the class process waits again after this attempt. None: it ends with the attempt.
        self._waiting_launch: Launch | None = None
        #: The message with which the class process has ended the attempt without exiting. None: there is none.
        self._done: dict[str, Any] | None = None
        self._record = self._record_path()
        #: True: it is certain that the command (or, in a class process, the Python job) has not begun to run.
        self._never_started = True
        self._started_ms: int | None = None
        self._report_start_at = math.inf
        #: Exit status of the command, as waitpid returns it. None: the command has not exited.
        self._status: int | None = None
        self._ended_at = math.inf
        self._usage = Usage()
        #: The result of a job class: (its JSON, "") if it was kept, or ("", the reason) if it was dropped.
        self._class_process_result: tuple[str, str] = "", ""
        #: The exception of a call, as JSON. Empty: none.
        self._raised = ""

        self._output = self._new_output()
        self._mask = NO_MASK
        self._memory = self._new_memory_limit()
        self._groups = ProcessGroups()
        #: (why the command failed, exit code to report). None: the result is derived from the exit status alone.
        self._failure: tuple[str, int | None] | None = None
        #: Why this shepherd itself ended the attempt, or why it did not start the attempt. Empty: neither happened.
        self._end_reason = ""
        #: True: this node lacks the job class, or lacks the application that must run the job. `_end_reason` has the
        #: details.
        self._class_missing = False

    def run(self) -> bool:
        """Start the command, wait until the attempt has ended, and report the result.

        Returns whether this process can serve another attempt.
        """
        self._listen()
        try:
            self._start_command()
        except OSError as error:  # for example, this process could not fork
            self._start_pipe.close()
            self._end_reason = reasons.not_started(error.strerror or str(error))
        self._reap()
        while not (self._childless or self._released) or self._awaits_keeper():
            for key, events in self._selector.select(self._wait_s()):
                key.data(events)
            self._reap()
            self._enforce_deadlines()
            if self._done is not None:
                self._end_without_exit(self._done)
        self._groups.release()
        for file in filter(None, self._files):
            file.remove()
        if self._script:
            self._kept_folder = self._script.close(is_in_use=self._released)
            self._is_script_unnamed = not self._script.script_path
        self._report_result()
        if self._released:
            if self._death_signal:
                self._death_signal.protect(0)
            stay_with_background(self._output_pipe if self._output_open else -1)
        self._close()
        return self._is_reusable()

    def _awaits_keeper(self) -> bool:
        return self._keeper is not None and self._keeper.is_open and self._command != 0

    def _is_reusable(self) -> bool:
        """Return whether this process can serve another attempt.

        It can if the last attempt was a command, not a class process, and ended by itself without leaving processes
        behind.
        """
        return self._class_process is None and not self._released and not self._end_reason and self._kill_at == math.inf

    def _close(self) -> None:
        self._selector.close()
        self._start_pipe.close()
        for pipe in (self._output_pipe, self._error_pipe, self._keeper.reports if self._keeper else -1):
            if pipe >= 0:
                os.close(pipe)

    def _listen(self) -> None:
        self._on_readable(self._child_exits, lambda: os.read(self._child_exits, 4096))
        self._guardian.setblocking(False)
        self._on_readable(self._guardian.fileno(), self._read_guardian)

    def _on_readable(self, descriptor: int, callback: Callable[[], object]) -> None:
        self._selector.register(descriptor, selectors.EVENT_READ, lambda _: callback())

    def _record_path(self) -> str:
        return f"{self._context.records}/{self._launch['key']}.json"

    def _new_output(self) -> Output:
        return Output(f"{self._context.outputs}/{self._launch['key']}.log", self._launch.get("output_bytes_max", 0))

    def _new_memory_limit(self) -> MemoryLimit:
        return MemoryLimit(self._launch.get("memory", 0), self._context.cgroups)

    # Starting the command.

    def _start_command(self) -> None:
        # The lease may have ended since the guardian checked it, if this process had to wait for a processor.
        if attempt_deadlines(self._launch, self._context.lease.deadlines).stop_at <= now():
            reason = reasons.DEADLINE_PASSED if self._launch["until"] else reasons.NO_LEASE
            self._end_reason = reasons.not_started(reason)
            return
        if not self._launch["worker"] and not self._read_references():
            return
        read_authorities(self._launch)
        if self._context.keepers and (user := user_for_keeper(self._launch)):
            self._start_with_keeper(KeeperLink(self._context.keepers, user, self._context.lock))
            return
        self._result_files = StepResult(self._launch, self._context.records)
        self._launch["variables"] |= self._result_files.variables
        self._script = write_script(self._launch, self._context.records)
        self._files = [write(self._launch, self._context.records) for write in (write_ruby_preamble, write_authorities)]
        if self._death_signal is None or not can_spawn(self._launch) or not self._spawn_command(self._death_signal):
            self._fork_command()

    def _start_with_keeper(self, keeper: KeeperLink) -> None:
        """Fork a stand-in. The keeper writes the command's files, and limits its memory."""
        self._keeper, self._memory = keeper, MemoryLimit(0, "")
        self._on_readable(keeper.reports, lambda: self._read_keeper(keeper))
        try:
            self._fork_command()
        finally:
            keeper.close_write_end()

    def _read_keeper(self, keeper: KeeperLink) -> None:
        keeper.read()
        report = keeper.report
        self._status, self._ended_at = report.get("status"), report.get("ended_at", math.inf)
        if keeper.is_open:
            return
        self._selector.unregister(keeper.reports)
        self._released, self._left_behind = report.get("is_released", False), report.get("left_behind", "")
        self._kept_folder = report.get("kept_folder", "")
        self._is_script_unnamed = report.get("is_script_unnamed", False)
        self._usage.add_run(report.get("cpu_ms", 0), report.get("peak_bytes", 0))

    def _read_references(self) -> bool:
        """Read the job's secrets, and mask them from now on. Returns False if the attempt fails for lack of one."""
        try:
            self._mask = read_references(self._launch, self._launch.get("environ", os.environ))
        except Unresolved as error:
            self._failure = (str(error)[:REASON_CHARS_MAX], NOT_STARTED)
            return False
        except (ValueError, TypeError) as error:  # its text may quote a secret
            self._failure = (f"cannot start: invalid environment ({type(error).__name__})", NOT_STARTED)
            return False
        self._output.hide(self._mask)
        return True

    def _as_reason(self, text: object) -> str:
        """Return a text of the job, masked and then shortened: the rest of a secret could not be recognized."""
        return self._mask.text(str(text))[:REASON_CHARS_MAX]

    def _spawn_command(self, death_signal: DeathSignal) -> bool:
        """Start the command without a fork. Returns False if it has not started."""
        self._write_record()
        self._output_pipe, output = os.pipe2(os.O_CLOEXEC)
        try:
            self._command = spawn_command(
                self._launch,
                mark=self._mark,
                output=output,
                death_signal=death_signal,
                oom_score=self._context.oom_score,
            )
        except CannotSpawn:
            os.close(self._output_pipe)
            self._output_pipe = -1
            return False
        finally:
            os.close(output)
        self._never_started = False
        self._write_record()  # now with the command's pid
        self._exec_done = True
        self._listen_to_output()
        self._report_start()
        return True

    def _listen_to_output(self) -> None:
        self._output_open = True
        os.set_blocking(self._output_pipe, False)
        self._on_readable(self._output_pipe, self._read_output)

    def _fork_command(self) -> None:
        go, start = os.pipe2(os.O_CLOEXEC)
        self._output_pipe, output = os.pipe2(os.O_CLOEXEC)
        self._error_pipe, error = os.pipe2(os.O_CLOEXEC)
        shepherd, stdin = os.getpid(), -1
        if self._launch["user"] or self._keeper:
            os.fchmod(output, OUTPUT_PIPE_MODE)
        if self._launch["worker"]:
            stdin = self._open_class_process_socket()
        elif "input" in self._launch:
            stdin = linux.file_in_memory(b64decode(self._launch["input"]))
        if "container" in self._launch:
            self._container = ContainerWatch(self._launch, self._context.records, self._mask)
        self._command = os.fork()
        if self._command == 0:
            os.close(start)  # otherwise the child would not notice that the shepherd has closed the pipe
            pipes = ChildPipes(go=go, input=stdin, output=output, error=error)
            run_command(
                self._launch,
                mark=self._mark,
                pipes=pipes,
                shepherd=shepherd,
                context=self._context,
                container=self._container,
                keeper=self._keeper,
            )
        if self._container is not None:
            self._container.runner = self._command
        for end in (go, output, error, *([stdin] if stdin >= 0 else [])):
            os.close(end)
        self._listen_to_output()
        self._on_readable(self._error_pipe, self._read_exec_result)
        self._start_pipe.connect(start)
        self._write_record()
        self._memory.start(self._command)
        if self._start_pipe.held:
            self._send({"held": True})
            return
        self._let_start()
        if self._launch["work"]:
            self._send_work()

    def _let_start(self) -> None:
        """Let the forked child execute the command. In a class process, the job starts later, in `_send_work`."""
        self._never_started = self._launch["worker"]
        self._start_pipe.start()

    def _write_record(self) -> None:
        """Record the processes of the attempt, so that `leftover_processes` can find them.

        On a full or read-only disk the attempt runs without a record, if the kernel ends it with this process.
        """
        record = AttemptRecord(
            mark=self._mark,
            boot=self._context.boot_id,
            shepherd=self._identity,
            command=identity_of(host_processes.find_process(self._command) if self._command else None),
            grace_s=self._launch["grace_s"],
        )
        try:
            write_record(self._record, record)
        except OSError as error:
            if self._never_started and not (self._death_signal and error.errno in UNWRITABLE):
                raise

    def _read_exec_result(self) -> None:
        """Read the error pipe. The child process writes to it only if it cannot start the command."""
        data = os.read(self._error_pipe, 65_536)
        self._selector.unregister(self._error_pipe)
        self._exec_done = True
        if data:
            message, code = json.loads(data)
            self._failure = (message, code)
        elif not self._end_reason and not self._start_pipe.held and not self._launch["worker"]:
            self._report_start()

    def _report_start(self) -> None:
        """Note the start time, and schedule its report to the guardian for START_REPORT_S from now.

        If the command ends sooner, a single message reports both the start and the result.
        """
        self._started_ms = SystemClock().wall_ms()
        self._report_start_at = now() + START_REPORT_S
        if self._death_signal and self._container is None:  # the engine's helpers may serve other containers
            self._groups.start()

    def _send_start(self) -> None:
        self._report_start_at = math.inf
        self._send({"started_ms": self._started_ms})

    # Job classes, which run in class processes.

    def _open_class_process_socket(self) -> int:
        """Open the socket to the class process, and return the descriptor of its other end, which is its stdin."""
        own, class_processes = socket.socketpair()
        self._class_process = LineSocket(
            own,
            self._selector,
            on_line=self._handle_class_process_line,
            on_close=lambda: None,  # the class process's exit is noticed by `_reap`
            close_on_send_error=False,
        )
        return class_processes.detach()

    def _assign(self, launch: Launch) -> None:
        """Give the waiting class process its attempt. From now on this shepherd serves that attempt."""
        self._read_rest_of_output()  # what the class process wrote while it waited is not output of the attempt
        self._output.finish()
        self._waiting_launch = self._launch if launch.get("reuse") else None
        waiting_record, self._launch = self._record, launch
        self._memory = self._new_memory_limit()
        self._memory.start(self._command)
        self._usage = Usage(before_ms=cpu_ms_of(self._command))
        self._output, self._record = self._new_output(), self._record_path()
        try:
            self._write_record()
            with contextlib.suppress(OSError):
                os.unlink(waiting_record)
        except OSError as error:
            self._end_reason, self._kill_at = reasons.not_started(error.strerror or str(error)), now()
        else:
            self._send_work()

    def _send_work(self) -> None:
        assert self._class_process is not None
        launch = self._launch
        if not self._read_references():
            self._kill_at = now()
        else:
            environment = {**resolve(launch["env"], os.environ), **launch["variables"]}
            work = {"environment": environment, "cwd": launch["cwd"], "work": json.loads(launch["work"])}
            self._never_started = False
            self._class_process.send(work if self._waiting_launch is None else work | {"reuse": True})

    def _end_without_exit(self, done: dict[str, Any]) -> None:
        """Report the attempt, and let its class process wait again. If anything speaks against that, let it exit."""
        assert self._class_process is not None
        self._done, waiting_launch, record = None, self._waiting_launch, self._record
        is_ending = self._status is not None or self._kill_at < math.inf
        if waiting_launch is None or is_ending or host_processes.children_of(os.getpid()) != [self._command]:
            self._class_process.close()
            return
        self._status, self._ended_at = done["done"] << 8, now()
        self._usage.add_run(done["cpu_ms"], done["peak_bytes"])
        self._groups.release()
        self._send(self._final_report() | {"waits": True})
        self._begin(waiting_launch)
        with contextlib.suppress(OSError):
            os.rename(record, self._record)

    def _handle_class_process_line(self, line: bytes) -> None:
        """Store what the class process reports.

        The job could forge such a report. That is harmless, because the job can choose its exit code anyway.
        """
        try:
            message = decode(line)
        except ValueError:  # not from the class process: the job wrote to this descriptor
            return
        if "begun" in message and self._started_ms is None:
            self._report_start()
            if self._waiting_launch is None:
                self._send_start()
        elif "done" in message:
            self._done = message
        elif "result" in message:
            self._class_process_result = str(message["result"]), str(message.get("dropped", ""))
        elif "raised" in message:
            traceback, retry_ms = self._mask.text(str(message.get("traceback", ""))), message.get("retry_after_ms")
            self._raised = exception_json(str(message["raised"]), traceback, retry_ms if type(retry_ms) is int else 0)
        elif "failed" in message:
            self._failure = (self._as_reason(message["failed"]), 1)
        elif "absent" in message:
            self._class_missing = not self._end_reason
            self._end_reason = self._end_reason or self._as_reason(message["absent"])

    # Output of the command.

    def _read_output(self) -> bool:
        """Read one chunk. Returns False if no output is waiting, or if the output has ended."""
        if not self._output_open:
            return False
        try:
            chunk = os.read(self._output_pipe, OUTPUT_CHUNK_BYTES)
        except BlockingIOError:
            return False
        if not chunk:
            self._selector.unregister(self._output_pipe)
            self._output_open = False
        self._output.write(chunk)
        return self._output_open

    def _read_rest_of_output(self) -> None:
        for _ in range(PIPE_BYTES_MAX // OUTPUT_CHUNK_BYTES + 1):
            if not self._read_output():
                break

    # Messages to and from the guardian.

    def _read_guardian(self) -> bool:
        """Handle one message. Returns False if no message is waiting, or if the guardian has died."""
        if self._guardian_died:
            return False
        try:
            data = self._guardian.recv(ASSIGNMENT_BYTES_MAX, socket.MSG_DONTWAIT)
        except BlockingIOError:
            return False
        except ConnectionError:
            data = b""
        if data:
            self._handle_guardian_message(json.loads(data))
            return True
        self._guardian_died = True
        self._selector.unregister(self._guardian.fileno())
        # The command gets KILL at the end of the grace period, or at `_kill_deadline` if that is earlier.
        self._end(reasons.GUARDIAN_DIED, kill_at=now() + self._launch["grace_s"])
        return False

    def _handle_guardian_message(self, message: dict[str, Any]) -> None:
        if "kill_at" in message:
            self._kill_by(message["kill_at"])
        elif "lost_after_s" in message:
            self._launch["lost_after_s"] = message["lost_after_s"]
        elif "go" in message:
            self._let_start()
        else:
            self._assign(message["assign"])

    def _send(self, message: dict[str, Any]) -> None:
        with contextlib.suppress(OSError):  # the guardian has died
            self._guardian.setblocking(True)
            self._guardian.send(json.dumps(message).encode())
            self._guardian.setblocking(False)

    # Ending the attempt.

    def _reap(self) -> None:
        """Reap all children that have exited, and keep the exit status of the command."""
        try:
            while (child := os.wait4(-1, os.WNOHANG))[0]:
                if self._keeper is not None:  # the stand-in says nothing about the command
                    continue
                self._usage.add(child[2])
                if child[0] == self._command and self._status is None:  # a later child may reuse the pid
                    self._status, self._ended_at = child[1], now()
                if self._container is not None:
                    self._container.on_exit(child[0])
        except ChildProcessError:
            self._childless = True
        if self._container is not None and self._container.is_over:
            self._released = not self._childless  # the engine's helpers may serve other containers

    def _kill_deadline(self) -> float:
        """Return when KILL must be sent; see `attempt_deadlines`. inf: never."""
        return attempt_deadlines(self._launch, self._context.lease.deadlines).kill_at

    def _enforce_deadlines(self) -> None:
        instant = now()
        if self._report_start_at <= instant:
            self._send_start()
        # A later deadline may wait in the socket, if this process was held up by the disk.
        while self._kill_deadline() <= instant and self._read_guardian():
            pass
        if self._kill_deadline() <= instant:  # the guardian must be hung, or it would have ended the attempt by now
            reason = reasons.DEADLINE_PASSED if self._launch["until"] else reasons.LEASE_ENDED
            self._end(reason, kill_at=self._kill_deadline())
        if self._groups.search_at <= instant:
            self._groups.search()
        if self._memory.is_exceeded(instant):
            self._end_for_memory(instant)
        if self._left_behind_at() <= instant:
            self._settle_left_behind(instant)
        if self._kill_at < math.inf and (self._exec_done or self._kill_at <= instant):
            self._termination = self._termination or self._container or Termination(os.getpid())
            self._termination.advance(instant, self._kill_at)

    def _end_for_memory(self, instant: float) -> None:
        if self._status is None:  # a command that has exited keeps its own result
            self._failure = self._failure or (reasons.too_much_memory(self._launch["memory"]), None)
        self._kill_by(instant)

    def _left_behind_at(self) -> float:
        """Return when to look for processes that the exited command has left behind. inf: never."""
        is_open = self._status is not None and not self._childless and self._kill_at == math.inf
        look_at = max(self._ended_at, self._writers_seen_at) + LEFT_BEHIND_S
        return look_at if is_open and not (self._container or self._keeper) else math.inf

    def _settle_left_behind(self, instant: float) -> None:
        """End the processes that the command has left behind, unless the job has `background = "keep"`."""
        if self._memory.has_killed():
            self._kill_at = instant
            return
        left, go_on = host_processes.descendants(os.getpid()), self._launch.get("background", False)
        is_command = self._class_process is None
        if is_command and self._late_writers.need_time(left, instant=instant, ended_at=self._ended_at, go_on=go_on):
            self._writers_seen_at = instant
            return
        names = [host_processes.name_of(process) for process in left]
        self._released = go_on and bool(names)
        if names:
            self._left_behind = reasons.kept_background(names) if self._released else reasons.ended_background(names)
        if not self._released:
            self._kill_at = instant + self._launch["grace_s"]

    def _end(self, reason: str, *, kill_at: float) -> None:
        """End the attempt without an order from the guardian, because the guardian is dead or hangs.

        If the command has exited already, the attempt keeps the command's result, and only processes that it left
        behind are ended.
        """
        if self._status is None:
            self._end_reason = self._end_reason or reason
        self._kill_by(kill_at)

    def _kill_by(self, kill_at: float) -> None:
        """Begin to end all processes. If the command has exited, the result names those that were still given time."""
        if self._left_behind_at() < math.inf and not self._memory.has_killed():
            names = list(map(host_processes.name_of, host_processes.descendants(os.getpid())))
            self._left_behind = reasons.ended_late_writers(names) if names else ""
        # If the forked child still waits to start the command, closing the pipe makes it exit at once.
        self._start_pipe.close()
        self._kill_at = min(self._kill_at, kill_at)

    def _wait_s(self) -> float | None:
        instant, deadline = now(), self._kill_deadline()
        wake_at = self._termination.wake_at if self._termination else self._kill_at
        if deadline > instant:  # a deadline in the past must not wake this process again and again
            wake_at = min(wake_at, deadline)
        wake_at = min(wake_at, self._memory.check_at, self._left_behind_at(), self._report_start_at)
        wake_at = min(wake_at, self._groups.search_at)
        return None if wake_at == math.inf else min(max(0.0, wake_at - instant), SLEEP_S_MAX)

    def _report_result(self) -> None:
        if self._command and not self._exec_done:
            self._read_exec_result()
        if self._class_process is not None:
            self._class_process.read_rest()
        self._send(self._final_report())
        with contextlib.suppress(OSError):
            os.unlink(self._record)

    def _final_report(self) -> dict[str, Any]:
        """Finish the output, and return the masked result."""
        self._read_rest_of_output()
        self._output.finish()
        result = self._container.complete(self._result()) if self._container else self._result()
        return result | {key: self._mask.text(result[key]) for key in ("failure", "why", "left_behind")}

    def _take_result_of_keeper(self, keeper: KeeperLink) -> tuple[str, str]:
        """Note how the keeper's command has ended. Returns its result, and why that was dropped."""
        report = keeper.report
        self._failure = self._failure or report.get("failure")
        if not self._failure:
            died = reasons.SUPERVISOR_KILLED if self._status is None else ""
            self._end_reason = self._end_reason or report.get("why", died)
        return report.get("result", ""), report.get("result_dropped", "")

    def _explain_exit(self, output_tail: str) -> str:
        if not self._status or not os.WIFEXITED(self._status):
            return ""
        has_failed = os.WEXITSTATUS(self._status) not in self._launch.get("success_codes", ())
        may_be_sandbox = has_failed and self._context.keepers and self._container is None
        return explain_exit(self._launch, self._status) or (explain_sandbox(output_tail) if may_be_sandbox else "")

    def _result(self) -> dict[str, Any]:
        if self._memory.end() and self._status is not None and os.WIFSIGNALED(self._status):
            self._failure = self._failure or (reasons.too_much_memory(self._launch["memory"]), None)
        if self._keeper is not None:
            result, dropped = self._take_result_of_keeper(self._keeper)
        elif self._result_files and not self._class_process:
            result, dropped = self._result_files.take()
        else:
            result, dropped = self._class_process_result
        output_tail = self._output.tail(has_failed=bool(self._failure or self._status or self._end_reason))
        if self._failure is None and self._keeper is None:
            self._failure = exit_failure(self._status, self._explain_exit(output_tail))
        reason, code = self._failure or ("", None)
        return {
            "result": result,
            **({"raised": self._raised} if self._raised else {}),
            "result_dropped": self._as_reason(dropped),
            "cpu_ms": self._usage.cpu_ms,
            "peak_bytes": self._usage.peak_bytes,
            "why": self._end_reason,
            "absent": self._class_missing,
            "status": self._status,
            "ended_at": self._ended_at,
            "failure": reason,
            "code": code,
            "output_tail": output_tail,
            "output_lost": self._output.error,
            "left_behind": self._left_behind,
            **({"kept_folder": self._kept_folder} if self._kept_folder else {}),
            **({"is_script_unnamed": True} if self._is_script_unnamed else {}),
            "started_ms": self._started_ms if self._report_start_at < math.inf else None,
            "never_started": self._never_started,
            "idle": self._is_reusable(),
        }
