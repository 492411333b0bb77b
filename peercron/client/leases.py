"""Leases that the client holds and renews in the background. Losing a lease cancels its `async with` block."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

from peercron.clock import Clock, LeaseClock
from peercron.errors import Busy, LeaseLost, NoLeader, OutcomeUnknown, PeercronError, Unreachable
from peercron.system.background_tasks import start_task

#: Errors after which a request is sent again, because the cluster has neither confirmed nor refused it.
TRANSIENT: Final = (Unreachable, NoLeader, Busy, OutcomeUnknown)
#: A lease is renewed after this share of its TTL. A failed renewal is repeated after RETRY_SHARE of the TTL.
RENEW_SHARE: Final = 1 / 3
RETRY_SHARE: Final = 1 / 20
#: Maximum sleep between two checks of the clock. A sleep does not count time in which the machine is suspended, but a
#: lease does. Short sleeps let the client notice an expired lease soon after the machine resumes.
SLEEP_S_MAX: Final = 1.0

#: Renews a lease. Returns its new TTL in seconds, counted from when the request was sent.
Renew = Callable[[], Awaitable[float]]
#: Called with the reason when a lease is lost. It runs in the event loop and must not block.
OnLost = Callable[[str], object]


@dataclass(frozen=True, slots=True)
class Grant:
    """A granted lease: when it was requested, in seconds of LeaseClock, and its TTL, which begins at that time."""

    sent_s: float
    ttl_s: float


class ClientLease:
    """A lease that needs no renewals. It lasts until `stop` or `lose` is called, or until its parent ends.

    Args:
        what: name for messages, like "lock reports/db".
        parent: the lease on which this one depends. If the parent ends, this lease ends too.
        on_lost: called once, if the lease is lost.
    """

    def __init__(self, what: str, *, parent: ClientLease | None = None, on_lost: OnLost | None = None) -> None:
        self.what: str = what
        self._parent, self._on_lost = parent, on_lost
        #: Why the lease was lost, or "" if it was not.
        self.lost: str = ""
        #: Whether `stop` has ended the lease. From then on `lose` does nothing.
        self.ended: bool = False
        #: Leases that end with this one, oldest first.
        self.children: dict[ClientLease, None] = {}
        self._block: asyncio.Task[object] | None = None
        #: Value of `_block.cancelling()` just before this lease cancelled that task, or None if it has not done so.
        #: `finish_block` uses it to tell this lease's cancellation from cancellations by other code.
        self._cancelling: int | None = None
        if parent is not None:
            parent.children[self] = None

    @property
    def held(self) -> bool:
        """Whether the lease is still held, according to this program's clock."""
        return not self.ended and not self.lost and (self._parent is None or self._parent.held)

    @property
    def ttl_s(self) -> float:
        """Seconds that the lease lasts without a renewal. 0: it has no TTL."""
        return self._parent.ttl_s if self._parent is not None else 0.0

    def check(self) -> None:
        """Raise LeaseLost unless the lease is held right now."""
        if not self.held:
            raise LeaseLost(self.lost or f"{self.what} is not held")

    def guard_block(self) -> None:
        """From now until `finish_block`, a loss of the lease cancels the current task."""
        self._block = asyncio.current_task()

    async def stop(self) -> None:
        """End the lease and stop renewing it. If it has expired unnoticed, mark it as lost."""
        if not self.held and not self.lost and not self.ended:
            self.lost = f"{self.what} could not be renewed in time"
            self._report_loss()
        self.ended = True
        if self._parent is not None:
            self._parent.children.pop(self, None)

    def finish_block(self, error: BaseException | None) -> None:
        """End the block that `guard_block` began.

        Raises LeaseLost if the lease was lost. If the block itself failed, or other code cancelled it, that exception
        passes through instead. `asyncio.timeout` works the same way.
        """
        block, self._block = self._block, None
        if self._cancelling is not None and block is not None:
            only_ours = block.uncancel() <= self._cancelling
            if only_ours and isinstance(error, asyncio.CancelledError):
                raise LeaseLost(self.lost) from error
        if self.lost and error is None:
            raise LeaseLost(self.lost)

    def lose(self, reason: str) -> None:
        """Mark the lease and its children as lost: cancel the guarded block and call `on_lost`."""
        if self.lost or self.ended:
            return
        self.lost = reason
        if self._block is not None and not self._block.done():
            self._cancelling = self._block.cancelling()
            self._block.cancel(reason)
        self._report_loss()
        self.lose_children(reason)

    def _report_loss(self) -> None:
        if self._on_lost is not None:
            asyncio.get_running_loop().call_soon(self._on_lost, self.lost)

    def lose_children(self, reason: str) -> None:
        for child in tuple(self.children):
            child.lose(f"{child.what} was lost: {reason}")


class RenewedLease(ClientLease):
    """A lease with a TTL that is renewed in the background.

    The client counts the TTL from when it sends a renewal, including any time in which this machine is suspended. So
    the lease expires in this program before it expires in the cluster.

    Args:
        what: name for messages, like "lock reports/db".
        grant: when the lease was requested, and for how long it was granted.
        renew: sends a renewal. An error that is not TRANSIENT means that the lease is lost.
        clock: LeaseClock, or the clock of a test.
        parent: the lease on which this one depends. If the parent ends, this lease ends too.
        on_lost: called once, if the lease is lost.
    """

    def __init__(
        self,
        what: str,
        grant: Grant,
        renew: Renew,
        clock: Clock | None = None,
        *,
        parent: ClientLease | None = None,
        on_lost: OnLost | None = None,
    ) -> None:
        super().__init__(what, parent=parent, on_lost=on_lost)
        self._ttl_s, self._renew = grant.ttl_s, renew
        self._clock = clock or LeaseClock()
        self._expires_at_s = grant.sent_s + grant.ttl_s
        self._renewal = start_task(self._renew_until_lost())

    @property
    def held(self) -> bool:
        return super().held and self._clock.monotonic() < self._expires_at_s

    @property
    def ttl_s(self) -> float:
        return self._ttl_s

    async def stop(self) -> None:
        if self._cancelling is None:
            self._block = None  # the block is ending, so a loss during the wait below must not cancel it
        self._renewal.cancel()
        try:
            await asyncio.gather(self._renewal, return_exceptions=True)
        finally:
            await super().stop()

    async def _renew_until_lost(self) -> None:
        pause_s = self._ttl_s * RENEW_SHARE
        while await self._pause(pause_s):
            sent_s = self._clock.monotonic()
            try:
                async with asyncio.timeout(self._expires_at_s - sent_s):
                    self._expires_at_s = sent_s + await self._renew()
                pause_s = self._ttl_s * RENEW_SHARE
            except (*TRANSIENT, TimeoutError):
                pause_s = self._ttl_s * RETRY_SHARE
            except PeercronError as error:
                self.lose(f"{self.what} was lost: {error}")
                return
        self.lose(f"{self.what} could not be renewed in time")

    async def _pause(self, pause_s: float) -> bool:
        """Wait before the next renewal. Returns False as soon as the lease has expired."""
        renew_at_s = self._clock.monotonic() + pause_s
        while (now_s := self._clock.monotonic()) < min(renew_at_s, self._expires_at_s):  # noqa: ASYNC110 - waits for a time, not an event
            await asyncio.sleep(min(SLEEP_S_MAX, min(renew_at_s, self._expires_at_s) - now_s))
        return now_s < self._expires_at_s
