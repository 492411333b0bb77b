"""SyncLock: a lock for threads without an event loop."""

from __future__ import annotations

from types import TracebackType

from peercron.client.locks import Lock, for_current_caller
from peercron.client.loop_thread import INTERRUPTED, BlockingWrapper
from peercron.errors import LeaseLost
from peercron.units import Duration


class SyncLock(BlockingWrapper[Lock]):
    """A lock that is held inside a `with` block. Threads can share it and use it again, like `threading.Lock`.

    A thread cannot be cancelled from outside. So during long work, call `check` from time to time, or let `on_lost` set
    an Event that your code polls. If the lock was lost, leaving the block raises LeaseLost.

    >>> with client.lock("reports/db") as lock:                         # doctest: +SKIP
    ...     for page in pages:
    ...         lock.check()
    ...         write(page, fencing_token=lock.token)

    `token`, `held`, `lost` and `check` tell each thread about its own grant; see `Lock`.
    """

    def acquire(self, blocking: bool = True, timeout: Duration | None = None) -> int:
        """Acquire the lock and return its fencing token, or False if it was not free in time. See `Lock.acquire`."""
        lock = for_current_caller(self._inner)

        async def undo(token: int) -> None:
            if token:
                await lock.release()

        return self._loop_thread.enter(lock.acquire(blocking, timeout), undo)

    def release(self, n: int = 1) -> None:
        """Release the lock, or `n` permits of a semaphore. See `Lock.release`."""
        self._loop_thread.leave(self._inner.release(n))

    @property
    def token(self) -> int:
        """Fencing token: it grows with every grant of any lock. 0 until the lock is held."""
        return self._inner.token

    @property
    def held(self) -> bool:
        """Whether the lock is still held, according to this program's clock."""
        return self._inner.held

    @property
    def lost(self) -> str:
        """The reason why the lock was lost, or "" if it has not been lost."""
        return self._inner.lost

    def check(self) -> None:
        """Raise LeaseLost unless the lock is held right now."""
        self._inner.check()

    def locked(self) -> bool:
        """Return whether this object is acquired, or as a semaphore has no permit left. The cluster is not asked."""
        return self._inner.locked()

    def __enter__(self) -> SyncLock:
        lock = for_current_caller(self._inner)

        async def enter() -> SyncLock:
            return SyncLock(self._loop_thread, await lock.__aenter__())

        return self._loop_thread.enter(enter(), lambda _: lock.__aexit__(*INTERRUPTED))

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if not self._loop_thread.is_forked:
            self._loop_thread.leave(self._inner.__aexit__(kind, error, trace))
        elif error is None:
            raise LeaseLost(self.lost)

    def __repr__(self) -> str:
        return f"{self._inner!r}".replace("client.Lock", "client.SyncLock", 1)
