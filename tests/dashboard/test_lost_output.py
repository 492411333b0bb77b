"""The page of a run says which part of its log is lost or unknown."""

from urllib.parse import quote

from tests.dashboard.browser import browser
from tests.dashboard.steps import IN_A_BROWSER, go, open_on
from tests.e2e.processes import cluster_in, wait_for
from tests.e2e.test_damaged_outputs import damage_the_middle

pytestmark = IN_A_BROWSER


async def test_an_unknown_end_is_not_called_the_end_of_the_output(tmp_path):
    with cluster_in(tmp_path, size=1) as cluster:
        (node,) = cluster.nodes
        cluster.add_job(
            {"name": "cut", "shell": "echo begun; sleep 60", "guarantee": "at_most_once", "lost_after": "0s"}
        )
        run_id = cluster.request("POST", "/v1/jobs/cut:run")["id"]
        wait_for(lambda: [path for path in node.data_dir.glob("output/*.log") if path.read_bytes()], "the line")
        node.kill()
        node.spawn()
        node.wait_ready()
        wait_for(lambda: cluster.ledger("cut"), "the loss")
        wait_for(lambda: "lost_end" in node.get(f"/v1/runs/{quote(run_id, safe='')}/log/lines"), "the mark")
        async with browser() as page:
            await open_on(page, node, f"#/run/{quote(run_id, safe='')}")
            await page.says(".log", "Later lines may be missing")
            assert "begun" in await page.text(".log")
            await go(page, "#/logs?q=ended", "Runs")
            await page.says("main", "was not found, but not all was searched")
            await page.says("main", "its end is unknown")
            assert page.wrong == []


async def test_the_lines_around_damage_are_shown(tmp_path):
    with cluster_in(tmp_path, size=1) as cluster:
        run_id = damage_the_middle(cluster)
        async with browser() as page:
            await open_on(page, cluster["n1"], f"#/run/{quote(run_id, safe='')}?line=165668")
            await page.says(".log", "Lost here: 1")
            await page.says(".log", "the output is damaged on node n1")
            assert ("315470" in await page.text(".log"), page.wrong) == (True, [])
