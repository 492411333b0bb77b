"""Streams resume where they broke off, and lists have all pages. A wait for a run ends with the run or its timeout."""

from __future__ import annotations

import asyncio
import base64
import json
from collections.abc import AsyncGenerator
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.client.connection import AsyncConnection
from peercron.client.events import RETRY_S, stream_events
from peercron.client.jobs import PAGE as JOBS_PAGE
from peercron.client.jobs import POLL_S, Jobs
from peercron.client.shared_state import PAGE, Change, Entry, State
from peercron.errors import Compacted, NoLeader, PeercronError, Unreachable
from tests.client.scripted_connection import ScriptedConnection


class Streams(ScriptedConnection):
    """A connection with streams. Each stream yields its lines, and then raises its error."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(monkeypatch)
        self.streams: list[tuple[list[bytes], PeercronError]] = []
        #: (start in seconds, path, parameters) of each stream that was opened.
        self.opened: list[tuple[float, str, dict[str, str]]] = []
        self.skipped = 0

    async def stream_lines(self, path: str, params: dict[str, str]) -> AsyncGenerator[bytes, None]:
        self.opened.append((round(asyncio.get_running_loop().time(), 2), path, dict(params)))
        lines, error = self.streams.pop(0)
        for line in lines:
            yield line
        raise error

    def skip_node(self, address: str = "") -> None:
        self.skipped += 1


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch) -> Any:
    return Streams(monkeypatch)


def line(**row: Any) -> bytes:
    return json.dumps(row).encode() + b"\n"


def test_events_resume_after_the_last_one(node: Any) -> None:
    first, heartbeat, second = {"id": "a-1", "kind": "run"}, {"id": "a-2"}, {"id": "b-1", "kind": "run"}
    node.streams = [
        ([b"id: 1\n", b"data: " + line(**first), b"\n", line(**heartbeat), line(id=None)], Unreachable()),
        ([line(**second)[:-1]], Unreachable()),
        ([line(error={"code": "stale", "detail": "why"})], Unreachable()),
        ([line(**second)], Unreachable()),
        ([line(error={"code": "compacted", "detail": "why", "index": 9})], Unreachable()),
    ]

    async def test() -> None:
        events = stream_events(node, None, ["run", "job"], "x")
        assert [await anext(events), await anext(events)] == [first, second]
        with pytest.raises(Compacted) as error:
            await anext(events)
        assert error.value.index == 9

    node.run(test())
    asked = {"kind": "run,job", "name": "x"}
    froms = [None, "a-2", "a-2", "a-2", "b-1"]
    assert node.opened == [
        (round(n * RETRY_S, 2), "/v1/events", asked | ({} if after is None else {"from": after}))
        for n, after in enumerate(froms)
    ]
    assert node.skipped == 1


def test_a_watch_resumes_after_the_last_change(node: Any) -> None:
    node.streams = [
        ([line(index=4), line(key="a", revision=5, value=[1])], NoLeader()),
        ([line(key="b", revision=6, base64=base64.b64encode(b"\xff").decode())], NoLeader()),
        ([line(key="b", revision=7, deleted=True)], NoLeader()),
    ]

    async def test() -> None:
        changes = State(node).watch("p", after=3, namespace="n/s")
        found = [await anext(changes) for _ in range(3)]
        assert found == [Change("a", 5, [1], False), Change("b", 6, b"\xff", False), Change("b", 7, None, True)]
        await changes.aclose()

    node.run(test())
    path, asked = "/v1/state/n%2Fs/", {"watch": "1", "prefix": "p"}
    assert node.opened == [
        (round(n * RETRY_S, 2), path, asked | {"from": after}) for n, after in enumerate(("3", "5", "6"))
    ]


def test_a_list_has_all_pages_and_the_index_of_the_first(node: Any) -> None:
    rows = [{"key": f"k{n}", "value": n, "revision": n} for n in range(PAGE + 1)]
    node.replies["state/default/"] = [{"keys": rows[:PAGE]}, {"keys": rows[PAGE:]}]

    async def test() -> None:
        node.index = 41
        asyncio.get_running_loop().call_soon(setattr, node, "index", 99)
        listing = await State(node).list("k")
        assert (len(listing), listing.index, listing.entries[-1]) == (PAGE + 1, 41, Entry(f"k{PAGE}", PAGE, PAGE))

    node.run(test())
    assert len(node.take()) == 2


@pytest.mark.parametrize(
    ("pages", "found"),
    [
        ([{"jobs": [1, 2], "total": 3, "next": "b"}, {"jobs": [3], "total": 3}], [1, 2, 3]),
        ([{"jobs": [1, 2], "total": 2}], [1, 2]),
        ([{"jobs": [1] * JOBS_PAGE, "total": JOBS_PAGE}], [1] * JOBS_PAGE),
    ],
)
def test_a_list_of_jobs_has_all_pages(node: Any, pages: list[dict[str, Any]], found: list[int]) -> None:
    node.replies["jobs"] = pages.copy()

    async def test() -> None:
        assert await Jobs(node).list() == found

    node.run(test())
    assert len(node.take()) == len(pages)


def test_a_wait_for_a_run_ends_with_the_run_or_with_its_time(node: Any) -> None:
    runs = {"finished_at": None}, {"finished_at": "2026-12-01T10:00:00.000Z"}

    async def test() -> None:
        loop = asyncio.get_running_loop()
        node.replies["runs/r"] = [(POLL_S, runs[0]), (5.0, runs[1])]
        assert await Jobs(node).wait("r", 60) == runs[1]
        assert loop.time() == POLL_S + 5.0
        node.replies["runs/r"] = [(POLL_S, runs[0]), (10.0, runs[0]), (0.0, runs[1])]
        assert await Jobs(node).wait("r", POLL_S + 10) == runs[0]

    node.run(test())
    assert node.answers_s == [POLL_S, POLL_S, POLL_S, 10.0]


class Response:
    """A streaming response. After its lines, it ends or raises an error."""

    def __init__(self, *lines: bytes, status: int = 200, error: Exception | None = None, node: bool = True) -> None:
        self.status, self._lines, self._error = status, lines, error
        self.headers = {"Peercron-Index": "9", "Peercron-Level": "2"} if node else {}
        self.content = self._content()

    async def _content(self) -> AsyncGenerator[bytes, None]:
        for each in self._lines:
            yield each
        if self._error is not None:
            raise self._error

    async def read(self) -> bytes:
        return b"".join(self._lines)

    async def __aenter__(self) -> None: ...

    async def __aexit__(self, *_: object) -> None: ...


def problem(code: str) -> bytes:
    return json.dumps({"code": code, "detail": "why"}).encode()


@pytest.mark.parametrize(
    ("responses", "lines", "error", "next_node"),
    [
        ([Response(b"1\n", b"2\n")], [b"1\n", b"2\n"], "http://a:1 ended the stream", 1),
        ([OSError(111, "refused"), Response(b"1\n")], [b"1\n"], "http://b:1 ended the stream", 2),
        ([Response(problem("no_leader"), status=503), Response(b"1\n")], [b"1\n"], "http://b:1 ended the stream", 2),
        ([Response(b"1\n", error=TimeoutError())], [b"1\n"], "the stream of http://a:1 broke off: timed out", 1),
        ([Response(b"1\n", node=False)], [], "http://a:1 is not a peercron node", 0),
        ([Response(problem("gone"), status=400)], [], "why", 0),
        ([OSError(111, "refused")] * 3, [], "cannot reach http://c:1: refused", 1),
        ([Response(problem("busy"), status=503), *[OSError(111, "refused")] * 2], [], "why", 1),
    ],
)
async def test_a_stream_comes_from_the_first_node_that_provides_one(
    monkeypatch: pytest.MonkeyPatch, responses: list[Any], lines: list[bytes], error: str, next_node: int
) -> None:
    connection, left, found = AsyncConnection(["http://a:1", "http://b:1", "http://c:1"]), responses.copy(), []

    async def get(_: object, **__: object) -> Response:
        response = left.pop(0)
        if isinstance(response, Exception):
            raise response
        return response  # type: ignore[no-any-return]

    monkeypatch.setattr(connection, "_http_session", lambda: SimpleNamespace(get=get))
    stream = connection.stream_lines("/v1/events", {})

    async def read() -> None:
        while True:
            found.append(await anext(stream))

    with pytest.raises(PeercronError, match=error):
        await read()
    assert (found, left, connection._first) == (lines, [], next_node)
    assert (connection._index, connection._level) == ((9, 2) if any(map(_is_node, responses)) else (1, 0))


def _is_node(response: object) -> bool:
    return isinstance(response, Response) and bool(response.headers)
