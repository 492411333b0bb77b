"""The keeper: starts one command as its user, and does for the shepherd all that needs the rights of root."""

from __future__ import annotations

import math
import os
import pwd
import select
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final, NamedTuple, NoReturn

from peercron.execution import cgroups, host_processes, reasons
from peercron.execution.constants import LEFT_BEHIND_S, TASK_COUNT_S
from peercron.execution.death_signal import DeathSignal
from peercron.execution.flow_result_files import StepResult
from peercron.execution.guardian.protocol import Launch, encode
from peercron.execution.job_users.protocol import Descriptors, Report
from peercron.execution.lease import now
from peercron.execution.shepherd.attempt_files import write_authorities
from peercron.execution.shepherd.command_end import CommandEnd
from peercron.execution.shepherd.command_start import ChildPipes, as_child, execute, exit_failure, explain_exit
from peercron.execution.shepherd.memory_limit import MemoryLimit
from peercron.execution.shepherd.resource_usage import Usage
from peercron.execution.shepherd.scripts import script_variables, write_ruby_preamble, write_script
from peercron.execution.termination import Termination
from peercron.system import linux

#: Stands for the folder of a guardian in the names of the files in /tmp.
_FILES: Final = "job-users"


class Session(NamedTuple):
    user: pwd.struct_passwd
    groups: list[int]
    #: The variables that the job's own ones override.
    environment: dict[str, str]

    @contextmanager
    def as_user(self) -> Iterator[None]:
        """Use files with the rights of the user, who can replace them with links."""
        os.setgroups(self.groups)
        os.setegid(self.user.pw_gid)
        os.seteuid(self.user.pw_uid)
        try:
            yield
        finally:
            os.seteuid(0)
            os.setegid(0)


class Keeper:
    """Serves one command. All instants are values of the clock `lease.now`."""

    def __init__(self, launch: Launch, session: Session, descriptors: Descriptors, death_signal: DeathSignal) -> None:
        self._launch, self._session = launch, session
        self._descriptors, self._death_signal = descriptors, death_signal
        self._child_exits = host_processes.child_exit_pipe()
        limit = launch.get("memory", 0)
        self._memory = MemoryLimit(limit, cgroups.prepare_parent() if limit else "")
        self._usage, self._report = Usage(), Report()
        self._command, self._command_end = 0, CommandEnd()
        self._termination = Termination(os.getpid())
        #: True: TERM is due. KILL follows at `_kill_at`, or when the stand-in dies.
        self._is_ending = False
        self._kill_at = self._left_behind_at = math.inf
        self._count_at = now() + TASK_COUNT_S
        with session.as_user():
            self._result_files = StepResult(launch, _FILES)
            self._script = write_script(launch, _FILES)
            self._files = [write_ruby_preamble(launch, _FILES), write_authorities(launch, _FILES)]

    def start(self) -> None:
        go, start = os.pipe2(os.O_CLOEXEC)
        keeper, given = os.getpid(), self._descriptors
        self._command = os.fork()
        if self._command == 0:
            os.close(start)
            pipes = ChildPipes(
                go=go, input=given.input, output=given.output, error=given.error, error_output=given.error_output
            )
            self._become_command(pipes, keeper)
        self._memory.start(self._command)
        self._death_signal.protect(self._command)
        os.write(start, b"!")
        for descriptor in (go, start, given.input, given.output, given.error, given.error_output):
            if descriptor >= 0:
                os.close(descriptor)
        linux.set_oom_score("-900")  # when memory runs out, the kernel must kill the job, not its keeper

    def _become_command(self, pipes: ChildPipes, keeper: int) -> NoReturn:
        launch, session = self._launch, self._session
        with as_child(pipes):
            os.setgroups(session.groups)
            os.setgid(session.user.pw_gid)
            os.setuid(session.user.pw_uid)
            own = script_variables(launch) | {name: value for name, _, value in launch["env"]} | launch["variables"]
            execute(launch, session.environment | own | self._result_files.variables, keeper)

    def stop(self) -> None:
        """End the command, because systemd stops this unit. A signal handler may call this."""
        if "status" not in self._report:
            self._report["why"] = reasons.NODE_STOPPED
        self._end(now() + self._launch["grace_s"])

    def run(self, connection: socket.socket) -> None:
        """Wait until no process of the command is left, and report."""
        watched = [self._child_exits, connection.fileno()]
        self._reap()
        while not self._command_end.is_childless:
            readable = select.select(watched, (), (), self._wait_s())[0]
            if self._child_exits in readable:
                os.read(self._child_exits, 4096)
            if connection.fileno() in readable and not self._read_order(connection):
                watched.remove(connection.fileno())
            self._reap()
            self._enforce_deadlines(now())
        self._finish()
        if self._script and self._report.get("is_released"):
            with self._session.as_user():
                self._script.close()

    def _read_order(self, connection: socket.socket) -> bool:
        """Act on a signal to the stand-in. Returns whether that is still alive."""
        try:
            is_alive = bool(connection.recv(4096))
        except OSError:
            is_alive = False
        self._end(math.inf if is_alive else now())
        return is_alive

    def _end(self, kill_at: float) -> None:
        self._is_ending, self._kill_at = True, min(self._kill_at, kill_at)

    def _wait_s(self) -> float | None:
        wake_at = min(self._count_at, self._left_behind_at, self._command_end.look_at)
        wake_at = min(wake_at, math.inf if self._report.get("is_over") else self._memory.check_at)
        wake_at = min(wake_at, self._termination.wake_at if self._is_ending else math.inf)
        return None if wake_at == math.inf else max(0.0, wake_at - now())

    def _reap(self) -> None:
        """Reap the children, and report what the command waits for, or that it has ended."""
        end = self._command_end
        end.reap(self._command, self._launch, self._usage)
        if names := end.look(now()):
            self._send(Report(waits_for=names))
        if end.status is not None and "status" not in self._report:
            self._report.update({"status": end.status, "ended_at": end.ended_at})
            self._left_behind_at = now() + LEFT_BEHIND_S
            self._send(self._report)

    def _enforce_deadlines(self, instant: float) -> None:
        if self._left_behind_at <= instant:
            self._left_behind_at = math.inf
            self._settle_left_behind(instant)
        if self._count_at <= instant:
            self._count_at = instant + TASK_COUNT_S
            count, limit = len(host_processes.descendants(os.getpid())), self._launch["processes"]
            if count > limit:
                self._fail(reasons.too_many_processes(count, limit))
        if not self._report.get("is_over") and self._memory.is_exceeded(instant):
            self._fail(reasons.too_much_memory(self._launch["memory"]))
        if self._is_ending:
            self._termination.advance(now(), self._kill_at)

    def _fail(self, reason: str) -> None:
        self._report.setdefault("failure", (reason, None))
        self._end(now())

    def _settle_left_behind(self, instant: float) -> None:
        """End or release the processes that have outlived the command's end."""
        if self._memory.has_killed():
            self._end(instant)
        elif self._command_end.kills_rest(self._launch):
            self._end(instant + self._launch["grace_s"])
        elif not (self._is_ending or self._command_end.is_childless):
            self._report["is_released"], self._count_at = True, math.inf
            self._finish()

    def _finish(self) -> None:
        """Send the last report, once."""
        report = self._report
        if report.get("is_over"):
            return
        status = report["status"]
        if self._memory.end():
            report.setdefault("failure", (reasons.too_much_memory(self._launch["memory"]), None))
        with self._session.as_user():
            cause = explain_exit(self._launch, status, self._session.environment)
            report.setdefault("failure", self._command_end.failure or exit_failure(status, cause))
            report["result"], report["result_dropped"] = self._result_files.take()
            for file in filter(None, self._files):
                file.remove()
            if self._script:
                self._script.close(is_in_use=report.get("is_released", False))
        report.update({"is_over": True, "cpu_ms": self._usage.cpu_ms, "peak_bytes": self._usage.peak_bytes})
        os.close(self._descriptors.lock)
        self._send(report)
        os.close(self._descriptors.report)

    def _send(self, report: Report) -> None:
        with suppress(OSError), open(self._descriptors.report, "wb", closefd=False) as pipe:  # the shepherd has died
            pipe.write(encode(report))
