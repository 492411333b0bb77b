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
from peercron.jobs.context import RunContext, has_read_cancelled
from peercron.jobs.django_setup import close_django_connections

T = TypeVar("T")
#: A program that the function waits for gets this part of `kill_grace` to end. The rest is for the function's cleanup.
PROGRAM_SHARE: Final = 0.5
#: The pause between two looks at that program, and at a function that has got its interrupt.
POLL_S: Final = 0.01
#: An interrupt is looked for behind at most so many errors of the cleanup.
CAUSES_MAX: Final = 16
_WHY: Final = "the attempt has timed out, or was stopped"


class AttemptEnded(KeyboardInterrupt):
    """Interrupts a plain function. Libraries clean up after this kind of exception, and few of them go on."""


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
        self._context: RunContext | None = None
        self._grace_s, self._is_in_function = 0.0, False
        self._cancel: Callable[[], None] = lambda: None

    def prepare(self, context: RunContext, cancel: Callable[[], None], grace_s: float) -> None:
        """Let TERM interrupt the function, unless it has read `ctx.cancelled`. `cancel` cancels the run in its loop."""
        self._context, self._cancel, self._grace_s = context, cancel, grace_s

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
        if self._context is None:
            return self._loop.run_in_executor(self._executor, context.run, self._call_there, function, arguments)
        self._waiting = lambda: context.run(self._call_until_term, function, arguments), self._loop.create_future()
        self._loop.stop()
        return self._waiting[1]

    def join(self) -> None:
        """Wait for the second thread, and let go of the run, whose exception may hold files and their locks."""
        self._executor.shutdown()
        self._context, self._cancel = None, lambda: None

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
                self._is_in_function = True
                self.term.catch(self._interrupt, interrupts=True)
                return function(*arguments)
            finally:
                self._is_in_function = False
                self.term.catch()

        return _call(call, ())

    def _must_be_interrupted(self) -> bool:
        return self._is_in_function and self._context is not None and not has_read_cancelled(self._context)

    def _interrupt(self) -> None:
        self._loop.call_soon_threadsafe(self._cancel)
        if self._must_be_interrupted():
            _wait_for_program(self._grace_s * PROGRAM_SHARE)
            self._loop.call_soon_threadsafe(self._loop.call_later, POLL_S, self._watch)
            raise AttemptEnded(_WHY)

    def _watch(self) -> None:
        """Send TERM again whenever the function goes on although it was interrupted. Runs in the event loop."""
        if self._must_be_interrupted():
            if not _is_cleaning_up():
                self.term.repeat(self._interrupt_again)
            self._loop.call_later(POLL_S, self._watch)

    def _interrupt_again(self) -> None:
        if self._must_be_interrupted() and not _is_cleaning_up():
            raise AttemptEnded(_WHY)


def _is_cleaning_up() -> bool:
    """Return whether the main thread is in a `finally`, `except` or `__exit__` that an interrupt has led to.

    On its way, an interrupt also closes generators and cancels tasks. None of these exceptions is an `Exception`.
    """
    handled: Any = sys._current_exceptions().get(threading.main_thread().ident or 0)  # noqa: SLF001 - it is documented
    error = handled[1] if isinstance(handled, tuple) else handled  # a tuple before Python 3.12
    for _ in range(CAUSES_MAX):
        if isinstance(error, Exception):
            error = error.__context__
    return error is not None and not isinstance(error, Exception)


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
