"""All that a shepherd holds for one attempt, and the report that it makes of it. Each attempt gets new objects."""

from __future__ import annotations

import math
import os
from typing import Any, Final, NamedTuple

from peercron.clock import SystemClock
from peercron.execution import reasons
from peercron.execution.constants import REASON_CHARS_MAX, START_REPORT_S
from peercron.execution.disk_usage import DiskUsage
from peercron.execution.guardian.protocol import Launch
from peercron.execution.job_users.protocol import Report
from peercron.execution.lease import now
from peercron.execution.outputs.output import Output
from peercron.execution.shepherd.command_process import CommandProcess
from peercron.execution.shepherd.command_start import exit_failure, explain_exit
from peercron.execution.shepherd.environment import read_references
from peercron.execution.shepherd.guardian_context import GuardianContext
from peercron.execution.shepherd.launch_errors import NOT_STARTED
from peercron.execution.shepherd.memory_limit import MemoryLimit
from peercron.execution.shepherd.process_tree import ProcessGroups
from peercron.execution.shepherd.resource_usage import Usage
from peercron.execution.shepherd.users import explain_sandbox
from peercron.system.host.references import Unresolved
from peercron.system.redaction.masking import NO_MASK, Mask
from peercron.system.serialization.exception_json import exception_json

#: When a Python job has ended, its process has `kill_grace` and then this long to exit.
EXIT_HANDLERS_S_MAX: Final = 5.0
EXIT_TOO_SLOW: Final = (
    "its process was killed {:g} s after the job had ended, so exit handlers are undone; raise kill_grace"
)
EXIT_BROKEN: Final = (
    "its process was killed or failed after the job had ended, so exit handlers may be undone; see the output"
)


class JobEnd(NamedTuple):
    """The end of a Python job. Its process has yet to exit."""

    code: int
    at: float


class AttemptStart:
    """Whether and when an attempt has started, and when the guardian must hear of it."""

    def __init__(self) -> None:
        #: True: it is certain that the command (or, in a class process, the Python job) has not begun to run.
        self.never_started = True
        self.started_ms: int | None = None
        #: When to send `take_message`. inf: the attempt has not started, or the guardian knows that it has.
        self.report_at = math.inf

    def note(self) -> None:
        """Note the start time, and schedule its report to the guardian for START_REPORT_S from now.

        If the command ends sooner, a single message reports both the start and the result.
        """
        self.started_ms = SystemClock().wall_ms()
        self.report_at = now() + START_REPORT_S

    def take_message(self) -> dict[str, Any]:
        """Return the start for the guardian. The start time is None if there is no news."""
        started_ms, self.report_at = self.started_ms if self.report_at < math.inf else None, math.inf
        return {"started_ms": started_ms}


class AttemptEnd:
    """How an attempt has ended, as far as the exit status does not say it."""

    def __init__(self) -> None:
        #: (why the command failed, exit code to report). None: the result is derived from the exit status alone.
        self.failure: tuple[str, int | None] | None = None
        #: Why the shepherd itself ended the attempt, or why it did not start the attempt. Empty: neither happened.
        self.reason = ""
        #: True: this node lacks the job class, or lacks the application that must run the job. `reason` has the
        #: details.
        self.is_class_missing = False
        #: The result of the job: (its JSON, "") if it was kept, or ("", the reason) if it was dropped.
        self.result: tuple[str, str] = "", ""
        #: The exception of a call, as JSON. Empty: none.
        self.raised = ""
        #: The message with which the class process has ended the attempt without exiting. None: there is none.
        self.done: dict[str, Any] | None = None
        #: None: the class process has not said that its job has ended.
        self.job: JobEnd | None = None
        #: True: the class process has given the failure to an error tracker.
        self.is_tracked = False

    def take_from_class_process(self, message: dict[str, Any], mask: Mask) -> None:
        """Store what the class process reports.

        The job could forge such a report. That is harmless, because the job can choose its exit code anyway.
        """
        if "done" in message:
            self.done = message
        elif type(code := message.get("ended")) is int:
            self.job = self.job or JobEnd(code & 0xFF, now())
        elif "tracked" in message:
            self.is_tracked = True
        elif "result" in message:
            self.result = str(message["result"]), str(message.get("dropped", ""))
        elif "raised" in message:
            traceback, retry_ms = mask.text(str(message.get("traceback", ""))), message.get("retry_after_ms")
            self.raised = exception_json(str(message["raised"]), traceback, retry_ms if type(retry_ms) is int else 0)
        elif "failed" in message:
            self.failure = (_as_reason(message["failed"], mask), 1)
        elif "absent" in message:
            self.is_class_missing = not self.reason
            self.reason = self.reason or _as_reason(message["absent"], mask)

    def take_from_keeper(self, report: Report, status: int | None) -> None:
        """Store how the command of a keeper has ended."""
        self.failure = self.failure or report.get("failure")
        if not self.failure:
            died = reasons.SUPERVISOR_KILLED if status is None else ""
            self.reason = self.reason or report.get("why", died)
        self.result = report.get("result", ""), report.get("result_dropped", "")


class ServedAttempt:
    """One attempt, or one wait of a class process for an attempt.

    `waiting_launch`: the launch with which the class process waits again afterwards. None: it ends with the attempt.
    `is_childless`: the shepherd has no process yet.
    """

    def __init__(
        self,
        launch: Launch,
        context: GuardianContext,
        waiting_launch: Launch | None = None,
        *,
        is_childless: bool = False,
    ) -> None:
        self.launch, self.waiting_launch, self._context = launch, waiting_launch, context
        self.output = Output(f"{context.outputs}/{launch['key']}.log", launch.get("output_bytes_max", 0))
        self.mask = NO_MASK
        self.memory = MemoryLimit(launch.get("memory", 0), context.cgroups)
        self.groups = ProcessGroups()
        self.usage = Usage()
        self._disk_usage = DiskUsage(context.outputs, os.getpid(), is_childless=is_childless)
        self._has_filled_disk = False
        self.start = AttemptStart()
        self.end = AttemptEnd()

    @property
    def record_path(self) -> str:
        return f"{self._context.records}/{self.launch['key']}.json"

    def read_references(self) -> bool:
        """Read the job's secrets, and mask them from now on. Returns False if the attempt fails for lack of one."""
        try:
            self.mask = read_references(self.launch, self.launch.get("environ", os.environ))
        except Unresolved as error:
            self.end.failure = (str(error)[:REASON_CHARS_MAX], NOT_STARTED)
            return False
        except (ValueError, TypeError) as error:  # its text may quote a secret
            self.end.failure = (f"cannot start: invalid environment ({type(error).__name__})", NOT_STARTED)
            return False
        self.output.hide(self.mask)
        return True

    @property
    def exit_by(self) -> float:
        """When a class process whose job has ended gets KILL. inf: its job has not ended."""
        return self.end.job.at + self.launch["grace_s"] + EXIT_HANDLERS_S_MAX if self.end.job else math.inf

    def has_filled_disk(self, command: CommandProcess, *, is_full: bool = False) -> bool:
        """Return whether the attempt has filled the node's disk, now or at an earlier call; see `DiskUsage`."""
        if not self._has_filled_disk and not self.start.never_started:
            is_hidden = command.container is not None or command.keeper is not None
            self._has_filled_disk = self._disk_usage.has_filled_disk(is_full=is_full, is_hidden=is_hidden)
        return self._has_filled_disk

    def fail_for_memory(self) -> None:
        self.end.failure = self.end.failure or (reasons.too_much_memory(self.launch["memory"]), None)

    def finish(
        self, command: CommandProcess, status: int | None, of_background: tuple[str, int | None] | None
    ) -> dict[str, Any]:
        """Finish the output and the memory limit, and return the attempt's part of the report to the guardian.

        `of_background` is `CommandEnd.failure`.
        """
        end = self.end
        command.output_pipes.finish(self.output)
        if self.memory.end():
            self.fail_for_memory()
        is_exit_cut = end.job is not None and status != end.job.code << 8
        if end.job is not None and is_exit_cut:
            is_late = self.exit_by <= now()
            why = EXIT_TOO_SLOW.format(self.exit_by - end.job.at) if is_late else EXIT_BROKEN
            end.failure = end.failure or (None if end.job.code else (why, None))
            status = end.job.code << 8
        end.failure = end.failure or of_background
        if command.keeper is not None:
            end.take_from_keeper(command.keeper.report, status)
        output_tail = self.output.tail(has_failed=bool(end.failure or status or end.reason))
        if end.failure is None and command.keeper is None:
            end.failure = exit_failure(status, self._explain_exit(command, status, output_tail))
        failure, code = end.failure or ("", None)
        result, dropped = end.result
        return {
            "result": result,
            **({"raised": end.raised} if end.raised else {}),
            **({"is_exit_cut": True} if is_exit_cut or (end.job and end.failure) else {}),
            **({"is_tracked": True} if end.is_tracked else {}),
            **({"has_filled_disk": True} if self.has_filled_disk(command) else {}),
            "result_dropped": _as_reason(dropped, self.mask),
            "cpu_ms": self.usage.cpu_ms,
            "peak_bytes": self.usage.peak_bytes,
            "why": end.reason,
            "absent": end.is_class_missing,
            "status": status,
            "failure": failure,
            "code": code,
            "output_tail": output_tail,
            **({"error_output": errors} if (errors := self.output.error_tail()) else {}),
            "output_lost": self.output.error,
            **self.start.take_message(),
            "never_started": self.start.never_started,
        }

    def _explain_exit(self, command: CommandProcess, status: int | None, output_tail: str) -> str:
        if not status or not os.WIFEXITED(status):
            return ""
        has_failed = os.WEXITSTATUS(status) not in self.launch.get("success_codes", ())
        may_be_sandbox = has_failed and self._context.keepers and command.container is None
        return explain_exit(self.launch, status) or (explain_sandbox(output_tail) if may_be_sandbox else "")


def _as_reason(text: object, mask: Mask) -> str:
    """Return a text of the job, masked and then shortened: the rest of a secret could not be recognized."""
    return mask.text(str(text))[:REASON_CHARS_MAX]
