"""Tasks share one lock object and use it again, as they do with `asyncio.Lock`."""

from __future__ import annotations

import asyncio
import gc
import inspect
import weakref
from collections.abc import AsyncIterator
from typing import Any

import pytest

from peercron.client import Client, Lock
from peercron.core.commands.locks import ReleaseLock
from peercron.errors import LeaseLost, PeercronError, Refused
from tests.http_api.conftest import Site
from tests.polling import until, until_idle

pytestmark = pytest.mark.usefixtures("idle_time")

#: Each task is an owner, or all are one owner, as in a run.
OWNERS = pytest.mark.parametrize("owner", [None, "one"])


@pytest.fixture
async def client(site: Site) -> AsyncIterator[Client]:
    async with Client(site.url, label="a/1") as client:
        yield client
        assert not client._locks.turns._blocked


def tokens(site: Site) -> list[int]:
    return list(site.node.state.lock_grants.get("default/x", {}))


def waiters(site: Site) -> list[str]:
    return [waiter.claim.owner for waiter in site.node.state.lock_waiters.get("default/x", {}).values()]


@OWNERS
@pytest.mark.parametrize("permits", [1, 3])
async def test_eight_tasks_share_a_lock(client: Client, site: Site, permits: int, owner: str | None) -> None:
    shared, inside, most, seen = client.lock("x", permits=permits, owner=owner), set(), 0, []
    was_full = asyncio.Event()

    async def work() -> None:
        nonlocal most
        for _ in range(2):
            async with shared as lock:
                token = shared.token
                seen.append(token)
                inside.add(token)
                most = max(most, len(inside))
                if shared.locked():
                    was_full.set()
                await was_full.wait()
                await client.state.incr("turns")
                assert (shared.token, lock.token, shared.held, token in tokens(site)) == (token, token, True, True)
                inside.remove(token)
            await client.state.incr("turns")
            assert (shared.token, lock.token, shared.held, lock.held) == (token, token, False, False)

    await asyncio.gather(*(work() for _ in range(8)))
    assert (most, len(set(seen)), shared.locked()) == (permits, 16, False)
    assert permits > 1 or seen == sorted(seen)
    assert not client._locks.turns._owners


async def test_each_task_waits_in_the_queue_of_the_cluster_under_its_own_name(client: Client, site: Site) -> None:
    lock = client.lock("x")

    async def work() -> None:
        async with lock:
            pass

    async with lock:
        tasks = [asyncio.create_task(work(), name=name) for name in "bc"]
        await until(lambda: sorted(waiters(site)) == ["a/1/b", "a/1/c"])
    await asyncio.gather(*tasks)


@OWNERS
async def test_a_timeout_returns_false(client: Client, site: Site, owner: str | None) -> None:
    lock = client.lock("x", owner=owner)

    async def try_it() -> list[int]:
        return [await lock.acquire(blocking=False), await lock.acquire(timeout="50ms")]

    async with lock:
        assert [*await try_it(), *await asyncio.create_task(try_it())] == [False] * 4
        assert (lock.held, waiters(site)) == (True, [])
    assert await lock.acquire(timeout=5) == lock.token > 0


@OWNERS
async def test_a_cancelled_waiter_leaves_the_queue_and_can_ask_again(
    client: Client, site: Site, owner: str | None
) -> None:
    lock, other = client.lock("x", owner=owner), client.lock("x", owner="other")
    await other.acquire()
    first = asyncio.create_task(lock.acquire())
    await until(lambda: waiters(site))
    (place,) = site.node.state.lock_waiters["default/x"]
    began_s = asyncio.get_running_loop().time()
    first.cancel()
    second = asyncio.create_task(lock.acquire())
    await until(lambda: second.done() or set(site.node.state.lock_waiters.get("default/x", [place])) != {place})
    await other.release()
    assert [await second] == tokens(site)
    assert asyncio.get_running_loop().time() - began_s < 2, "the node has not waited for the first one to come back"


@OWNERS
async def test_a_block_that_enters_its_own_lock_gets_a_deadlock(client: Client, owner: str | None) -> None:
    lock = client.lock("x", owner=owner)
    async with lock:
        waiting = asyncio.create_task(lock.acquire())
        await until_idle()
        with pytest.raises(Refused) as refused:
            async with lock:
                pass
        assert (refused.value.code, lock.held, waiting.done()) == ("deadlock", True, False)
    assert await waiting


@OWNERS
async def test_two_tasks_that_wait_for_each_other_get_one_deadlock(client: Client, owner: str | None) -> None:
    x, y, both = client.lock("x", owner=owner), client.lock("y", owner=owner), asyncio.Barrier(2)

    async def work(first: Lock, second: Lock) -> str:
        async with first:
            await both.wait()
            try:
                async with second:
                    return "done"
            except Refused as error:
                return error.code

    assert sorted(await asyncio.gather(work(x, y), work(y, x))) == ["deadlock", "done"]


async def test_a_grant_belongs_to_the_task_that_calls_wait_for(client: Client, site: Site) -> None:
    """Before Python 3.12, `wait_for` runs the coroutine in a new task."""
    semaphore, all_inside = client.lock("x", permits=3), asyncio.Barrier(3)

    async def work() -> None:
        token = await asyncio.wait_for(semaphore.acquire(), 20)
        await all_inside.wait()
        assert semaphore.token == token
        await semaphore.release()
        assert token not in tokens(site)

    await asyncio.gather(work(), work(), work())
    assert inspect.iscoroutinefunction(semaphore.acquire)


async def test_nested_blocks_of_a_semaphore_have_their_own_tokens(client: Client, site: Site) -> None:
    semaphore = client.lock("x", permits=2)
    async with semaphore as outer:
        async with semaphore as inner:
            assert [outer.token, inner.token] == tokens(site)
            await outer.release()
            assert [semaphore.token] == [inner.token] == tokens(site)
        await until(lambda: not tokens(site))


async def test_a_former_holder_cannot_end_the_block_of_the_next_one(client: Client, site: Site) -> None:
    lock, leave = client.lock("x"), asyncio.Event()

    async def work() -> None:
        async with lock:
            await leave.wait()
            lock.check()

    async with lock:
        await lock.release()
        working = asyncio.create_task(work())
        await until(lock.locked)
    with pytest.raises(RuntimeError, match="is not held"):
        await lock.release()
    assert len(tokens(site)) == 1
    leave.set()
    await working


async def test_only_the_holder_whose_permit_is_lost_notices_a_loss(client: Client, site: Site) -> None:
    lost: list[str] = []
    semaphore, leave = client.lock("x", permits=2, ttl="300ms", on_lost=lost.append), asyncio.Event()

    async def work() -> None:
        async with semaphore:
            await leave.wait()
            assert (semaphore.held, semaphore.lost) == (True, "")

    tasks = [asyncio.create_task(work()) for _ in range(2)]
    await until(semaphore.locked)
    await site.node.do(ReleaseLock("default", "x", tokens(site)[0]))
    await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    leave.set()
    results = await asyncio.gather(*tasks, return_exceptions=True)
    assert ({type(each) for each in results}, len(lost)) == ({LeaseLost, type(None)}, 1)


@OWNERS
async def test_a_holder_that_has_lost_the_lock_keeps_the_others_out_until_it_leaves(
    client: Client, site: Site, owner: str | None
) -> None:
    lock = client.lock("x", ttl="300ms", owner=owner)

    async def try_it(**how: Any) -> int:
        return await lock.acquire(**how)

    token = await lock.acquire()
    await site.node.do(ReleaseLock("default", "x", token))
    assert await asyncio.create_task(try_it(timeout="100ms")) is False
    waiting = asyncio.create_task(try_it())
    await until(lambda: lock.lost)
    assert not waiting.done()
    await lock.release()
    assert await waiting > token
    assert (lock.token, lock.held) == (token, False)


async def test_a_holder_can_acquire_a_lost_lock_again(client: Client, site: Site) -> None:
    lock = client.lock("x", ttl="300ms")
    await site.node.do(ReleaseLock("default", "x", await lock.acquire()))
    await until(lambda: lock.lost)
    assert [await lock.acquire()] == tokens(site)
    assert (lock.held, lock.lost) == (True, "")


@OWNERS
async def test_waiters_get_an_error_when_the_client_is_closed(site: Site, owner: str | None) -> None:
    client = Client(site.url)
    lock = client.lock("x", owner=owner)
    await lock.acquire()

    async def work() -> None:
        await lock.acquire()

    waiting = [asyncio.create_task(work()) for _ in range(3)]
    await until_idle()
    await client.close()
    async with asyncio.timeout(20):
        errors = await asyncio.gather(*waiting, return_exceptions=True)
    assert all(isinstance(each, PeercronError) and "closed" in str(each) for each in errors), errors


async def test_a_lock_keeps_no_task_that_has_ended(client: Client) -> None:
    lock = client.lock("x")

    async def work() -> None:
        async with lock:
            pass

    task = asyncio.create_task(work())
    await task
    ref = weakref.ref(task)
    del task
    await until_idle()
    gc.collect()
    assert (ref(), lock._latest.of_caller) == (None, {})
