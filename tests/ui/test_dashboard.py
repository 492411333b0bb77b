"""The dashboard in a real browser with three real nodes: its views, its buttons, and its alarms when nodes fail."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from peercron.api.credentials import digest_of, fresh_token
from tests.system.processes import Cluster, Node, cluster_in
from tests.ui.browser import CHROMIUM, Page, browser

pytestmark = [
    pytest.mark.xdist_group("nodes"),
    pytest.mark.skipif(
        CHROMIUM is None, reason="no chromium: the dashboard is not tested in a browser (apt install chromium)"
    ),
]

#: A page that treated this text as HTML would open a dialog or cause an exception.
HOSTILE = "<img src=x onerror=alert(1)><script>alert(2)</script>"
ALARMS_COVER_NOTHING = """(() => {
  const [last, main] = [document.querySelector("#banner").lastElementChild, document.querySelector("#main")];
  return last && last.getBoundingClientRect().bottom <= main.getBoundingClientRect().top + 1;
})()"""
JOBS: list[dict[str, Any]] = [
    {"name": "greet", "shell": f"echo '{HOSTILE}'", "webhook": True},
    {"name": "beat", "every": "1s", "shell": "true"},
    {"name": "first", "shell": "true"},
    {"name": "second", "shell": "exit 3", "after": ["first"]},
    {"name": "slow", "shell": "seq 1 60000; echo begun; sleep 60", "webhook": True},
]


def rows(of: str) -> str:
    return f"[...document.querySelectorAll('{of} tbody tr')].map((row) => row.innerText)"


#: Width and height of the screen, whether the user prefers dark colours, and whether the user has only a keyboard.
PEOPLE = [
    (1280, 800, False, False),
    pytest.param(1920, 1080, True, True, marks=pytest.mark.slow),
    pytest.param(360, 740, False, False, marks=pytest.mark.slow),
    pytest.param(360, 740, True, True, marks=pytest.mark.slow),
]


@pytest.mark.parametrize(("width", "height", "dark", "by_keyboard"), PEOPLE)
@pytest.mark.slow
async def test_the_dashboard_stays_correct_while_nodes_fail(
    tmp_path: Path, width: int, height: int, dark: bool, by_keyboard: bool
) -> None:
    with cluster_in(tmp_path) as cluster:
        for job in JOBS:
            cluster.add_job(job)
        cluster.request("PUT", "/v1/state/default/%3Cimg%20src=x%20onerror=alert(3)%3E", HOSTILE.encode())
        lock = {"owner": HOSTILE, "ttl": "1h"}
        cluster.request("POST", "/v1/locks/default/reports:acquire", lock)
        cluster.request("POST", "/v1/queues/default/mail/items", {"payload": {"to": HOSTILE}})
        leader = cluster.leader()
        near = cluster.others(leader)[0]
        async with browser(tmp_path / "browser") as page:
            page.by_keyboard = by_keyboard
            await page.resize(width, height, dark=dark)
            await page.open(f"http://{near.host}:{near.http_port}/")
            await shows_the_cluster(page, cluster, near.name)
            if width > 360:  # a phone shows cards without headers
                await sorts_the_jobs(page)
            await runs_a_job(page)
            await creates_edits_and_deletes_a_job(page)
            await pauses_several_jobs(page)
            await cancels_a_run(page)
            await retries_a_flow(page)
            await shows_hostile_texts_as_they_are(page)
            await follows_two_outputs(page)
            await changes_state_queues_and_locks(page)
            await manages_channels_and_members(page, cluster.others(near)[0].name)
            await turns_the_pages_of_a_long_list(page)
            await sends_few_requests_and_none_while_hidden(page)
            await page.look("location.hash = '#/'")
            leader.kill()
            await page.says("#banner", f"{leader.name} is unreachable", 15)
            await page.says("#health", "degraded")
            next(node for node in cluster.others(near) if node.alive).kill()
            await page.says("#banner", "No leader", 15)
            await page.look("location.hash = '#/runs'")
            await page.wait(ALARMS_COVER_NOTHING)
            await page.look("location.hash = '#/'")
            near.kill()
            await page.says("#banner", "the node does not respond")
            cluster.start()
            await page.says("#health", "healthy", 20)
            await page.wait("document.querySelector('#banner').innerText === ''")
            await asks_for_a_token(page, near)
            assert page.wrong == []


async def shows_the_cluster(page: Page, cluster: Cluster, near: str) -> None:
    await page.says("#health", "healthy")
    await page.look("location.hash = '#/cluster'")
    await page.wait(f"{rows('section')}.length > 2")
    shown = " ".join(await page.look(rows("section")))
    assert [node.name for node in cluster.nodes if node.name not in shown] == []
    await page.look("location.hash = '#/'")
    assert f"this page is from node {near}" in await page.look("document.querySelector('#head').textContent")
    await page.wait("document.querySelector('.jobs .cell.succeeded') !== null")
    shown = " ".join(await page.look(rows("section")))
    assert [job["name"] for job in JOBS if job["name"] not in shown] == []
    await page.look("(filter.value = 'gree', filter.dispatchEvent(new Event('input')))")
    await page.wait(f"{rows('.jobs')}.length === 1")
    await page.look("(filter.value = '', filter.dispatchEvent(new Event('input')))")


async def sorts_the_jobs(page: Page) -> None:
    names = "[...document.querySelectorAll('.jobs tbody .name a')].map((link) => link.textContent)"
    before = await page.look(names)
    await page.click("th.name button")
    await page.wait(f"{names}.join() === {json.dumps(','.join(sorted(before)))}")
    assert await page.look("[location.hash, document.querySelector('th.name').ariaSort]") == [
        "#/?sort=Job",
        "ascending",
    ]
    await page.click("th.name button")
    await page.wait(f"{names}.join() === {json.dumps(','.join(before))}")


async def run_now(page: Page, job: str) -> None:
    """Press the button `Run now` of a job, and confirm the dialog."""
    await page.click(f'button[aria-label="Run now: {job}"]')
    await page.click("dialog[open] button[value=yes]")


async def runs_a_job(page: Page) -> None:
    await run_now(page, "greet")
    await page.says("#notices", "peercron job run greet")
    await page.click("#notices a")
    await page.says("#main .badge", "succeeded")
    assert HOSTILE in await page.wait("document.querySelector('#output')?.innerText")
    await page.look("location.hash = '#/job/default%2Fgreet'")
    await page.wait("document.querySelectorAll('.strip .slot.succeeded').length === 1")
    await page.click('button[aria-label="Pause: greet"]')
    await page.look("document.querySelector('dialog[open] select').value = '1h'")
    await page.look("document.querySelector('dialog[open] input').value = 'new disks'")
    await page.click("dialog[open] button[value=yes]")
    await page.says("#main", "new disks")
    await page.click('button[aria-label="Resume: greet"]')


async def creates_edits_and_deletes_a_job(page: Page) -> None:
    """While the user types a definition, the page shows what the cluster thinks of it."""
    typed = "((toml.value = toml.value.replace('{}', '{}')), toml.dispatchEvent(new Event('input')))"
    await page.look("location.hash = '#/new'")
    await page.says("#main", "new hello: runs every 5 minutes")
    when = "document.querySelectorAll('#main label input')[1]"
    await page.look(typed.format("[[jobs]]", '[[jobs]]\\ntimeout = "5m"'))
    await page.look(f"({when}.value = '10m', {when}.dispatchEvent(new Event('input')))")
    await page.says("#main", "new hello: runs every 10 minutes")
    assert await page.look("toml.value.includes('timeout')"), "a field must change only its own line"
    await page.look(f"({when}.value = '*/5 * * * *', {when}.dispatchEvent(new Event('input')))")
    await page.says("#main", "new hello: runs every 5 minutes")
    await shows_only_the_answer_about_the_newest_text(page, typed)
    await page.look(typed.format("*/5", "nonsense"))
    await page.says("#main .bad", "schedule")
    assert await page.look("document.querySelector('#main .buttons button').disabled")
    await page.look(typed.format("nonsense", "*/7"))
    await page.says("#main .warn", "*/7")
    await page.click("#main .buttons button")
    await page.says("#main h1", "hello")
    await page.click("a[href^='#/edit/']")
    await page.wait("document.querySelector('#toml')?.value.includes('*/7')")
    await page.click("#main .buttons button")
    await page.wait("location.hash === '#/job/default%2Fhello'")  # saving opens the job even if nothing has changed
    await page.click("a[href^='#/edit/']")
    await page.wait("document.querySelector('#toml')?.value.includes('*/7')")
    await page.look(typed.format("*/7", "*/10"))
    await page.says("#main", '"*/7 * * * *" → "*/10 * * * *"')
    await page.click("#main .buttons button")
    await page.says("#main", "*/10 * * * *")
    await page.click("#main button.danger")
    await page.click("dialog[open] button[value=yes]")
    await page.wait("location.hash === '#/'")


async def shows_only_the_answer_about_the_newest_text(page: Page, typed: str) -> None:
    hold = "if (String(options?.body).includes('slow')) await new Promise((go) => (window.letGo = go))"
    await page.look(
        "((real) => (window.fetch = async (path, options) =>"
        f" {{ const answer = await real(path, options); {hold}; return answer; }}))(window.fetch), 0"
    )
    await page.look(typed.format('"hello"', '"slow"'))
    await page.wait("Boolean(window.letGo)")
    await page.look(typed.format('"slow"', '"quick"'))
    await page.says("#main", "new quick")
    await page.look("(letGo(), new Promise((resolve) => setTimeout(resolve, 50)))")
    await page.says("#main", "new quick")
    assert "new slow" not in await page.look("document.querySelector('#main').textContent")
    await page.look(typed.format('"quick"', '"hello"'))
    await page.says("#main", "new hello")


async def pauses_several_jobs(page: Page) -> None:
    await page.wait("document.querySelectorAll('.jobs tbody input').length > 3")
    for name in ("greet", "first"):
        await page.click(f'input[aria-label="Mark {name}"]')
    for verb, paused in (("Pause", 2), ("Resume", 0)):
        await page.click(".choosing button", f"{verb} 2")
        await page.click("dialog[open] button[value=yes]")
        await page.wait(f"document.querySelector('.counts').innerText.includes('paused {paused}')")
        for name in ("greet", "first") if paused else ():
            await page.click(f'input[aria-label="Mark {name}"]')


async def cancels_a_run(page: Page) -> None:
    await page.look("location.hash = '#/job/default%2Fslow'")
    await run_now(page, "slow")
    await page.click("td a[href^='#/run/']")
    await page.says("#output", "begun")
    await page.says("#output", "... earlier output is not shown here")
    await page.click("button.danger")
    await page.click("dialog[open] button[value=yes]")
    await page.says("#main .badge", "cancelled")


async def retries_a_flow(page: Page) -> None:
    await page.look("location.hash = '#/job/default%2Ffirst'")
    await run_now(page, "first")
    await page.look("location.hash = '#/flows'")
    await page.click(".grid .slot.failed")
    await page.says("#main", "second failed: exit code 3")
    assert await page.look("[...document.querySelectorAll('.graph a')].map((box) => box.ariaLabel)") == [
        "first: succeeded",
        "second: failed, exit code 3",
    ]
    await page.click('button[aria-label="Run again from first"]')
    await page.says("dialog[open]", "Run first, second again")
    await page.click("dialog[open] button:not([value])")
    await page.click("#main .buttons button")
    await page.says("dialog[open]", "These keep their results: first")
    await page.click("dialog[open] button[value=yes]")
    await page.says("#notices", "peercron flow retry")


async def fill_in(page: Page, label: str, value: str) -> None:
    await page.wait(f"document.querySelector('dialog[open] [aria-label={json.dumps(label)}]') !== null")
    await page.look(f"document.querySelector('dialog[open] [aria-label={json.dumps(label)}]').value = '{value}'")


async def follows_two_outputs(page: Page) -> None:
    await page.look("location.hash = '#/runs?state=succeeded'")
    for n in (1, 2):
        await page.click(f"#main tbody tr:nth-child({n}) input")
    await page.click("a[href^='#/logs/']", "Follow 2 outputs")
    await page.wait("document.querySelectorAll('.panes pre').length === 2")
    await page.look("location.hash = '#/timeline'")
    await page.click("button", "24 h")
    await page.says("#main", "Last outcome of each job on each node")


async def changes_state_queues_and_locks(page: Page) -> None:
    await page.look("location.hash = '#/state/default'")
    await page.click("button", "New key")
    await fill_in(page, "Key", "limit")
    await page.click("dialog[open] button[value=yes]")
    await page.wait("document.querySelector('#value textarea') !== null")
    await page.look("document.querySelector('#value textarea').value = 'three'")
    await page.click("#main button", "Save")
    await page.says("#notices", "The value is not JSON")
    await page.look("document.querySelector('#value textarea').value = '3'")
    await page.click("#main button", "Save")
    await page.says("#notices", "limit has revision")
    await page.click("#main button", "Delete")
    await page.click("dialog[open] button[value=yes]")
    await page.says("#notices", "limit is deleted")
    await page.look("location.hash = '#/queue/default%2Fmail'")
    await page.click("#main button", "Put an item")
    await fill_in(page, "Payload", "a text")
    await page.click("dialog[open] button[value=yes]")
    await page.says("#main tbody", '"a text"')
    await page.look("location.hash = '#/locks'")
    await page.click("#main button", "Release")
    await page.click("dialog[open] button[value=yes]")
    await page.says("#notices", "reports is released")


async def manages_channels_and_members(page: Page, other: str) -> None:
    await page.look("location.hash = '#/alerts'")
    await page.click("#main button", "Silence for 1 h")
    await page.says("#main", "is silent until")
    await page.click("#main button", "New channel")
    await fill_in(page, "name", "ops")
    await fill_in(page, "kind", "command")
    await fill_in(page, "target", "echo received")
    await page.click("dialog[open] button[value=yes]")
    await page.click("#main button", "Test")
    await page.says("#notices", "received")
    await page.click("#main td button.danger", "Delete")
    await page.click("dialog[open] button[value=yes]")
    await page.says("#notices", "ops is deleted")
    await page.look("location.hash = '#/cluster'")
    row = f"[...document.querySelectorAll('#main tbody tr')].findIndex((row) => row.innerText.includes('{other}')) + 1"
    place = await page.wait(row)
    await page.click(f"#main tbody tr:nth-child({place}) button", "Drain")
    await page.click("dialog[open] button[value=yes]")
    await page.click(f"#main tbody tr:nth-child({place}) button", "Undrain")
    await page.says("#notices", f"{other} gets runs again")


async def shows_hostile_texts_as_they_are(page: Page) -> None:
    """Job names contain only safe characters, but the page must not rely on that."""
    for place, text in (
        ("locks", HOSTILE),
        ("queue/default%2Fmail", HOSTILE),
        ("state/default", "<img"),
        ("events", "greet"),
    ):
        await page.look(f"location.hash = '#/{place}'")
        await page.says("#main", text)
    job = {"name": HOSTILE, "namespace": HOSTILE, "key": f"{HOSTILE}/{HOSTILE}", "uid": HOSTILE, "mode": HOSTILE}
    job |= {"schedule": HOSTILE, "timezone": HOSTILE, "next": "2030-01-01T00:00:00.000Z", "paused": False, "running": 0}
    last = {"outcome": HOSTILE, "at": HOSTILE, "reason": HOSTILE, "run": HOSTILE}
    job |= {"queued": 0, "last": last, "recent": [[HOSTILE, 1, HOSTILE]], "tags": [HOSTILE], "owner": HOSTILE}
    await page.fake("/v1/overview/jobs", json.dumps({"jobs": [job], "total": 1, "index": 1}))
    await page.look("location.hash = '#/'")
    await page.says(".jobs", HOSTILE)
    assert await page.look("document.querySelectorAll('#main img, #main script').length") == 0
    page.faked.clear()
    await page.tell("Fetch.disable")
    # The faked list lacked most jobs, as if the node had not caught up. The page must read the list again.
    await page.wait(f"{rows('.jobs')}.length >= {len(JOBS)}")


async def turns_the_pages_of_a_long_list(page: Page) -> None:
    queue = {"namespace": "default", "oldest_at": None, "visibility": "30s"}
    second = {"queues": [queue | {"name": "second"}], "total": 2}
    first = {"queues": [queue | {"name": "first"}], "total": 2, "next": "default/first"}
    await page.fake("/v1/queues?limit=500&after=default%2Ffirst", json.dumps(second))
    await page.fake("/v1/queues?limit=500", json.dumps(first))
    await page.look("location.hash = '#/queues'")
    await page.says("#main tbody", "first")
    for button, shown in (("last-child", "second"), ("first-child", "first")):
        await page.click(f".pages button:{button}")
        await page.says("#main tbody", shown)
    assert await page.look("document.querySelector('.pages button:first-child').disabled")
    page.faked.clear()
    await page.tell("Fetch.disable")


async def sends_few_requests_and_none_while_hidden(page: Page) -> None:
    await page.look("location.hash = '#/job/default%2Fbeat'")
    await page.wait("document.querySelectorAll('.strip .slot').length > 0")
    await page.look("(document.querySelector('.strip .slot:last-child').focus(), window.held = document.activeElement)")
    page.asked.clear()
    pause = "new Promise((resolve) => setTimeout(resolve, 1600))"
    await page.look(pause)
    assert len(page.asked) <= 9, page.asked
    for _ in range(10):  # a busy browser needs more time to send four requests
        if len(page.asked) < 4:
            await page.look(pause)
    assert len(page.asked) >= 4, page.asked
    assert await page.look("document.activeElement === window.held && window.held.matches('.strip .slot')")
    hide = "Object.defineProperty(document, 'hidden', {value: %s, configurable: true})"
    turned = "document.dispatchEvent(new Event('visibilitychange'))"
    await page.look(f"({hide % 'true'}, {turned})")
    page.asked.clear()
    await page.look(pause)
    assert page.asked == []
    await page.look(f"({hide % 'false'}, {turned})")
    await page.wait("document.querySelector('.live').innerText.includes('live')")


async def asks_for_a_token(page: Page, near: Node) -> None:
    boss = fresh_token()
    headers = {"Authorization": f"Bearer {boss}"}
    first = {"name": "boss", "scopes": ["admin"], "digest": digest_of(boss).hex()}
    assert near.request("POST", "/v1/tokens", first, headers=headers)[0] == 201
    eye = near.request("POST", "/v1/tokens", {"name": "eye", "scopes": ["read"]}, headers=headers)[1]["token"]
    await page.says("dialog[open]", "requires an access token")
    await enter_token(page, "pcr_wrong")
    await page.says("dialog[open]", "unknown access token")
    await enter_token(page, eye)
    await page.says(".live", "live")
    await page.wait("document.querySelectorAll('.jobs tbody tr').length > 3")
    assert await page.look("document.querySelector('.jobs td.buttons button')") is None, "the token may only read"
    await page.click("#head button")
    await page.says("dialog[open]", "requires an access token")
    await enter_token(page, boss)
    await run_now(page, "greet")
    await page.says("#notices", "of greet: running")
    assert await page.look("[document.cookie, localStorage.length]") == ["", 0]


async def enter_token(page: Page, token: str) -> None:
    await page.look(f"document.querySelector('dialog[open] input').value = '{token}'")
    await page.click("dialog[open] button")
    await page.wait(f"sessionStorage.getItem('peercron-token') === '{token}'")
