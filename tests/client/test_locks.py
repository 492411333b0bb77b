"""Locks of the client: held inside a block, renewed in the background, and given up in time."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest

from peercron.client import Client, Lock, lock_holds
from peercron.client.leases import SLEEP_S_MAX, ClientLease, Grant, RenewedLease
from peercron.client.lock_holds import LockHold
from peercron.clock import LeaseClock, ManualClock
from peercron.core.commands.leases import ExpireLease
from peercron.core.commands.locks import ReleaseLock
from peercron.errors import LeaseLost, NoLeader, Refused, Unreachable
from tests.client.refused_addresses import REFUSING
from tests.client.stalling_proxy import held_answers
from tests.http_api.conftest import Site, StartSite

pytestmark = pytest.mark.usefixtures("idle_time")


@pytest.fixture
async def client(site: Site) -> AsyncIterator[Client]:
    async with Client(site.url, label="batch/1") as client:
        yield client


def owners(site: Site, key: str = "reports/db") -> list[str]:
    return [grant.claim.owner for grant in site.node.state.lock_grants.get(key, {}).values() if not grant.free_ms]


async def test_a_lock_is_held_inside_its_block(client: Client, site: Site) -> None:
    async with client.lock("reports/db") as lock:
        task = asyncio.current_task()
        assert task is not None
        assert owners(site) == [f"batch/1/{task.get_name()}"]
        assert lock.held
        lock.check()
        first = lock.token
    assert owners(site) == []
    assert not lock.held
    async with client.lock("reports/db", owner="me") as lock:
        assert owners(site) == ["me"]
        assert lock.token > first


async def test_waiting_clients_get_the_lock_in_order(client: Client, site: Site) -> None:
    order: list[int] = []

    async def work(n: int) -> None:
        async with client.lock("reports/db", wait="20s"):
            order.append(n)

    async with client.lock("reports/db"):
        waiting = []
        for n in range(3):
            site.node.waiting.clear()
            waiting.append(asyncio.ensure_future(work(n)))
            await site.node.waiting.wait()
    await asyncio.gather(*waiting)
    assert order == [0, 1, 2]


async def test_a_refusal_names_the_holder(client: Client) -> None:
    async with client.lock("db", owner="me"):
        with pytest.raises(Refused, match="me") as refused:
            await client.lock("db", owner="you", wait=0).acquire()
        assert refused.value.code == "locked"


async def test_semaphores_and_readers_share_a_lock(client: Client, site: Site) -> None:
    async with client.lock("s", permits=2, owner="a"), client.lock("s", permits=2, owner="b"):
        assert len(owners(site, "default/s")) == 2
    async with client.lock("r", kind="rw", shared=True, owner="a"), client.lock("r", shared=True, owner="b"):
        assert len(owners(site, "default/r")) == 2


async def lose(site: Site, lock: Lock) -> None:
    await site.node.do(ExpireLease(lock.token))


async def test_the_block_is_cancelled_when_its_lock_is_lost(client: Client, site: Site) -> None:
    ended = False

    async def work() -> None:
        nonlocal ended
        async with client.lock("reports/db", ttl="300ms") as lock:
            await lose(site, lock)
            try:
                await asyncio.sleep(30)
            finally:
                ended = True

    with pytest.raises(LeaseLost, match="lock reports/db was lost"):
        await work()
    assert ended
    task = asyncio.current_task()
    assert task is not None
    assert task.cancelling() == 0


async def test_a_block_without_await_raises_lease_lost_at_its_end(client: Client, site: Site) -> None:
    async def work() -> None:
        async with client.lock("reports/db") as lock:
            await lose(site, lock)

    with pytest.raises(LeaseLost, match="before it was released"):
        await work()


async def test_an_error_of_the_block_is_not_replaced_by_lease_lost(client: Client, site: Site) -> None:
    async def work() -> None:
        async with client.lock("reports/db") as lock:
            await lose(site, lock)
            raise KeyError("mine")

    with pytest.raises(KeyError, match="mine"):
        await work()


async def test_a_cancellation_by_others_is_not_replaced_by_lease_lost(client: Client, site: Site) -> None:
    entered = asyncio.Event()

    async def work() -> None:
        async with client.lock("reports/db"):
            entered.set()
            await asyncio.sleep(30)

    task = asyncio.ensure_future(work())
    await entered.wait()
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert owners(site) == []


async def test_a_wait_continues_at_another_node(start_site: StartSite) -> None:
    first, second = await start_site(), await start_site("n2")
    first.node.fails = NoLeader()
    async with Client([first.url, second.url], timeout="1s") as client, client.lock("db", wait="5s") as lock:
        assert lock.token


async def test_a_wait_goes_on_while_the_cluster_has_no_leader(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.node.fails = NoLeader()
    async with Client(site.url, timeout="50ms") as client:
        lock = client.lock("db", wait="10s")
        ask = LockHold._ask

        async def fail_once(hold: LockHold, until_s: float | None) -> int:
            try:
                return await ask(hold, until_s)
            finally:
                site.node.fails = None

        monkeypatch.setattr(LockHold, "_ask", fail_once)
        async with lock:
            assert lock.held


async def test_a_grant_that_arrives_after_its_end_starts_no_work(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    """The connection stalls, the grant expires, and another client gets the lock before the answer arrives."""
    clock = ManualClock()
    async with held_answers(site.url) as answers, Client(answers.url) as client:
        lock = client.lock("db", owner="late", ttl="10s", wait="1h")
        monkeypatch.setattr(lock_holds, "LeaseClock", lambda: clock)
        before, acquiring = site.node.state.index, asyncio.ensure_future(lock.acquire())
        await site.node.wait_changed(before, 10)
        clock.advance(11)
        async with Client(site.url) as other:
            await site.node.do(ReleaseLock("default", "db", max(site.node.state.lock_grants["default/db"])))
            async with other.lock("db", owner="other", wait="5s"):
                site.node.waiting.clear()
                answers.flows.set()
                async with asyncio.timeout(10):
                    await site.node.waiting.wait()  # the client is in the queue again
                assert (lock.held, acquiring.done(), owners(site, "default/db")) == (False, False, ["other"])
        token = await acquiring
        assert (lock.held, owners(site, "default/db")) == (True, ["late"])
        assert token == max(site.node.state.lock_grants["default/db"])
        await lock.release()


async def test_a_grant_that_arrives_late_is_renewed_if_it_still_holds(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The grant arrives after `wait` is over, because the connection hung. The client still keeps the lock."""
    clock = ManualClock()
    async with held_answers(site.url) as answers, Client(answers.url) as client:
        lock = client.lock("db", ttl="10s", wait="1s")
        monkeypatch.setattr(lock_holds, "LeaseClock", lambda: clock)
        before, acquiring = site.node.state.index, asyncio.ensure_future(lock.acquire())
        await site.node.wait_changed(before, 10)
        clock.advance(11)
        answers.flows.set()
        assert [await acquiring] == site.node.renewed
        assert lock.held
        await lock.release()


async def test_a_lock_is_not_held_if_no_node_can_be_reached() -> None:
    async with Client(REFUSING, timeout="100ms") as client:
        with pytest.raises(Unreachable):
            await client.lock("db", wait="300ms").acquire()


async def test_check_fails_before_acquire_and_a_second_release_raises(client: Client) -> None:
    lock = client.lock("db")
    with pytest.raises(LeaseLost):
        lock.check()
    await lock.acquire()
    await lock.release()
    with pytest.raises(RuntimeError, match="cannot release lock db: it is not held"):
        await lock.release()
    assert (lock.held, lock.lost) == (False, "")


async def test_an_owner_with_a_lost_session_is_remembered_until_its_old_locks_have_expired(
    client: Client,
) -> None:
    """Until then, the cluster may count the old locks as held, and report a deadlock if the owner asks for them again.

    The client must recognize such a false deadlock.
    """
    lock = client.lock("db", owner="me")
    await lock.acquire()
    session = await client._sessions.current()
    clock = client._sessions.recently_lost._clock = ManualClock()
    session.lose("the cluster ended it")
    await lock.release()
    clock.advance(session.ttl_s)
    assert client._sessions.recently_lost.has("me")


async def test_a_lease_that_cannot_be_renewed_is_lost_in_time() -> None:
    tries = 0

    async def renew() -> float:
        nonlocal tries
        tries += 1
        raise Unreachable

    clock = LeaseClock()
    began_s = clock.monotonic()
    lease = RenewedLease("lock x", Grant(began_s, 0.3), renew)
    await asyncio.gather(lease._renewal)
    assert clock.monotonic() - began_s >= 0.3
    assert tries >= 2
    await lease.stop()
    assert "in time" in lease.lost


async def test_a_lease_is_lost_while_its_renewal_hangs() -> None:
    lease = RenewedLease("lock x", Grant(LeaseClock().monotonic(), 0.2), lambda: asyncio.sleep(60, 1.0))

    async def work() -> None:
        lease.guard_block()
        await asyncio.sleep(30)

    task = asyncio.ensure_future(work())
    with pytest.raises(asyncio.CancelledError, match="in time"):
        await task


async def test_a_lease_is_lost_while_the_machine_is_suspended() -> None:
    """Timers of the event loop stop while the machine is suspended, so the lease must also read the clock."""
    clock = ManualClock()
    lease = RenewedLease("lock x", Grant(0.0, 3_600.0), lambda: asyncio.sleep(0, 3_600.0), clock)
    await asyncio.sleep(0)  # the renewal waits for 20 minutes
    clock.advance(7_200)
    assert not lease.held
    async with asyncio.timeout(2 * SLEEP_S_MAX):
        await asyncio.gather(lease._renewal)
    assert "in time" in lease.lost


async def test_the_ttl_counts_from_when_the_lease_was_requested() -> None:
    lease = RenewedLease("lock x", Grant(LeaseClock().monotonic() - 10.0, 10.0), lambda: asyncio.sleep(0, 10.0))
    assert not lease.held
    with pytest.raises(LeaseLost):
        lease.check()
    await lease.stop()


async def test_a_lease_ends_with_its_parent_even_before_the_event_loop_notices() -> None:
    clock = ManualClock()
    session = RenewedLease("session", Grant(0.0, 10.0), lambda: asyncio.sleep(0, 10.0), clock)
    lock = ClientLease("lock x", parent=session)
    assert lock.held
    clock.advance(10)
    assert not lock.held
    await session.stop()


async def test_a_released_lease_cannot_be_lost() -> None:
    lost: list[str] = []
    lease = ClientLease("lock x", on_lost=lost.append)
    await lease.stop()
    lease.lose("the session ended")
    await asyncio.sleep(0)
    assert (lease.lost, lost) == ("", [])
