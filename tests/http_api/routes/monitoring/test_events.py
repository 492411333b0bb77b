"""The stream of events: live, with the same ids at all nodes, and with an error for clients that are too far behind."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest

from peercron.core.commands.pools import SetPool
from peercron.core.model import event_log
from peercron.core.model.event_log import EventLog
from peercron.http_api.responses import streaming
from tests.core.builders import done
from tests.http_api.conftest import Answer, Site, StartSite
from tests.http_api.openapi_check import check_line


class Stream:
    """A stream of server-sent events."""

    def __init__(self, answer: Any) -> None:
        self.answer = answer
        self.id = ""

    async def next(self) -> Any:
        """Return the data of the next event, or None at the end of the stream."""
        data = None
        async with asyncio.timeout(10):
            while line := (await self.answer.content.readline()).decode().rstrip("\n"):
                field, _, value = line.partition(": ")
                self.id = value if field == "id" else self.id
                data = json.loads(value) if field == "data" else data
        if data is not None:
            check_line("EventSent", data)
        return data

    async def event(self) -> Any:
        """Return the next event. Skip the messages that have only the position of the stream."""
        while True:
            event = await self.next()
            if event is None or "index" not in event:
                return event


@asynccontextmanager
async def listening(site: Site, query: str = "", **headers: str) -> AsyncIterator[Stream]:
    async with site.session.get(f"{site.url}/v1/events{query}", headers=headers) as answer:
        assert (answer.status, answer.content_type) == (200, "text/event-stream")
        yield Stream(answer)


async def set_pools(site: Site, *sizes: int) -> None:
    for size in sizes:
        await site.ask("PUT", "/v1/pools/db", {"size": size})


def shown(answer: Answer) -> list[tuple[str, str]]:
    lines = [line.removeprefix("data: ") for line in answer.text.splitlines() if line.startswith("data: ")]
    return [(row["kind"], row["what"]) for row in map(json.loads, lines) if "kind" in row]


async def test_events_are_streamed_as_they_happen(site: Site) -> None:
    await set_pools(site, 1)
    async with listening(site) as stream:
        assert await stream.next() == {"index": site.node.state.index, "id": str(site.node.state.index)}
        await site.put_job()
        run = await site.run_job()
        await site.node.start_attempt(run["id"])
        await site.node.finish_attempt(run["id"])
        events = [await stream.event() for _ in range(5)]
    assert [(each["kind"], each["what"], each["name"]) for each in events] == [
        ("job", "created", "default/hello"),
        ("run", "created", "default/hello"),
        ("run", "assigned", "default/hello"),
        ("run", "started", "default/hello"),
        ("run", "succeeded", "default/hello"),
    ]
    assert {each.get("run", run["id"]) for each in events} == {run["id"]}
    assert (events[2]["node"], events[2]["at"], events[1]["by"]) == ("n1", "2027-01-15T08:00:00.000Z", "hand")


async def test_a_stream_of_events_continues_at_another_node(start_site: StartSite) -> None:
    first, second = await start_site(), await start_site("n2")
    await first.put_job()
    async with listening(first, f"?from={first.node.state.index}") as stream:
        run = await first.run_job()
        assert (await stream.event())["what"] == "created"
        seen = stream.id
    assert seen.endswith(".1"), "the command caused two events, and this is the first"
    async with listening(second, **{"Last-Event-ID": seen}) as stream:
        event = await stream.event()
        assert (event["what"], event["run"], event["id"]) == ("assigned", run["id"], seen.removesuffix("1") + "2")


async def test_existing_events_can_be_read_without_following(site: Site) -> None:
    await set_pools(site, 1, 2, 3)
    await site.put_job()
    pools, job = [("pool", "set")] * 3, ("job", "created")
    everything = shown(await site.get("/v1/events?follow=0"))
    assert everything[:2] == [("member", "up"), ("cluster", "level_raised")]
    assert everything[2:] == [*pools, job]
    assert shown(await site.get("/v1/events?follow=0&last=2")) == [("pool", "set"), job]
    assert shown(await site.get("/v1/events?follow=0&last=0")) == []
    assert shown(await site.get("/v1/events?follow=0&last=2&kind=pool,member")) == pools[1:]
    assert shown(await site.get("/v1/events?follow=0&name=hello")) == [job]
    assert shown(await site.get("/v1/events?follow=0&last=99&name=db")) == pools


@pytest.mark.parametrize(
    ("query", "path"),
    [("kind=jobs", "query.kind"), ("from=x", "query.from"), ("follow=2", "query.follow"), ("last=-1", "query.last")],
)
async def test_the_error_names_the_invalid_field(site: Site, query: str, path: str) -> None:
    answer = await site.get(f"/v1/events?{query}")
    assert (answer.status, answer.json["errors"][0]["path"]) == (400, path)


async def test_a_client_that_missed_dropped_events_gets_the_error_compacted(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(event_log, "EVENTS_KEPT", 2)
    monkeypatch.setattr(event_log, "SLACK", 2)
    monkeypatch.setattr(streaming, "COALESCE_S", 0.0)
    seen = site.node.state.index
    async with listening(site) as stream:
        await stream.next()
        for size in range(9):  # more events than are kept, while the client reads none
            done(site.node.state, SetPool("db", size))
        await set_pools(site, 1)
        event = (await stream.next())["error"]
        assert (event["code"], event["index"]) == ("compacted", site.node.state.event_log.floor[0])
        assert await stream.next() is None
    answer = await site.get(f"/v1/events?from={seen}")
    assert (answer.status, answer.json["code"]) == (410, "compacted")
    assert answer.json["detail"].startswith("some of the requested events have been dropped; continue after index")
    kept = await site.get("/v1/events?follow=0")
    assert len(shown(kept)) >= 2
    assert shown(await site.get(f"/v1/events?follow=0&from={answer.json['index']}")) == shown(kept)


async def test_a_state_from_a_snapshot_has_no_earlier_events(site: Site) -> None:
    await set_pools(site, 1)
    site.node.state.event_log = EventLog(site.node.state.index)
    assert shown(await site.get("/v1/events?follow=0")) == []
    assert (await site.get("/v1/events?from=1")).status == 410
    await set_pools(site, 2)
    assert shown(await site.get("/v1/events?follow=0")) == [("pool", "set")]


async def test_an_idle_stream_reports_a_new_leader_and_ends_when_there_is_none(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(streaming, "HEARTBEAT_S", 0.01)
    async with listening(site) as stream:
        await stream.next()
        site.node.has_leader = False
        event = await stream.event()
        assert (event["error"]["code"], await stream.next()) == ("no_leader", None)
    async with listening(site, "?consistency=stale") as stream:
        await stream.next()
        site.node.has_leader = True
        event = await stream.event()
        assert (event["kind"], event["what"], event["name"], event["id"]) == ("leader", "changed", "n1", None)


async def test_a_head_request_ends_at_once(site: Site) -> None:
    for path in ("/v1/events", "/v1/state/default/?watch=1"):
        async with asyncio.timeout(10):
            assert (await site.ask("HEAD", path)).status == 200


async def test_many_events_are_sent_in_batches(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.http_api.routes.monitoring.events.BATCH_MAX", 3)
    for size in range(10):
        done(site.node.state, SetPool("db", size))
    answer = await site.get("/v1/events?follow=0&kind=pool")
    assert len(shown(answer)) == 10
