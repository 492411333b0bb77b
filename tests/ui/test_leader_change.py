"""The leader is killed while people work in the dashboard: nothing is lost, and nothing happens twice."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.system.processes import Cluster, Node, cluster_in, wait_for
from tests.ui.browser import CHROMIUM, Page, browser

pytestmark = [
    pytest.mark.xdist_group("nodes"),
    pytest.mark.skipif(
        CHROMIUM is None, reason="no chromium: the dashboard is not tested in a browser (apt install chromium)"
    ),
]

JOBS = 50
LINES = 60


@pytest.mark.slow
async def test_work_in_the_dashboard_survives_a_new_leader(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        for n in range(JOBS):
            cluster.add_job({"name": f"job-{n}", "shell": "true", "schedule": "0 3 * * *"})
        shell = f"for n in $(seq {LINES}); do echo line $n; sleep 0.1; done"
        leader = cluster.leader()
        near, far = cluster.others(leader)
        cluster.add_job({"name": "talker", "shell": shell, "webhook": True, "nodes": [far.name]})
        async with browser(tmp_path / "browser") as page:
            await page.open(f"http://{near.host}:{near.http_port}/")
            await page.says("#health", "healthy")
            await pauses_all_jobs(page, cluster, leader)
            lead_again(cluster, leader)
            await edits_a_job(page, cluster, leader)
            lead_again(cluster, leader)
            await follows_an_output(page, cluster, leader)
            assert page.wrong == []


def lead_again(cluster: Cluster, killed: Node) -> None:
    """Start the killed node again, and transfer the leadership to it, so that the page's node does not lead."""
    killed.spawn()
    killed.wait_ready()
    cluster.request("POST", "/v1/leader:transfer", {"to": killed.name})
    wait_for(lambda: cluster.leader() is killed, "the old leader to lead again")


async def pauses_all_jobs(page: Page, cluster: Cluster, leader: Node) -> None:
    await page.wait("document.getElementById('filter') !== null")
    await page.look("(filter.value = 'job-', filter.dispatchEvent(new Event('input')))")
    await page.click('input[aria-label="Mark job-1"]')
    for text in (f"Mark all {JOBS}", f"Pause {JOBS}"):
        await page.click(".choosing button", text)
    await page.click("dialog[open] button[value=yes]")
    await page.wait("performance.getEntriesByType('resource').filter(({name}) => name.endsWith(':pause')).length > 5")
    leader.kill()
    await page.says("#notices", f"pause: {JOBS} jobs", 30)
    jobs = cluster.request("GET", "/v1/jobs?limit=1000")["jobs"]
    assert sum(job["paused"] for job in jobs) == JOBS


async def edits_a_job(page: Page, cluster: Cluster, leader: Node) -> None:
    before = cluster.request("GET", "/v1/jobs/job-1")["revision"]
    await page.look("location.hash = '#/edit/default%2Fjob-1'")
    await page.wait("document.querySelector('#toml')?.value.includes('0 3')")
    await page.look("((toml.value = toml.value.replace('0 3', '0 4')), toml.dispatchEvent(new Event('input')))")
    await page.says("#main", '"0 3 * * *" → "0 4 * * *"')
    leader.kill()
    await page.click("#main .buttons button")
    await page.wait("location.hash.startsWith('#/job/')", 30)
    found = cluster.request("GET", "/v1/jobs/job-1")
    assert (found["schedule"], found["revision"] > before) == ("0 4 * * *", True)


async def follows_an_output(page: Page, cluster: Cluster, leader: Node) -> None:
    run = cluster.request("POST", "/v1/jobs/talker:run")["id"]
    await page.look(f"location.hash = '#/run/{run.replace('/', '%2F')}'")
    await page.says("#output", "line 5\n")
    leader.kill()
    await page.says("#output", f"line {LINES}\n", 30)
    lines = await page.look("[...document.querySelectorAll('#output .line')].map((line) => line.textContent.trim())")
    assert lines == [f"line {n}" for n in range(1, LINES + 1)]
    wait_for(lambda: [entry["outcome"] for entry in cluster.ledger("talker")] == ["succeeded"], "the end of the run")
