"""SyncClient: the client for programs without an event loop. The tests run a fake node in another thread."""

from __future__ import annotations

import asyncio
import inspect
import os
import socket
import subprocess
import sys
import threading
from collections.abc import AsyncGenerator
from concurrent.futures import Future
from contextlib import suppress
from typing import Any

import pytest

from peercron.client import Client, Delivery, Item, Lock, Queue, SyncClient, SyncLock, SyncQueue
from peercron.client.jobs import Jobs
from peercron.client.loop_thread import LoopThread, _cancel_or_undo, iterate
from peercron.client.shared_state import State
from peercron.client.sync import SyncDelivery, SyncItem, SyncJobs, SyncState
from peercron.errors import ConfigError, LeaseLost, PeercronError, Refused

#: This program exits without releasing its two locks. Before that, it forks a child, which exits at once.
ENDS = """
import os, sys
from peercron import SyncClient

client = SyncClient(sys.argv[1])
lock = client.lock("db")
lock.acquire()
child = os.fork()
if not child:
    sys.exit(0)
assert os.waitpid(child, 0)[1] == 0
lock.check()
SyncClient(sys.argv[1]).lock("other").acquire()
raise SystemExit(sys.argv[2])
"""


@pytest.mark.processes
def test_a_program_that_exits_releases_its_locks(url: str) -> None:
    with SyncClient(url) as client:
        program = [sys.executable, "-W", "error", "-W", "ignore:This process", "-c", ENDS, url, "its exit message"]
        result = subprocess.run(program, capture_output=True, text=True, timeout=30, check=False)
        assert (result.returncode, result.stderr) == (1, "its exit message\n")
        with client.lock("db", wait=0), client.lock("other", wait=0):
            pass


@pytest.mark.parametrize("when", ["before", "after"])
def test_an_interrupt_while_entering_or_leaving_a_block_leaves_nothing_held(
    url: str, monkeypatch: pytest.MonkeyPatch, when: str
) -> None:
    """Ctrl-C or an alarm signal interrupts the thread while it waits for a response, or just after the response."""
    result = Future.result

    def interrupted(future: Future[Any], timeout: float | None = None) -> Any:
        if when == "after":
            result(future, timeout)
        raise KeyboardInterrupt

    with SyncClient(url) as client:
        client.queue("mail").put(1)
        (item,) = client.queue("mail").receive()
        with monkeypatch.context() as patch:
            patch.setattr(Future, "result", interrupted)
            for block in (client.lock("db"), item):
                with pytest.raises(KeyboardInterrupt), block:
                    raise AssertionError
        lock = client.lock("db", owner="another", wait="10s")
        lock.acquire()
        with monkeypatch.context() as patch:
            patch.setattr(Future, "result", interrupted)
            with pytest.raises(KeyboardInterrupt):
                lock.__exit__(None, None, None)
        with client.lock("db", owner="a third", wait="10s"):
            if when == "after":
                # The interrupt came after the item's `__aenter__`. So `__aexit__` returned the item to the queue.
                assert client.queue("mail").receive(wait="10s")


def test_the_thread_of_a_client_can_be_recognized_and_does_not_keep_the_program_alive(loop_thread: LoopThread) -> None:
    async def name() -> tuple[str, bool]:
        thread = threading.current_thread()
        return thread.name, thread.daemon

    assert loop_thread.call(name()) == ("peercron", True)


def test_a_call_that_is_refused_leaves_no_coroutine(loop_thread: LoopThread, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise Python would warn that the coroutine was never awaited."""
    in_a_fork, after_the_end = asyncio.sleep(0), asyncio.sleep(0)
    with monkeypatch.context() as patch:
        patch.setattr(os, "getpid", lambda: -1)
        with pytest.raises(PeercronError, match="cannot be used after a fork"):
            loop_thread.call(in_a_fork)
    loop_thread.close()
    with pytest.raises(PeercronError, match="is closed"):
        loop_thread.call(after_the_end)
    assert {inspect.getcoroutinestate(each) for each in (in_a_fork, after_the_end)} == {inspect.CORO_CLOSED}


def test_an_entry_that_is_interrupted_before_it_began_is_neither_begun_nor_undone() -> None:
    async def work() -> None:
        raise AssertionError

    entry = work()
    _cancel_or_undo(entry, [], lambda _: work())
    assert inspect.getcoroutinestate(entry) == inspect.CORO_CLOSED, "Python would warn that it was never awaited"


def test_an_interrupted_entry_that_was_cancelled_is_not_undone(
    loop_thread: LoopThread, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    began, undone, cancelled = threading.Event(), list[str](), threading.Event()

    async def work() -> None:
        began.set()
        try:
            await asyncio.sleep(60)
        except asyncio.CancelledError:
            cancelled.set()
            raise

    async def undo(_: None) -> None:
        undone.append("undone")

    def interrupted(future: Future[Any], timeout: float | None = None) -> Any:
        assert began.wait(20)
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(Future, "result", interrupted)
        with pytest.raises(KeyboardInterrupt):
            loop_thread.enter(work(), undo)
    loop_thread.call(asyncio.sleep(0.01))
    assert cancelled.is_set()
    assert (undone, caplog.records) == ([], [])


def test_an_iteration_can_be_interrupted(loop_thread: LoopThread, monkeypatch: pytest.MonkeyPatch) -> None:
    """The client closes the generator before KeyboardInterrupt reaches the caller."""
    seen: list[str] = []

    async def coming() -> AsyncGenerator[int, None]:
        try:
            yield 1
            seen.append("waits")
            await asyncio.sleep(30)
        finally:
            for _ in range(9):
                await asyncio.sleep(0)
            seen.append("closed")

    def interrupted(future: Future[Any], timeout: float | None = None) -> Any:
        patch.undo()
        while not seen:
            loop_thread.call(asyncio.sleep(0))
        raise KeyboardInterrupt

    numbers = iterate(loop_thread, coming())
    assert next(numbers) == 1
    with monkeypatch.context() as patch:
        patch.setattr(Future, "result", interrupted)
        with pytest.raises(KeyboardInterrupt):
            next(numbers)
    assert seen == ["waits", "closed"]


def test_state_and_jobs_need_no_event_loop(url: str) -> None:
    with SyncClient(url) as client:
        revision = client.state.put("k", {"a": 1}, ttl="1m")
        assert client.state.get("k") == {"a": 1}
        client.state.cas("k", 2, revision)
        assert client.state.incr("k") == 3
        entry = client.state.entry("k")
        assert entry is not None
        assert [each.key for each in client.state.list()] == ["k"]
        assert client.state.delete("k", if_revision=entry.revision)
        client.jobs.put("hello", every="1h", shell="true")
        run = client.jobs.run("hello")
        assert client.jobs.wait(run["id"], "10ms")["id"] == client.jobs.find_run(run["id"])["id"]
        assert client.jobs.cancel(run["id"])["cancel_requested"]
        (row,) = client.jobs.list()
        assert client.jobs.get("hello") == row | {"in_words": "every hour"}
        assert client.jobs.pause("hello")["paused"] != client.jobs.resume("hello")["paused"]
        assert client.jobs.runs("hello")[0]["id"] == run["id"]
        assert client.jobs.delete("hello")
        assert client.status()["healthy"]


def test_one_thread_watches_while_others_write(url: str) -> None:
    with SyncClient(url) as client:
        start = client.state.put("n", 0)
        writers = [threading.Thread(target=client.state.incr, args=("n",)) for _ in range(5)]
        for writer in writers:
            writer.start()
        watched = client.state.watch("n", after=start)
        assert [next(watched).value for _ in writers] == [1, 2, 3, 4, 5]
        watched.close()  # type: ignore[attr-defined]
        for writer in writers:
            writer.join()


def test_a_closed_client_refuses_calls(url: str) -> None:
    client = SyncClient(url)
    for _ in range(2):
        client.close()
    with pytest.raises(PeercronError, match="closed"):
        client.status()


def test_a_loop_thread_can_be_closed_twice(loop_thread: LoopThread) -> None:
    loop_thread.close()
    loop_thread.close()


def test_a_closed_iterator_ends_its_source(loop_thread: LoopThread) -> None:
    ended: list[str] = []

    async def numbers() -> AsyncGenerator[int, None]:
        try:
            yield 1
            yield 2
        finally:
            await asyncio.sleep(0)
            ended.append("ended")

    source = numbers()
    iterator: Any = iterate(loop_thread, source)
    assert next(iterator) == 1
    iterator.close()
    assert ended == ["ended"]


def test_an_iterator_can_be_closed_after_its_client(loop_thread: LoopThread) -> None:
    async def numbers() -> AsyncGenerator[int, None]:
        yield 1
        yield 2

    iterator: Any = iterate(loop_thread, numbers())
    assert next(iterator) == 1
    loop_thread.close()
    iterator.close()


def test_threads_that_wait_get_an_error_when_the_client_is_closed(url: str) -> None:
    with SyncClient(url) as holder, holder.lock("db"):
        client, errors, begun = SyncClient(url), [], threading.Barrier(5)

        def wait() -> None:
            begun.wait()
            try:
                client.lock("db", owner=threading.current_thread().name).acquire()
            except PeercronError as error:
                errors.append(str(error))

        def pause() -> None:
            begun.wait()
            try:
                client._loop_thread.call(asyncio.sleep(600))
            except PeercronError as error:
                errors.append(str(error))

        threads = [threading.Thread(target=work) for work in (wait, wait, pause, pause)]
        for thread in threads:
            thread.start()
        begun.wait()
        client.close()
        for thread in threads:
            thread.join(10)
        assert (len(errors), all("closed" in each for each in errors)) == (4, True)


@pytest.mark.processes
def test_a_client_cannot_be_used_after_a_fork(url: str) -> None:
    with SyncClient(url) as client:
        client.status()
        child = os.fork()
        if child == 0:
            try:
                client.status()
            except PeercronError:
                os._exit(7)
            os._exit(1)
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7


def test_threads_share_the_items_of_a_queue(url: str) -> None:
    with SyncClient(url) as client:
        mail, done = client.queue("mail"), []
        for n in range(6):
            mail.put(n)

        def work() -> None:
            while delivery := mail.receive(wait="100ms"):
                for item in delivery:
                    with item:
                        item.check()
                        done.append((item.payload, item.token))

        threads = [threading.Thread(target=work) for _ in range(3)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert sorted(payload for payload, _ in done) == list(range(6))
        assert len({token for _, token in done}) == 6
        mail.put("again")
        (item,) = mail.receive()
        assert item.payload_as(str) == "again"
        item.nack()
        each = mail.items()
        assert next(each).payload == "again"
        each.close()  # type: ignore[attr-defined]
        assert mail.status()["in_flight"] == 1
        mail.put("for a minute")
        assert next(mail.items(visibility="1m")).payload == "for a minute"
    with SyncClient(url) as client:
        # Only an item without a visibility timeout of its own returns to the queue when its client is closed.
        assert client.queue("mail").status()["in_flight"] == 1


def test_the_items_of_a_delivery_are_acknowledged_or_returned_together(url: str) -> None:
    with SyncClient(url) as client:
        mail = client.queue("mail")
        for n in range(4):
            mail.put(n)
        first, second = mail.receive(2), mail.receive(2)
        first.ack()
        second.extend()
        assert mail.status()["in_flight"] == 2
        second.nack()
        assert [item.payload for item in mail.receive(9)] == [2, 3]


def test_a_thread_can_check_whether_its_item_is_lost(url: str) -> None:
    async def lose(item: SyncItem) -> None:
        lease = item._inner._lease
        assert lease is not None
        lease.lose("item 1 was lost")

    with SyncClient(url) as client:
        client.queue("mail").put(1)
        (item,) = client.queue("mail").receive()
        with suppress(LeaseLost), item:
            item.check()
            client._loop_thread.call(lose(item))
            with pytest.raises(LeaseLost, match="item 1 was lost"):
                item.check()


def test_the_owner_of_a_lock_names_the_thread(url: str) -> None:
    with SyncClient(url, label="a/1") as client:
        grants = []

        def work() -> None:
            with client.lock("db", wait="30s") as lock:
                lock.check()
                grants.append((lock.token, lock.held))
                # The refusal names the thread that holds the lock.
                with pytest.raises(Refused, match=threading.current_thread().name):
                    client.lock("db", wait=0, owner="other").acquire()

        threads = [threading.Thread(target=work, name=f"Thread-{n}") for n in range(3)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert len({token for token, _ in grants}) == 3
        assert all(held for _, held in grants)


def test_threads_with_the_same_name_are_different_owners(url: str) -> None:
    """If both threads counted as one owner, the cluster would report a deadlock when one waits for the other."""
    with SyncClient(url, label="A") as client:
        both, owners = threading.Barrier(2), []

        def work() -> None:
            both.wait()
            with client.lock("db", wait="30s"):
                owners.append(client._loop_thread.call(_owner_of("default/db", client)))

        threads = [threading.Thread(target=work, name="worker") for _ in range(2)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        process = f"{socket.gethostname()}/A-{os.getpid()}"
        assert len(set(owners)) == 2
        assert all(owner.startswith(f"{process}/worker#") for owner in owners)


async def _owner_of(key: str, client: SyncClient) -> str:
    answer = await client._inner._connection.request("GET", "/v1/locks/" + key)
    owner: str = answer.json["holders"][0]["owner"]
    return owner


def test_the_callback_on_lost_can_set_an_event_for_a_thread(url: str) -> None:
    lost = threading.Event()
    with SyncClient(url) as client:
        lock = client.lock("db", on_lost=lambda why: lost.set())
        lock.acquire()
        assert lock.lost == ""
    assert lost.wait(10)
    assert lock.lost == "lock db was lost: the client was closed"


def test_the_blocking_classes_have_all_methods_of_the_asyncio_classes() -> None:
    for wrapper, inner in (
        (SyncClient, Client),
        (SyncState, State),
        (SyncJobs, Jobs),
        (SyncLock, Lock),
        (SyncQueue, Queue),
        (SyncDelivery, Delivery),
        (SyncItem, Item),
    ):
        asynchronous = {name for name, it in vars(inner).items() if inspect.iscoroutinefunction(it) and name[0] != "_"}
        assert asynchronous - {"extend_if_stale", "begin", "end"} <= vars(wrapper).keys()
    assert inspect.signature(SyncState.put) == inspect.signature(State.put)
    assert list(inspect.signature(SyncClient.__init__).parameters) == list(inspect.signature(Client).parameters)


def test_a_client_that_refuses_its_arguments_leaves_no_thread() -> None:
    before = threading.enumerate()
    with pytest.raises(ConfigError):
        SyncClient("ftp://x")
    assert threading.enumerate() == before


def test_closing_ends_a_generator_that_waits_for_its_reader():
    ended = []

    async def events():
        try:
            yield 1
            yield 2
        finally:
            ended.append(True)

    loop_thread = LoopThread()
    reader = iterate(loop_thread, events())
    assert next(reader) == 1
    loop_thread.close()
    assert ended
