"""Runs jobs in this process: coroutines in the event loop, plain functions in threads.

This module knows no node and no socket, and works on every system:

    run = JobRunner().start(kind, context, write=output.append)
    run.cancel("timed out after 60 s", is_failure=True)
    ending = await run.task
"""

from __future__ import annotations

import asyncio
import contextvars
import logging
import os
import sys
import threading
from collections.abc import Callable, Coroutine, Generator
from concurrent.futures import Future
from contextlib import AsyncExitStack, suppress
from functools import partial
from typing import Any, Final, Generic, NamedTuple, TypeVar

from peercron.clock import SystemClock
from peercron.embedded.run_output import RunOutput
from peercron.errors import RetryLater
from peercron.jobs.context import RunContext
from peercron.jobs.django_setup import close_django_connections
from peercron.jobs.error_scopes import own_error_scope
from peercron.jobs.interrupts import is_from_signal
from peercron.jobs.job_class import Job, describe_error, is_coroutine, perform
from peercron.jobs.retry_requests import retry_after_ms
from peercron.jobs.tracebacks import IS_LOGGED, format_traceback, own_frames
from peercron.system.redaction.masking import NO_MASK, Mask
from peercron.system.serialization.exception_json import class_path

#: If a cancelled job has not ended after this time, the application's log and the run's output say so.
CANCEL_S: Final = 1.0
NOT_CANCELLED: Final = "the job has not ended yet: it blocks the application's event loop, or ignores its cancellation"

log = logging.getLogger(__name__)

T = TypeVar("T")
#: If a coroutine blocks the event loop for longer than this, it is reported. asyncio's debug mode has the same limit.
BLOCK_MS: Final = 100


class Watched(Generic[T]):
    """Awaits a coroutine, and calls `on_block` if it blocks the event loop for longer than BLOCK_MS.

    `on_block` gets the blocked time in milliseconds. It is called again only if the coroutine blocks for even longer.
    """

    def __init__(self, coroutine: Coroutine[Any, Any, T], on_block: Callable[[int], None]) -> None:
        self._coroutine, self._on_block = coroutine, on_block
        self._longest_ms = BLOCK_MS

    def __await__(self) -> Generator[Any, Any, T]:
        clock = SystemClock()
        step: Callable[[], Any] = partial(self._coroutine.send, None)
        while True:
            began_s = clock.monotonic()
            try:
                awaited = step()
            except StopIteration as end:
                result: T = end.value
                return result
            finally:
                self._check(round((clock.monotonic() - began_s) * 1000))
            try:
                step = partial(self._coroutine.send, (yield awaited))
            except BaseException as error:  # noqa: BLE001 - passed on to the coroutine, like a cancellation
                step = partial(self._coroutine.throw, error)

    def _check(self, step_ms: int) -> None:
        if step_ms > self._longest_ms:
            self._longest_ms = step_ms
            self._on_block(step_ms)


class Ending(NamedTuple):
    """How the function of a job has ended."""

    returned: object = None
    #: Why it has failed. Empty: it has succeeded, or its cancellation has ended it.
    reason: str = ""
    #: The exit code that a process of its own would have had.
    exit_code: int | None = 0
    #: True: `JobRun.cancel` was called before the end.
    was_cancelled: bool = False
    #: True: the application's log has the failure.
    is_logged: bool = False
    #: The class path and the traceback of the exception that it raised. None: it raised none.
    raised: tuple[str, str] | None = None
    #: See `AttemptFinished.retry_after_ms`.
    retry_after_ms: int = 0


class JobRunner:
    """Starts jobs. `echo`: text that a job prints also goes to the application's own streams."""

    def __init__(self, *, echo: bool = True) -> None:
        self._output = RunOutput(echo=echo)

    def start(
        self,
        kind: type[Job],
        context: RunContext,
        write: Callable[[str], None],
        success_codes: tuple[int, ...] = (),
        run_id: str = "",
        mask: Mask = NO_MASK,
    ) -> JobRun:
        """Start a job in the running event loop. `write` gets its output, in any thread.

        `run_id`: the run that the log names, if it is a later one than that in the context. `mask`: the secrets that
        the application's log must not get.
        """
        return JobRun(kind, context, write, self._output, success_codes, run_id or context.run_id, mask)


class JobRun:
    """One attempt of a job. `task` ends when the job's function has ended, and returns how."""

    def __init__(
        self,
        kind: type[Job],
        context: RunContext,
        write: Callable[[str], None],
        output: RunOutput,
        success_codes: tuple[int, ...],
        run_id: str,
        mask: Mask,
    ) -> None:
        self._run_id, self._mask = run_id, mask
        self._context, self._write, self._success_codes = context, write, success_codes
        self._has_begun, self._pid = False, os.getpid()
        #: True: `cancel` was called. `ctx.cancelled` does not tell, because the job can set that event too.
        self._is_cancelled = False
        #: Why the attempt was cancelled, if that is a failure.
        self._failure = ""
        self._thread: Future[Any] | None = None
        self.task: asyncio.Task[Ending] = asyncio.create_task(self._run(kind, output), name=context.job)

    def cancel(self, reason: str, *, is_failure: bool = False) -> None:
        """Set `ctx.cancelled`, and cancel a coroutine. With `is_failure`, the end is logged as a failure."""
        if self._is_cancelled or self.task.done():
            return
        self._is_cancelled, self._failure = True, reason if is_failure else ""
        self._context.cancel()
        if self._has_begun:
            self.task.cancel()
        timer = asyncio.get_running_loop().call_later(CANCEL_S, self._warn_not_cancelled, reason)
        self.task.add_done_callback(lambda _: timer.cancel())

    def call_when_over(self, callback: Callable[[], None]) -> None:
        """Call back when the function has ended. For a thread, this works even after the event loop has closed."""
        (self._thread or self.task).add_done_callback(lambda _: callback())

    async def _run(self, kind: type[Job], output: RunOutput) -> Ending:
        with own_error_scope():  # also around the log of a failure, from which Sentry makes its event
            return await self._run_and_log(kind, output)

    async def _run_and_log(self, kind: type[Job], output: RunOutput) -> Ending:
        self._has_begun = True
        if self._is_cancelled:
            return Ending(exit_code=None, was_cancelled=True)
        try:
            with output.sent_to(self._write, self._mask):
                returned = await self._perform(kind)
        except GeneratorExit:  # the event loop has closed
            raise
        except BaseException as error:
            self._exit_if_forked(error)
            if isinstance(error, KeyboardInterrupt) and self._thread is None and is_from_signal(error):
                raise
            return self._ending_after(error)
        self._exit_if_forked(None)
        if self._failure:
            self._log_failure(self._failure, None)
        return Ending(returned, was_cancelled=self._is_cancelled, is_logged=bool(self._failure))

    async def _perform(self, kind: type[Job]) -> object:
        """Run the job. With Django, a coroutine gets a thread for its queries, and so connections, of its own."""
        work = Watched(perform(kind, self._context, self._call_in_thread), self._warn_blocked)
        if "django.db" not in sys.modules or not is_coroutine(kind.run):
            return await work
        asgiref = sys.modules["asgiref.sync"]  # Django has imported it
        returned, failure = None, None
        async with AsyncExitStack() as stack:
            await stack.enter_async_context(asgiref.ThreadSensitiveContext())
            stack.push_async_callback(asgiref.sync_to_async(close_django_connections))
            try:
                returned = await work
            except GeneratorExit:  # the event loop has closed, so nothing can be awaited
                stack.pop_all()
                raise
            except BaseException as error:  # noqa: BLE001 - it is raised again below
                failure = error
            self._exit_if_forked(failure)  # a child does not have that thread
        # Only now: `sync_to_async` raises an exception that is under way once more, which adds its frames.
        if failure is not None:
            try:
                raise failure
            finally:
                del failure  # the traceback refers to this frame: a cycle would keep the job's objects alive
        return returned

    def _exit_if_forked(self, error: BaseException | None) -> None:
        """End a child that the job has forked. In the event loop, it would be a second copy of the application."""
        if os.getpid() == self._pid:
            return
        status = 0 if error is None else 1
        with suppress(Exception):  # the streams may be closed
            if isinstance(error, SystemExit) and (error.code is None or isinstance(error.code, int)):
                status = (error.code or 0) & 0xFF
            elif error is not None:
                sys.stderr.write(self._mask.text(format_traceback(error)))
            sys.stdout.flush()
            sys.stderr.flush()
        os._exit(status)

    def _ending_after(self, error: BaseException) -> Ending:
        was_cancelled = self._is_cancelled
        if isinstance(error, asyncio.CancelledError) and was_cancelled:
            if self._failure:  # the traceback shows where a coroutine has waited
                self._log_failure(self._failure, error if self._thread is None else None)
            return Ending(exit_code=None, was_cancelled=True, is_logged=bool(self._failure))
        exit_code = 1
        if isinstance(error, SystemExit) and (error.code is None or isinstance(error.code, int)):
            exit_code = error.code or 0
            if exit_code == 0 or exit_code in self._success_codes:
                return Ending(exit_code=exit_code, was_cancelled=was_cancelled)
        self._write(traceback := format_traceback(error))
        if not vars(error).get(IS_LOGGED):
            self._log_failure(self._failure or describe_error(error), error)
        ending = Ending(None, describe_error(error), exit_code, was_cancelled, is_logged=True)
        return ending._replace(raised=(class_path(error), traceback), retry_after_ms=retry_after_ms(error))

    def _log_failure(self, reason: str, error: BaseException | None) -> None:
        facts, reason = self._context.facts, self._mask.text(reason)
        traceback = format_traceback(error) if error is not None and self._mask else ""
        if isinstance(error, RetryLater):
            log_retry(facts.job, self._run_id, facts.attempt, reason)
        elif (masked := self._mask.text(traceback)) != traceback:  # a handler would format the exception anew
            log_failure(facts.job, self._run_id, facts.attempt, reason, details=masked)
        else:
            exc_info = None if error is None else (type(error), error, own_frames(error))
            log_failure(facts.job, self._run_id, facts.attempt, reason, exc_info=exc_info)

    async def _call_in_thread(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Call a function in a new daemon thread.

        The threads of `asyncio.to_thread` are few, the application needs them, and its exit would wait for them.
        """
        outcome: Future[Any] = Future()
        outcome.set_running_or_notify_cancel()

        def call() -> None:
            try:
                try:
                    returned = function(*arguments)
                finally:
                    close_django_connections()
            except BaseException as error:  # noqa: BLE001 - the task of the run raises it again
                self._exit_if_forked(error)
                outcome.set_exception(error)
            else:
                self._exit_if_forked(returned if isinstance(returned, SystemExit | KeyboardInterrupt) else None)
                outcome.set_result(returned)

        name = f"peercron {self._context.job}"
        threading.Thread(target=contextvars.copy_context().run, args=(call,), name=name, daemon=True).start()
        self._thread = outcome
        return await asyncio.wrap_future(outcome)

    def _warn_blocked(self, blocked_ms: int) -> None:
        advice = "use await for slow calls, make it a plain function, or set in_process=False"
        log.warning("%s blocked the event loop for %d ms; %s", self._context.job, blocked_ms, advice)

    def _warn_not_cancelled(self, reason: str) -> None:
        self._write(f"{NOT_CANCELLED}\n")
        advice = "its run lasts until it returns; let it check ctx.cancelled, or set in_process=False"
        log.warning("%s goes on in this process although it was cancelled (%s): %s", self._context.job, reason, advice)


def log_failure(job: str, run_id: str, attempt: int, reason: str, *, details: str = "", exc_info: Any = None) -> None:
    """Log a failed attempt. The message is a constant for each job, so that error trackers group its failures."""
    logging.getLogger(f"peercron.job.{job}").error(
        "job %s failed (run %s, attempt %d): %s%s",
        job.removeprefix("default/"),
        run_id,
        attempt,
        reason,
        f"\n{details.rstrip()}" if details.strip() else "",
        exc_info=exc_info,
    )


def log_retry(job: str, run_id: str, attempt: int, reason: str) -> None:
    """Log an attempt that has raised RetryLater. The job expects it, so it is no error for an error tracker."""
    name = job.removeprefix("default/")
    logging.getLogger(f"peercron.job.{job}").warning(
        "job %s asks for a retry (run %s, attempt %d): %s", name, run_id, attempt, reason
    )
