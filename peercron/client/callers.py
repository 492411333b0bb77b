"""The thread or task that calls a method of a lock. The method itself may run in another one."""

from __future__ import annotations

import asyncio
import inspect
import sys
import threading
import weakref
from collections.abc import Callable
from typing import NamedTuple, TypeVar

from peercron.client.lock_owner_name import thread_name

Function = TypeVar("Function", bound=Callable[..., object])


class Caller(NamedTuple):
    """A thread or a task."""

    #: Weak, so that a lock that lives for ever does not keep the tasks that have used it.
    ref: weakref.ref[object]
    #: The last part of its owner name.
    name: str

    @property
    def is_blocked(self) -> bool:
        """Whether the caller waits for the current task. It does not if it has passed the call to `create_task`."""
        caller = self.ref()
        if isinstance(caller, asyncio.Task) and caller.get_loop() is asyncio.get_running_loop():
            return caller is asyncio.current_task()
        return caller is not None


class _Thread:
    """Stands for a thread. Its id will not do, because a later thread may get the same one."""


class _ThisThread(threading.local):
    def __init__(self) -> None:
        self.thread = _Thread()


_this = _ThisThread()


def task_or_thread() -> object:
    """Return the current task, or outside of tasks an object that stands for the current thread."""
    try:
        return asyncio.current_task() or _this.thread
    except RuntimeError:  # no event loop runs in this thread
        return _this.thread


def current_caller() -> Caller:
    """Return the current task, or outside of tasks the current thread."""
    return Caller(weakref.ref(task_or_thread()), thread_name())


def as_coroutine_function(function: Function) -> Function:
    """Let `inspect` and mocks treat a function that returns a coroutine like an `async def`."""
    if sys.version_info >= (3, 12):
        return inspect.markcoroutinefunction(function)
    function.__code__ = function.__code__.replace(co_flags=function.__code__.co_flags | inspect.CO_COROUTINE)
    return function
