"""Lets the blocking methods of a LocalCluster use its event loop from any thread."""

from __future__ import annotations

import asyncio
import concurrent.futures
import os
import threading
from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from functools import partial
from typing import Any, Final, TypeVar

T = TypeVar("T")

#: How often a thread that waits for the loop checks whether it must run the loop itself.
POLL_S: Final = 0.01

#: True in the tasks and threads of a cluster's jobs.
IN_JOB: Final = ContextVar("peercron.testing.in_job", default=False)


class LoopDriver:
    """One thread at a time runs the loop. The others hand it their work, and take over when it is done with its own."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop, self._pid, self._creator = loop, os.getpid(), threading.current_thread()
        self._turn = threading.Lock()
        self._driver: threading.Thread | None = None

    @property
    def is_job_thread(self) -> bool:
        """Whether this thread belongs to a job. While the test's thread runs the loop, all others count as such."""
        return IN_JOB.get() or (self._driver is self._creator and threading.current_thread() is not self._creator)

    def run_alone(self, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Wait until no other thread runs the loop, and then run it until the work is done."""
        self._check()
        if IN_JOB.get():
            raise RuntimeError("a job cannot run its own LocalCluster: let it call `enqueue`, and wait for the result")
        with self._turn:
            return self._drive(work)

    def run(self, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Do the work in the loop, also while another thread runs it."""
        self._check()
        if IN_JOB.get():  # only the test lets the cluster go on
            return asyncio.run_coroutine_threadsafe(work(), self._loop).result()
        handed: concurrent.futures.Future[T] | None = None
        while not self._turn.acquire(blocking=False):
            handed = handed or asyncio.run_coroutine_threadsafe(work(), self._loop)
            if concurrent.futures.wait([handed], POLL_S).done:
                return handed.result()
        try:
            return self._drive(work if handed is None else partial(_result_of, handed))
        finally:
            self._turn.release()

    def _drive(self, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        self._driver = threading.current_thread()
        try:
            return self._loop.run_until_complete(work())
        finally:
            self._driver = None

    def _check(self) -> None:
        if os.getpid() != self._pid:
            raise RuntimeError("a LocalCluster cannot be used after a fork: create one in each process")
        if self._loop.is_closed():
            raise RuntimeError("this LocalCluster is closed: use it within its `with` block")
        try:
            running = asyncio.get_running_loop()
        except RuntimeError:
            return
        if running is self._loop:
            raise TypeError("an `async def` job must not block its event loop: await `enqueue` and `result`")
        if not self.is_job_thread:
            raise RuntimeError("a LocalCluster has its own event loop: use it in a plain `def`, or use InlineCalls")


async def _result_of(future: concurrent.futures.Future[T]) -> T:
    return await asyncio.wrap_future(future)
