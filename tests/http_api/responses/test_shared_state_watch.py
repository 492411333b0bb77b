"""A client that watches the shared state gets every change once and in order, or an error if changes were dropped."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest

from peercron.core.apply.coordination import shared_state
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.shared_state import DeleteKey, PutKey
from peercron.errors import Compacted
from peercron.http_api.responses import streaming
from peercron.node.coordination import shared_state_feed
from peercron.node.coordination.shared_state_feed import StateFeed, change_view
from tests.core.builders import cluster, done
from tests.http_api.conftest import Site, StartSite
from tests.http_api.openapi_check import check_line

pytestmark = pytest.mark.usefixtures("idle_time")

STATE = "/v1/state/default/"


class Stream:
    """A stream of changes, read line by line."""

    def __init__(self, answer: Any) -> None:
        self.answer = answer

    async def line(self) -> bytes:
        async with asyncio.timeout(10):
            return bytes(await self.answer.content.readline())

    async def next(self) -> Any:
        received = json.loads(await self.line())
        check_line("ChangeSent", received)
        return received


@asynccontextmanager
async def watching_at(site: Site, query: str = "", **headers: str) -> AsyncIterator[Stream]:
    async with site.session.get(f"{site.url}{STATE}?watch=1{query}", headers=headers) as answer:
        assert answer.status == 200
        yield Stream(answer)


async def put(site: Site, key: str = "k", value: bytes = b"1") -> int:
    return int((await site.ask("PUT", STATE + key, value)).json["revision"])


async def test_changes_are_streamed_as_they_happen(site: Site) -> None:
    before = await put(site)
    async with watching_at(site) as stream:
        assert await stream.next() == {"index": before}
        revision = await put(site, "a/b", b'{"n":\n 1}')
        assert await stream.next() == {"key": "a/b", "revision": revision, "value": {"n": 1}}
        revision = await put(site, value=b"\xff")
        assert await stream.next() == {"key": "k", "revision": revision, "base64": "/w=="}
        await site.ask("DELETE", STATE + "k")
        assert await stream.next() == {"key": "k", "revision": revision + 1, "deleted": True}


async def test_a_watch_continues_at_another_node(start_site: StartSite) -> None:
    first, second = await start_site(), await start_site("n2")
    async with watching_at(first) as stream:
        await stream.next()
        seen = [await put(first), await put(second)]
        assert [(await stream.next())["revision"] for _ in seen] == seen
    missed = [await put(first), await put(second, "other")]
    async with watching_at(second, f"&from={seen[-1]}") as stream:
        await stream.next()
        assert [(await stream.next())["revision"] for _ in missed] == missed


async def test_a_watch_selects_by_prefix_and_namespace(site: Site) -> None:
    async with watching_at(site, "&prefix=a/") as stream:
        await stream.next()
        await put(site, "b")
        await site.ask("PUT", "/v1/state/other/a/x", b"1")
        revision = await put(site, "a/x")
        assert (await stream.next())["revision"] == revision


async def test_a_browser_can_resume_server_sent_events(site: Site) -> None:
    first, second = await put(site), await put(site, value=b"2")
    async with watching_at(site, Accept="text/event-stream", **{"Last-Event-ID": str(first)}) as stream:
        assert stream.answer.content_type == "text/event-stream"
        assert [await stream.line() for _ in range(4)][:2] == [b"event: index\n", b"id: %d\n" % first]
        received = [await stream.line() for _ in range(2)]
        assert received[0] == b"id: %d\n" % second
        assert json.loads(received[1].removeprefix(b"data: "))["value"] == 2


async def test_an_idle_stream_sends_its_position(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(streaming, "HEARTBEAT_S", 0.01)
    async with watching_at(site) as stream:
        start = (await stream.next())["index"]
        await site.ask("PUT", "/v1/state/other/k", b"1")
        while (received := await stream.next())["index"] == start:
            pass
        assert received == {"index": start + 1}
        site.node.has_leader = False
        while "error" not in (received := await stream.next()):
            pass
        assert received["error"]["code"] == "no_leader"
        assert await stream.line() == b""


async def test_a_watch_from_a_dropped_index_gets_the_error_compacted(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shared_state, "CHANGES_KEPT", 2)
    first = await put(site)
    async with watching_at(site) as stream:
        await stream.next()
        monkeypatch.setattr(streaming, "COALESCE_S", 0.0)
        for _ in range(4):
            done(site.node.state, PutKey("default", "k", b"2"))
        await put(site)
        received = (await stream.next())["error"]
        assert (received["code"], received["index"]) == ("compacted", site.node.state.index)
    for query in (f"?watch=1&from={first}", f"?index={first}"):
        answer = await site.get(STATE + query)
        assert (answer.status, answer.json["code"]) == (410, "compacted")
        assert answer.json["index"] == site.node.state.index


async def test_a_blocking_list_returns_the_next_changes(site: Site) -> None:
    index = await put(site)
    site.node.waiting.clear()
    reading = asyncio.create_task(site.get(f"{STATE}?index={index}&wait=60s&values=1"))
    await site.node.waiting.wait()
    revision = await put(site, value=b"2")
    received = (await reading).json
    assert received["changes"] == [{"key": "k", "revision": revision, "value": 2}]
    assert (received["index"], received["keys"][0]["value"]) == (revision, 2)
    again = await site.get(f"{STATE}?index={index}&limit=0")
    assert (again.json["changes"], again.json["keys"]) == (received["changes"], [])


async def test_a_blocking_list_ends_at_its_timeout(site: Site) -> None:
    index = await put(site)
    answer = await site.get(f"{STATE}?index={index}&wait=10ms")
    assert (answer.json["changes"], answer.json["index"]) == ([], index)


async def test_a_list_can_begin_after_a_given_key(site: Site) -> None:
    for name in "cab":
        await put(site, name)
    listed = (await site.get(f"{STATE}?after=a&limit=1&values=1")).json["keys"]
    assert [(entry["key"], entry["value"]) for entry in listed] == [("b", 1)]


@pytest.mark.parametrize(
    ("query", "path"),
    [("watch=2", "query.watch"), ("watch=1&index=3", "query.watch"), ("watch=1&from=x", "query.from")],
)
async def test_invalid_watch_parameters_are_rejected(site: Site, query: str, path: str) -> None:
    answer = await site.get(f"{STATE}?{query}")
    assert (answer.status, answer.json["errors"][0]["path"]) == (400, path)


async def test_a_node_that_has_not_caught_up_blames_no_old_member(site: Site) -> None:
    site.node.state.level, site.node.has_leader = 1, False
    assert (await site.get(f"{STATE}?watch=1&from=5")).status == 503


async def test_a_client_that_stops_watching_causes_no_error(
    site: Site, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(streaming, "COALESCE_S", 0.0)
    monkeypatch.setattr(streaming, "HEARTBEAT_S", 0.001)
    ended = asyncio.Event()
    send_changes = streaming._send_changes

    async def observed(*asked: Any, **how: Any) -> None:
        try:
            await send_changes(*asked, **how)
        finally:
            ended.set()

    monkeypatch.setattr(streaming, "_send_changes", observed)
    async with watching_at(site) as stream:
        await stream.next()
        stream.answer.close()
        async with asyncio.timeout(10):
            await ended.wait()
    await put(site)
    assert [record.getMessage() for record in caplog.records if record.levelname == "ERROR"] == []


# Tests without HTTP.


def write(state: ClusterState, count: int, namespace: str = "default", size: int = 1) -> list[int]:
    return [done(state, PutKey(namespace, f"k{n}", bytes(size))).index for n in range(count)]


def revisions_after(feed: StateFeed, state: ClusterState, namespace: str, index: int = 0) -> list[int]:
    return [line.change.revision for line in feed.after(state, namespace, "", index).lines]


def test_a_change_is_encoded_once_for_all_watchers() -> None:
    state, feed = cluster("a"), StateFeed()
    write(state, 2)
    first, again = (feed.after(state, "default", "", 1).lines for _ in range(2))
    assert all(a.json is b.json for a, b in zip(first, again, strict=True))


def test_the_feed_drops_the_changes_that_the_state_has_dropped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shared_state, "CHANGES_KEPT", 10)
    monkeypatch.setattr(shared_state_feed, "_DROPPED_MIN", 4)
    state, feed = cluster("a"), StateFeed()
    for step in range(40):
        write(state, 1, "quiet") if step == 3 else write(state, step % 3, f"n{step % 2}")
        kept = state.changes.values()
        for namespace in ("quiet", "n0", "n1"):
            expected = [change.revision for change in kept if change.namespace == namespace]
            assert revisions_after(feed, state, namespace, state.changes_floor) == expected
    assert len(feed._copied) == 10
    assert sum(len(stream.lines) for stream in feed._namespaces.values()) < 40
    with pytest.raises(Compacted):
        feed.after(state, "n0", "", state.changes_floor - 1)


def test_the_feed_follows_a_state_that_was_replaced() -> None:
    state, feed = cluster("a"), StateFeed()
    write(state, 3)
    revisions_after(feed, state, "default", 1)
    other = cluster("a", "b")
    written = write(other, 5)
    assert revisions_after(feed, other, "default", 2) == written


@pytest.mark.parametrize(("name", "size"), [("BATCH_LINES_MAX", 1), ("BATCH_BYTES_MAX", 10)])
def test_the_size_of_a_batch_is_limited(monkeypatch: pytest.MonkeyPatch, name: str, size: int) -> None:
    monkeypatch.setattr(shared_state_feed, name, 30 if size > 1 else 3)
    state, feed = cluster("a"), StateFeed()
    written, index, seen = write(state, 10, size=size), 1, []
    while batch := feed.after(state, "default", "", index).lines:
        assert len(batch) <= 3
        seen += [line.change.revision for line in batch]
        index = feed.after(state, "default", "", index).index
    assert seen == written
    assert index == state.index


def test_a_deleted_key_is_a_change() -> None:
    state = cluster("a")
    write(state, 1)
    done(state, DeleteKey("default", "k0"))
    assert [change_view(change).get("deleted") for change in state.changes.values()] == [None, True]
