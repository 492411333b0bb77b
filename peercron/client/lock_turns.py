"""Lets threads and tasks that are one owner for the cluster take turns at a lock.

The cluster refuses an owner that waits for itself, as a deadlock. But all threads and tasks of a run are one owner, and
so are those with the same `owner`. And a lock that one thread has acquired may be released by another one. So a caller
waits here while its owner has a grant that somebody can still release, and only one caller of an owner at a time waits
in the cluster's queue.
"""

from __future__ import annotations

import asyncio
import inspect
import os
import sys
import threading
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from types import TracebackType
from typing import NamedTuple, Protocol, TypeVar

from peercron.client.lock_owner_name import thread_name
from peercron.errors import PeercronError, Refused

# The thread or task that calls a method of a lock. The method itself may run in another one.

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


# Lets threads and tasks that are one owner for the cluster take turns at a lock.


class Hold(Protocol):
    """One grant of a lock: a `LockHold`, or its twin in `peercron.testing`."""

    token: int

    @property
    def held(self) -> bool: ...

    @property
    def lost(self) -> str: ...

    async def acquire(self) -> int: ...

    async def release(self) -> None: ...

    def guard_block(self) -> None: ...

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None: ...


@dataclass(eq=False, slots=True)
class Acquisition:
    """One call of `acquire`, or one `with` block."""

    caller: Caller
    #: Stands for the lock object. Several objects can have the same name.
    through: object
    #: The name of the lock, and the owner as the cluster sees it.
    key: tuple[str, str]
    #: The end of the wait, in seconds of the event loop. None: no limit.
    until_s: float | None
    is_block: bool
    #: How many grants the lock has room for.
    holders_max: float
    hold: Hold = field(init=False)
    pid: int = field(default_factory=os.getpid)

    @property
    def left_s(self) -> float | None:
        """How long the caller still waits."""
        return None if self.until_s is None else max(0.0, self.until_s - asyncio.get_running_loop().time())


class _Releases:
    """Counts releases, and wakes the tasks that wait for the next one."""

    def __init__(self) -> None:
        self.count = 0
        self._next: asyncio.Event | None = None

    def add(self) -> None:
        self.count += 1
        if self._next is not None:
            self._next.set()
            self._next = None

    async def wait(self, timeout_s: float | None) -> None:
        """Return after the next release, or when the time is up."""
        self._next = released = self._next or asyncio.Event()
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await released.wait()


class _OwnerAtLock:
    """The grants that one owner has of one lock, and its callers that wait for more."""

    def __init__(self) -> None:
        self.granted: list[Acquisition] = []
        self.waiting: list[Acquisition] = []
        self.releases = _Releases()
        #: Held by the caller whose turn it is.
        self.turn = asyncio.Lock()


class Turns:
    """The acquisitions of all locks of one client."""

    def __init__(self) -> None:
        self._owners: dict[tuple[str, str], _OwnerAtLock] = {}
        #: Thread or task -> what it waits for.
        self._blocked: dict[object, _OwnerAtLock] = {}
        self._releases = _Releases()
        self._is_closed = False

    async def acquire(self, wanted: Acquisition, new_hold: Callable[[], Hold]) -> None:
        """Wait for the lock, and set `wanted.hold`. When the time is up, the cluster is asked once more."""
        with self._waiting(wanted) as owner:
            # A caller that holds the lock itself may be what the others wait for, so it must not wait behind them.
            is_in_the_way = owner.granted and any(self._is_stuck(each, wanted) for each in owner.granted)
            has_turn = not is_in_the_way and await _take(owner.turn, wanted.left_s)
            try:
                await self._ask(owner, wanted, new_hold)
                owner.granted.append(wanted)
            finally:
                if has_turn:
                    owner.turn.release()

    def in_use(self, keys: list[tuple[str, str]]) -> tuple[str, str]:
        """Return the key under which a lock with several spellings is held or awaited, or else the first one."""
        return next((key for key in keys if key in self._owners), keys[0])

    def end(self, ended: Acquisition) -> None:
        """Record that a grant was released."""
        self._releases.add()
        owner = self._owners.get(ended.key)
        if owner is not None and ended in owner.granted:
            owner.granted.remove(ended)
            owner.releases.add()
            self._drop_if_idle(ended.key)

    def end_lost(self, key: tuple[str, str]) -> None:
        """Record that a grant of this owner was lost."""
        granted = self._owners[key].granted if key in self._owners else []
        for lost in [each for each in granted if each.hold.lost]:
            self.end(lost)

    def close(self) -> None:
        """End all waits, and give back each grant that still arrives."""
        self._is_closed = True
        self._releases.add()
        for owner in self._owners.values():
            owner.releases.add()

    async def wait_for_release(self, timeout_s: float | None) -> None:
        """Return after the next `end` of any lock, or when the time is up."""
        self._raise_if_closed()
        await self._releases.wait(timeout_s)

    async def _ask(self, owner: _OwnerAtLock, wanted: Acquisition, new_hold: Callable[[], Hold]) -> None:
        """Ask the cluster, again after each deadlock that is none. A request without time to wait meets no deadlock."""
        is_blocked = len(owner.granted) >= wanted.holders_max
        while True:
            if is_blocked and self._may_end(owner, wanted) and wanted.left_s != 0 and not self._is_closed:
                await owner.releases.wait(wanted.left_s)
            self._raise_if_closed()
            releases, wanted.hold = owner.releases.count, new_hold()
            try:
                await wanted.hold.acquire()
            except Refused as error:
                is_blocked = releases == owner.releases.count
                if error.code != "deadlock" or (is_blocked and not self._may_end(owner, wanted)):
                    raise
            else:
                if self._is_closed:
                    await wanted.hold.release()
                self._raise_if_closed()
                return

    def _may_end(self, owner: _OwnerAtLock, wanted: Acquisition) -> bool:
        """Return whether a grant of the owner may end while the caller waits."""
        return not all(self._is_stuck(each, wanted) for each in owner.granted)

    def _raise_if_closed(self) -> None:
        if self._is_closed:
            raise PeercronError("this client is closed")

    def _is_stuck(self, granted: Acquisition, wanted: Acquisition, seen: tuple[object, ...] = ()) -> bool:
        """Return whether a grant lasts for as long as the caller of `wanted` waits."""
        holder = granted.caller.ref
        if holder == wanted.caller.ref:
            # As with `threading.Lock`, another thread may release what `acquire` of the same object has taken.
            return wanted.caller.is_blocked and (granted.is_block or granted.through is not wanted.through)
        awaited = self._blocked.get(holder)
        if not granted.is_block or awaited is None or not awaited.granted:
            return False
        return holder in seen or all(self._is_stuck(each, wanted, (*seen, holder)) for each in awaited.granted)

    @contextmanager
    def _waiting(self, wanted: Acquisition) -> Iterator[_OwnerAtLock]:
        owner = self._owners.get(wanted.key) or self._owners.setdefault(wanted.key, _OwnerAtLock())
        owner.waiting.append(wanted)
        if is_blocked := wanted.caller.is_blocked and wanted.until_s is None:
            self._blocked[wanted.caller.ref] = owner
        try:
            yield owner
        finally:
            if is_blocked:
                self._blocked.pop(wanted.caller.ref, None)
            owner.waiting.remove(wanted)
            self._drop_if_idle(wanted.key)

    def _drop_if_idle(self, key: tuple[str, str]) -> None:
        if not self._owners[key].granted and not self._owners[key].waiting:
            del self._owners[key]


async def _take(turn: asyncio.Lock, timeout_s: float | None) -> bool:
    """Return whether the turn has come in time."""
    if timeout_s == 0:
        return False
    if timeout_s is None:
        return await turn.acquire()
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            return await turn.acquire()
    return False
