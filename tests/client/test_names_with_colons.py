"""A name or a prefix with a colon works, or the error says why not and what to write instead."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import Any

import pytest

from peercron import Job
from peercron.client import Client
from peercron.errors import ConfigError, Refused
from peercron.http_api import app
from peercron.testing import LocalCluster
from tests.client.frame_connections import frames_to
from tests.http_api.conftest import Site

pytestmark = pytest.mark.usefixtures("idle_time")

KEYS = ("user:42:cart", "user:7", "default:user:5", "users:1", "user")


@pytest.fixture
async def client(site: Site) -> AsyncIterator[Client]:
    async with Client(site.url) as client:
        yield client


@pytest.mark.parametrize("has_frames", [False, True])
async def test_a_lock_or_a_queue_says_what_to_write_instead(client: Client, site: Site, *, has_frames: bool) -> None:
    if has_frames:
        await frames_to(client, site)
    for name, advice in (
        ("user:42", "'user:42'; write user-42"),
        ("shop/a:acquire", "'a:acquire'; write a-acquire"),
        ("a:replay", "'a:replay'; write a-replay"),
        ("a:b/c", "'a:b'; write a-b"),
        ("ann@shop.example", "write ann-shop.example"),
        ("\u00e4", "write its hash or its id instead"),
    ):
        queue = client.queue(name)
        for use in (client.lock(name).acquire, client.lock(name, permits=2).acquire, queue.receive, queue.status):
            with pytest.raises(ConfigError, match=f"must be ASCII letters, digits, .*{advice}$"):
                await use()


@pytest.mark.parametrize(
    ("method", "path", "status", "end"),
    [
        ("POST", "/v1/locks/default/user:42:acquire", 422, "'user:42'; write user-42"),
        ("GET", "/v1/locks/default/user:42", 422, "'user:42'; write user-42"),
        ("POST", "/v1/queues/default/user:42/items", 422, "'user:42'; write user-42"),
        ("POST", "/v1/jobs/a:b:run", 404, "job 'a:b': a name or an id must not contain ':'; write '-' instead"),
        ("POST", "/v1/locks/default/db:aquire", 404, "/openapi.json lists all routes"),
        ("GET", "/v1/locks/default/db:acquire", 405, "supports POST, not GET"),
    ],
)
async def test_a_path_with_a_colon_is_explained(site: Site, method: str, path: str, status: int, end: str) -> None:
    answer = await site.ask(method, path)
    assert (answer.status, answer.json["detail"][-len(end) :]) == (status, end)


async def test_a_key_may_end_like_an_action(client: Client) -> None:
    for key in ("default:a:incr", "default:a:cas", "a:incr"):
        await client.state.cas(key, 1, 0)
        assert (await client.state.incr(key), await client.state.get(key)) == (2, 2)
        assert await client.state.delete(key)
    assert not await client.state.list()


async def test_a_prefix_finds_the_keys_that_were_written_with_it(client: Client) -> None:
    async def keys(*args: Any, **kwargs: Any) -> list[str]:
        return [entry.key for entry in await client.state.list(*args, **kwargs)]

    for key in KEYS:
        await client.state.put(key, key)
    assert await keys("user:") == ["user:42:cart", "user:5", "user:7"]
    assert await keys("user:42:") == ["user:42:cart"]
    assert await keys("default:user:") == ["default:user:5"]
    assert await keys("user:", namespace="default") == ["user:5"]
    assert await keys("42:", namespace="user") == ["42:cart"]
    assert await keys("user") == ["user", "user:5"]
    assert await keys("no namespace:") == []


async def test_a_watch_finds_them_too(client: Client) -> None:
    listing = await client.state.list("user:")
    for key in KEYS:
        await client.state.put(key, 1)
    async with asyncio.timeout(20), aclosing(client.state.watch("user:", after=listing.index)) as changes:
        found = [(await anext(changes)).key for _ in range(3)]
        await client.state.delete("user:7")
        assert (await anext(changes)).deleted
    found.remove("user:5")
    assert found == ["user:42:cart", "user:7"]


async def test_a_run_that_may_read_one_namespace_finds_its_keys(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def authorize(request: Any, _: object) -> None:
        if request.match_info["namespace"] != "user":
            raise Refused("forbidden", "only the namespace user")

    await client.state.put("user:7", 1)
    monkeypatch.setattr(app, "authorize", authorize)
    assert [entry.key for entry in await client.state.list("user:")] == ["user:7"]
    with pytest.raises(Refused, match="only the namespace user"):
        await client.state.list("shop:")
    with pytest.raises(Refused, match="only the namespace user"):
        await anext(client.state.watch("shop:"))


def test_a_local_cluster_finds_them_too() -> None:
    class Lists(Job):
        def run(self, ctx: Any) -> None:
            for key in KEYS:
                ctx.state.put(key, 1)
            ctx.state.put("found", [entry.key for entry in ctx.state.list("user:")])

    with LocalCluster(Lists) as cluster:
        cluster.run("lists")
        assert cluster.value("found") == ["user:42:cart", "user:5", "user:7"]
