"""The threads and tasks of a run take turns at `ctx.lock`, although the cluster counts them as one owner."""

from __future__ import annotations

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from peercron import Job
from peercron.errors import Refused
from peercron.testing import LocalCluster


def run(job: type[Job]) -> None:
    with LocalCluster(job) as cluster:
        outcome = cluster.run("work")
    assert outcome.state == "succeeded", outcome


@pytest.mark.parametrize("is_shared", [True, False])
@pytest.mark.parametrize("permits", [1, 3])
def test_eight_tasks_take_turns(permits: int, *, is_shared: bool) -> None:
    inside, counts, tokens = set(), [], []

    async def work(lock: Any) -> None:
        async with lock:
            token = lock.token
            tokens.append(token)
            inside.add(asyncio.current_task())
            await asyncio.sleep(1)
            counts.append(len(inside))
            inside.remove(asyncio.current_task())
            assert (lock.token, lock.held) == (token, True)

    class Work(Job):
        async def run(self, ctx: Any) -> None:
            shared = ctx.lock("x", permits=permits)
            await asyncio.gather(*(work(shared if is_shared else ctx.lock("x", permits=permits)) for _ in range(8)))

    run(Work)
    assert (max(counts), len(tokens), tokens) == (permits, 8, sorted(set(tokens)))


@pytest.mark.parametrize("permits", [1, 4])
def test_eight_threads_take_turns(permits: int) -> None:
    inside, counts, tokens = set(), [], []
    started, full = threading.Barrier(8), threading.Barrier(permits)

    class Work(Job):
        def run(self, ctx: Any) -> None:
            lock = ctx.lock("x", permits=permits)

            def work(n: int) -> None:
                started.wait(20)
                with lock as own:
                    inside.add(n)
                    full.wait(20)
                    ctx.state.incr("turns")
                    counts.append(len(inside))
                    inside.remove(n)
                assert lock.token == own.token
                tokens.append(own.token)

            with ThreadPoolExecutor(8) as pool:
                list(pool.map(work, range(8)))

    run(Work)
    assert (max(counts), len(set(tokens))) == (permits, 8)


def test_a_holder_cannot_enter_again() -> None:
    class Work(Job):
        def run(self, ctx: Any) -> None:
            with ctx.lock("x") as lock:
                assert (lock.locked(), lock.acquire(blocking=False)) == (True, False)
                with pytest.raises(Refused) as refused, lock:
                    pass
                assert refused.value.code == "deadlock"

    run(Work)


def test_a_cancelled_waiter_does_not_get_the_lock() -> None:
    class Holder(Job):
        every = "1m"

        async def run(self, ctx: Any) -> None:
            async with ctx.lock("x"):
                await asyncio.sleep(10)

    class Work(Job):
        async def run(self, ctx: Any) -> None:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(ctx.lock("x").acquire(), 1)
            assert await ctx.lock("x", wait="20s").acquire()

    with LocalCluster(Holder, Work) as cluster:
        cluster.advance("61s")
        assert cluster.run("work").state == "succeeded"
