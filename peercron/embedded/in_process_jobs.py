"""An application's side of all messages about jobs; `execution.attached.messages` has them.

It declares the jobs, runs the attempts that the node sends, and logs the failures of all others. Attempts outlive the
connection: their results wait here until a node has them in its log.
"""

from __future__ import annotations

import asyncio
import logging
import math
import os
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from contextlib import nullcontext, suppress
from dataclasses import replace
from typing import Any, Final

from peercron.client.own_run import within_attempt
from peercron.clock import SystemClock
from peercron.core.dropped_results import with_dropped
from peercron.embedded.job_modules import JobModules
from peercron.embedded.job_runs import Ending, JobRun, JobRunner, log_failure, log_retry
from peercron.errors import Problem
from peercron.execution import reasons
from peercron.execution.attached import messages
from peercron.execution.attached.declarations import Declaration
from peercron.execution.attached.messages import Ended, Message
from peercron.execution.attached.records import lock_record, mark_begun
from peercron.execution.attached.shared_process import difference
from peercron.execution.constants import PROCESSES_MAX, REASON_CHARS_MAX
from peercron.execution.job_classes.work import result_of
from peercron.execution.outputs.output import Output
from peercron.execution.stop_wait import QUIET_S, waiting_text
from peercron.jobs.cluster_client import ClusterClient, context_from
from peercron.jobs.error_scopes import untracked
from peercron.system.background_tasks import Tasks, start_task
from peercron.system.redaction.masking import NO_MASK
from peercron.system.serialization.exception_json import exception_json

#: If no node has confirmed an attempt for this long, the process cancels it: the cluster may have given it away. A
#: connection proves nothing, because its node may be frozen, or may never get through its start.
NODE_AWAY_S: Final = 30.0
#: The last part of that time has a timer of its own. So an event loop that was blocked first reads what has arrived.
UNREAD_S: Final = 1.0
#: When the application stops, a cancelled job gets this long to end.
CANCEL_S: Final = 1.0
#: The default of `kill_grace`. The model of jobs has it too, but an application does not load that.
KILL_GRACE_MS: Final = 10_000
#: Timeout for closing the connections of a job's client.
CLOSE_S: Final = 1.0
#: How long a stopping application waits until the node's log has its results.
FORGET_S, POLL_S = 1.0, 0.01

log = logging.getLogger(__name__)

#: The descriptors of the records that this process has locked.
_records: set[int] = set()


def _close_inherited_records() -> None:
    """Keep a forked child from holding the locks of its parent, whose attempts would then seem to outlive it."""
    while _records:
        with suppress(OSError):
            os.close(_records.pop())


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_inherited_records)


class _Attempt:
    """An attempt that this process holds: it runs, or its result waits for the node."""

    def __init__(self, message: messages.Run) -> None:
        self.key, self.variables = message.key, message.launch["variables"]
        self.run: JobRun | None = None
        #: The messages `Begun` and `Ended`, which the next node may ask for.
        self.reports: list[Message] = []
        self.mask = NO_MASK
        #: The outcome and the reason with which the attempt was cancelled.
        self.cancelled: tuple[str, str] | None = None
        self.is_over = self.is_forgotten = False
        #: Cancels the attempt unless a node confirms it.
        self.expiry: asyncio.TimerHandle | None = None
        #: True: its node has halted, and `expiry` is what that node has allowed.
        self._has_node_halted = False
        self._output = Output(message.output, message.launch.get("output_bytes_max", 0))
        self._lock, self._pid = threading.RLock(), os.getpid()
        self._record = -1

    def lock(self, record: str) -> None:
        """Raises OSError if the attempt must not start. The scheduler for development gives no record."""
        if record:
            self._record = lock_record(record)
            _records.add(self._record)

    def mark_begun(self) -> bool:
        return mark_begun(self._record)

    def unlock(self) -> None:
        record, self._record = self._record, -1
        if record in _records:
            _records.remove(record)
            os.close(record)

    def mask_references(self, launch: Any) -> None:
        """Mask the secrets that the job's `env` and `env_file` refer to. Raises Unresolved."""
        if launch["env"] or "env_file" in launch:
            from peercron.execution.shepherd.environment import read_references  # few jobs need it

            self.mask = read_references(launch, os.environ)
            self._output.hide(self.mask)

    def write(self, text: str) -> None:
        """Add to the output. Works in any thread."""
        if os.getpid() == self._pid:  # in a forked child, the lock may be taken for ever
            with self._lock:
                if not self.is_over:
                    self._output.write(text.encode(errors="backslashreplace"))

    def finish_output(self, *, has_failed: bool) -> tuple[str, str]:
        """Close the output. Returns its tail, and why its file could not be written."""
        with self._lock:
            self.is_over = True
            self._output.finish()
            return self._output.tail(has_failed=has_failed), self._output.error

    def cancel(self, outcome: str, reason: str) -> None:
        if self.cancelled is None and self.run is not None:
            self.cancelled = outcome, reason
            self.run.cancel(reason, is_failure=outcome == "timed_out")

    def expect_renewal(self) -> None:
        """Start the time within which a node must confirm the attempt, unless that time runs already."""
        if self.expiry is None and not self._has_node_halted:
            self._expire_after(NODE_AWAY_S)

    def renew(self, *, expects_more: bool) -> None:
        self.stop_expiry()
        self._has_node_halted = False
        if expects_more:
            self.expect_renewal()

    def outlive_node(self, seconds: float | None) -> None:
        """Go on without a node for this long. None: for any time."""
        self.stop_expiry()
        self._has_node_halted = True
        if seconds is not None:
            self._expire_after(seconds)

    def _expire_after(self, seconds: float) -> None:
        if not self.is_over:
            self.expiry = asyncio.get_running_loop().call_later(seconds - UNREAD_S, self._expire_soon, seconds)

    def stop_expiry(self) -> None:
        if self.expiry is not None:
            self.expiry.cancel()
            self.expiry = None

    def _expire_soon(self, seconds: float) -> None:
        self.expiry = asyncio.get_running_loop().call_later(min(seconds, UNREAD_S), self._expire, seconds)

    def _expire(self, seconds: float) -> None:
        if self.cancelled is None:
            reason = f"its node has not confirmed the run for {round(seconds, 1):g} s, so another host may take it over"
            self.warn_cancelled(reason)
            self.cancel("lost", reasons.NODE_DIED)

    def warn_cancelled(self, reason: str) -> None:
        job, run_id, attempt = (self.variables[f"PEERCRON_{name}"] for name in ("JOB", "RUN_ID", "ATTEMPT"))
        log.warning(
            "job %s is cancelled (run %s, attempt %s): %s", job.removeprefix("default/"), run_id, attempt, reason
        )


class ApplicationJobs:
    """The jobs of one process. Use it only in the event loop that is to run them. `JobModules` has the arguments."""

    def __init__(self, modules: Sequence[str], *, main: str, in_process: bool, runs_all: bool = False) -> None:
        self._modules = JobModules(modules, main=main, in_process=in_process, runs_all=runs_all)
        self._runner = JobRunner(echo=in_process)
        self._declaration: Declaration | None = None
        self._connection: Callable[[Message], None] | None = None
        self._attempts: dict[str, _Attempt] = {}
        self._tasks = Tasks()
        self._loading: asyncio.Task[None] | None = None
        self._is_leaving = False
        self._imported_s = -math.inf
        self._refusals: dict[str, list[str]] = {}

    def refusals(self) -> list[Problem]:
        """Return why the last import has refused jobs of this process's modules."""
        modules = self._declaration["modules"] if self._declaration is not None else ()
        return [Problem(module, reason) for module in modules for reason in self._refusals.get(module, ())]

    def awaits_import(self, *, may_block_loading: bool) -> bool:
        """Return whether the node has yet to define the jobs. `may_block_loading`: they may wait for the caller."""
        if self._connection is None or (may_block_loading and self._modules.is_loading):
            return False
        return self._modules.is_newer_than(self._imported_s)

    async def start(self) -> None:
        """Begin to load the modules. This does not wait for them, because one of them may be the caller."""
        self._loading = start_task(self._load())

    def connected(self, send: Callable[[Message], None]) -> None:
        """Use a new connection to the node."""
        self._connection = send
        self._declare()

    def disconnected(self) -> None:
        """Note that the connection has closed. The attempts go on."""
        self._connection = None
        for attempt in self._attempts.values():
            attempt.expect_renewal()

    def receive(self, message: Message) -> None:
        """Handle a message of the node."""
        match message:
            case messages.Run(key) if key not in self._attempts:
                self._start(message)
            case messages.Cancel(key) if attempt := self._attempts.get(key):
                attempt.cancel(message.outcome, message.reason)
            case messages.Renew(key) if attempt := self._attempts.get(key):
                attempt.renew(expects_more=message.renews)
            case messages.Halted(key) if attempt := self._attempts.get(key):
                attempt.outlive_node(message.seconds)
            case messages.Report(key) if attempt := self._attempts.get(key):
                if not message.renews:
                    attempt.stop_expiry()
                for report in attempt.reports:
                    self._send(report)
            case messages.Forget(key) if attempt := self._attempts.get(key):
                attempt.is_forgotten = True
                self._drop_if_done(attempt)
            case messages.Describe():
                found = [self._modules.describe(module, sources=message.sources) for module in message.modules]
                self._send(messages.Described(found))
            case messages.Imported():
                self._imported_s, self._refusals = message.loaded_s, message.refusals or {}
            case messages.Failed():
                _log_report(message)
            case _:  # about an attempt that is over
                pass

    async def stop(self, wait_s: float) -> None:
        """Take no further attempt, give the running ones `wait_s` to end, and cancel the others.

        A job that ignores its cancellation goes on. Its attempt then lasts until it returns or this process exits.
        """
        self._is_leaving = True
        self._send(messages.Leaving())
        if self._loading is not None:
            self._loading.cancel()
        try:
            await self._tasks.wait(min(wait_s, QUIET_S))
            if wait_s > QUIET_S:
                if jobs := [each.variables["PEERCRON_JOB"] for each in self._attempts.values() if not each.is_over]:
                    log.warning("%s", waiting_text(jobs, wait_s))
                await self._tasks.wait(wait_s - QUIET_S)
            self._warn_unfinished(wait_s)
            self._cancel_all(reasons.APPLICATION_STOPPED)
            await self._tasks.wait(CANCEL_S)
            for _ in range(round(FORGET_S / POLL_S)):
                if self._connection is None or not any(each.is_over for each in self._attempts.values()):
                    break
                await asyncio.sleep(POLL_S)
        finally:
            self._cancel_all(reasons.APPLICATION_STOPPED)
            for attempt in self._attempts.values():
                if attempt.run is None or attempt.is_over:
                    attempt.unlock()
                else:
                    attempt.run.call_when_over(attempt.unlock)

    async def _load(self) -> None:
        loaded: Future[Declaration] = Future()
        loaded.set_running_or_notify_cancel()

        def load() -> None:
            try:
                loaded.set_result(self._modules.load())
            except Exception as error:  # noqa: BLE001 - the task logs it
                loaded.set_exception(error)

        # An import may never end, and the application's exit would wait for a thread of `asyncio.to_thread`.
        threading.Thread(target=load, name="peercron imports", daemon=True).start()
        try:
            self._declaration = await asyncio.wrap_future(loaded)
        except Exception:
            log.exception("this process runs no jobs, because it cannot list them")
        self._declare()

    def _declare(self) -> None:
        if self._declaration is not None:
            self._send(messages.Declare(self._declaration, list(self._attempts), self._is_leaving))

    def _send(self, message: Message) -> None:
        if self._connection is not None:
            self._connection(message)

    def _report(self, attempt: _Attempt, message: Message) -> None:
        attempt.reports.append(message)
        self._send(message)

    def _cancel_all(self, reason: str) -> None:
        for attempt in self._attempts.values():
            attempt.cancel("lost", reason)

    def _warn_unfinished(self, wait_s: float) -> None:
        reason = f"it has not ended within the {wait_s:g} s that it gets when its process stops"
        for attempt in self._attempts.values():
            if attempt.run is not None and not attempt.run.task.done() and attempt.cancelled is None:
                attempt.warn_cancelled(f"{reason}; {_advice(int(attempt.variables['PEERCRON_ATTEMPT']))}")

    def _drop_if_done(self, attempt: _Attempt) -> None:
        if attempt.is_over and attempt.is_forgotten:
            attempt.unlock()
            del self._attempts[attempt.key]

    # One attempt.

    def _start(self, message: messages.Run) -> None:
        attempt = self._attempts[message.key] = _Attempt(message)
        launch, work = message.launch, message.work
        if refusal := self._refusal(attempt, message):
            self._end(attempt, Ended(attempt.key, *refusal, never_started=True, was_cancelled=False))
            return
        kind, variables = self._modules.find(work["target"]), launch["variables"]
        assert kind is not None
        try:
            attempt.mask_references(launch)
            _check_process(launch, insists=kind.in_process is True)
            client = ClusterClient(variables, work["ca"], waits_for_cluster=work["waits_for_cluster"])
            context = context_from(variables, work, client)
        except Exception as error:  # noqa: BLE001 - for example a missing secret; the node must get an end
            self._end(attempt, Ended(attempt.key, "failed", f"cannot start: {error}", was_cancelled=False))
            return
        started_ms = SystemClock().wall_ms()
        attempt.reports.append(begun := messages.Begun(attempt.key, started_ms))
        if not (message.reads_mark and attempt.mark_begun()):
            self._send(begun)
        success_codes = tuple(launch.get("success_codes", ()))
        with within_attempt(variables):
            run_id = variables["PEERCRON_RUN_ID"]
            attempt.run = self._runner.start(kind, context, attempt.write, success_codes, run_id, attempt.mask)
        if message.renews:
            attempt.expect_renewal()
        self._tasks.start(self._finish(attempt, attempt.run, client, message, started_ms))

    def _refusal(self, attempt: _Attempt, message: messages.Run) -> tuple[str, str] | None:
        """Lock the attempt's record. Returns an outcome and a reason if the attempt cannot start here."""
        if self._is_leaving:
            return "lost", reasons.not_started(reasons.APPLICATION_STOPPED)
        if self._modules.find(target := message.work["target"]) is None:
            return "refused", f"in_process: this application has not imported {target}"
        try:
            attempt.lock(message.record)
        except OSError as error:
            return "lost", reasons.not_started(error.strerror or str(error))
        return None

    async def _finish(
        self, attempt: _Attempt, run: JobRun, client: ClusterClient, message: messages.Run, started_ms: int
    ) -> None:
        ending: Ending = await asyncio.shield(run.task)
        work = message.work
        result, dropped = result_of(ending.returned, work)
        dropped = attempt.mask.text(dropped)[:REASON_CHARS_MAX]
        if ending.was_cancelled and attempt.cancelled is not None:
            outcome, reason = attempt.cancelled
        elif ending.reason:
            outcome, reason = "failed", ending.reason
        else:
            outcome, reason = "succeeded", "" if message.reads_dropped else with_dropped("", dropped)
        with suppress(Exception):  # the job has ended: an error here must not change its outcome
            async with asyncio.timeout(CLOSE_S):
                await client.close()
        path, traceback = ending.raised if work.get("is_call") and ending.raised is not None else ("", "")
        retry_ms = ending.retry_after_ms
        raised = exception_json(path, attempt.mask.text(traceback), retry_ms) if path or retry_ms else ""
        ended = Ended(
            attempt.key,
            outcome,
            reason,
            started_ms=started_ms,
            exit_code=ending.exit_code,
            was_cancelled=ending.was_cancelled,
            is_logged=ending.is_logged,
            result=result,
            raised=raised,
            result_dropped=dropped,
        )
        self._end(attempt, ended)

    def _end(self, attempt: _Attempt, ended: Ended) -> None:
        attempt.stop_expiry()
        tail, error = attempt.finish_output(has_failed=ended.outcome != "succeeded")
        # The node closes a connection with too long a message, and would get the same one on each new connection.
        reason = attempt.mask.text(ended.reason)[:REASON_CHARS_MAX]
        reason = reasons.with_warning(reason, f"output lost: {error}" if error else "")
        self._report(attempt, replace(ended, reason=reason, output_tail=tail, finished_ms=SystemClock().wall_ms()))
        self._drop_if_done(attempt)


def _check_process(launch: Any, *, insists: bool) -> None:
    """Raise ValueError if this process, which cannot change, lacks the job's variables, its directory or its limits.

    Such a job runs here only in the scheduler for development, or if a file gives these keys to a class that `insists`.
    """
    is_set = {
        "memory_max": launch.get("memory"),
        "processes_max": launch["processes"] != PROCESSES_MAX,
        "kill_grace": launch["grace_s"] * 1_000 != KILL_GRACE_MS,
    }
    if insists and (keys := ", ".join(key for key, value in is_set.items() if value)):
        raise ValueError(f"{keys}: needs a process of the job's own; leave out in_process=True, or {keys}")
    advice = "start the application with the job's values, or give the job a process of its own, on Linux"
    variables = {name: value for name, _, value in launch["env"]}
    if problem := difference(variables, launch["cwd"], whose="the application's", advice=advice):
        raise ValueError(problem)


def _advice(attempt: int) -> str:
    """Return the remedy for a job that lasts longer than its process."""
    again = f"it has now begun {attempt} times, and may never end: " if attempt > 1 else "to let it finish, "
    return (
        f"{again}raise shutdown_timeout of the Node, and with it the timeouts of the server, or give the job a process "
        "of its own with in_process=False; Gunicorn's --max-requests stops processes often"
    )


def _log_report(failed: messages.Failed) -> None:
    """Log the end of an attempt that this process has not seen. After a loss or a refusal, another one may follow."""
    job, run_id, attempt, reason = failed.job, failed.run_id, failed.attempt, failed.reason
    if failed.outcome in ("lost", "refused", "skipped"):
        name, outcome = job.removeprefix("default/"), failed.outcome
        if reason.startswith(reasons.APPLICATION_ENDED) and attempt > 1:  # a killed process could not say so itself
            reason = f"{reason}; {_advice(attempt)}"
        logger = logging.getLogger(f"peercron.job.{job}")
        logger.warning("job %s was %s (run %s, attempt %d): %s", name, outcome, run_id, attempt, reason)
    elif failed.asks_for_retry:
        log_retry(job, run_id, attempt, reason)
    else:
        with untracked() if failed.is_tracked else nullcontext():
            log_failure(job, run_id, attempt, reason, details=failed.details)
