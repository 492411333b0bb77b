"""The view Cluster in a real browser."""

from __future__ import annotations

import pytest

from tests.dashboard import scene_jobs as jobs
from tests.dashboard.browser import browser
from tests.dashboard.inspection import layout_faults
from tests.dashboard.scene import scene_in, sign_in
from tests.dashboard.scene_past import TOKENS
from tests.dashboard.scene_workers import NEWER_VERSION
from tests.dashboard.steps import IN_A_BROWSER
from tests.e2e.processes import cluster_in

pytestmark = IN_A_BROWSER


async def go(page, address):
    await page.look(f"location.hash = '#/{address}'")


async def texts(page, selector):
    return await page.look(f"[...document.querySelectorAll({selector!r})].map((each) => each.textContent)")


async def confirm(page, verb, typed="", choice=""):
    """Confirm the open dialog, and wait until its action has succeeded."""
    await page.wait("document.querySelector('dialog[open]') && document.activeElement.innerText === 'Cancel'")
    if choice:
        await page.choose("dialog select", choice)
    if typed:
        assert await page.look("document.querySelector('dialog .danger').disabled")
        await page.fill("dialog [name=typed]", typed)
    await page.click("dialog footer :last-child", verb)
    await page.wait("!document.querySelector('dialog[open]')")
    await page.look("document.querySelector('#toasts').replaceChildren()")


async def choose_in_menu(page, menu, item):
    await page.click(f"button[aria-label='{menu}']")
    if page.by_keyboard:
        items = await texts(page, "[role=menuitem]")
        await page.press(*["ArrowDown"] * next(n for n, text in enumerate(items) if item in text), "Enter")
    else:
        await page.click("[role=menuitem]", item)


@pytest.mark.parametrize("by_keyboard", [False, True], ids=["mouse", "keyboard"])
async def test_an_operator_reads_and_changes_a_cluster_with_a_rolling_run(tmp_path, by_keyboard):
    with scene_in(tmp_path, members=3) as scene:
        async with browser() as page:
            page.by_keyboard = by_keyboard
            await page.resize(1280, 800)
            await scene.open(page, "#/cluster")
            await shows_the_rolling_run(page, scene)
            await shows_load_and_versions(page)
            await drains_a_member_and_moves_the_leader(page, scene)
            await pauses_all_schedules(page, scene)
            await finds_and_removes_workers(page, scene)
            await stops_the_rolling_run(page, scene)
            await shows_findings_and_events(page)
            await offers_a_reader_no_action(page, scene)
            assert page.wrong == []


async def shows_the_rolling_run(page, scene):
    await page.says(".rolling", "5 of 8 used")
    run = scene.newest_run(jobs.ROLLING)
    states = run["shard_summary"]["states"]
    assert await texts(page, ".legend > span") == [
        f"{states['succeeded']} done",
        "2 running",
        "3 failed",
        "2 offline",
        f"{states['queued']} waiting",
    ]
    assert await texts(page, ".rolling li code") == [jobs.DPKG, jobs.BAD_GATEWAY]
    assert await texts(page, ".rolling li b") == ["web-007, web-008", "web-002", "web-004, web-010"]
    assert len(await texts(page, ".chart a[href] > title")) == 20
    await page.look("""document.querySelector('.chart a[aria-label^="web-008: failed"]').dispatchEvent(
        new MouseEvent('click', {bubbles: true}))""")
    await page.says(".log", jobs.DPKG)
    assert "web-008" in await page.text("main")
    await page.look("history.back()")


async def shows_load_and_versions(page):
    await page.click(".segments button", "Load")
    await page.says(".legend", "idle")
    assert await texts(page, ".legend > span") == ["16 idle", "2 busy", "2 offline"]
    await page.click(".groups button", "web")
    await page.wait("!document.querySelector('.legend')")
    await page.click(".groups button", "edge")
    await page.says(".legend", "idle")
    await page.click(".segments button", "Version")
    await page.says(".legend", NEWER_VERSION)
    assert (await texts(page, ".legend > span"))[1:] == [f"3 {NEWER_VERSION}"]
    assert await page.look("location.hash") == "#/cluster?by=version&open=edge"


async def drains_a_member_and_moves_the_leader(page, scene):
    await page.wait("document.querySelectorAll('.hosts [data-name=Disk] .spark').length === 3")
    await page.click(".hosts button", "Drain…")
    await confirm(page, "Drain")
    members = scene.request("GET", "/v1/members")["members"]
    assert [member["name"] for member in members if member["drained"]] == ["n1"]
    await page.click(".hosts button", "Undrain")
    await page.says("#toasts", "n1 gets runs again")
    follower = next(member["name"] for member in members if member["state"] == "follower")
    await page.click(".tabs a", "Details")
    await choose_in_menu(page, f"Actions for {follower}", "Make leader…")
    await confirm(page, "Transfer")
    await page.wait(f"/Leader\\s+{follower}/.test(document.querySelector('.facts').innerText)")


async def pauses_all_schedules(page, scene):
    await choose_in_menu(page, "More", "Pause all")
    await confirm(page, "Pause all", choice="In 4 hours")
    assert "paused_until" in scene.request("GET", "/v1/status")
    await page.says("#alarms", "All schedules are paused")
    await choose_in_menu(page, "More", "Resume all")
    await confirm(page, "Resume all")
    assert scene.request("GET", "/v1/status")["paused"] is False
    await page.wait("!document.querySelector('#alarms').innerText")


async def finds_and_removes_workers(page, scene):
    await page.click(".tabs a", "Hosts")
    await page.fill("[data-search]", "ge-003")
    await page.wait("document.querySelectorAll('tbody tr').length === 1")
    await page.says(".foot", "peercron worker list --name '*ge-003*'")
    await choose_in_menu(page, "Actions for edge-003", "Drain…")
    await confirm(page, "Drain")
    await page.says("tbody", "Online · drained")
    await choose_in_menu(page, "Actions for edge-003", "Revoke its token…")
    await confirm(page, "Revoke token", "edge-hosts")
    assert "edge-hosts" not in [token["name"] for token in scene.request("GET", "/v1/tokens")["tokens"]]
    await choose_in_menu(page, "Actions for edge-003", "Remove…")
    await confirm(page, "Remove worker", "edge-003")
    await page.click(".tabs a", "Overview")
    await page.click(".groups a", "2 offline")
    await page.says("tbody", "web-010")
    assert await texts(page, "tbody .name") == ["web-004", "web-010"]
    await page.click(".toolbar button", "Remove offline…")
    await confirm(page, "Remove workers", "web")
    await page.says(".empty", "No worker matches")
    assert scene.request("GET", "/v1/workers")["counts"]["total"] == 32


async def stops_the_rolling_run(page, scene):
    await page.click(".tabs a", "Overview")
    await page.click(".rolling button", "Stop…")
    await confirm(page, "Cancel the run")
    await page.says(".rolling", "Rolled over web")
    assert scene.newest_run(jobs.ROLLING)["state"] == "cancelled"
    assert await layout_faults(page) == []
    link = "document.querySelector('.rolling footer a').hash"
    stopped = await page.look(link)
    await page.click(".rolling button", "Run again…")
    await confirm(page, "Run again")
    await page.wait(f"{link} !== {stopped!r}")


async def shows_findings_and_events(page):
    await page.click(".tabs a", "Findings")
    await page.says(".findings", jobs.REFUSED)
    await page.says(".findings", "peercron flow retry")
    await go(page, "events")
    await page.says(".tabs [aria-current]", "Events")
    await page.choose(".toolbar select", "Group")
    await page.says(".foot", "--kind group")
    assert await texts(page, "td[data-name=Event]") == ["Group complete", "Group pruned"]


async def offers_a_reader_no_action(page, scene):
    await sign_in(page, scene.zone, TOKENS["viewer"][0])
    await page.open("about:blank")
    for tab, text in (("", "Open the run"), ("hosts", "web-001"), ("details", "Round trip")):
        await page.open(f"{scene.url}/#/cluster?tab={tab}")
        await page.says("main", text)
        assert await texts(page, "main [data-scope]:not([data-scope=read]), tbody [aria-haspopup]") == []


async def test_a_cluster_without_workers_says_how_to_add_some_and_shows_members_that_are_missing(tmp_path):
    with cluster_in(tmp_path) as cluster:
        cluster.request("POST", "/v1/members", {"address": "127.0.0.1:1", "name": "later"})
        lost = cluster.others(cluster.leader())[0]
        lost.kill()
        node = cluster.alive_nodes[0]
        async with browser() as page:
            await page.open(f"http://{node.host}:{node.http_port}/#/cluster")
            await page.says(".hosts", "Unreachable")
            await page.click(".empty button", "Add hosts…")
            await page.fill("dialog input", "edge")
            await page.says("dialog", "peercron token create edge-hosts --scope worker --group edge")
            await page.press("Escape")
            for width in (360, 1280):
                await page.resize(width, 800)
                assert await layout_faults(page) == []
            await choose_in_menu(page, "Actions for later", "Withdraw")
            await confirm(page, "Withdraw")
            await choose_in_menu(page, f"Actions for {lost.name}", "Remove…")
            await confirm(page, "Remove member", lost.name)
            await page.wait("document.querySelectorAll('.hosts tbody tr').length === 2")
            await page.click(".tabs a", "Hosts")
            await page.says(".empty", "This cluster has no workers")
            assert page.wrong == []
