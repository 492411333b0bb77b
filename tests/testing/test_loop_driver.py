"""A LocalCluster in several threads, after a fork, after its end, and in another event loop."""

import asyncio
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

import peercron
from peercron.testing import LocalCluster


@peercron.job
def double(number: int) -> int:
    return 2 * number


@peercron.job
def double_in_threads(numbers: list[int]) -> list[int]:
    with ThreadPoolExecutor(1) as pool:
        return list(pool.map(lambda each: double.using(delay="1h").enqueue_sync(each).result_sync(), numbers))


@peercron.job
def fill_cart(ctx):
    ctx.state.put("user:42:cart", 3)


@pytest.fixture
def cluster():
    with LocalCluster(double, double_in_threads, fill_cart) as found:
        yield found


def test_the_threads_of_a_test_all_get_their_results(cluster):
    with ThreadPoolExecutor(8) as pool:
        results = pool.map(lambda each: double.enqueue_sync(each).result_sync(), range(40), timeout=60)
        assert list(results) == list(range(0, 80, 2))


def test_a_thread_that_a_job_has_started_waits_in_the_time_of_the_cluster(cluster):
    assert double_in_threads.enqueue_sync([1, 2]).result_sync() == [2, 4]


def test_a_key_may_have_several_colons(cluster):
    cluster.run("fill-cart")
    assert cluster.value("user:42:cart") == 3


def test_the_child_of_a_fork_is_told_to_make_its_own(cluster, monkeypatch):
    monkeypatch.setattr(os, "getpid", lambda: 1)
    with pytest.raises(RuntimeError, match="cannot be used after a fork"):
        double.enqueue_sync(1)
    monkeypatch.undo()


def test_a_closed_cluster_says_so(cluster):
    cluster.close()
    with pytest.raises(RuntimeError, match="is closed"):
        cluster.advance("1s")


def test_a_coroutine_of_the_test_is_told_why_it_cannot_let_time_pass(cluster):
    async def advance():
        cluster.advance("1s")

    with pytest.raises(RuntimeError, match="has its own event loop"):
        asyncio.run(advance())
