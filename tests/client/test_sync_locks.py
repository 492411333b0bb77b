"""Threads share one lock object and use it again, as they do with `threading.Lock`."""

from __future__ import annotations

import os
import threading
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import pytest

from peercron.client import SyncClient
from peercron.errors import LeaseLost, PeercronError, Refused


@pytest.fixture
def client(url: str) -> Iterator[SyncClient]:
    with SyncClient(url, timeout="30s") as client:
        yield client


def in_thread(work: Any, *args: Any) -> Any:
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(work, *args).result()


@pytest.mark.parametrize("owner", [None, "one"])
@pytest.mark.parametrize("permits", [1, 4])
def test_eight_threads_share_a_lock(client: SyncClient, permits: int, owner: str | None) -> None:
    lock, inside, counts, seen = client.lock("x", permits=permits, owner=owner), set(), [], []
    started, full = threading.Barrier(8), threading.Barrier(permits)

    def work(_: int) -> None:
        started.wait(20)
        with lock:
            token = lock.token
            seen.append(token)
            inside.add(threading.get_ident())
            full.wait(20)
            client.state.incr("turns")
            counts.append(len(inside))
            assert (lock.token, lock.held) == (token, True)
            inside.remove(threading.get_ident())
        client.state.incr("turns")
        assert (lock.token, lock.held) == (token, False)

    with ThreadPoolExecutor(8) as pool:
        futures = [pool.submit(work, n) for n in range(8)]
    assert [future.exception() for future in futures] == [None] * 8
    assert (max(counts), len(set(seen))) == (permits, 8)
    assert permits > 1 or seen == sorted(seen)


def test_a_helper_thread_sees_the_grant_of_the_holder(client: SyncClient) -> None:
    shared = client.lock("x")
    with shared as lock:
        assert in_thread(lambda: (shared.token, shared.held, lock.token)) == (lock.token, True, lock.token)


def test_a_block_can_end_in_another_thread(client: SyncClient) -> None:
    """FastAPI runs the two halves of a dependency in threads of a pool."""
    lock = client.lock("x", wait=0)
    in_thread(lock.__enter__)
    in_thread(lock.__exit__, None, None, None)
    assert not lock.locked()
    assert client.lock("x", wait="20s").acquire()


def test_a_block_that_enters_its_own_lock_gets_a_deadlock(client: SyncClient) -> None:
    lock = client.lock("x")
    with lock:
        with pytest.raises(Refused, match=r"MainThread waits for default/x, which .*MainThread holds"), lock:
            pass
        lock.check()


def test_a_condition_works_with_the_lock(client: SyncClient) -> None:
    lock: Any = client.lock("x")
    condition, done = threading.Condition(lock), []

    def finish() -> None:
        with condition:
            done.append(lock.token)
            condition.notify()

    with ThreadPoolExecutor(1) as pool, condition:
        pool.submit(finish)
        assert condition.wait_for(lambda: done, 20)
        assert lock.token > done[0]
    assert not lock.locked()


def test_an_interrupt_after_the_grant_leaves_nothing_held(client: SyncClient, monkeypatch: pytest.MonkeyPatch) -> None:
    lock, result = client.lock("x"), Future.result

    def interrupted(future: Future[Any], timeout: float | None = None) -> Any:
        result(future, timeout)
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(Future, "result", interrupted)
        with pytest.raises(KeyboardInterrupt):
            lock.acquire()
    assert client.lock("x", owner="other").acquire(timeout=20)


@pytest.mark.processes
def test_the_child_of_a_fork_neither_holds_nor_releases_the_lock(client: SyncClient) -> None:
    lock = client.lock("x")
    with lock:
        child = os.fork()
        if child == 0:
            try:
                for use in (lock.acquire, lock.release, lock.__enter__):
                    with pytest.raises(PeercronError, match="cannot be used after a fork"):
                        use()
                for use in (lock.check, lambda: lock.__exit__(None, None, None)):
                    with pytest.raises(LeaseLost, match="stays with the parent process"):
                        use()
                client.close()
                os._exit(7)
            finally:
                os._exit(1)
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7
        assert not client.lock("x", owner="other").acquire(blocking=False)
