"""The guardian: starts an attempt when the node asks for it, and ends the attempt when its time is over or the node
fails.

The guardian runs in a session of its own, so that signals to the node's terminal or process group do not reach it.
When the node stops, the guardian ends all attempts, and then exits. When the node dies or restarts, extended attempts
go on, and the guardian waits for the next node to adopt them. It starts no further attempt, and exits when it is empty.
The same holds when the node halts, but then a lease without an end goes on too.

The event loop must never block: the guardian does not wait for a process or for the node. It uses the disk only for
the socket at which it waits for the next node.
An internal error ends the guardian. Its shepherds then end their attempts, and the node starts a new guardian.
"""

from __future__ import annotations

import contextlib
import json
import math
import os
import selectors
import signal
import socket
from collections import deque
from collections.abc import Callable
from typing import Any

from peercron.execution import reasons
from peercron.execution.constants import (
    BACKGROUND_MAX,
    LAST_LEASE_S,
    MESSAGES_PER_TURN_MAX,
    REPORT_BYTES_MAX,
    REPORT_WAIT_S,
    RUNNING_MAX_MAX,
    WAIT_S_MAX,
)
from peercron.execution.containers.runner import KILL_SIGNAL, signal_runner
from peercron.execution.guardian import attempt as results
from peercron.execution.guardian import protocol as guardian_protocol
from peercron.execution.guardian.adoption import AdoptionSocket, KeptResults
from peercron.execution.guardian.attempt import (
    CANCELLED,
    FAILED,
    LOST,
    TIMED_OUT,
    Attempt,
    ForcedEnd,
    with_local_deadlines,
)
from peercron.execution.guardian.containers import Removals
from peercron.execution.guardian.folders import abstract_address
from peercron.execution.guardian.orphans import Orphans
from peercron.execution.guardian.process_limit import ProcessLimit
from peercron.execution.guardian.protocol import Launch
from peercron.execution.guardian.shepherds import ShepherdProcess, Shepherds, send_attempt
from peercron.execution.host_processes import (
    child_exit_pipe,
    descendants_in,
    kill_descendants,
    process_table,
    send_signal_to_all,
)
from peercron.execution.ipc_socket import LineSocket
from peercron.execution.lease import from_monotonic, now
from peercron.execution.shepherd.guardian_context import GuardianContext


class Guardian:
    """Serves a node. `folder` is where it waits for the next one. Empty: it outlives only a node that has halted."""

    def __init__(self, node: socket.socket, context: GuardianContext, folder: str = "") -> None:
        self._context, self._folder, self._abstract = context, folder, b""
        with contextlib.suppress(OSError):  # a disk that has failed would not answer later
            self._abstract = abstract_address(os.fstat(context.lock))
        #: True: the last node that sent a lease has halted. A later node that fails before it sends a lease does not
        #: reset this flag.
        self._has_node_halted = False
        self._lease = context.lease
        self._selector = selectors.DefaultSelector()
        #: Lines from the node that have not been handled yet.
        self._received: deque[bytes] = deque()
        self._node = self._connect(node)
        #: True: the node's connection has closed, and the guardian has yet to act on that.
        self._node_died = False
        self._has_node = True
        self._adoption_socket: AdoptionSocket | None = None
        self._results = KeptResults()
        self._attempts: dict[str, Attempt] = {}
        #: Class processes that wait for an attempt. They do nothing, so they need no lease.
        self._waiting_class_processes: dict[str, Attempt] = {}
        self._shepherds = Shepherds(context)
        #: Pid of each shepherd that has not been reaped yet -> its last attempt.
        self._last_attempts: dict[int, Attempt] = {}
        self._orphans = Orphans()
        self._removals = Removals(context.records)
        self._process_limit = ProcessLimit()
        #: True: no further attempt starts, and the guardian exits when it is empty.
        self._stopping = False
        self._terminated = False

    def terminate(self, *, even_with_node: bool) -> None:
        """End all attempts and exit, in the next turn of the loop. A signal handler may call this."""
        self._terminated = self._terminated or even_with_node or not self._has_node

    def run(self) -> None:
        child_exits = child_exit_pipe()
        self._selector.register(child_exits, selectors.EVENT_READ, lambda _: os.read(child_exits, 4096))
        self._node.send({"is": "ready", "pid": os.getpid()})
        while self._has_work() or not self._stopping:
            for key, events in self._selector.select(self._wait_s()):
                key.data(events)
            self._reap_shepherds()
            self._handle_messages()  # before the deadlines, because a message may extend the lease
            if self._terminated:
                self._terminated = False
                self._close(reasons.NODE_STOPPED)
            self._enforce_deadlines()
        if self._adoption_socket is not None:
            self._adoption_socket.close()

    def _has_work(self) -> bool:
        return bool(
            self._attempts or self._orphans.expected or self._removals.attempts or self._results or self._node_died
        )

    def _wait_s(self) -> float | None:
        if self._received or self._node_died or self._terminated:
            return 0.0
        wake_at = min(self._shepherds.end_idle_at, self._results.drop_at)
        wake_at = min(wake_at, now() + WAIT_S_MAX) if self._adoption_socket else wake_at
        if not self._attempts and not self._orphans.expected:
            return None if wake_at == math.inf else max(0.0, wake_at - now())
        lease = self._lease.deadlines
        wake_at = min(wake_at, min((attempt.wake_at(lease) for attempt in self._attempts.values()), default=math.inf))
        wake_at = min(wake_at, self._process_limit.check_at) if self._attempts else wake_at
        if self._orphans.expected:
            wake_at = min(wake_at, self._orphans.kill_at)
        return min(max(0.0, wake_at - now()), WAIT_S_MAX)

    # Losing a node, and finding the next one.

    def _connect(self, node: socket.socket) -> LineSocket:
        return LineSocket(
            node, self._selector, on_line=self._received.append, on_close=self._on_node_died, close_on_send_error=True
        )

    def _on_node_died(self) -> None:
        self._stopping = self._node_died = True

    def _go_on_without_node(self) -> None:
        """End the attempts that are not extended. If anything else is left, wait for the next node."""
        self._node_died = self._has_node = False
        is_endless = self._lease.deadlines.stop_at == math.inf
        # End an unlimited lease unless the node has halted: a restore on another host may replace a node that is gone.
        if is_endless and not self._has_node_halted:
            self._lease.set(stop_at=now(), kill_at=now() + LAST_LEASE_S)
        extended = [attempt for attempt in self._all_attempts() if attempt.lost_after_s]
        if self._folder and (extended or self._results):
            with contextlib.suppress(OSError):
                self._adoption_socket = AdoptionSocket(self._folder, self._selector, self._on_next_node, self._abstract)
        if self._adoption_socket is None:
            self._close(reasons.NODE_DIED)
            return
        self._end_all(reasons.NODE_DIED, spare=_is_extended)
        if not (is_endless and self._has_node_halted):
            self._results.wait_for_node(now(), extended)
        for attempt in extended:
            attempt.has_no_node = True

    def _on_halt(self, *, is_disk_full: bool) -> None:
        """Prepare to outlive the node, and ask each shepherd whether its attempt has filled the disk."""
        self._has_node_halted = True
        if not self._stopping:
            self._folder = os.path.dirname(self._context.records)
        for attempt in self._attempts.values():
            attempt.is_extended_early = True
            with contextlib.suppress(OSError):
                attempt.channel.send(json.dumps({"is_disk_full": is_disk_full}).encode())

    def _on_next_node(self, node: socket.socket) -> None:
        self._node, self._has_node, self._adoption_socket = self._connect(node), True, None
        self._results.drop_at = math.inf
        for attempt in self._all_attempts():
            attempt.has_no_node = False
            if holds := attempt.describe():
                self._node.send({"is": "holds", **holds}, at_once=False)
                if attempt.is_extended_early and attempt.started_ms is not None:
                    self._report_start(attempt, at_once=False)
                if attempt.waits_for:
                    self._report_wait(attempt)
        for holds, result in self._results:
            self._node.send({"is": "holds", **holds}, at_once=False)
            self._node.send({"is": "ended", **result}, at_once=False)
        self._node.send({"is": "ready", "pid": os.getpid(), "version": guardian_protocol.ADOPTION_VERSION})

    def _all_attempts(self) -> list[Attempt]:
        return [*self._attempts.values(), *self._orphans.attempts, *self._removals.attempts]

    def _close(self, reason: str, grace_s: float = math.inf) -> None:
        """End everything, and leave nothing for another node."""
        self._stopping, self._folder = True, ""
        self._results.clear()
        if self._adoption_socket is not None:
            self._adoption_socket.close()
            self._adoption_socket = None
        self._end_all(reason, spare=lambda _: False, grace_s=grace_s)

    # Messages from the node.

    def _handle_messages(self) -> None:
        for _ in range(min(MESSAGES_PER_TURN_MAX, len(self._received))):
            try:
                self._handle(guardian_protocol.decode(self._received.popleft()))
            except (ValueError, KeyError, TypeError) as error:
                self._node.send({"is": "log", "text": f"ignored an invalid message of the node: {error!r}"})
        if self._node_died and not self._received:  # the node's last messages may have extended an attempt
            self._go_on_without_node()

    def _handle(self, message: dict[str, Any]) -> None:
        match message["do"]:
            case "launch":
                self._launch(with_local_deadlines(guardian_protocol.parse_launch(message["launch"])), self._attempts)
            case "warm":
                self._launch(guardian_protocol.parse_launch(message["launch"]), self._waiting_class_processes)
            case "assign":
                launch = with_local_deadlines(guardian_protocol.parse_launch(message["launch"]))
                self._assign(str(message["worker"]), launch)
            case "lease":
                stop_at, kill_at = float(message["stop_at"]), float(message["kill_at"])
                self._lease.set(stop_at=from_monotonic(stop_at), kill_at=from_monotonic(kill_at))
                self._has_node_halted = False
            case "release":
                self._release(self._attempts.get(message["key"]))
            case "stop":
                self._stop(message["key"], str(message["reason"]))
            case "extend":
                self._extend(self._attempts.get(message["key"]), float(message["lost_after_s"]))
            case "end_unextended":
                self._end_some(str(message["reason"]), spare=lambda each: _is_kept(each) or _is_extended(each))
            case "forget":
                self._results.forget(message["key"])
            case "ping":
                self._node.send({"is": "alive"})
            case _:
                self._handle_end(message)

    def _handle_end(self, message: dict[str, Any]) -> None:
        """Handle a message about the end of the node, or of its session."""
        match message["do"]:
            case "halt":
                self._on_halt(is_disk_full=bool(message["is_disk_full"]))
            case "keep":
                self._results.add(message["holds"], message["result"])
            case "detach":
                self._end_all(str(message["reason"]), spare=_is_extended, grace_s=float(message["grace_s"]))
            case "end_all":
                self._end_some(str(message["reason"]), spare=_is_kept)
            case "close":
                self._close(str(message["reason"]), float(message["grace_s"]))
            case unknown:
                raise ValueError(f"unknown message {unknown!r}")

    # Starting attempts.

    def _launch(self, launch: Launch, group: dict[str, Attempt]) -> None:
        """Give the attempt to a shepherd and add it to `group`: the running attempts or the waiting class processes."""
        if launch["key"] in group:
            return
        if refusal := self._refusal(launch, waiting_class_process=group is self._waiting_class_processes):
            self._report(results.result_not_started(launch["key"], refusal))
            return
        try:
            shepherd = self._shepherds.start(launch)
        except OSError as error:  # too many processes or descriptors, or no memory
            self._report(results.result_not_started(launch["key"], f"cannot fork: {error.strerror}"))
            return
        self._add(launch, shepherd, group)

    def _add(self, launch: Launch, shepherd: ShepherdProcess, group: dict[str, Attempt]) -> None:
        attempt = Attempt(launch, shepherd.pid, shepherd.channel, now())
        group[attempt.key] = self._last_attempts[shepherd.pid] = attempt
        self._selector.register(attempt.channel, selectors.EVENT_READ, lambda _: self._read_reports(attempt))

    def _refusal(self, launch: Launch, *, waiting_class_process: bool = False) -> str:
        """Return why the attempt must not start here now, or an empty string."""
        if self._stopping:
            return reasons.NODE_STOPPING
        if launch["until"] and now() >= launch["until"][0]:
            return reasons.DEADLINE_PASSED
        if waiting_class_process:
            return ""
        if not launch["until"] and now() >= self._lease.deadlines.stop_at:
            return reasons.NO_LEASE
        if len(self._attempts) + len(self._orphans.attempts) >= RUNNING_MAX_MAX:
            return reasons.too_many_attempts(RUNNING_MAX_MAX)
        in_use = len(self._attempts) + len(self._waiting_class_processes) + self._shepherds.idle_count
        ended = len(self._last_attempts) - in_use
        if ended >= BACKGROUND_MAX and self._leaves_processes(launch):
            return reasons.too_many_in_background(BACKGROUND_MAX)
        return ""

    def _leaves_processes(self, launch: Launch) -> bool:
        """Return whether a job keeps its background, or has ended attempts whose daemons are still alive."""
        jobs = (_job_of(each.launch) for each in self._last_attempts.values() if each.has_left_processes)
        return launch.get("background", False) or (not launch.get("kills_background") and _job_of(launch) in jobs)

    def _assign(self, class_process: str, launch: Launch) -> None:
        """Give the attempt to a waiting class process. If that fails, start the attempt in a new process."""
        attempt = self._waiting_class_processes.get(class_process)
        if attempt is None or not self._give(attempt, launch):
            self._launch(launch, self._attempts)
            # End the class process, because the node counts it as used and has already started another one.
            self._stop(class_process, "the class process did not get its attempt")

    def _give(self, class_process: Attempt, launch: Launch) -> bool:
        """Let a waiting class process run the attempt. Returns False if that is impossible."""
        if launch["key"] in self._attempts or self._refusal(launch):
            return False
        try:
            send_attempt(class_process.channel, {"assign": launch})
        except OSError:  # the class process is dying, or the launch is too large for one message
            return False
        del self._waiting_class_processes[class_process.key]
        class_process.assign(launch, now())
        self._attempts[class_process.key] = class_process
        return True

    def _release(self, attempt: Attempt | None) -> None:
        if attempt is not None and attempt.held and attempt.forced_end is None:
            attempt.start_timeout(now())
            with contextlib.suppress(OSError):
                attempt.channel.send(json.dumps({"go": True}).encode())

    def _extend(self, attempt: Attempt | None, lost_after_s: float) -> None:
        """Postpone the deadlines of an attempt. Its shepherd needs the value too, in case this process hangs later."""
        if attempt is not None and lost_after_s > attempt.lost_after_s:
            attempt.launch["lost_after_s"] = lost_after_s
            with contextlib.suppress(OSError):
                attempt.channel.send(json.dumps({"lost_after_s": lost_after_s}).encode())

    # Reports from the shepherds.

    def _read_reports(self, attempt: Attempt) -> None:
        while self._is_known(attempt):
            try:
                data = attempt.channel.recv(REPORT_BYTES_MAX)
            except BlockingIOError:
                return
            except ConnectionResetError:
                # The shepherd exited without reading our last message. Its report is still in the socket, so read on.
                continue
            except OSError:
                data = b""
            if not data:  # the shepherd is exiting; `_reap_shepherds` does the rest
                self._close_channel(attempt)
                return
            self._handle_report(attempt, json.loads(data))

    def _handle_report(self, attempt: Attempt, report: dict[str, Any]) -> None:
        if report.get("started_ms") is not None:
            attempt.started_ms = report["started_ms"]
            # If the attempt has already ended, hold this message back to send it in one write with the result.
            self._report_start(attempt, at_once="status" not in report)
        if "broke" in report:
            self._node.send({"is": "log", "text": f"internal error in a shepherd: {report['broke']}"})
        elif "status" in report and attempt.must_restart(report):
            self._remove(attempt)
            self._launch(attempt.launch, self._attempts)
        elif "status" in report:
            attempt.has_left_processes = report.get("is_released", False)
            if report["idle"] and not self._stopping:
                self._keep_shepherd(attempt)
            elif report.get("waits") and not self._stopping and attempt.forced_end is None:
                self._keep_class_process(attempt)
            else:
                self._remove(attempt)
            self._report(results.result_of(attempt, report), attempt)
        elif "waits_for" in report:
            attempt.waits_for = report["waits_for"]
            self._report_wait(attempt)
        elif "held" in report:
            self._node.send({"is": "held", "key": attempt.key})
        elif "has_filled_disk" in report and attempt.key in self._attempts:
            self._node.send({"is": "measured", "key": attempt.key, "has_filled_disk": report["has_filled_disk"]})

    def _report_start(self, attempt: Attempt, *, at_once: bool) -> None:
        self._node.send({"is": "started", "key": attempt.key, "started_ms": attempt.started_ms}, at_once=at_once)

    def _report_wait(self, attempt: Attempt) -> None:
        self._node.send({"is": "waits_for", "key": attempt.key, "names": attempt.waits_for})

    def _reap_shepherds(self) -> None:
        with contextlib.suppress(ChildProcessError):
            while (child := os.waitpid(-1, os.WNOHANG))[0]:
                self._shepherds.on_exit(child[0])
                if removed := self._removals.on_exit(child[0]):
                    self._report(*removed)
                attempt = self._last_attempts.pop(child[0], None)
                if attempt is not None:
                    self._on_shepherd_exit(attempt, killed=os.WIFSIGNALED(child[1]))

    def _on_shepherd_exit(self, attempt: Attempt, *, killed: bool) -> None:
        self._read_reports(attempt)
        waiting = self._last_attempts.get(attempt.shepherd)
        if waiting is not None and waiting.channel is attempt.channel:  # the last report has kept the class process
            attempt = self._last_attempts.pop(attempt.shepherd)
            self._read_reports(attempt)
        unreported = self._is_known(attempt)
        if unreported:
            self._remove(attempt)
            self._orphans.attempts.append(attempt)
        if unreported or killed:
            self._orphans.expect()

    def _is_known(self, attempt: Attempt) -> bool:
        return attempt in (self._attempts.get(attempt.key), self._waiting_class_processes.get(attempt.key))

    def _keep_shepherd(self, attempt: Attempt) -> None:
        """Let the shepherd of an ended attempt wait for another attempt."""
        self._forget(attempt)
        self._selector.unregister(attempt.channel)
        self._shepherds.keep(ShepherdProcess(attempt.shepherd, attempt.channel), now())

    def _keep_class_process(self, attempt: Attempt) -> None:
        """Let the class process of an ended attempt wait for another attempt."""
        assert attempt.waiting_launch is not None
        self._forget(attempt)
        self._selector.unregister(attempt.channel)
        shepherd = ShepherdProcess(attempt.shepherd, attempt.channel)
        self._add(attempt.waiting_launch, shepherd, self._waiting_class_processes)
        self._node.send({"is": "waits", "key": attempt.waiting_launch["key"], "after": attempt.key}, at_once=False)

    def _report_for_shepherd(self, attempt: Attempt, reason: str) -> None:
        """Report an attempt whose processes are dead and whose shepherd cannot report, once its container is gone."""
        if result := self._removals.start(attempt, reason):
            self._report(result, attempt)

    def _remove(self, attempt: Attempt) -> None:
        self._close_channel(attempt)
        self._forget(attempt)

    def _forget(self, attempt: Attempt) -> None:
        self._attempts.pop(attempt.key, None)
        self._waiting_class_processes.pop(attempt.key, None)

    def _close_channel(self, attempt: Attempt) -> None:
        if attempt.channel.fileno() >= 0:
            self._selector.unregister(attempt.channel)
            attempt.channel.close()

    def _report(self, result: guardian_protocol.Ended, attempt: Attempt | None = None) -> None:
        if attempt is not None and self._folder:
            self._results.keep(attempt, result)
        self._node.send({"is": "ended", **result})

    # Ending attempts.

    def _enforce_deadlines(self) -> None:
        instant = now()
        self._shepherds.end_idle(instant)
        if self._results.drop_at <= instant or (self._adoption_socket and self._adoption_socket.is_removed()):
            self._close(reasons.NODE_DIED)
        self._enforce_process_limit(instant)
        lease = self._lease.deadlines
        for attempt in self._attempts.values():
            if attempt.timeout_at <= instant and attempt.forced_end is None:
                self._end(attempt, TIMED_OUT, reasons.timed_out(attempt.launch["timeout_s"]))
            deadlines = attempt.deadlines(lease)
            if deadlines.stop_at <= instant and not attempt.lease_ended:
                attempt.lease_ended = True
                self._end_at_deadline(attempt, deadlines.kill_at)
        for attempt in self._kill_overdue(instant):
            os.kill(attempt.shepherd, signal.SIGKILL)  # it is not reaped yet, so its pid cannot have been reused
            reason = "the result is incomplete: the process that supervised the attempt hangs, probably on the disk"
            self._remove(attempt)
            self._report_for_shepherd(attempt, reason)
        if self._orphans.expected and self._orphans.kill_at <= instant:
            for attempt in self._orphans.kill(instant, self._last_attempts.keys() | self._removals.pids):
                self._report_for_shepherd(attempt, reasons.SUPERVISOR_KILLED)

    def _enforce_process_limit(self, instant: float) -> None:
        for attempt, count in self._process_limit.exceeded(self._attempts.values(), instant):
            reason = reasons.too_many_processes(count, attempt.launch["processes"])
            # Backdate the decision with `since`, so that the attempt fails even if the command has already succeeded.
            self._end(attempt, FAILED, reason, kill_at=instant, since=-math.inf)

    def _stop(self, key: str, reason: str) -> None:
        """End an attempt or a waiting class process, if there is one with this key."""
        if (class_process := self._waiting_class_processes.pop(key, None)) is not None:
            self._attempts[class_process.key] = class_process
        if key in self._attempts:
            self._end(self._attempts[key], CANCELLED, reason)

    def _end_at_deadline(self, attempt: Attempt, kill_at: float) -> None:
        own = bool(attempt.launch["until"])
        outcome, reason = (TIMED_OUT, reasons.DEADLINE_PASSED) if own else (LOST, reasons.LEASE_ENDED)
        self._end(attempt, outcome, reason, kill_at=kill_at, deadline_passed=own)

    def _kill_overdue(self, instant: float) -> list[Attempt]:
        """Kill the processes of all attempts whose KILL is due, if their shepherds have not done it.

        Returns the attempts whose shepherd seems to hang: their last process died more than REPORT_WAIT_S seconds ago,
        and there is still no report.
        """
        for attempt in self._attempts.values():
            if attempt.kill_at <= instant and "container" in attempt.launch and not attempt.runner_signalled:
                attempt.runner_signalled = True
                signal_runner(attempt.shepherd, KILL_SIGNAL)
        overdue = [attempt for attempt in self._attempts.values() if attempt.overdue_at <= instant]
        if not overdue:
            return []
        processes = process_table()
        for attempt in overdue:
            left = descendants_in(processes, attempt.shepherd)
            send_signal_to_all(left, signal.SIGKILL)
            if left:
                kill_descendants(attempt.shepherd)
            attempt.kill_backoff.tried(instant)
            attempt.unreported_since = math.inf if left else min(attempt.unreported_since, instant)
        return [attempt for attempt in overdue if instant - attempt.unreported_since > REPORT_WAIT_S]

    def _end(
        self,
        attempt: Attempt,
        outcome: str,
        reason: str,
        *,
        kill_at: float = math.inf,
        since: float | None = None,
        deadline_passed: bool = False,
    ) -> None:
        """Let the shepherd send TERM now, and KILL at `kill_at` or after the grace period, whichever is earlier.

        If the shepherd does not send KILL in time, the guardian does. The first call determines the outcome and the
        reason.
        """
        instant = now()
        decided_at = instant if since is None else since
        attempt.forced_end = attempt.forced_end or ForcedEnd(decided_at, outcome, reason, deadline_passed)
        attempt.kill_at = min(attempt.kill_at, kill_at, instant + attempt.launch["grace_s"])
        with contextlib.suppress(OSError):
            attempt.channel.send(json.dumps({"kill_at": attempt.kill_at}).encode())

    def _end_some(self, reason: str, *, spare: Callable[[Attempt], bool], grace_s: float = math.inf) -> None:
        """End the attempts for which `spare` is false."""
        for attempt in self._attempts.values():
            if not spare(attempt):
                self._end(attempt, LOST, reason, kill_at=now() + grace_s)

    def _end_all(self, reason: str, *, spare: Callable[[Attempt], bool], grace_s: float = math.inf) -> None:
        """Like `_end_some`, but also end the idle shepherds and the waiting class processes."""
        self._shepherds.end_idle(math.inf)
        self._attempts |= self._waiting_class_processes
        self._waiting_class_processes.clear()
        self._end_some(reason, spare=spare, grace_s=grace_s)


def _job_of(launch: Launch) -> object:
    return launch.get("attempt", {}).get("job_key")


def _is_kept(attempt: Attempt) -> bool:
    return attempt.launch["keep"]


def _is_extended(attempt: Attempt) -> bool:
    return attempt.lost_after_s > 0
