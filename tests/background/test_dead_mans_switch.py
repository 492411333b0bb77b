"""The leader requests the URL of a monitoring service each minute, and a job's `ping` URL after a successful run."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace

import pytest
from aiohttp import web

from peercron.background.dead_mans_switch import BEAT_EVERY_S, RETRY_S, WatcherPings
from tests.http.conftest import Site


class Watcher:
    def __init__(self) -> None:
        self.got: list[str] = []
        self.status, self.url = 200, ""

    async def handle(self, request: web.Request) -> web.Response:
        self.got.append(request.path)
        return web.Response(status=self.status)


@pytest.fixture
async def watcher() -> AsyncIterator[Watcher]:
    found, app = Watcher(), web.Application()
    app.router.add_get("/{path:.*}", found.handle)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    found.url = f"http://127.0.0.1:{runner.addresses[0][1]}"
    yield found
    await runner.cleanup()


async def send_due(pings: WatcherPings) -> None:
    for task in pings.send_due():
        await task


async def test_the_leader_requests_the_url_each_minute(site: Site, watcher: Watcher) -> None:
    site.node.settings = replace(site.node.settings, beat=f"{watcher.url}/beat")
    pings = WatcherPings(site.node, site.clock, site.session)
    for _ in range(4):
        await send_due(pings)
        site.clock.advance(BEAT_EVERY_S / 2)
    assert watcher.got == ["/beat"] * 2
    site.node.has_leader = False
    await send_due(pings)
    assert len(watcher.got) == 2


async def test_the_ping_after_a_success_is_repeated_until_the_watcher_accepts_it(site: Site, watcher: Watcher) -> None:
    await site.put_job("backup", ping=f"{watcher.url}/backup")
    pings, watcher.status = WatcherPings(site.node, site.clock, site.session), 500
    for exit_code in (1, 0):
        run = await site.run_job("backup")
        await site.node.start_attempt(run["id"])
        await site.node.finish_attempt(run["id"], exit_code=exit_code)
    await send_due(pings)
    await send_due(pings)
    assert (len(watcher.got), len(site.node.state.pings)) == (1, 1)
    site.clock.advance(RETRY_S)
    watcher.status = 200
    await send_due(pings)
    await send_due(pings)
    assert (watcher.got, site.node.state.pings) == (["/backup"] * 2, {})
