"""Each view of the dashboard in a real browser: it shows its data, fits the screen, and is accessible."""

from __future__ import annotations

import asyncio
import json
import os
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.system.processes import Cluster, cluster_in, wait_for
from tests.ui.browser import CHROMIUM, Page, browser

pytestmark = [
    pytest.mark.xdist_group("nodes"),
    pytest.mark.skipif(
        CHROMIUM is None, reason="no chromium: the dashboard is not tested in a browser (apt install chromium)"
    ),
]

#: The script axe.min.js of the npm package axe-core, which finds barriers for people with disabilities. The environment
#: variable AXE_CORE has its path. If it is not set, the tests do not look for barriers.
AXE = Path(os.environ["AXE_CORE"]).read_text("utf-8") if os.environ.get("AXE_CORE") else ""
#: Address of a view -> text that it shows when its data is there.
VIEWS = {
    "": "first",
    "job/default%2Ffirst": "took",
    "new": "every 5 minutes",
    "runs": "second",
    "runs?since=1h&node=n1": "n1",
    "timeline": "was the leader",
    "flows": "Flows of first",
    "locks": "reports",
    "queues": "mail",
    "queue/default%2Fmail": "payload of the item",
    "state": "default",
    "state/default": "config",
    "events": "created",
    "alerts": "second",
    "cluster": "follower",
    "access": "anyone who can reach a node",
}
SIZES = ((1280, 800, False), (360, 740, True))
#: The folder for pictures of the views, from the environment variable PICTURES. Empty: the tests save no pictures.
PICTURES = os.environ.get("PICTURES", "")


async def test_each_view_shows_its_data_fits_the_screen_and_is_accessible(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        fill(cluster)
        node = cluster.nodes[0]
        async with browser(tmp_path / "browser") as page:
            await page.open(f"http://{node.host}:{node.http_port}/")
            await page.says("#health", "healthy")
            await page.says("#main .problems", "! flow")  # no kind of problem has the grey badge of a harmless state
            if AXE:
                await page.look(AXE)
            found = []
            for view, text in VIEWS.items():
                await page.look(f"location.hash = '#/{view}'")
                await page.says("#main", text)
                for width, height, dark in SIZES:
                    await page.resize(width, height, dark=dark)
                    found += [f"#/{view} at {width}: {fault}" for fault in await faults(page)]
                    if PICTURES:
                        name = f"{view.partition('/')[0].partition('?')[0] or 'jobs'}-{width}.png"
                        (Path(PICTURES) / name).write_bytes(await page.picture(width, height, dark=dark))
            assert found == []
            await runs_a_job_by_keyboard_alone(page, cluster)
            await refreshes_soon_after_a_slow_refresh(page)
            await keeps_large_numbers_and_namespaces(page)
            await sends_a_test_message_only_once(page)
            assert page.wrong == []


@pytest.mark.slow
async def test_the_jobs_of_an_application_have_no_buttons_that_start_runs(tmp_path: Path) -> None:
    program = (
        "from peercron.contrib.apscheduler import BlockingScheduler\n"
        "scheduler = BlockingScheduler(node=False)\n"
        "scheduler.add_job(lambda: 1 / 0, 'interval', seconds=2, id='divide')\n"
        "scheduler.start()\n"
    )
    with cluster_in(tmp_path) as cluster:
        address = f"http://{cluster.nodes[0].host}:{cluster.nodes[0].http_port}"
        environment = {**os.environ, "PEERCRON_ADDR": address, "PEERCRON_EMBEDDED": "1"}
        application = await asyncio.create_subprocess_exec(sys.executable, "-c", program, env=environment)
        try:
            async with browser(tmp_path / "browser") as page:
                await page.open(address)
                await page.says("#main .problems", "ZeroDivisionError", 30)
                links = await page.look("[...document.querySelectorAll('.problems a')].map((link) => link.hash)")
                for n, (link, text) in enumerate(zip(("#/", *links), ("Pause", "took", "Attempt"), strict=True)):
                    await page.look(f"location.hash = {json.dumps(link)}")
                    await page.wait(f"new RegExp({text!r}, 'i').test(document.querySelector('#main').innerText)")
                    if PICTURES:
                        (Path(PICTURES) / f"application-{n}.png").write_bytes(await page.picture(1280, 800))
                    buttons = await page.look("[...document.querySelectorAll('#main button')].map((b) => b.innerText)")
                    assert not {"Run", "Run again", "Cancel"} & set(buttons)
                assert page.wrong == []
        finally:
            application.kill()
            await application.wait()


async def refreshes_soon_after_a_slow_refresh(page: Page) -> None:
    slow = "view: { kinds: [] }, viewAt: 1, cost: 60000, dirty: true, pointedAt: -1e6"
    live = f"Object.assign(new (await import('/ui/updates.js')).Live(() => {{}}), {{ {slow} }})"
    after_event, after_action = await page.look(
        f"(async () => {{ const live = {live}; const due = live.due(); live.touch(); return [due, live.due()]; }})()"
    )
    assert after_action <= 1001 < after_event <= 5001


async def keeps_large_numbers_and_namespaces(page: Page) -> None:
    """The page keeps all digits of large numbers. A key with a colon is shown with its namespace."""
    value = '{"id":9007199254740993,"share":1.0,"n":[3]}'
    parsed = f"(await import('/ui/api.js')).exactJson({json.dumps(value)})"
    assert await page.look(f"(async () => JSON.stringify({parsed}))()") == value
    names = "[['default', 'a'], ['ops', 'a'], ['default', 'a:b']].map((each) => nameOf(...each))"
    found = await page.look(
        f"(async () => {{ const {{ nameOf }} = await import('/ui/shared_state_view.js'); return {names}; }})()"
    )
    assert found == ["a", "ops:a", "default:a:b"]


async def sends_a_test_message_only_once(page: Page) -> None:
    """The route ignores the Idempotency-Key, so a second try would send the message again."""
    count = """(async () => {
      const [{ write }, fetch] = [await import("/ui/api.js"), window.fetch];
      let count = 0;
      window.fetch = () => Promise.reject(new TypeError(count++));
      await write("/v1/channels/ops:test", undefined, { tries: 1 }).catch(() => {});
      window.fetch = fetch;
      return count;
    })()"""
    assert await page.look(count) == 1


async def tab_to(page: Page, label: str) -> None:
    """Press the tab key until the element with this text or label has the focus. The element must be visible."""
    focused = "document.activeElement"
    for _ in range(80):
        if await page.look(f"[{focused}.ariaLabel, {focused}.innerText].includes({json.dumps(label)})"):
            inside = f"{focused}.getBoundingClientRect().bottom <= document.querySelector('footer').offsetTop"
            assert await page.look(f"{focused}.closest('dialog') !== null || {inside}"), f"{label} is hidden"
            return
        await page.press("Tab", 9)
    raise AssertionError(f"the tab key does not reach {label}")


async def runs_a_job_by_keyboard_alone(page: Page, cluster: Cluster) -> None:
    before = len(cluster.ledger("first"))
    await page.resize(1280, 800)
    await page.look("location.hash = '#/events'")
    await page.says("#main", "created")
    for label in ("Jobs", "Run now: first", "Run"):
        await tab_to(page, label)
        await page.press("Enter", 13)
        await page.wait("document.querySelector('.jobs') !== null")
    wait_for(lambda: len(cluster.ledger("first")) == before + 1, "the run that was started with the keyboard")


@pytest.mark.slow
async def test_a_run_that_hangs_has_no_retry_and_a_skipped_slot_has_its_job(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        cluster.add_job({"name": "hangs", "shell": "sleep 60", "every": "200ms", "expect": {"end": "1s"}})
        node = cluster.nodes[0]
        async with browser(tmp_path / "browser") as page:
            await page.open(f"http://{node.host}:{node.http_port}/")
            await page.says("#main .problems", "! long", 30)
            assert "Run again" not in await page.text("#main .problems")
            await page.look(
                "fetch('/v1/history?job=hangs&state=skipped').then((answer) => answer.json())"
                ".then(({runs}) => (location.hash = `#/run/${encodeURIComponent(runs.at(-1).id)}`))"
            )
            await page.says("#main", "scheduled for")
            assert "deleted" not in await page.text("#main")


def fill(cluster: Cluster) -> None:
    """Give each view something to show."""
    for job in (
        {"name": "first", "shell": "echo first", "webhook": True},
        {"name": "second", "shell": "exit 3", "after": ["first"]},
        {"name": "nightly", "shell": "true", "schedule": "0 3 * * *", "timezone": "Europe/Berlin", "tags": ["night"]},
    ):
        cluster.add_job(job)
    for n in range(3):
        cluster.request("POST", "/v1/jobs/first:run")
        wait_for(lambda count=n + 1: len(cluster.ledger("second")) == count, "the end of the flow")
    cluster.request("PUT", "/v1/state/default/config", b'{"limit": 3}')
    cluster.request("POST", "/v1/locks/default/reports:acquire", {"owner": "worker", "ttl": "60s"})
    cluster.request("POST", "/v1/queues/default/mail/items", {"payload": "payload of the item"})


async def faults(page: Page) -> list[Any]:
    """Return the serious faults that axe finds. A page that is wider than the screen is a fault, too."""
    wide = await page.look("document.documentElement.scrollWidth > document.documentElement.clientWidth + 1")
    if not AXE:
        return ["wider than the screen"] if wide else []
    rules = json.dumps({"resultTypes": ["violations"]})
    result = await page.look(f"axe.run(document, {rules}).then(({{violations}}) => violations)")
    serious = [rule for rule in result if rule["impact"] in ("serious", "critical")]
    named = [f"{rule['id']}: {[part['target'] for part in rule['nodes'][:3]]}" for rule in serious]
    return named + (["wider than the screen"] if wide else [])
