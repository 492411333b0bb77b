"""The thread in which a class process calls a plain function.

Python handles signals only in the main thread, so only there can an exception end a sleep or a blocking read.
"""

from __future__ import annotations

import asyncio
import contextvars
import os
import subprocess
import sys
import threading
import time
import traceback
from collections.abc import Awaitable, Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any, Final, TypeVar

from peercron.execution.job_classes.process_exit import TermSignal, exit_if_forked
from peercron.execution.job_classes.thread_locals import own_thread_locals
from peercron.jobs.cancellation_checks import ContextUse, context_use, looking_code
from peercron.jobs.context import RunContext
from peercron.jobs.django_setup import close_django_connections
from peercron.jobs.job_class import Job

T = TypeVar("T")
GOES_ON: Final = "the function is not interrupted: it hands on its ctx, and {} may look at ctx.cancelled\n"
#: A program that the function waits for gets this part of `kill_grace` to end. The rest is for the function's cleanup.
PROGRAM_SHARE: Final = 0.5
#: The pause between two looks at that program.
POLL_S: Final = 0.01


class AttemptEnded(KeyboardInterrupt):
    """Interrupts a plain function. Libraries clean up after this kind of exception, and none of them retries."""


class FunctionThreads:
    """Runs the event loop of one run, and its plain function. No other run sees the function's thread-local data."""

    def __init__(self, loop: asyncio.AbstractEventLoop, term: TermSignal) -> None:
        self._loop, self.term = loop, term
        self._executor = ThreadPoolExecutor(1)
        #: The native id of the second thread. None: there was none.
        self.native_id: int | None = None
        #: The call that waits for the main thread, and the future for its outcome.
        self._waiting: tuple[Callable[[], Any], asyncio.Future[Any]] | None = None
        #: None: the function is never interrupted.
        self._use: ContextUse | None = None
        self._job, self._grace_s = Job, 0.0
        self._cancel: Callable[[], None] = lambda: None

    def prepare(self, job: type[Job], context: RunContext, cancel: Callable[[], None], grace_s: float) -> None:
        """Let TERM interrupt the function, unless it looks at `ctx.cancelled`. `cancel` cancels the run in its loop."""
        self._job, self._grace_s, use = job, grace_s, context_use(job, context)
        self._use, self._cancel = None if use is ContextUse.LOOKS else use, cancel

    def run(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run the event loop until the coroutine has ended. The loop changes its thread while a call needs this one."""
        loop = self._loop
        task = loop.create_task(coroutine)
        has_ended: list[object] = []

        def stop(ended: object) -> None:
            has_ended.append(ended)
            loop.stop()

        task.add_done_callback(stop)
        try:
            while not has_ended:
                loop.run_forever()
                if self._waiting is not None:
                    self._call_here()
        finally:
            task.remove_done_callback(stop)
        if self.term.has_come:
            self._executor.shutdown()  # the exit would take its idle thread for one that the job has left
        return task.result()

    def call(self, function: Callable[..., Any], *arguments: Any) -> Awaitable[Any]:
        """Like `asyncio.to_thread`."""
        context = contextvars.copy_context()
        if self._use is None:
            return self._loop.run_in_executor(self._executor, context.run, self._call_there, function, arguments)
        self._waiting = lambda: context.run(self._call_until_term, function, arguments), self._loop.create_future()
        self._loop.stop()
        return self._waiting[1]

    def join(self) -> None:
        """Wait for the second thread, and let go of the run, whose exception may hold files and their locks."""
        self._executor.shutdown()
        self._cancel = lambda: None

    def _call_there(self, function: Callable[..., Any], arguments: tuple[Any, ...]) -> Any:
        self.native_id = threading.get_native_id()
        return _call(function, arguments)

    def _call_here(self) -> None:
        assert self._waiting is not None
        (call, outcome), self._waiting = self._waiting, None
        thread = threading.Thread(target=self._loop.run_forever, name="peercron loop", daemon=True)
        thread.start()
        self.native_id = thread.native_id
        try:
            try:
                with own_thread_locals():
                    returned = call()
            finally:
                self._loop.call_soon_threadsafe(self._loop.stop)
                thread.join()
        except KeyboardInterrupt as stop:
            # Pass the interrupt as the result, not as an exception, because `perform` expects it as a return value.
            outcome.set_result(stop)
        except BaseException as error:  # noqa: BLE001 - the task of the run raises it again
            outcome.set_exception(error)
        else:
            outcome.set_result(returned)

    def _call_until_term(self, function: Callable[..., Any], arguments: tuple[Any, ...]) -> Any:
        def call() -> Any:
            try:
                self.term.catch(self._interrupt, interrupts=True)
                return function(*arguments)
            finally:
                self.term.catch()

        return _call(call, ())

    def _interrupt(self) -> None:
        self._loop.call_soon_threadsafe(self._cancel)
        if self._use is ContextUse.NEVER_LOOKS or not (name := looking_code(self._job)):
            _wait_for_program(self._grace_s * PROGRAM_SHARE)
            raise AttemptEnded("the attempt has timed out, or was stopped")
        with suppress(OSError, ValueError, RuntimeError):  # the job has closed the stream, or is writing to it
            sys.stderr.write(GOES_ON.format(name))


def _wait_for_program(seconds: float) -> None:
    """If this thread is in `subprocess.run` or `call`, wait for its program, which has got TERM too.

    An exception would make these functions kill the program in the middle of its cleanup.
    """
    frames = [frame for frame, _ in traceback.walk_stack(None) if frame.f_globals is vars(subprocess)]
    programs = [each for frame in frames for each in frame.f_locals.values() if isinstance(each, subprocess.Popen)]
    for pid in filter(None, {getattr(each, "pid", None) for each in programs}):  # none before its start
        with suppress(ChildProcessError):  # it has ended already
            for _ in range(round(seconds / POLL_S)):
                if os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT):
                    break
                time.sleep(POLL_S)  # noqa: TID251 - the event loop runs in another thread


def _call(function: Callable[..., Any], arguments: tuple[Any, ...]) -> Any:
    pid = os.getpid()
    try:
        returned = function(*arguments)
    except BaseException as error:
        exit_if_forked(pid, error)
        raise
    else:
        exit_if_forked(pid, returned if isinstance(returned, SystemExit | KeyboardInterrupt) else None)
        return returned
    finally:
        close_django_connections()
