"""An attempt as the guardian sees it, and the result that the guardian reports for it."""

from __future__ import annotations

import math
import os
import socket
from typing import Any, NamedTuple

from peercron.clock import SystemClock
from peercron.execution import reasons
from peercron.execution.constants import CONTAINER_END_S_MAX, REASON_CHARS_MAX
from peercron.execution.guardian.protocol import Ended, Holds, Launch
from peercron.execution.lease import Deadlines, attempt_deadlines, from_monotonic
from peercron.execution.termination import KillBackoff

SUCCEEDED, FAILED, TIMED_OUT, CANCELLED, LOST = "succeeded", "failed", "timed_out", "cancelled", "lost"
#: This node cannot run the job, but another node may be able to. Either the job class is missing here, or the job
#: needs an application or a container engine that is missing here.
REFUSED = "refused"


class ForcedEnd(NamedTuple):
    """The guardian's decision to end an attempt.

    The decision determines the result only if the command was still running at the instant `at`.
    """

    at: float
    outcome: str
    reason: str
    deadline_passed: bool = False


class Attempt:
    """An attempt that is running or prepared, or a class process that waits for an attempt.

    All instants are values of the clock `lease.now`.
    """

    def __init__(self, launch: Launch, shepherd: int, channel: socket.socket, now: float) -> None:
        self.launch = launch
        self.key = launch["key"]
        #: Pid of the shepherd, and the socket to it.
        self.shepherd = shepherd
        self.channel = channel
        self.timeout_at = math.inf
        #: True: the attempt is prepared, but does not start until the node sends the message `release`.
        self.held = launch["held"]
        if not self.held:
            self.start_timeout(now)
        self.kill_at = math.inf
        self.kill_backoff = KillBackoff()
        #: True: the guardian has told the runner of the attempt's container to kill it.
        self.runner_signalled = False
        self.forced_end: ForcedEnd | None = None
        self.lease_ended = False
        #: True: the node is gone. Then even an attempt with `keep` ends with the lease and its `lost_after_s`.
        self.has_no_node = False
        self.started_ms: int | None = None
        #: The names of the processes that have outlived the command, and that the attempt waits for.
        self.waits_for = ""
        #: True: the attempt has ended, and its shepherd stays with processes that go on.
        self.has_left_processes = False
        #: True: the attempt can outlive its node before the log has its start. So the next node must hear of the start.
        self.is_extended_early = bool(self.lost_after_s) or self.held
        #: The launch of the waiting class process to which the guardian assigned this attempt. None: there was none.
        self.waiting_launch: Launch | None = None
        #: The time at which the guardian found all processes dead and began to wait for the shepherd's report.
        #: Infinite: the wait has not begun.
        self.unreported_since = math.inf

    def assign(self, launch: Launch, now: float) -> None:
        """Let this waiting class process run the attempt in `launch`."""
        self.waiting_launch, self.launch, self.key = self.launch, launch, launch["key"]
        self.is_extended_early = bool(self.lost_after_s)
        self.start_timeout(now)

    @property
    def lost_after_s(self) -> float:
        """How long the attempt outlives the lease. If this is not 0, the attempt is *extended*."""
        return self.launch.get("lost_after_s", 0.0)

    def deadlines(self, lease: Deadlines) -> Deadlines:
        return attempt_deadlines(self.launch | {"keep": False} if self.has_no_node else self.launch, lease)

    def describe(self) -> Holds | None:
        """Describe the attempt to a node that adopts it. Returns None for a waiting class process or an import."""
        if "attempt" not in self.launch:
            return None
        keep = self.launch["keep"] and not self.launch["until"]
        return Holds(key=self.key, attempt=self.launch["attempt"], lost_after_s=self.lost_after_s, keep=keep)

    def start_timeout(self, now: float) -> None:
        self.held = False
        self.timeout_at = now + self.launch["timeout_s"] if self.launch["timeout_s"] else math.inf

    def must_restart(self, report: dict[str, Any]) -> bool:
        """Return whether the attempt must be started again in a new process.

        That is the case if a waiting class process got the attempt, and then died for no known reason before the job
        began.
        """
        explained = report["failure"] or report["why"] or self.forced_end
        return self.waiting_launch is not None and self.started_ms is None and not explained

    def wake_at(self, lease: Deadlines) -> float:
        """Return when the guardian must check this attempt again."""
        timeout_at = math.inf if self.forced_end else self.timeout_at
        stop_at = math.inf if self.lease_ended else self.deadlines(lease).stop_at
        return min(timeout_at, stop_at, self.overdue_at)

    @property
    def overdue_at(self) -> float:
        """When the guardian must kill, if the shepherd has not reported. An engine gets time to remove a container."""
        return max(self.kill_at + CONTAINER_END_S_MAX * self.runner_signalled, self.kill_backoff.retry_at)


def with_local_deadlines(launch: Launch) -> Launch:
    """Convert the attempt's own deadlines, if it has any, from CLOCK_MONOTONIC to the clock of `lease.now`."""
    launch["until"] = [from_monotonic(float(instant)) for instant in launch["until"]]
    return launch


def result_of(attempt: Attempt, report: dict[str, Any]) -> Ended:
    """Return the result of an attempt from its shepherd's report."""
    exit_code, reason = _own_exit(report)
    # After a `failure`, such as an exception or a missing program, the code is not one that the job has chosen.
    is_allowed = exit_code in attempt.launch.get("success_codes", ()) and not report["failure"]
    reason = "" if is_allowed else reason
    outcome, forced = SUCCEEDED if exit_code == 0 or is_allowed else FAILED, attempt.forced_end
    if forced and report["ended_at"] < forced.at:
        forced = None
    if forced:
        outcome, reason = forced.outcome, forced.reason
    elif report["why"]:
        outcome, reason = REFUSED if report["absent"] else LOST, report["why"]
    if report["output_lost"]:
        reason = "; ".join(filter(None, (reason, f"output lost: {report['output_lost']}")))
    if outcome != SUCCEEDED:  # otherwise the container has exited, and its removal is tried again
        reason = reasons.with_warning(reason, report.get("container_stays", ""))
    result = _result(attempt.key, attempt.started_ms, outcome, reason)
    if report.get("is_exit_cut"):
        result["is_exit_cut"] = True
    if report.get("error_output"):
        result["error_output"] = report["error_output"]
    if report.get("is_tracked"):
        result["is_tracked"] = True
    if report.get("has_filled_disk") and outcome != SUCCEEDED:
        result["has_filled_disk"] = True
    result["deadline_passed"] = forced is not None and forced.deadline_passed
    result["never_started"] = report["never_started"] and outcome == LOST
    result["result"] = report["result"] if outcome == SUCCEEDED else report.get("raised", "")
    if report["result_dropped"] and outcome == SUCCEEDED:
        result["result_dropped"] = report["result_dropped"]
    result["cpu_ms"], result["peak_bytes"] = report["cpu_ms"], report["peak_bytes"]
    return {**result, "exit_code": exit_code, "output_tail": report["output_tail"]}


def result_without_report(attempt: Attempt, reason: str) -> Ended:
    """Return the result of an attempt whose processes are dead and whose shepherd did not report."""
    if attempt.forced_end is None:
        return _result(attempt.key, attempt.started_ms, LOST, reason)
    forced = attempt.forced_end
    result = _result(attempt.key, attempt.started_ms, forced.outcome, f"{forced.reason}; {reason}")
    result["deadline_passed"] = forced.deadline_passed
    return result


def result_not_started(key: str, reason: str) -> Ended:
    """Return the result of an attempt that this node did not start.

    The outcome is "lost", so that the run can get another attempt.
    """
    result = _result(key, None, LOST, reasons.not_started(reason))
    result["never_started"] = True
    return result


def _result(key: str, started_ms: int | None, outcome: str, reason: str) -> Ended:
    return Ended(
        key=key,
        outcome=outcome,
        exit_code=None,
        started_ms=started_ms,
        finished_ms=SystemClock().wall_ms(),
        reason=reason[:REASON_CHARS_MAX],
        output_tail="",
    )


def _own_exit(report: dict[str, Any]) -> tuple[int | None, str]:
    """Return the command's exit code (None if it has none) and why it failed ("" if no reason is known)."""
    if report["failure"]:
        return report["code"], report["failure"]
    status = report["status"]
    if status is None:
        return None, ""
    code = os.waitstatus_to_exitcode(status)
    return code if code >= 0 else None, reasons.exit_text(code) if code else ""
