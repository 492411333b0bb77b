"""The shepherd: starts the command of an attempt, reads its output, and reports how the attempt ended.

A shepherd process serves one attempt at a time. It is a child subreaper: every orphan among the command's descendants
becomes its child. The attempt ends with the last process of the command's session; see `command_end`. The shepherd then
stays with the daemons that are left, unless the job has them ended.

A class process may outlive its attempt. The attempt has then ended when the process says so, and is the only child.

The process runs without the garbage collector. So only the selector may hold a callback of a shepherd that can serve
another attempt: closing it breaks the cycle.
"""

from __future__ import annotations

import contextlib
import errno
import json
import math
import os
import selectors
import socket
from collections.abc import Callable
from typing import Any, NamedTuple

from peercron.execution import host_processes, reasons
from peercron.execution.attempt_records import AttemptRecord, identity_of, write_record
from peercron.execution.constants import ASSIGNMENT_BYTES_MAX
from peercron.execution.death_signal import DeathSignal
from peercron.execution.flow_result_files import StepResult
from peercron.execution.guardian.protocol import Launch, decode
from peercron.execution.job_users.stand_in import KeeperLink, user_for_keeper
from peercron.execution.lease import attempt_deadlines, now
from peercron.execution.shepherd.attempt_files import AttemptFile, read_authorities, write_authorities
from peercron.execution.shepherd.command_process import CommandProcess
from peercron.execution.shepherd.environment import resolve
from peercron.execution.shepherd.guardian_context import GuardianContext
from peercron.execution.shepherd.memory_limit import MemoryLimit
from peercron.execution.shepherd.process_tree import ProcessTree, stay_with_background
from peercron.execution.shepherd.resource_usage import cpu_ms_of
from peercron.execution.shepherd.scripts import ScriptFolder, write_ruby_preamble, write_script
from peercron.execution.shepherd.served_attempt import ServedAttempt
from peercron.execution.shepherd.spawn import can_spawn

#: `select` refuses a timeout of more than 24 days, and a `lost_after` may be longer.
SLEEP_S_MAX = 24 * 3_600.0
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


class GuardianSocket:
    """The shepherd's end of the socket to its guardian."""

    def __init__(self, channel: socket.socket, selector: selectors.BaseSelector) -> None:
        self._socket, self._selector = channel, selector
        self._has_died = False

    def listen(self, on_readable: Callable[[], object]) -> None:
        self._socket.setblocking(False)
        self._selector.register(self._socket.fileno(), selectors.EVENT_READ, lambda _: on_readable())

    def receive(self) -> dict[str, Any] | None:
        """Return one message. None: no message is waiting. Raises EOFError once, when the guardian has died."""
        if self._has_died:
            return None
        try:
            data = self._socket.recv(ASSIGNMENT_BYTES_MAX, socket.MSG_DONTWAIT)
        except BlockingIOError:
            return None
        except ConnectionError:
            data = b""
        if not data:
            self._has_died = True
            self._selector.unregister(self._socket.fileno())
            raise EOFError
        message: dict[str, Any] = json.loads(data)
        return message

    def send(self, message: dict[str, Any]) -> None:
        with contextlib.suppress(OSError):  # the guardian has died
            self._socket.setblocking(True)
            self._socket.send(json.dumps(message).encode())
            self._socket.setblocking(False)


class CommandFiles:
    """The files that the shepherd writes for a command: the results of its flow, its script, and its certificates."""

    def __init__(self) -> None:
        self.results: StepResult | None = None
        self._script: ScriptFolder | None = None
        self._others: list[AttemptFile | None] = []

    def write(self, launch: Launch, records: str) -> None:
        """Write the files, and enter their paths into the launch. Raises OSError."""
        self.results = StepResult(launch, records)
        launch["variables"] |= self.results.variables
        self._script = write_script(launch, records)
        self._others = [write(launch, records) for write in (write_ruby_preamble, write_authorities)]

    def remove(self, *, is_in_use: bool) -> None:
        """Remove all but `results`. `is_in_use`: processes of the command go on in the background."""
        for file in filter(None, self._others):
            file.remove()
        if self._script:
            self._script.close(is_in_use=is_in_use)


class Shepherd:
    """Serves one command, or one class process with its attempts. The process creates a new object for each."""

    def __init__(self, launch: Launch, channel: socket.socket, own: ShepherdContext) -> None:
        self._own, self._context = own, own.guardian
        self._selector = selectors.DefaultSelector()
        self._guardian = GuardianSocket(channel, self._selector)
        self._command = CommandProcess(self._selector, held=launch["held"])
        self._files = CommandFiles()
        self._tree = ProcessTree(self._command)
        #: Is replaced when a class process gets an attempt, and when it begins to wait again.
        self._attempt = ServedAttempt(launch, self._context, is_childless=True)

    def run(self) -> bool:
        """Start the command, wait until the attempt has ended, and report the result.

        Returns whether this process can serve another attempt.
        """
        command, tree = self._command, self._tree
        self._on_readable(self._own.child_exits, lambda: os.read(self._own.child_exits, 4096))
        self._guardian.listen(self._read_guardian)
        try:
            self._start_command()
        except OSError as error:  # for example, this process could not fork
            command.start_pipe.close()
            self._attempt.end.reason = command.why_not_started = reasons.not_started(error.strerror or str(error))
        tree.reap(self._attempt.launch, self._attempt.usage)
        while not tree.is_over:
            for key, events in self._selector.select(self._wait_s()):
                key.data(events)
            tree.reap(self._attempt.launch, self._attempt.usage)
            self._enforce_deadlines()
            if self._attempt.end.done is not None:
                self._end_without_exit(self._attempt.end.done)
        self._attempt.groups.release()
        self._files.remove(is_in_use=tree.is_released)
        self._report_result()
        if tree.is_released:
            if self._own.death_signal:
                self._own.death_signal.protect(0)
            stay_with_background(*command.output_pipes.open_ends)
            self._files.remove(is_in_use=False)
            return False
        self._close()
        return self._is_reusable()

    def _is_reusable(self) -> bool:
        """Return whether this process can serve another attempt.

        It can if the last attempt was a command, not a class process, and ended by itself without leaving processes
        behind.
        """
        has_ended_by_itself = not self._attempt.end.reason and self._tree.kill_at == math.inf
        return self._command.class_socket is None and has_ended_by_itself and not self._tree.is_released

    def _close(self) -> None:
        self._selector.close()
        self._command.close()

    def _on_readable(self, descriptor: int, callback: Callable[[], object]) -> None:
        self._selector.register(descriptor, selectors.EVENT_READ, lambda _: callback())

    # Starting the command.

    def _start_command(self) -> None:
        attempt, launch, death_signal = self._attempt, self._attempt.launch, self._own.death_signal
        # The lease may have ended since the guardian checked it, if this process had to wait for a processor.
        if attempt_deadlines(launch, self._context.lease.deadlines).stop_at <= now():
            attempt.end.reason = reasons.not_started(reasons.DEADLINE_PASSED if launch["until"] else reasons.NO_LEASE)
            return
        if not launch["worker"] and not attempt.read_references():
            return
        read_authorities(launch)
        if self._context.keepers and (user := user_for_keeper(launch)):
            self._start_with_keeper(KeeperLink(self._context.keepers, user, self._context.lock))
            return
        self._files.write(launch, self._context.records)
        if death_signal is None or not can_spawn(launch) or not self._spawn_command(death_signal):
            self._fork_command()

    def _start_with_keeper(self, keeper: KeeperLink) -> None:
        """Fork a stand-in. The keeper writes the command's files, and limits its memory."""
        self._command.keeper, self._attempt.memory = keeper, MemoryLimit(0, "")
        self._on_readable(keeper.reports, lambda: self._read_keeper(keeper))
        try:
            self._fork_command()
        finally:
            keeper.close_write_end()

    def _read_keeper(self, keeper: KeeperLink) -> None:
        keeper.read()
        self._announce_wait(keeper.report.pop("waits_for", ""))
        if not keeper.is_open:
            self._selector.unregister(keeper.reports)
            self._tree.is_released = keeper.report.get("is_released", False)
            self._attempt.usage.add_run(keeper.report.get("cpu_ms", 0), keeper.report.get("peak_bytes", 0))

    def _announce_wait(self, names: str) -> None:
        if names:
            self._guardian.send({"waits_for": self._attempt.mask.text(names)})

    def _spawn_command(self, death_signal: DeathSignal) -> bool:
        """Start the command without a fork. Returns False if it has not started."""
        self._write_record()
        if not self._command.spawn(self._attempt.launch, self._context, death_signal):
            return False
        self._attempt.start.never_started = False
        self._write_record()  # now with the command's pid
        self._command.output_pipes.listen(self._read_output)
        self._note_start()
        return True

    def _fork_command(self) -> None:
        command, attempt = self._command, self._attempt
        command.fork(attempt.launch, self._context, attempt.mask, self._handle_class_process_line)
        command.output_pipes.listen(self._read_output)
        self._on_readable(command.error_pipe.read_end, self._read_exec_result)
        self._write_record()
        attempt.memory.start(command.pid)
        if command.start_pipe.held:
            self._guardian.send({"held": True})
            return
        self._let_start()
        if attempt.launch["work"]:
            self._send_work()

    def _let_start(self) -> None:
        """Let the forked child execute the command. In a class process, the job starts later, in `_send_work`."""
        self._attempt.start.never_started = self._attempt.launch["worker"]
        self._command.start_pipe.start()

    def _write_record(self) -> None:
        """Record the processes of the attempt, so that `leftover_processes` can find them.

        On a full or read-only disk the attempt runs without a record, if the kernel ends it with this process.
        """
        attempt, pid = self._attempt, self._command.pid
        record = AttemptRecord(
            mark=self._command.mark,
            boot=self._context.boot_id,
            shepherd=self._own.identity,
            command=identity_of(host_processes.find_process(pid) if pid else None),
            grace_s=attempt.launch["grace_s"],
        )
        try:
            write_record(attempt.record_path, record)
        except OSError as error:
            if attempt.start.never_started and not (self._own.death_signal and error.errno in UNWRITABLE):
                raise

    def _read_exec_result(self) -> None:
        command, attempt = self._command, self._attempt
        command.error_pipe.read()
        if command.error_pipe.failure:
            attempt.end.failure = command.error_pipe.failure
        elif not attempt.end.reason and not command.start_pipe.held and not attempt.launch["worker"]:
            self._note_start()

    def _note_start(self) -> None:
        self._attempt.start.note()
        # The helpers of an engine may serve other containers.
        if self._own.death_signal and self._command.container is None:
            self._attempt.groups.start()

    def _read_output(self, read_end: int) -> None:
        self._command.output_pipes.read_into(self._attempt.output, read_end)

    # Job classes, which run in class processes.

    def _assign(self, launch: Launch) -> None:
        """Give the waiting class process its attempt. From now on this shepherd serves that attempt."""
        command, waiting = self._command, self._attempt
        command.output_pipes.finish(
            waiting.output
        )  # what the process wrote while it waited is not the attempt's output
        waiting.groups.release()
        attempt = self._attempt = ServedAttempt(launch, self._context, waiting.launch if launch.get("reuse") else None)
        # If the class process could not start, the attempt ends for the same reason.
        attempt.end.failure, attempt.end.reason = command.error_pipe.failure, command.why_not_started
        attempt.memory.start(command.pid)
        attempt.usage.before_ms = cpu_ms_of(command.pid)
        try:
            self._write_record()
            with contextlib.suppress(OSError):
                os.unlink(waiting.record_path)
        except OSError as error:
            attempt.end.reason, self._tree.kill_at = reasons.not_started(error.strerror or str(error)), now()
        else:
            self._send_work()

    def _send_work(self) -> None:
        assert self._command.class_socket is not None
        attempt, launch = self._attempt, self._attempt.launch
        if not attempt.read_references():
            self._tree.kill_at = now()
        else:
            environment = {**resolve(launch["env"], os.environ), **launch["variables"]}
            work = {"environment": environment, "cwd": launch["cwd"], "work": json.loads(launch["work"])}
            attempt.start.never_started = False
            self._command.class_socket.send(work if attempt.waiting_launch is None else work | {"reuse": True})

    def _end_without_exit(self, done: dict[str, Any]) -> None:
        """Report the attempt, and let its class process wait for the next attempt.

        If the process must not be reused, is being ended, or has left orphans, close its socket so that it exits.
        """
        command, attempt = self._command, self._attempt
        assert command.class_socket is not None
        attempt.end.done = None
        is_ending = self._tree.end.own_status is not None or self._tree.kill_at < math.inf
        if attempt.waiting_launch is None or is_ending or host_processes.children_of(os.getpid()) != [command.pid]:
            command.class_socket.close()
            return
        status, ended_at = done["done"] << 8, now()
        attempt.usage.add_run(done["cpu_ms"], done["peak_bytes"])
        attempt.groups.release()
        self._guardian.send(self._final_report(status, ended_at) | {"waits": True})
        self._attempt = ServedAttempt(attempt.waiting_launch, self._context)
        with contextlib.suppress(OSError):
            os.rename(attempt.record_path, self._attempt.record_path)

    def _handle_class_process_line(self, line: bytes) -> None:
        try:
            message = decode(line)
        except ValueError:  # not from the class process: the job wrote to this descriptor
            return
        attempt = self._attempt
        if "begun" in message and attempt.start.started_ms is None:
            self._note_start()
            if attempt.waiting_launch is None:
                self._guardian.send(attempt.start.take_message())
        else:
            attempt.end.take_from_class_process(message, attempt.mask)

    # Messages from the guardian.

    def _read_guardian(self) -> bool:
        """Handle one message. Returns False if no message is waiting, or if the guardian has died."""
        try:
            message = self._guardian.receive()
        except EOFError:
            # The command gets KILL at the end of the grace period, or at `_kill_deadline` if that is earlier.
            self._end(reasons.GUARDIAN_DIED, kill_at=now() + self._attempt.launch["grace_s"])
            return False
        if message is not None:
            self._handle_guardian_message(message)
        return message is not None

    def _handle_guardian_message(self, message: dict[str, Any]) -> None:
        if "kill_at" in message:
            self._tree.kill_by(message["kill_at"])
        elif "lost_after_s" in message:
            self._attempt.launch["lost_after_s"] = message["lost_after_s"]
        elif "is_disk_full" in message:
            self._tree.reap(self._attempt.launch, self._attempt.usage)
            has_filled_disk = self._attempt.has_filled_disk(self._command, is_full=message["is_disk_full"])
            self._guardian.send({"has_filled_disk": has_filled_disk})
        elif "go" in message:
            self._let_start()
        else:
            self._assign(message["assign"])

    # Ending the attempt.

    def _kill_deadline(self) -> float:
        """Return when KILL must be sent; see `attempt_deadlines`. inf: never."""
        return attempt_deadlines(self._attempt.launch, self._context.lease.deadlines).kill_at

    def _exit_deadline(self) -> float:
        """Return when to kill a class process that is slow to exit. inf: there is none, or it gets KILL earlier."""
        exit_by = self._attempt.exit_by
        return exit_by if self._tree.end.own_status is None and exit_by < self._tree.kill_at else math.inf

    def _enforce_deadlines(self) -> None:
        instant = now()
        if self._attempt.start.report_at <= instant:
            self._guardian.send(self._attempt.start.take_message())
        # A later deadline may wait in the socket, if this process was held up by the disk.
        while self._kill_deadline() <= instant and self._read_guardian():
            pass
        attempt = self._attempt
        if self._kill_deadline() <= instant:  # the guardian must be hung, or it would have ended the attempt by now
            reason = reasons.DEADLINE_PASSED if attempt.launch["until"] else reasons.LEASE_ENDED
            self._end(reason, kill_at=self._kill_deadline())
        if self._exit_deadline() <= instant:
            self._tree.kill_by(attempt.exit_by)
        if attempt.groups.search_at <= instant:
            attempt.groups.search()
        if attempt.memory.is_exceeded(instant):
            attempt.fail_for_memory()
            self._tree.kill_by(instant)
        self._announce_wait(self._tree.end.look(instant))
        self._tree.advance(instant, attempt.launch, attempt.memory)

    def _end(self, reason: str, *, kill_at: float) -> None:
        """End the attempt without an order from the guardian, because the guardian is dead or hangs.

        If the command or the Python job has ended already, the attempt keeps its result, and only the remaining
        processes are ended.
        """
        if self._tree.status is None and (self._attempt.end.job is None or self._tree.end.has_background):
            self._attempt.end.reason = self._attempt.end.reason or reason
        self._tree.kill_by(kill_at)

    def _wait_s(self) -> float | None:
        attempt, instant, deadline = self._attempt, now(), self._kill_deadline()
        wake_at = min(self._tree.wake_at, attempt.memory.check_at, attempt.start.report_at, attempt.groups.search_at)
        wake_at = min(wake_at, self._exit_deadline())
        if deadline > instant:  # a deadline in the past must not wake this process again and again
            wake_at = min(wake_at, deadline)
        return None if wake_at == math.inf else min(max(0.0, wake_at - instant), SLEEP_S_MAX)

    def _report_result(self) -> None:
        command = self._command
        if command.pid and not command.error_pipe.is_exec_over:
            self._read_exec_result()
        if command.class_socket is not None:
            command.class_socket.read_rest()
        elif self._files.results is not None:
            self._attempt.end.result = self._files.results.take()
        self._guardian.send(self._final_report(self._tree.status, self._tree.ended_at))
        with contextlib.suppress(OSError):
            os.unlink(self._attempt.record_path)

    def _final_report(self, status: int | None, ended_at: float) -> dict[str, Any]:
        """Finish the attempt, and return its masked report."""
        report = self._attempt.finish(self._command, status, self._tree.end.failure)
        if self._attempt.end.job and not self._tree.end.has_background:
            ended_at = min(ended_at, self._attempt.end.job.at)
        report |= {"ended_at": ended_at, "idle": self._is_reusable()}
        report |= {"is_released": True} if self._tree.is_released else {}
        if self._command.container is not None:
            report = self._command.container.complete(report)
        return report | {key: self._attempt.mask.text(report[key]) for key in ("failure", "why")}
