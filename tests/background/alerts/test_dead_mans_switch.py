"""The leader requests the URL of a monitoring service each minute, and a job's `ping` URL after a successful run."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace

import pytest
from aiohttp import web

from peercron.background.alerts.dead_mans_switch import BEAT_EVERY_S, RETRY_S, WatcherPings
from tests.http_api.conftest import Site


class Watcher:
    def __init__(self) -> None:
        self.got: list[str] = []
        self.status, self.url, self.text = 200, "", "OK"

    async def handle(self, request: web.Request) -> web.Response:
        self.got.append(request.path_qs)
        return web.Response(status=self.status, text=self.text)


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
    site.node.time_ahead_ms = 7_200_000
    await send_due(pings)
    site.node.time_ahead_ms, site.node.has_leader = 0, False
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


async def run_once(site: Site, pings: WatcherPings, exit_code: int = 0) -> None:
    run = await site.run_job("backup")
    await site.node.start_attempt(run["id"])
    await send_due(pings)
    await site.node.finish_attempt(run["id"], exit_code=exit_code)
    await send_due(pings)


@pytest.mark.parametrize(
    ("also", "paths"),
    [([], ["/u/"]), (["fail"], ["/u/", "/u/fail"]), (["start", "fail"], ["/u/start", "/u/", "/u/start", "/u/fail"])],
)
async def test_starts_and_failures_are_reported_on_request(site, watcher, also, paths):
    await site.put_job("backup", ping=f"{watcher.url}/u/?create=1", ping_also=also)
    pings = WatcherPings(site.node, site.clock, site.session)
    for exit_code in (0, 1):
        await run_once(site, pings, exit_code)
    assert watcher.got == [f"{path}?create=1" for path in paths]


async def test_a_url_gets_five_requests_a_minute_and_the_newest_outcome(site, watcher):
    await site.put_job("backup", ping=f"{watcher.url}/u", ping_also=["start", "fail"])
    pings, times = WatcherPings(site.node, site.clock, site.session), []
    for second in range(0, 130, 5):
        await run_once(site, pings, exit_code=int(second == 125))
        times += [second] * (len(watcher.got) - len(times))
        site.clock.advance(5)
    assert len(times) >= 10
    assert all(later - earlier >= 60 for earlier, later in zip(times, times[5:], strict=False))
    site.clock.advance(60)
    await send_due(pings)
    await send_due(pings)
    assert watcher.got[-1] == "/u/fail"


async def test_a_start_is_never_reported_after_the_outcome_of_its_run(site, watcher):
    await site.put_job("backup", ping=f"{watcher.url}/u", ping_also=["start"])
    pings, run = WatcherPings(site.node, site.clock, site.session), await site.run_job("backup")
    await site.node.start_attempt(run["id"])
    await site.node.finish_attempt(run["id"])
    for _ in range(2):
        await send_due(pings)
    assert watcher.got == ["/u"]


async def test_the_url_can_be_a_reference_and_is_then_shown_nowhere(site, watcher, tmp_path, caplog):
    reference = {"file": str(tmp_path / "url")}
    await site.put_job("backup", ping=reference)
    view = (await site.get("/v1/jobs/backup")).json
    assert (view.get("ping"), view["ping_reference"]) == (None, reference)
    await site.put_job("backup", ping_reference=reference)
    pings = WatcherPings(site.node, site.clock, site.session)
    await run_once(site, pings)
    for text in ("hunter2", "http://[hunter2", f"{watcher.url}/hunter2\n"):
        (tmp_path / "url").write_text(text)
        site.clock.advance(RETRY_S)
        await send_due(pings)
    assert watcher.got == ["/hunter2"]
    reasons = [each.reason for each in caplog.records if each.msg == "ping_not_sent"]
    assert (len(reasons), "hunter2" in str(reasons)) == (3, False)


@pytest.mark.parametrize("table", [{"ping": "http://a", "ping_also": ["end"]}, {"ping": {}}])
async def test_a_ping_that_cannot_work_is_refused(site, table):
    assert (await site.ask("PUT", "/v1/jobs/backup", {"shell": "true"} | table)).status in (400, 422)


async def test_jobs_that_share_a_url_leave_no_backlog_of_old_successes(site, watcher):
    for name in "abcdefgh":
        await site.put_job(name, ping=f"{watcher.url}/all")
        run = await site.run_job(name)
        await site.node.start_attempt(run["id"])
        await site.node.finish_attempt(run["id"])
    await send_due(WatcherPings(site.node, site.clock, site.session))
    assert (watcher.got, site.node.state.pings) == (["/all"] * 5, {})


@pytest.mark.parametrize("text", ["OK (not found)", "OK (rate limited)"])
async def test_a_ping_that_healthchecks_ignores_is_not_delivered(site, watcher, caplog, text):
    await site.put_job("backup", ping=f"{watcher.url}/u")
    watcher.text = text
    await run_once(site, WatcherPings(site.node, site.clock, site.session))
    assert len(site.node.state.pings) == 1
    assert [text in each.reason for each in caplog.records if each.msg == "ping_not_sent"] == [True]


async def test_stored_secrets_of_one_name_are_different_urls_in_different_namespaces(site, watcher):
    site.node.settings = replace(site.node.settings, secret=b"s" * 32)
    for namespace in ("mail", "shop"):
        await site.ask("PUT", f"/v1/secrets/{namespace}/ping", {"value": f"{watcher.url}/{namespace}"})
        await site.put_job(f"{namespace}%2Fbackup", ping={"secret": "ping"})
        await site.node.finish_attempt((await site.run_job(f"{namespace}%2Fbackup"))["id"])
    await send_due(WatcherPings(site.node, site.clock, site.session))
    assert sorted(watcher.got) == ["/mail", "/shop"]
