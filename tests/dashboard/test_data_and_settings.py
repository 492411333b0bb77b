"""The shared data and the settings in a real browser."""

import pytest

from tests.dashboard.browser import browser
from tests.dashboard.steps import BY_MOUSE_AND_KEYBOARD, DIALOG, IN_A_BROWSER, confirm, go, open_on, starts_on_cancel
from tests.e2e.processes import cluster_in

pytestmark = IN_A_BROWSER

MAIL = "/v1/queues/default/mail"


@pytest.fixture
def cluster(tmp_path):
    with cluster_in(tmp_path, size=1) as cluster:
        yield cluster


@pytest.fixture
async def page(cluster):
    async with browser() as page:
        await open_on(page, cluster.nodes[0], "#/locks")
        yield page
        assert page.wrong == []


@pytest.mark.parametrize("queue", ["mail", "mail-dead"])
async def test_dead_letters_are_replayed_from_the_page_of_either_queue(cluster, page, queue):
    cluster.request("PUT", MAIL, {"max_attempts": 1, "dead_letters": "mail-dead"})
    item = cluster.request("POST", f"{MAIL}/items", {"payload": 1})["id"]
    token = cluster.request("POST", f"{MAIL}:receive", {})["token"]
    cluster.request("POST", f"{MAIL}/items/{item}:nack", {"token": token})
    await go(page, f"#/queue/default%2F{queue}", queue)
    await page.click(".head button", "Replay")
    await confirm(page, "Replay")
    await page.says("#toasts", "Replayed 1 dead letter")
    assert [cluster.request("GET", MAIL)[count] for count in ("ready", "dead")] == [1, 0]


@BY_MOUSE_AND_KEYBOARD
async def test_locks_queues_and_keys_are_changed(cluster, page, by_keyboard):
    page.by_keyboard = by_keyboard
    cluster.request("POST", "/v1/locks/default/reports:acquire", {"owner": "cron", "ttl": "1h"})
    await page.click("td button", "Release")
    await confirm(page, "Release")
    await page.says(".page", "No lock is in use")
    cluster.request("POST", f"{MAIL}/items", {"payload": 1})
    await page.click(".tabs a", "Queues")
    await page.click("td a", "mail")
    await page.click(".head button", "Put an item")
    await page.fill(f"{DIALOG} textarea", '{"id": 12345678901234567890}')
    await confirm(page, "Put")
    await page.says("tbody", '{"id":12345678901234567890}')
    await page.click(".head button", "Purge")
    assert await starts_on_cancel(page)
    await confirm(page, "Purge", typed="mail")
    await page.says(".page", "The queue is empty")
    cluster.request("PUT", "/v1/state/default/stock", b"1")
    await go(page, "#/state/default", "default")
    await page.click("td button", "stock")
    await page.fill(f"{DIALOG} textarea", "2")
    cluster.request("PUT", "/v1/state/default/stock", b"3")
    await page.click(f"{DIALOG} button", "Save")
    await page.says(f"{DIALOG} [role=alert]", "revision")
    await page.press("Escape")
    await page.click("td button", "stock")
    await page.fill(f"{DIALOG} textarea", "4")
    await confirm(page, "Save")
    [entry] = cluster.request("GET", "/v1/state/default/?values=1")["keys"]
    assert entry["value"] == 4
    await page.says("tbody td:nth-child(3)", str(entry["revision"]))
    await page.click("td button", "Delete")
    await confirm(page, "Delete key", typed="stock")
    await page.says(".page", "no keys")


async def test_a_long_list_has_pages_and_back_restores_the_place(cluster, page):
    for n in range(101):
        cluster.request("PUT", f"/v1/state/default/key-{n:03}", b"1")
    await go(page, "#/state/default", "default")
    await page.click(".pager a", "Next page")
    await page.says("tbody", "key-100")
    await page.click(".crumbs a", "State")
    await page.says("thead", "Keys")
    await page.look("history.go(-2)")
    await page.says("tbody", "key-099")
    assert await page.look("document.querySelector('.page').scrollTop") > 2000


async def test_channels_calendars_and_pools_are_created_only_under_a_free_name(cluster, page):
    cluster.request("PUT", "/v1/pools/db", {"size": 2})
    await go(page, "#/pools", "Settings")
    await page.click(".card button", "New pool")
    await page.fill(f"{DIALOG} [name=name]", "db")
    await page.fill(f"{DIALOG} [name=size]", "9")
    await page.click(f"{DIALOG} button", "Save")
    await page.says(f"{DIALOG} [role=alert]", "exists")
    await page.fill(f"{DIALOG} [name=name]", "api")
    await confirm(page, "Save")
    assert [(pool["name"], pool["size"]) for pool in cluster.request("GET", "/v1/pools")["pools"]] == [
        ("api", 9),
        ("db", 2),
    ]
    await page.click(".tabs a", "Calendars")
    await page.click(".card button", "New calendar")
    await page.fill(f"{DIALOG} [name=name]", "holidays")
    await page.fill(f"{DIALOG} [name=days]", "12-25\nsat")
    await confirm(page, "Save")
    await page.says("tbody", "12-25, sat")
    await page.click(".tabs a", "Channels")
    await page.click(".card button", "New channel")
    await page.fill(f"{DIALOG} [name=name]", "broken")
    await page.choose(f"{DIALOG} [name=kind]", "command")
    await page.fill(f"{DIALOG} [name=target]", "exit 7")
    await confirm(page, "Create")
    await page.click("td button", "Test")
    await page.says("#toasts .toast:has(.bad)", "Not sent")
    await page.click("td button", "Delete")
    await confirm(page, "Delete channel", typed="broken")
    await page.says(".page", "Nobody gets alerts")


async def test_a_robot_gets_its_signing_secret_from_a_file(cluster, page):
    await go(page, "#/settings", "Settings")
    await page.click(".card button", "New channel")
    await page.fill(f"{DIALOG} [name=name]", "group")
    await page.choose(f"{DIALOG} [name=kind]", "feishu")
    await page.fill(f"{DIALOG} [name=file]", "/run/secrets/feishu-url")
    await page.fill(f"{DIALOG} [name=token]", "/run/secrets/feishu-secret")
    await confirm(page, "Create")
    await page.says("tbody", "feishu")
    (channel,) = (await page.look("fetch('/v1/channels').then((answer) => answer.json())"))["channels"]
    assert channel["token"] == {"file": "/run/secrets/feishu-secret"}


async def test_the_chosen_theme_outlives_the_page(page):
    await go(page, "#/theme", "Settings")
    await page.click(".segments button", "Dark")
    await page.reload()
    await page.wait("document.querySelector('[aria-pressed=true]')?.textContent === 'Dark'")
    assert await page.look("getComputedStyle(document.body).backgroundColor") == "rgb(12, 13, 17)"


async def test_the_channels_say_how_the_cluster_gets_one_until_it_has_one(cluster, page):
    cluster.request("PUT", "/v1/channels/ops", {"kind": "command", "target": "true"})
    await go(page, "#/settings", "Settings")
    await page.says(".card footer", "peercron alert route cluster NAME")
    cluster.request("PUT", "/v1/alerts/cluster", {"channels": ["ops"]})
    await page.reload()
    await page.says(".card .tag", "cluster")
    assert "alert route" not in await page.text(".card")
