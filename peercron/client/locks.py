"""Locks: mutual exclusion between threads, tasks and programs on all machines.

A `Lock` knows which of its callers has which grant. `lock_holds` sends the requests for each grant.
"""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from functools import wraps
from types import TracebackType
from typing import Any, Concatenate, Final, ParamSpec, TypedDict, TypeVar
from weakref import WeakKeyDictionary

from peercron.client.leases import OnLost
from peercron.client.lock_options import LockOptions
from peercron.client.lock_turns import (
    Acquisition,
    Caller,
    Hold,
    Turns,
    as_coroutine_function,
    current_caller,
    task_or_thread,
)
from peercron.client.request_encoding import name_parts, seconds
from peercron.core.names import DEFAULT_NAMESPACE
from peercron.errors import LeaseLost, Refused
from peercron.units import Duration

P = ParamSpec("P")
T = TypeVar("T")

#: After this pause, an `acquire` with a timeout asks again for a lock that was refused because of a deadlock.
DEADLOCK_PAUSE_S: Final = 0.5


class LockArguments(TypedDict, total=False):
    """The keyword arguments of `Client.lock`."""

    ttl: Duration | None
    wait: Duration | None
    kind: str | None
    permits: int
    shared: bool
    owner: str | None
    on_lost: OnLost | None


@dataclass(frozen=True, slots=True)
class LockSource:
    """The state that all locks of one client share."""

    #: Makes a hold from its options and its owner.
    new_hold: Callable[[LockOptions, str], Hold]
    #: Makes the name of an owner from that of a thread or a task.
    owner_name: Callable[[str], str]
    #: Raises an error if the client does not belong to the current event loop.
    check_loop: Callable[[], None]
    turns: Turns = field(default_factory=Turns)
    #: Returns the namespace that a name without one means.
    own_namespace: Callable[[], str] = lambda: DEFAULT_NAMESPACE


@dataclass(eq=False, slots=True)
class _Shared:
    """The state that a lock shares with the objects of its `with` blocks. Only the event loop changes it."""

    source: LockSource
    options: LockOptions
    owner: str | None
    #: Acquired and not released yet, oldest first. A lost grant stays here, because its holder may still be at work.
    inside: list[Acquisition] = field(default_factory=list)
    #: The blocks that have not ended, even if they have released the lock already.
    blocks: list[Acquisition] = field(default_factory=list)


@dataclass(slots=True)
class _Latest:
    """The latest acquisitions through one lock object."""

    of_anybody: Acquisition | None = None
    #: Keys are tasks and threads.
    of_caller: WeakKeyDictionary[object, Acquisition] | None = None


def for_current_caller(lock: Lock) -> Lock:
    """Return the same lock, whose coroutines act for the current thread or task wherever they run."""
    return Lock(lock._shared, lock._latest, lock._caller)  # noqa: SLF001 - a method would be public


def _knows_caller(
    method: Callable[Concatenate[Lock, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Lock, P], Coroutine[Any, Any, T]]:
    """Note the caller when the method is called: `SyncLock` and `asyncio.wait_for` run its body in another task."""

    @wraps(method)
    def call(lock: Lock, /, *args: P.args, **kwargs: P.kwargs) -> Coroutine[Any, Any, T]:
        return method(for_current_caller(lock), *args, **kwargs)

    return as_coroutine_function(call)


def new_lock(source: LockSource, options: LockOptions, owner: str | None) -> Lock:
    """Return a lock that is not held. Without `owner`, each thread or task is an owner."""
    if options.permits < 0:
        raise ValueError(f"cannot make lock {options.name}: permits must be 1 or more, got {options.permits}")
    return Lock(_Shared(source, options, owner), _Latest())


class Lock:
    """A lock that is held inside an `async with` block. Tasks can share it and use it again, like `asyncio.Lock`.

    If the lock is lost, the block is cancelled and raises LeaseLost. If the lock expires, the client notices that by
    its own clock, before another client can get the lock.

    >>> async with client.lock("reports/db", wait="10s") as lock:   # doctest: +SKIP
    ...     await write_report(fencing_token=lock.token)

    Pass `token` along with every write to a database, which can then refuse writes of earlier holders.

    `token`, `held`, `lost` and `check` tell each task about its own grant, also after the release. The object behind
    `as` tells every task about the grant of that block.

    Calling `release` waits until the cluster has committed the release. Leaving the block also releases the lock, but
    does not wait for the commit.
    """

    def __init__(self, shared: _Shared, latest: _Latest, caller: Caller | None = None) -> None:
        self._shared, self._latest, self._noted_caller = shared, latest, caller

    def __repr__(self) -> str:
        state = "locked" if self.locked() else "unlocked"
        return f"<{state} peercron.client.Lock object {self._shared.options.name!r} at {id(self):#x}>"

    @property
    def token(self) -> int:
        """Fencing token. It is larger than those of all earlier grants of any lock. 0: not held yet."""
        own = self._own(task_or_thread())
        return own.hold.token if own is not None else 0

    @property
    def held(self) -> bool:
        """Whether the lock is still held, according to this program's clock."""
        own = self._own(task_or_thread())
        return own is not None and own.pid == os.getpid() and own in self._shared.inside and own.hold.held

    @property
    def lost(self) -> str:
        """Why the lock was lost, or "" if it was not."""
        own = self._own(task_or_thread())
        if own is not None and own.pid != os.getpid():
            return f"{self._what} is not held after a fork: it stays with the parent process"
        return own.hold.lost if own is not None else ""

    def check(self) -> None:
        """Raise LeaseLost unless the lock is held right now."""
        if not self.held:
            raise LeaseLost(self.lost or f"{self._what} is not held")

    def locked(self) -> bool:
        """Return whether this object is acquired, or as a semaphore has no permit left. The cluster is not asked."""
        return len(self._shared.inside) >= max(1, self._shared.options.permits)

    @_knows_caller
    async def acquire(self, blocking: bool = True, timeout: Duration | None = None) -> int:
        """Acquire the lock and return its fencing token, or False if `blocking` is false or `timeout` is over.

        Both arguments are those of `threading.Lock.acquire`, and take the place of `wait`.

        Raises:
            Refused: code "locked" (the lock was not free within `wait`), "deadlock" (the holder waits for a lock of
                this owner, directly or through others), "conflict" (the lock is in use as another kind of lock) or
                "limit".
            Unreachable, NoLeader, Busy, OutcomeUnknown: no node could grant the lock in time. It is not held.
        """
        timeout_s = _timeout_s(timeout, blocking=blocking)
        if timeout_s is None:
            return (await self._acquire(self._wait_s, is_block=False)).hold.token
        now_s = asyncio.get_running_loop().time
        until_s = now_s() + timeout_s
        while True:
            try:
                return (await self._acquire(timeout_s, is_block=False)).hold.token
            except Refused as error:
                if error.code not in ("locked", "deadlock"):
                    raise
                if error.code == "locked" or not timeout_s:
                    return False
            await asyncio.sleep(min(DEADLOCK_PAUSE_S, until_s - now_s()))
            timeout_s = max(0.0, until_s - now_s())

    @_knows_caller
    async def release(self, n: int = 1) -> None:
        """Release the lock, or `n` permits of a semaphore. The next waiter in the lock's queue gets it.

        A caller without a grant releases that of another one. If the lock is not held, this raises RuntimeError, as
        `threading.Lock` does. A semaphore raises ValueError, as `threading.BoundedSemaphore` does.

        If no node can be reached, the request is retried in the background. In any case the lock expires with its TTL,
        its session or its attempt.
        """
        if n < 1:
            raise ValueError(f"cannot release {self._what}: n must be 1 or more, got {n}")
        self._shared.source.check_loop()
        for _ in range(n):
            if (acquired := self._to_release()) is None:
                options = self._shared.options
                error = ValueError if options.kind == "semaphore" or options.permits > 1 else RuntimeError
                raise error(f"cannot release {self._what}: it is not held")
            await self._end(acquired, acquired.hold.release())

    @_knows_caller
    async def __aenter__(self) -> Lock:
        acquired = await self._acquire(self._wait_s, is_block=True)
        self._shared.blocks.append(acquired)
        acquired.hold.guard_block()
        return Lock(self._shared, _Latest(acquired))

    @_knows_caller
    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        shared = self._shared
        shared.source.check_loop()
        block = self._block_to_end()
        if block is not None:
            shared.blocks.remove(block)
        # The block may have released the lock and acquired it again, as `threading.Condition.wait` does.
        last = block if block in shared.inside else self._to_release() if block is None else self._taken_after(block)
        try:
            if last is not None:
                await self._end(last, last.hold.__aexit__(kind, error, trace))
        finally:
            if block is not None and block is not last:
                await block.hold.__aexit__(kind, error, trace)

    async def _acquire(self, wait_s: float | None, *, is_block: bool) -> Acquisition:
        source = self._shared.source
        source.check_loop()
        until_s, own = None if wait_s is None else asyncio.get_running_loop().time() + wait_s, source.own_namespace()
        try:
            return await self._acquire_until(until_s, is_block=is_block)
        except Refused as error:
            if error.code != "deadlock" or source.own_namespace() == own:
                raise
        # Only now does the client know that the lock has a second spelling, under which this owner may hold it.
        return await self._acquire_until(until_s, is_block=is_block)

    async def _acquire_until(self, until_s: float | None, *, is_block: bool) -> Acquisition:
        shared, caller = self._shared, self._caller
        source, options = shared.source, shared.options
        owner = shared.owner or source.owner_name(caller.name)
        namespace, name = name_parts("lock", options.name)
        key = f"{namespace}/{name}", options.contender(owner)
        if (own := source.own_namespace()) != DEFAULT_NAMESPACE and ("/" not in options.name or namespace == own):
            key = source.turns.in_use([(f"{each}/{name}", key[1]) for each in (own, DEFAULT_NAMESPACE)])
        wanted = Acquisition(caller, shared, key, until_s, is_block, options.holders_max)

        def on_lost(reason: str) -> None:
            source.turns.end_lost(key)
            if options.on_lost is not None:
                options.on_lost(reason)

        def new_hold() -> Hold:
            return source.new_hold(options._replace(wait=wanted.left_s, on_lost=on_lost), owner)

        await source.turns.acquire(wanted, new_hold)
        while not self._has_room():
            await self._end(wanted, wanted.hold.release())
            await self._wait_for_room(wanted)
            await source.turns.acquire(wanted, new_hold)
        shared.inside.append(wanted)
        self._remember(wanted)
        return wanted

    def _has_room(self) -> bool:
        return len(self._shared.inside) < self._shared.options.holders_max

    async def _wait_for_room(self, wanted: Acquisition) -> None:
        """Wait for a holder that has lost its grant: the cluster no longer counts it, but it may still be at work."""
        for own in self._inside_of(wanted.caller):
            if not own.hold.held and not own.is_block:  # its holder starts again
                await self._end(own, own.hold.release())
            elif not own.hold.held and wanted.caller.is_blocked:
                raise LeaseLost(own.hold.lost or f"{self._what} is not held")
        while not self._has_room():
            if wanted.left_s == 0:
                holder = self._shared.inside[0].caller.name
                raise Refused("locked", f"{self._what} is not free: {holder} has lost it, and has not released it yet")
            await self._shared.source.turns.wait_for_release(wanted.left_s)

    async def _end(self, acquired: Acquisition, release: Coroutine[Any, Any, None]) -> None:
        shared = self._shared
        if acquired in shared.inside:
            shared.inside.remove(acquired)
        try:
            await release
        finally:
            shared.source.turns.end(acquired)

    def _remember(self, acquired: Acquisition) -> None:
        latest = self._latest
        latest.of_anybody = acquired
        if latest.of_caller is None:
            latest.of_caller = WeakKeyDictionary()
        if (caller := acquired.caller.ref()) is not None:
            latest.of_caller[caller] = acquired

    def _own(self, caller: object) -> Acquisition | None:
        """Return the acquisition that the caller means. One that has made none means that of the latest holder."""
        own = self._made_by(caller)
        if own is None:
            return self._latest.of_anybody
        # After a nested block of a semaphore, the outer one counts again. The copy is for callers in other threads.
        return next((each for each in self._shared.inside[::-1] if each.caller.ref() is caller), own)

    def _made_by(self, caller: object) -> Acquisition | None:
        of_caller = self._latest.of_caller
        return of_caller.get(caller) if of_caller is not None and caller is not None else None

    def _inside_of(self, caller: Caller) -> list[Acquisition]:
        return [each for each in self._shared.inside if each.caller.ref == caller.ref]

    def _to_release(self) -> Acquisition | None:
        inside, latest = self._shared.inside, self._latest
        if latest.of_caller is None and latest.of_anybody in inside:  # the object behind `as`
            return latest.of_anybody
        if own := self._inside_of(self._caller):
            return own[-1]
        if latest.of_caller is None:
            return None
        # A second release by a former holder must not end the block of the next one.
        is_former_holder = self._made_by(self._caller.ref()) is not None
        others = [each for each in inside if not each.is_block] or ([] if is_former_holder else inside)
        return others[0] if others else None

    def _block_to_end(self) -> Acquisition | None:
        """Return the caller's innermost block. Without one, the oldest: a block may end in another thread or task."""
        blocks = self._shared.blocks
        if own := [each for each in blocks if each.caller.ref == self._caller.ref]:
            return own[-1]
        return blocks[0] if blocks and not self._inside_of(self._caller) else None

    def _taken_after(self, block: Acquisition) -> Acquisition | None:
        later = [each for each in self._inside_of(block.caller) if each.hold.token > block.hold.token]
        return next((each for each in later if not each.is_block), None)

    @property
    def _caller(self) -> Caller:
        return self._noted_caller or current_caller()

    @property
    def _wait_s(self) -> float | None:
        wait = self._shared.options.wait
        return None if wait is None else max(0.0, seconds(wait))

    @property
    def _what(self) -> str:
        return f"lock {self._shared.options.name}"


def _timeout_s(timeout: Duration | None, *, blocking: bool) -> float | None:
    """Return how long `acquire` waits, or None if its arguments do not say. Raises the errors of `threading`."""
    if timeout is None or timeout == -1:
        return None if blocking else 0.0
    if not blocking:
        raise ValueError("cannot acquire the lock: a call with blocking=False must have no timeout")
    timeout_s = seconds(timeout)
    if timeout_s < 0:
        raise ValueError(f"cannot acquire the lock: timeout must be 0 or more, got {timeout!r}")
    if timeout_s > threading.TIMEOUT_MAX:
        raise OverflowError(f"cannot acquire the lock: timeout must be at most threading.TIMEOUT_MAX, got {timeout!r}")
    return timeout_s
