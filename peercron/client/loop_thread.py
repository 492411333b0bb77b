"""Runs an event loop in a thread of its own, and lets plain threads call asyncio code in it."""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterator
from concurrent.futures import CancelledError, Future
from functools import wraps
from types import TracebackType
from typing import Any, Concatenate, Final, Generic, ParamSpec, Self, TypeVar

from peercron.errors import PeercronError
from peercron.system.serialization.json_conversion import translated

P = ParamSpec("P")
T = TypeVar("T")
#: An object that lives in the event loop.
Inner = TypeVar("Inner")
#: A blocking wrapper around an `Inner`, for use in threads without an event loop.
Wrapper = TypeVar("Wrapper")

#: A coroutine whose result does not matter.
Work = Coroutine[object, object, object]

CLOSED: Final = "this SyncClient is closed"


class LoopThread:
    """An event loop in a thread of its own. All other threads may submit coroutines to it."""

    def __init__(self) -> None:
        self._loop = asyncio.new_event_loop()
        self._pid = os.getpid()
        #: Whether new coroutines are accepted, and the lock that guards this. The lock is reentrant, because a signal
        #: handler may interrupt the thread that holds it.
        self._open, self._open_lock = True, threading.RLock()
        self._thread = threading.Thread(target=self._loop.run_forever, name="peercron", daemon=True)
        self._thread.start()

    @property
    def closed(self) -> bool:
        """Whether `close` was called."""
        return not self._open

    @property
    def is_forked(self) -> bool:
        """Whether this is the child process of a fork, in which the thread does not exist."""
        return os.getpid() != self._pid

    @property
    def is_current(self) -> bool:
        """Whether the caller runs in this thread."""
        return threading.get_ident() == self._thread.ident and self._open

    def check_thread(self) -> None:
        """Raise PeercronError if the caller would wait for this loop for ever."""
        if self.is_forked:
            raise PeercronError("a SyncClient cannot be used after a fork: create one in each process")
        if self.is_current:
            why = "the callback runs in the client's own thread, which would wait for itself"
            raise PeercronError(f"a SyncClient cannot be used in `on_lost`: {why}; set a threading.Event there instead")

    def call(self, work: Coroutine[object, object, T]) -> T:
        """Run a coroutine in the loop and return its result. An interrupt of this thread cancels the coroutine."""
        future = self._submit(work)
        try:
            return _result(future)
        except BaseException:
            future.cancel()
            raise

    def enter(self, work: Coroutine[object, object, T], undo: Callable[[T], Work]) -> T:
        """Run `work`, the coroutine that enters a `with` block, in the loop, and return its result.

        If this thread is interrupted (KeyboardInterrupt), `work` is cancelled. If `work` has already succeeded by then,
        `undo` runs instead, with that result.
        """
        tasks: list[asyncio.Task[T]] = []
        try:
            # This must stay the last call before the `with` block starts. Python raises KeyboardInterrupt only at calls
            # and in loops, so a later call could be interrupted, and then `work` would not be undone.
            return _result(self._submit(_note_task(work, tasks)))
        except Exception:
            if not tasks:  # it was refused, and Python would warn that it was never awaited
                work.close()
            raise
        except BaseException:
            self._loop.call_soon_threadsafe(_cancel_or_undo, work, tasks, undo)
            raise

    def leave(self, work: Work) -> None:
        """Run `work`, the coroutine that exits a `with` block. It keeps running even if this thread is interrupted."""
        _result(self._submit(work))

    def _submit(self, work: Coroutine[object, object, T]) -> Future[T]:
        try:
            self.check_thread()
        except PeercronError:
            work.close()
            raise
        with self._open_lock:
            if self._open:
                return asyncio.run_coroutine_threadsafe(work, self._loop)
        work.close()
        raise PeercronError(CLOSED)

    def close(self) -> None:
        """Cancel all coroutines and end the thread. Callers that still wait get an error."""
        if not self.is_forked and self._thread.is_alive():
            with self._open_lock:
                self._open = False  # from now on `_submit` refuses new coroutines, so `_cancel_all` misses none
                cancelling = asyncio.run_coroutine_threadsafe(_cancel_all(), self._loop)
            cancelling.result()
            self._loop.call_soon_threadsafe(self._loop.stop)
            self._thread.join()
            self._loop.close()


def _result(future: Future[T]) -> T:
    try:
        return future.result()
    except CancelledError:
        raise PeercronError(CLOSED) from None


async def _cancel_all() -> None:
    """Cancel all other tasks of this loop, wait until they have ended, and close its generators."""
    tasks = asyncio.all_tasks() - {asyncio.current_task()}
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    await asyncio.get_running_loop().shutdown_asyncgens()


async def _note_task(work: Coroutine[object, object, T], tasks: list[asyncio.Task[T]]) -> T:
    """Run `work`, and append its task to `tasks`, so that `_cancel_or_undo` can cancel it."""
    tasks.append(asyncio.current_task())  # type: ignore[arg-type]
    return await work


def _cancel_or_undo(work: Work, tasks: list[asyncio.Task[T]], undo: Callable[[T], Work]) -> None:
    """Cancel `work`. If `work` has already succeeded, run `undo`."""

    def undo_if_finished(task: asyncio.Task[T]) -> None:
        if not task.cancelled() and task.exception() is None:
            undoing.append(asyncio.get_running_loop().create_task(undo(task.result())))

    undoing: list[asyncio.Task[object]] = []  # keeps a reference, so that the task is not garbage-collected
    for task in tasks:
        task.cancel()
        task.add_done_callback(undo_if_finished)
    if not tasks:
        work.close()


class BlockingWrapper(Generic[Inner]):
    """Lets plain threads use an object that lives in the event loop.

    Subclasses make their methods with the decorators `blocking`, `wrapping` and `iterating`.
    """

    def __init__(self, loop_thread: LoopThread, inner: Inner) -> None:
        self._loop_thread, self._inner = loop_thread, inner


#: Arguments for `__aexit__` if the thread is interrupted after `__aenter__` has succeeded, but before the block starts.
INTERRUPTED: Final = (KeyboardInterrupt, KeyboardInterrupt(), None)


class BlockingContext(BlockingWrapper[Inner]):
    """Makes an asynchronous context manager usable in a plain `with` block."""

    def __enter__(self) -> Self:
        inner: Any = self._inner
        self._loop_thread.enter(inner.__aenter__(), lambda _: inner.__aexit__(*INTERRUPTED))
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._loop_thread.leave(self._inner.__aexit__(kind, error, trace))  # type: ignore[attr-defined]


#: Type of the empty methods that the decorators `blocking`, `wrapping` and `iterating` replace.
Placeholder = Callable[..., None]


def blocking(
    method: Callable[Concatenate[Inner, P], Coroutine[object, object, T]],
) -> Callable[[Placeholder], Callable[Concatenate[BlockingWrapper[Inner], P], T]]:
    """Replace an empty method with one that runs the coroutine `method` and waits for its result."""

    @wraps(method)
    def call(self: BlockingWrapper[Inner], /, *args: P.args, **kwargs: P.kwargs) -> T:
        given: Any = [translated(each) for each in args]
        named: Any = {name: translated(each) for name, each in kwargs.items()}
        return self._loop_thread.call(method(self._inner, *given, **named))

    return lambda _: call


def wrapping(
    method: Callable[Concatenate[Inner, P], T], wrapper: Callable[[LoopThread, T], Wrapper]
) -> Callable[[Placeholder], Callable[Concatenate[BlockingWrapper[Inner], P], Wrapper]]:
    """Replace an empty method with one that calls `method` and makes its result usable from plain threads."""

    @wraps(method)
    def call(self: BlockingWrapper[Inner], /, *args: P.args, **kwargs: P.kwargs) -> Wrapper:
        return wrapper(self._loop_thread, method(self._inner, *args, **kwargs))

    return lambda _: call


def iterating(
    method: Callable[Concatenate[Inner, P], AsyncGenerator[T, None]],
) -> Callable[[Placeholder], Callable[Concatenate[BlockingWrapper[Inner], P], Iterator[T]]]:
    """Replace an empty method with a plain generator that yields what the asynchronous generator `method` yields."""

    @wraps(method)
    def call(self: BlockingWrapper[Inner], /, *args: P.args, **kwargs: P.kwargs) -> Iterator[T]:
        return iterate(self._loop_thread, method(self._inner, *args, **kwargs))

    return lambda _: call


def with_signature_of(
    original: Callable[P, object],
) -> Callable[[Callable[Concatenate[T, P], None]], Callable[Concatenate[T, P], None]]:
    """Give an `__init__` the signature of `original`, for type checkers and `inspect`."""

    def decorate(init: Callable[Concatenate[T, P], None]) -> Callable[Concatenate[T, P], None]:
        @wraps(original)
        def call(self: T, /, *args: P.args, **kwargs: P.kwargs) -> None:
            init(self, *args, **kwargs)

        return call

    return decorate


def iterate(loop_thread: LoopThread, source: AsyncGenerator[T, None]) -> Iterator[T]:
    """Yield what an asynchronous generator in the loop yields. The thread that asks for the next value blocks."""
    step = asyncio.Lock()
    try:
        while True:
            try:
                yield loop_thread.call(_next(source, step))
            except StopAsyncIteration:
                return
    finally:
        # A closed loop has already ended the source. If the garbage collector ends the iterator in the loop's own
        # thread, asyncio ends the source.
        if not (loop_thread.closed or loop_thread.is_forked or loop_thread.is_current):
            loop_thread.leave(_close(source, step))


async def _next(source: AsyncGenerator[T, None], step: asyncio.Lock) -> T:
    async with step:
        return await anext(source)


async def _close(source: AsyncGenerator[object, None], step: asyncio.Lock) -> None:
    async with step:  # if the caller was interrupted, its last `anext` may still be running
        await source.aclose()
