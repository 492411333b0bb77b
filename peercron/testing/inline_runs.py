"""Runs a job where it finds the transaction of the test: in the caller's thread, or in the one that Django uses for it.

| the job is | the caller blocks | the caller awaits |
|---|---|---|
| a plain function | the caller's thread | the caller's thread; under Django that of `sync_to_async` |
| a coroutine | a new event loop; under Django that of `async_to_sync` | a task in the caller's event loop |
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from contextvars import copy_context
from functools import partial
from queue import SimpleQueue
from typing import Any, NamedTuple, TypeVar
from unittest.mock import patch

from peercron.jobs import Job, RunContext, perform
from peercron.jobs.job_class import is_coroutine

T = TypeVar("T")


class Ending(NamedTuple):
    """What a job has returned or raised."""

    value: object = None
    error: BaseException | None = None


async def run(kind: type[Job], context: RunContext, *, in_test_thread: bool) -> Ending:
    """Run a job for a caller that awaits it. A plain function blocks the event loop only in the test's thread."""
    if is_coroutine(kind.run):
        return await asyncio.create_task(_perform(kind, context))
    if (django := _django()) is not None:
        ending: Ending = await django.sync_to_async(_call_here)(kind, context)
        return ending
    return _call_here(kind, context) if in_test_thread else await asyncio.to_thread(_call_here, kind, context)


def run_sync(kind: type[Job], context: RunContext, *, in_test_thread: bool) -> Ending:
    """Run a job for a caller that blocks."""
    django = _django()
    if django is not None and _is_loop_running():
        in_new_loop = django.async_to_sync(run, force_new_loop=True)  # the caller blocks its own
        work: Callable[[], Ending] = partial(in_new_loop, kind, context, in_test_thread=False)
        return _call_in_djangos_thread(django, work)
    if not is_coroutine(kind.run) and (in_test_thread or not _is_loop_running()):
        return _call_here(kind, context)
    if django is None:
        return wait_for(run(kind, context, in_test_thread=False))
    with _connections_kept():
        ending: Ending = copy_context().run(django.async_to_sync(_perform), kind, context)
    return ending


def wait_for(work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine in a new event loop: in this thread, unless a loop runs here already."""
    if not _is_loop_running():
        with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:  # `asyncio.run` unsets the test's loop
            return runner.run(work)
    wait: Callable[[], T] = partial(wait_for, work)
    with ThreadPoolExecutor(1, "peercron-inline") as pool:
        return pool.submit(copy_context().run, wait).result()


def _call_in_djangos_thread(django: Any, function: Callable[[], T]) -> T:
    """Like `await sync_to_async(function)()`, but block. Only this event loop's thread can find that thread."""
    answer: Future[T] = Future()

    def call() -> None:
        try:
            answer.set_result(function())
        except BaseException as error:  # noqa: BLE001 - the caller raises it again
            answer.set_exception(error)

    with closing(django.sync_to_async(call)()) as sending:
        sending.send(None)  # it hands the function over before its first wait
        return answer.result()


def _call_here(kind: type[Job], context: RunContext) -> Ending:
    """Call a plain function in this thread. Another thread has the event loop that `perform` and `ctx` need."""
    work: SimpleQueue[tuple[Callable[[], object], Future[object]] | None] = SimpleQueue()
    interruption: BaseException | None = None

    async def to_this_thread(function: Callable[..., object], *arguments: object) -> object:
        answer: Future[object] = Future()
        work.put((partial(copy_context().run, function, *arguments), answer))
        return await asyncio.wrap_future(answer)

    with ThreadPoolExecutor(1, "peercron-inline") as pool:
        ended = pool.submit(copy_context().run, wait_for, _perform(kind, context, to_this_thread))
        ended.add_done_callback(lambda _: work.put(None))
        for call, answer in iter(work.get, None):
            try:
                with _connections_kept():
                    answer.set_result(call())
            except Exception as error:  # noqa: BLE001 - `perform` raises it again
                answer.set_exception(error)
            except BaseException as error:  # noqa: BLE001 - it would end the other thread's loop
                interruption = error
                answer.set_result(None)
    return ended.result() if interruption is None else Ending(error=interruption)


async def _perform(
    kind: type[Job], context: RunContext, to_thread: Callable[..., Awaitable[Any]] | None = None
) -> Ending:
    try:
        return Ending(await perform(kind, context, to_thread))
    except BaseException as error:  # in a task, SystemExit and KeyboardInterrupt would end the event loop
        if isinstance(error, asyncio.CancelledError) and (task := asyncio.current_task()) and task.cancelling():
            raise
        return Ending(error=error)


@contextmanager
def _connections_kept() -> Iterator[None]:
    """Keep Django's `close_old_connections` from closing a connection that has the transaction of the test."""
    with ExitStack() as stack:
        for connection in sys.modules["django.db"].connections.all(initialized_only=True) if _django() else ():
            if connection.in_atomic_block:
                stack.enter_context(patch.object(connection, "close_if_unusable_or_obsolete", lambda: None))
        yield


def _django() -> Any:
    """Return the module `asgiref.sync` if this program uses Django's databases, or else None."""
    is_used = "django.db" in sys.modules and sys.modules["django.conf"].settings.configured
    return sys.modules.get("asgiref.sync") if is_used else None


def _is_loop_running() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True
