"""Decides when and how a command has ended: with the last process of its session.

Each command leads a session, and its supervisor is a subreaper. So the supervisor gets the exit status of each process
whose parent has not waited for it. A process in another session is a daemon, such as gpg-agent, and does not count.

All instants are values of the clock `lease.now`.
"""

from __future__ import annotations

import math
import os
import signal
from typing import Final

from peercron.execution import host_processes, reasons
from peercron.execution.constants import LEFT_BEHIND_S
from peercron.execution.guardian.protocol import Launch
from peercron.execution.host_processes import Process
from peercron.execution.lease import now
from peercron.execution.shepherd.resource_usage import Usage

#: The kernel does not announce that a process has left its session, so the supervisor looks at least this often.
LOOK_S_MAX: Final = 1.0
#: A shorter wait is not announced. Later news come at ever longer intervals, because each is an entry of the log.
ANNOUNCED_AFTER_S: Final = 1.0
#: A helper has `kill_grace` to obey the script's signal, and at least this long. KILL takes no longer than this.
DYING_S: Final = 1.0
#: Scripts end their helpers with these signals.
_KILLS: Final = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGKILL)


class CommandEnd:
    """Reaps the children of this process, and follows the session of one command. Create it before the start."""

    def __init__(self) -> None:
        #: The wait status of the command's own process. None: it still runs.
        self.own_status: int | None = None
        #: inf: the command, or a process that its run waits for, still runs.
        self.ended_at = math.inf
        #: The reason and the exit code, if the command has succeeded and a process in the background has not.
        self.failure: tuple[str, int | None] | None = None
        #: True: the session has had a process that its parent did not wait for.
        self.has_background = False
        self.is_childless = False
        #: When to call `look` next.
        self.look_at = math.inf
        self._command, self._oom_kills = 0, host_processes.oom_kill_count()
        self._first_failure: tuple[str, int | None] | None = None
        self._has_succeeded = self._seemed_empty = False
        self._exited_at, self._sender_seen_at = math.inf, -math.inf
        self._announced, self._announced_at = "", -math.inf

    @property
    def status(self) -> int | None:
        """`own_status`, once the command has ended."""
        return self.own_status if self.ended_at < math.inf else None

    def kills_rest(self, launch: Launch) -> bool:
        """Return whether the processes that outlive the command are ended.

        So are those of a mere import, and those of a Python job that has failed before it could end its helpers.
        """
        has_failed = self.own_status is not None and not self._has_succeeded
        return launch.get("kills_background", False) or (launch["worker"] and (has_failed or "attempt" not in launch))

    def reap(self, command: int, launch: Launch, usage: Usage) -> list[int]:
        """Reap the children that have exited, add them to `usage`, and return their pids."""
        self._command, self.is_childless, reaped = command, False, []
        try:
            while pid := host_processes.exited_child():
                is_command = pid == command and self.own_status is None  # a later child may reuse the pid
                is_work = not is_command and self._waits(launch) and host_processes.session_of(pid) == command
                name = host_processes.name_of(Process(pid, 0, 0, alive=False)) if is_work else ""
                _, status, used = os.wait4(pid, 0)
                usage.add(used)
                reaped.append(pid)
                if is_command:
                    self._on_own_exit(status, launch)
                elif is_work:
                    self._on_exit_of_work(name, status, launch)
        except ChildProcessError:
            self.is_childless = True
            self._end()
        return reaped

    def look(self, instant: float) -> str:
        """Look at the session if that is due. Returns the names of the awaited processes if they are news, or ""."""
        if instant < self.look_at:
            return ""
        members, age_s = self._members(), instant - self._exited_at
        if not members:
            # One look can miss a process that is just getting a new parent.
            self.look_at = instant + LEFT_BEHIND_S
            if self._seemed_empty:
                self._end()
            self._seemed_empty = True
            return ""
        self.has_background, self._seemed_empty = True, False
        self.look_at = instant + min(max(age_s, LEFT_BEHIND_S), LOOK_S_MAX)
        if age_s < max(ANNOUNCED_AFTER_S, 2 * (self._announced_at - self._exited_at)):
            return ""
        names = reasons.process_names([host_processes.name_of(each) for each in members])
        if names == self._announced:
            return ""
        self._announced, self._announced_at = names, instant
        return names

    def _waits(self, launch: Launch) -> bool:
        return not (self.kills_rest(launch) or launch.get("background") or "container" in launch)

    def _members(self) -> list[Process]:
        found = host_processes.descendants(os.getpid())
        return [each for each in found if host_processes.session_of(each.pid) == self._command]

    def _on_own_exit(self, status: int, launch: Launch) -> None:
        self.own_status, self._has_succeeded = status, _is_success(os.waitstatus_to_exitcode(status), launch)
        self.look_at = self._exited_at = self._sender_seen_at = now()
        if not self._waits(launch):
            self._end()

    def _on_exit_of_work(self, name: str, status: int, launch: Launch) -> None:
        self.has_background, self._seemed_empty = True, False
        self.look_at = min(self.look_at, max(self._exited_at, now() + LEFT_BEHIND_S))
        code = os.waitstatus_to_exitcode(status)
        signum = -code if code < 0 else code - 128  # shells and many handlers exit with 128 plus the signal
        if signum not in _KILLS:
            self._sender_seen_at = now()
        if self._first_failure or _is_success(code, launch) or signum == signal.SIGPIPE:
            return
        if signum not in _KILLS or not self._may_be_own_signal(signum, launch):
            self._first_failure = reasons.failed_in_background(name, code), code if code > 0 else None

    def _may_be_own_signal(self, signum: int, launch: Launch) -> bool:
        """Return whether the session can have sent the signal. The kernel does not tell a parent who has."""
        if signum == signal.SIGKILL and host_processes.oom_kill_count() != self._oom_kills:
            return False
        dying_s = DYING_S if signum == signal.SIGKILL else max(DYING_S, launch["grace_s"])
        return self.own_status is None or now() <= self._sender_seen_at + dying_s or bool(self._members())

    def _end(self) -> None:
        if self.own_status is not None and self.ended_at == math.inf:
            self.ended_at, self.look_at = now(), math.inf
            self.failure = self._first_failure if self._has_succeeded else None


def _is_success(code: int, launch: Launch) -> bool:
    return code == 0 or code in launch.get("success_codes", ())
