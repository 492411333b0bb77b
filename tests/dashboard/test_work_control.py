"""Rates, priorities, keyed locks and a step of 2,000 parts in a real browser."""

import asyncio
import json
import os
from pathlib import Path
from urllib.parse import quote

import pytest

from tests.dashboard.browser import browser
from tests.dashboard.inspection import FRAMES, barriers, layout_faults
from tests.dashboard.steps import IN_A_BROWSER, confirm, go, open_on
from tests.e2e.processes import cluster_in, wait_for

pytestmark = IN_A_BROWSER

MARKUP = "<i>bad</i>.csv"
FOR_EACH = {"step": "list", "result": "files", "param": "file"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Start a flow whose rate lets only three parts run. One of them fails."""
    result = json.dumps({"files": ["a.csv", MARKUP, "", "long/path/" * 30, *range(1_996)]})
    convert = 'case "$PEERCRON_PARAM_FILE" in *bad*) echo error: no header; exit 1;; esac'
    with cluster_in(tmp_path_factory.mktemp("cluster"), size=1) as cluster:
        cluster.request("PUT", "/v1/pools/api", {"size": 10, "rate": "3/h"})
        cluster.add_job({"name": "list", "script": f"#!/bin/sh\necho '{result}' > $PEERCRON_RESULT"})
        cluster.add_job({"name": "convert", "after": ["list"], "for_each": FOR_EACH, "pool": "api", "shell": convert})
        cluster.request("POST", "/v1/jobs/list:run", {})
        wait_for(lambda: (states_of(cluster).get("succeeded"), states_of(cluster).get("failed")) == (2, 1), "parts", 60)
        yield cluster


def states_of(cluster):
    runs = cluster.request("GET", "/v1/jobs/convert/runs")["runs"]
    return runs[0].get("shard_summary", {}).get("states", {}) if runs else {}


@pytest.fixture
async def page(cluster):
    async with browser() as page:
        await open_on(page, cluster.nodes[0])
        yield page
        assert page.wrong == []


async def inspect(page, name):
    for width in (390, 1280):
        await page.resize(width, 800)
        await page.look(FRAMES)
        if folder := os.environ.get("PICTURES"):
            await asyncio.to_thread(Path(folder, f"{name}-{width}.png").write_bytes, await page.picture(width, 800))
        assert await layout_faults(page) == []
    assert await barriers(page) == []


async def test_parts_are_shown_by_their_elements_which_stay_text(cluster, page):
    [flow] = [each for each in cluster.request("GET", "/v1/flows")["flows"] if each["job"] == "default/list"]
    await go(page, f"#/flow/{quote(flow['id'], safe='')}", "list")
    await page.says("aside .items li", MARKUP)
    await inspect(page, "flow")
    await page.click(".part-counts a", "1,997")
    await page.says("tbody tr", "rate of 3/h; position 1 in its queue")
    await page.says(".items", MARKUP)
    await inspect(page, "parts")
    await page.click("tbody a", "long/path")
    await page.says("aside", "long/path/" * 30)
    await inspect(page, "part")
    await go(page, "#/job/default%2Fconvert", "convert")
    await page.says(".reasons", "The last of them cannot start before")
    await inspect(page, "job")
    await page.click("button", "Run now")
    await page.says("dialog", "file · required")
    await inspect(page, "by-hand")


async def test_a_queue_says_which_pool_its_items_wait_for(cluster, page):
    cluster.add_job({"name": "send", "queue": "mail", "pool": "api", "shell": "true"})
    for n in range(5):
        cluster.request("POST", "/v1/queues/default/mail/items", {"payload": n})
    await go(page, "#/queue/default%2Fmail", "mail")
    await page.says(".remark", "items wait for pool api")
    await inspect(page, "queue")


async def test_home_and_the_pools_count_all_work_that_waits(cluster, page):
    cluster.request("PUT", "/v1/pools/bank", {"size": 0})
    cluster.add_job({"name": "pay", "queue": "pay", "pool": "bank", "shell": "true"})
    for n in range(10):
        cluster.request("POST", "/v1/queues/default/pay/items", {"payload": n})
    await page.says("main", "10 wait for pool bank")
    await inspect(page, "home")
    await go(page, "#/pools", "Settings")
    await page.says("tbody tr:nth-child(2)", "10")


async def test_home_counts_failed_parts_and_a_failure_is_not_over_while_its_item_waits(cluster, page):
    retry = {"base": "1h"}
    cluster.add_job({"name": "later", "queue": "later", "retry": retry, "shell": "false"})
    cluster.request("POST", "/v1/queues/default/later/items", {"payload": 1})
    wait_for(lambda: cluster.request("GET", "/v1/jobs/later")["last"], "a failure", 60)
    cluster.add_job({"name": "due", "script": """#!/bin/sh\necho '{"files": [1, 2, 3, 4]}' > $PEERCRON_RESULT"""})
    step = {"after": ["due"], "for_each": FOR_EACH | {"step": "due"}}
    cluster.add_job({"name": "charge", "shell": 'test "$PEERCRON_PARAM_FILE" != 2', **step})
    cluster.add_job({"name": "total", "after": ["charge"], "shell": "true"})
    cluster.request("POST", "/v1/jobs/due:run", {})
    await page.says("main", "1 of 4 parts failed")
    assert cluster.request("GET", "/v1/problems")["ended"] == []


async def test_a_rate_is_set_and_removed(cluster, page):
    cluster.request("PUT", "/v1/pools/db", {"size": 2})
    await go(page, "#/pools", "Settings")
    for typed, rate, size in (("14/s", "14/s", 3), (" ", None, 4)):
        await page.click("tbody tr:last-child button", "Edit")
        await page.fill("[name=rate]", typed)
        cluster.request("PUT", "/v1/pools/db", {"size": size})  # while the dialog is open
        await inspect(page, "pools")
        await confirm(page, "Save")
        await page.says("tbody tr:last-child", rate or "None")
        pool = cluster.request("GET", "/v1/pools/db")
        assert (pool.get("rate"), pool["size"]) == (rate, size)


async def test_the_editor_changes_the_keys(cluster, page):
    cluster.add_job({"name": "other", "after": ["list"], "for_each": FOR_EACH, "pool": "api", "shell": "true"})
    await go(page, "#/edit/default%2Fother", "Edit other")
    await page.click("summary", "More keys")
    for key, text in {"priority": "-3", "lock": "files", "lock_per": "path", "for_each.param": "path"}.items():
        await page.fill(f"[name='{key}']", text)
    await page.says("aside .diff", 'param = "path"')
    await inspect(page, "editor")
    await page.click(".saving button", "Save as revision 2")
    await page.says(".reasons", "for each value of path")
    saved = cluster.request("GET", "/v1/jobs/other")
    assert (saved["priority"], saved["lock_per"], saved["for_each"]) == (-3, "path", FOR_EACH | {"param": "path"})
