"""How a lost lease ends the block that uses it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from peercron.client.leases import ClientLease, Grant, RenewedLease
from peercron.clock import ManualClock
from peercron.errors import LeaseLost
from tests.manual_time_loop import run_in_manual_time


async def sleep() -> None:
    await asyncio.sleep(9.0)


async def clean_up() -> None:
    """Raise ValueError when this function is cancelled, as if the clean-up of a block had failed."""
    try:
        await sleep()
    except asyncio.CancelledError:
        raise ValueError from None


async def shield() -> None:
    """Ignore the cancellation."""
    try:
        await sleep()
    except asyncio.CancelledError:
        return


async def end() -> None:
    """Do nothing."""


def run_block(work: Callable[[], Awaitable[None]], *, lost_s: float, cancelled_s: float) -> type | None:
    """Run `work` in a block that uses a lease. Lose the lease at `lost_s`, and cancel the task of the block at
    `cancelled_s`. Return the type of the error that ends the block, or None.
    """

    async def test() -> type | None:
        lease, loop = ClientLease("lock x"), asyncio.get_running_loop()

        async def block() -> None:
            lease.guard_block()
            try:
                await work()
            except BaseException as error:
                lease.finish_block(error)
                raise
            lease.finish_block(None)

        task = asyncio.ensure_future(block())
        if lost_s == 0:
            lease.lose("gone")
        loop.call_at(lost_s, lease.lose, "gone")
        loop.call_at(cancelled_s, task.cancel)
        await asyncio.wait([task])
        if task.cancelled():
            return asyncio.CancelledError
        error = task.exception()
        assert not isinstance(error, LeaseLost) or str(error) == "gone"
        assert task.cancelling() == (cancelled_s < 9.0)
        return error and type(error)

    return run_in_manual_time(test())


@pytest.mark.parametrize(
    ("work", "lost_s", "cancelled_s", "error"),
    [
        (sleep, 99.0, 99.0, None),
        (sleep, 1.0, 99.0, LeaseLost),
        (shield, 1.0, 99.0, LeaseLost),
        (end, 0.0, 99.0, LeaseLost),
        (clean_up, 1.0, 99.0, ValueError),
        (sleep, 99.0, 1.0, asyncio.CancelledError),
        (sleep, 1.0, 1.0, asyncio.CancelledError),
    ],
)
def test_a_block_reports_the_loss_unless_it_ended_for_another_reason(
    work: Callable[[], Awaitable[None]], lost_s: float, cancelled_s: float, error: type | None
) -> None:
    assert run_block(work, lost_s=lost_s, cancelled_s=cancelled_s) is error


def test_a_loss_that_nobody_has_noticed_is_recorded_at_the_end() -> None:
    async def test() -> None:
        clock, reported = ManualClock(), list[str]()
        session = RenewedLease("session", Grant(0.0, 10.0), lambda: asyncio.sleep(0, 10.0), clock)
        lock = ClientLease("lock x", parent=session, on_lost=reported.append)
        released = ClientLease("lock y", parent=session)
        assert (lock.ttl_s, ClientLease("lock z").ttl_s) == (10.0, 0.0)
        await released.stop()
        assert (released.held, released.lost) == (False, "")
        with pytest.raises(LeaseLost, match="lock y is not held"):
            released.check()
        clock.advance(10.0)
        for lease in (lock, session):
            await lease.stop()
            assert lease.lost == f"{lease.what} could not be renewed in time"
        assert session._renewal.cancelled()
        assert reported == ["lock x could not be renewed in time"]

    run_in_manual_time(test())


def test_a_lease_that_is_lost_while_its_block_ends_does_not_cancel_the_task() -> None:
    async def test() -> None:
        session = ClientLease("session")
        lease = RenewedLease("item 1", Grant(0.0, 10.0), lambda: asyncio.sleep(0, 10.0), ManualClock(), parent=session)
        lease.guard_block()
        asyncio.get_running_loop().call_soon(session.lose, "gone")
        await lease.stop()
        with pytest.raises(LeaseLost, match="item 1 was lost: gone"):
            lease.finish_block(None)

    run_in_manual_time(test())
