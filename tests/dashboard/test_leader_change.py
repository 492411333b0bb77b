"""The leader is killed while people work in the dashboard: nothing is lost, and nothing happens twice."""

from __future__ import annotations

from pathlib import Path

from tests.dashboard.browser import Page, browser
from tests.dashboard.steps import DIALOG, IN_A_BROWSER, go, open_on
from tests.e2e.processes import Cluster, Node, cluster_in, wait_for

pytestmark = IN_A_BROWSER

JOBS = 50
LINES = 60


async def test_work_in_the_dashboard_survives_a_new_leader(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        for n in range(JOBS):
            cluster.add_job({"name": f"job-{n}", "shell": "true", "schedule": "0 3 * * *"})
        shell = f"for n in $(seq {LINES}); do echo line $n; sleep 0.1; done"
        leader = cluster.leader()
        near, far = cluster.others(leader)
        cluster.add_job({"name": "talker", "shell": shell, "webhook": True, "nodes": [far.name]})
        async with browser() as page:
            await open_on(page, near, "#/jobs?q=job-")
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
    await page.click("tbody input[type=checkbox]")
    for text in (f"Select all {JOBS}", "Pause"):
        await page.click(".selected button", text)
        await page.says(".selected", f"{JOBS} jobs selected")
    await page.look(  # the eleventh request is sent when the leader is dead
        """{
          const send = window.fetch;
          const killed = new Promise((resolve) => (window.goOn = resolve));
          window.pauses = 0;
          window.fetch = async (path, options) => {
            if (path.endsWith(":pause") && ++window.pauses === 11) await killed;
            return send(path, options);
          };
        }"""
    )
    await page.click(f"{DIALOG} button", f"Pause {JOBS} jobs")
    await page.wait("window.pauses === 11")
    leader.kill()
    await page.look("window.goOn()")
    await page.says("#toasts", f"Paused {JOBS} jobs", 30)
    jobs = cluster.request("GET", "/v1/jobs?limit=1000")["jobs"]
    assert sum(job["paused"] for job in jobs) == JOBS
    events = await page.look("import('./ui/lib/event_stream.js').then((module) => module.newestEvents('job'))")
    paused = [event["name"] for event in events if event["what"] == "paused"]
    assert len(paused) == len(set(paused)) == JOBS


async def edits_a_job(page: Page, cluster: Cluster, leader: Node) -> None:
    await go(page, "#/edit/default%2Fjob-1", "Edit job-1")
    await page.fill("[name=schedule]", "0 4 * * *")
    await page.says("aside .diff", "0 4 * * *")
    leader.kill()
    await page.click(".saving button", "Save as revision 2")
    await page.wait("location.hash.startsWith('#/job/')", 30)
    found = cluster.request("GET", "/v1/jobs/job-1")
    assert (found["schedule"], found["revision_number"]) == ("0 4 * * *", 2)


async def follows_an_output(page: Page, cluster: Cluster, leader: Node) -> None:
    run = cluster.request("POST", "/v1/jobs/talker:run")["id"]
    await go(page, f"#/run/{run.replace('/', '%2F')}", "talker")
    await page.says(".log", "line 5\n")
    leader.kill()
    await page.says(".log", "End of the output", 30)
    lines = await page.look(
        "[...document.querySelectorAll('.log > p:not(.note) > span')].map((line) => line.textContent)"
    )
    assert lines == [f"line {n}" for n in range(1, LINES + 1)]
    wait_for(lambda: [entry["outcome"] for entry in cluster.ledger("talker")] == ["succeeded"], "the end of the run")
