"""An event loop with a virtual clock: the clock advances only when all tasks wait, and then jumps to the next timer."""

from __future__ import annotations

import asyncio
import selectors
from collections.abc import Callable, Iterator
from concurrent.futures import Executor
from contextlib import contextmanager
from typing import Any, Final, TypeVar, TypeVarTuple

from peercron.clock import ManualClock

T = TypeVar("T")
Ts = TypeVarTuple("Ts")


#: How long the loop waits in real time for data on open connections. If none arrives, the virtual clock advances.
ANSWER_S: Final = 0.5


class Stuck(Exception):
    """The job waits for something that cannot happen: there is no timer, no thread, no program and no open file."""


class _Selector(selectors.DefaultSelector):
    """A selector that advances the virtual clock instead of sleeping.

    It waits in real time while a thread or a subprocess runs, and up to ANSWER_S for data on open connections.
    """

    def __init__(self, clock: ManualClock) -> None:
        super().__init__()
        self._clock = clock
        #: Number of running threads. While any thread runs, `select` waits in real time.
        self.threads = 0
        #: The subprocesses that jobs have started. While any of them runs, `select` waits in real time.
        self.programs: list[asyncio.SubprocessTransport] = []
        #: Functions to call once each, when nothing more can happen at the current instant.
        self.on_idle: list[Callable[[], None]] = []
        #: Whether `select` waits up to ANSWER_S for data on open connections. Becomes False if such a wait brings no
        #: data. Becomes True again when the clock advances or data arrives.
        self._expects_answer = True

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        ready = super().select(0)
        if ready:
            self._expects_answer = True
        if ready or timeout == 0:
            return ready
        self.programs = [program for program in self.programs if program.get_returncode() is None]
        if self.threads or self.programs:
            ready = super().select(timeout)
        elif self._expects_answer and self._has_open_files():
            ready = super().select(ANSWER_S)
            self._expects_answer = bool(ready)
            return ready
        elif self.on_idle:
            self.on_idle.pop()()
            return []
        elif timeout is None:
            if not self._has_open_files():
                raise Stuck("the job waits for something that cannot happen")
            return super().select()
        if not ready and timeout:
            self._clock.advance(timeout)
            self._expects_answer = True
        return ready

    def _has_open_files(self) -> bool:
        # The loop itself registers one descriptor, through which threads wake it.
        return len(self.get_map()) > 1


class VirtualLoop(asyncio.SelectorEventLoop):
    """An event loop whose manual clock jumps to the next timer instead of sleeping.

    It waits in real time while a thread or a subprocess runs, and up to ANSWER_S for data on open connections.
    """

    def __init__(self, clock: ManualClock) -> None:
        self._virtual_selector = _Selector(clock)
        self._manual_clock = clock
        super().__init__(self._virtual_selector)

    def time(self) -> float:
        return self._manual_clock.monotonic()

    async def idle(self) -> None:
        """Wait until all other tasks wait for a timer or for another task, and no thread or program runs."""
        is_idle = self.create_future()
        self._virtual_selector.on_idle.append(lambda: is_idle.set_result(None))
        await is_idle

    @contextmanager
    def while_thread_waits(self) -> Iterator[None]:
        """Let the clock advance although a thread runs, because this thread waits for a task of the loop."""
        self._virtual_selector.threads -= 1
        try:
            yield
        finally:
            self._virtual_selector.threads += 1

    def run_in_executor(self, executor: Executor | None, func: Callable[[*Ts], T], *args: *Ts) -> asyncio.Future[T]:
        work = super().run_in_executor(executor, func, *args)
        self._virtual_selector.threads += 1
        work.add_done_callback(self._on_thread_end)
        return work

    async def subprocess_exec(self, *args: Any, **options: Any) -> Any:
        transport, protocol = await super().subprocess_exec(*args, **options)
        self._virtual_selector.programs.append(transport)
        return transport, protocol

    async def subprocess_shell(self, *args: Any, **options: Any) -> Any:
        transport, protocol = await super().subprocess_shell(*args, **options)
        self._virtual_selector.programs.append(transport)
        return transport, protocol

    def _on_thread_end(self, _: asyncio.Future[Any]) -> None:
        self._virtual_selector.threads -= 1
