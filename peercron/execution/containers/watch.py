"""The shepherd's side of an attempt in a container: starts the runner, signals it, and takes over if it is killed."""

from __future__ import annotations

import contextlib
import json
import math
import os
import signal
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from peercron.execution import reasons
from peercron.execution.constants import RUNNER_END_S_MAX
from peercron.execution.containers import removal
from peercron.execution.containers.engine import container_name, find_engine, programs_for
from peercron.execution.containers.runner import KILL_SIGNAL, PROCESS_NAME, Report, Runner
from peercron.execution.guardian.protocol import Launch
from peercron.execution.memory_folder import folder_with_room
from peercron.system import linux
from peercron.system.redaction.masking import Mask


class ContainerWatch:
    """Create this before the fork of the runner. `records` is the folder of the attempt records. Raises OSError."""

    def __init__(self, launch: Launch, records: str, mask: Mask) -> None:
        self._mask = mask
        self._launch, self._record = launch, removal.record_path(str(folder_with_room(Path(records))), launch["key"])
        self._shepherd = os.getpid()
        self._report_file = linux.file_in_memory(b"")
        #: Pid of the runner. 0: it is not forked yet, or it is reaped.
        self.runner = 0
        self._remover: removal.Remover | None = None
        #: True: the runner has exited without a report. Its exit status is then not the container's.
        self._has_died = False
        self._sent: set[int] = set()
        #: When to call `advance` again.
        self.wake_at = math.inf
        self.report = Report()
        #: True: the container is gone, or `report` says that it stays.
        self.is_over = False

    def become_runner(self, base: Mapping[str, str], variables: Mapping[str, str], error_pipe: int) -> int:
        """Run the container, in the forked child, and return its exit code.

        `base` has the variables that every command gets, and `variables` those for the container.
        """
        wanted = self._launch["container"]["engine"]
        if (engine := find_engine(wanted, base, os.environ)) is None:
            code, report = 1, Report(reasons.no_engine(programs_for(wanted)), is_refused=True, never_started=True)
            os.write(error_pipe, json.dumps([report.failure, None]).encode())
        else:
            signal.set_wakeup_fd(-1)
            linux.close_all_but(0, 1, 2, self._report_file, error_pipe)
            runner = Runner(self._launch, engine, self._record, self._shepherd, self._mask)
            linux.set_name(PROCESS_NAME)
            linux.die_with_parent(KILL_SIGNAL)
            if os.getppid() != self._shepherd:
                return 1  # the shepherd died before `die_with_parent` was called
            # This closes the pipe, which tells the shepherd of the start. An internal error then goes to the output.
            os.dup2(2, error_pipe, inheritable=False)
            code, report = runner.run(variables)
        os.write(self._report_file, json.dumps(report).encode())
        return code

    def advance(self, now: float, kill_at: float) -> None:
        """Send the runner the signal that is due. A later call may give an earlier `kill_at`."""
        steps = ((kill_at, signal.SIGTERM), (kill_at + RUNNER_END_S_MAX, KILL_SIGNAL), (math.inf, signal.SIGKILL))
        self.wake_at, signum = next(step for step in steps if now < step[0])
        if self.runner and signum not in self._sent:
            self._sent.add(signum)
            os.kill(self.runner, signum)  # it is not reaped yet, so its pid cannot have been reused
            os.kill(self.runner, signal.SIGCONT)

    def on_exit(self, pid: int) -> None:
        """Call this for each child that the shepherd has reaped."""
        if pid == self.runner:
            self.runner = 0
            if data := os.pread(self._report_file, os.fstat(self._report_file).st_size, 0):
                self._finish(Report(*json.loads(data)))
            else:
                self._take_over(pid)
        elif self._remover is not None and pid == self._remover.pid:
            answer, self._remover = self._remover.take_answer(), None
            self._finish(
                Report(stays=not_removed(self._launch, "its removal was killed") if answer is None else answer)
            )

    def complete(self, result: dict[str, Any]) -> dict[str, Any]:
        """Add the runner's report to the shepherd's. Call this only once."""
        os.close(self._report_file)
        report = self.report
        # The usage that the shepherd has measured is that of the clients.
        result = result | {"cpu_ms": 0, "peak_bytes": 0, "container_stays": report.stays}
        result["ended_at"] = min(result["ended_at"], report.ended_at)
        result["never_started"] |= report.never_started
        if report.is_refused and not result["why"]:
            return result | {"why": report.failure, "absent": True}
        failure = reasons.RUNNER_DIED if self._has_died and not result["failure"] else report.failure
        return result | {"failure": failure, "code": None} if failure else result

    def _take_over(self, runner: int) -> None:
        self._has_died = True
        with contextlib.suppress(OSError):
            os.killpg(runner, signal.SIGKILL)  # its clients: none of them may start the container later
        removal.kill_contained(self._shepherd)
        try:
            self._remover = removal.Remover(self._record)
        except OSError as error:
            self._finish(Report(stays=not_removed(self._launch, f"cannot fork: {error.strerror}")))

    def _finish(self, report: Report) -> None:
        self.report, self.is_over = report, True
        removal.kill_contained(
            self._shepherd
        )  # the engine may have lost them, if its client was killed during the start
        if report.stays:
            removal.keep_trying(self._record)


def not_removed(launch: Launch, why: str) -> str:
    """Return the text for a container whose engine could not be asked."""
    return reasons.container_stays(container_name(launch), "the engine", why, may_run=True)
