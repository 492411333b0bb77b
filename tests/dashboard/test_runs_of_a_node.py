"""The list of a node's runs says if the history cannot tell whether the node took part."""

import json

from tests.dashboard.browser import browser
from tests.dashboard.steps import IN_A_BROWSER, go, open_on
from tests.e2e.processes import cluster_in, wait_for

pytestmark = IN_A_BROWSER


async def test_a_run_that_may_be_of_other_nodes_gets_a_notice(tmp_path):
    with cluster_in(tmp_path, size=1) as cluster:
        node = cluster["n1"]
        cluster.add_job({"name": "patch", "shell": "true"})
        cluster.request("POST", "/v1/jobs/patch:run")
        wait_for(lambda: node.get("/v1/history")["runs"], "the run")
        answer = node.get("/v1/history")
        answer["runs"][0] |= {"more_nodes": 39, "node_unknown": True}
        async with browser() as page:
            await open_on(page, node, "#/runs?node=n1")
            await page.says("main", "patch")
            assert "not known" not in await page.text("main")
            await page.fake("/v1/history", json.dumps(answer))
            await go(page, "#/runs?node=w39", "Runs")
            await page.says("main", "it is not known whether w39 took part")
