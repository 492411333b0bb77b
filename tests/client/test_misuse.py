"""The objects of the client work, or say why not, in a second event loop, a second use, another thread and a fork."""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future, ThreadPoolExecutor

import pytest

from peercron.client import Client, SyncClient
from peercron.client.loop_thread import LoopThread
from peercron.errors import LeaseLost, PeercronError

USES: dict[str, Callable[[Client], Awaitable[object]]] = {
    "state": lambda client: client.state.put("k", 1),
    "watch": lambda client: anext(client.state.watch()),
    "events": lambda client: anext(client.events()),
    "jobs": lambda client: client.jobs.list(),
    "lock": lambda client: client.lock("x").acquire(),
    "queue": lambda client: client.queue("mail").receive(),
}


async def use(client: Client, name: str) -> None:
    async with asyncio.timeout(20):
        await USES[name](client)


def test_a_client_refuses_a_second_event_loop(url: str, loop_thread: LoopThread) -> None:
    client = Client(url, timeout="30s")
    loop_thread.call(use(client, "state"))
    for name in USES:
        with pytest.raises(PeercronError, match="belongs to another event loop"):
            asyncio.run(use(client, name))
    with pytest.raises(PeercronError, match="belongs to another event loop"):
        asyncio.run(client.close())
    loop_thread.call(client.close())
    asyncio.run(client.close())


@pytest.mark.processes
def test_a_client_works_in_the_child_of_a_fork_only_if_it_was_not_used_before(
    url: str, loop_thread: LoopThread
) -> None:
    used, unused = Client(url, timeout="30s"), Client(url, timeout="30s")
    lock = unused.lock("x")
    loop_thread.call(use(used, "state"))

    async def in_child() -> None:
        for name in USES:
            with pytest.raises(PeercronError, match="cannot be used after a fork"):
                await use(used, name)
        await used.close()
        async with unused, lock:
            with pytest.raises(PeercronError, match=f"/{os.getpid()}/Task"):
                await unused.lock("x", wait=0).acquire()

    child = os.fork()
    if child == 0:
        try:
            asyncio.run(in_child())
            os._exit(7)
        finally:
            os._exit(1)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7
    loop_thread.call(use(used, "state"))
    loop_thread.call(used.close())


def test_a_callback_that_would_wait_for_its_own_thread_gets_an_error(url: str) -> None:
    error: Future[str] = Future()

    def on_lost(_: str) -> None:
        try:
            client.status()
        except PeercronError as refusal:
            error.set_result(str(refusal))

    client = SyncClient(url, timeout="30s")
    client.lock("x", on_lost=on_lost).acquire()
    closing = threading.Thread(target=client.close, daemon=True)
    closing.start()
    assert "cannot be used in `on_lost`" in error.result(20)
    closing.join()


def test_threads_can_close_a_client_together(url: str) -> None:
    client, together = SyncClient(url, timeout="30s"), threading.Barrier(4)
    client.lock("x").acquire()

    def close(_: int) -> None:
        together.wait(20)
        client.close()

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(close, range(4)))
    with SyncClient(url, timeout="30s") as other:
        assert other.lock("x").acquire()


def test_an_item_is_worked_on_once(url: str) -> None:
    with SyncClient(url, timeout="30s") as client, ThreadPoolExecutor(1) as pool:
        client.queue("mail").put(1)
        (item,) = client.queue("mail").receive()
        with pytest.raises(RuntimeError, match="has not begun"):
            item.__exit__(None, None, None)
        with item, pytest.raises(RuntimeError, match="is in another block already"):
            pool.submit(item.__enter__).result()
        with pytest.raises(LeaseLost, match="cannot be used again: it was acknowledged"):
            item.__enter__()


@pytest.mark.parametrize(("method", "left"), [("ack", 0), ("nack", 1)])
def test_a_block_can_finish_its_item_itself(url: str, method: str, left: int) -> None:
    with SyncClient(url, timeout="30s") as client:
        mail = client.queue("mail")
        mail.put(1)
        (item,) = mail.receive()
        with item:
            getattr(item, method)()
            item.check()
        assert mail.status()["items"] == left
