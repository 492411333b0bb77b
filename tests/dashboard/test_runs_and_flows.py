"""The lists of runs and the view of a flow in a real browser."""

from urllib.parse import quote

import pytest

from tests.dashboard import scene_jobs as jobs
from tests.dashboard.browser import browser
from tests.dashboard.scene import scene_in
from tests.dashboard.steps import IN_A_BROWSER, go, open_on
from tests.e2e.processes import cluster_in, wait_for

pytestmark = IN_A_BROWSER

#: For each bar of the timeline: its top, its left and its right edge.
BARS = """[...document.querySelectorAll('[aria-label="Runs by node"] a')].map((bar) => bar.getBBox())
  .map(({x, y, width}) => [Math.floor(y / 26), x, x + width])"""


@pytest.fixture
async def page():
    async with browser() as page:
        yield page
        assert page.wrong == []


async def test_a_run_that_moved_is_on_one_node_at_a_time(tmp_path, page):
    with cluster_in(tmp_path) as cluster:
        retry = {"max": 1, "base": "12s", "jitter": False}  # two bars of the least width would touch with less
        cluster.add_job({"name": "moves", "shell": "test $PEERCRON_ATTEMPT = 2", "retry": retry})
        cluster.request("POST", "/v1/jobs/moves:run")
        wait_for(lambda: cluster.ledger("moves"), "the second attempt", 60)
        await open_on(page, cluster.nodes[0], "#/timeline?hours=1")
        first, second = sorted(await page.wait(f"({BARS}).length === 2 && {BARS}"), key=lambda bar: bar[1])
        assert first[0] != second[0]
        assert first[2] <= second[1]
        outcomes = await page.look("[...document.querySelectorAll('.matrix td .icon')].map((icon) => icon.ariaLabel)")
        assert sorted(outcomes) == ["Failed", "Succeeded"]


async def test_runs_are_filtered_searched_and_followed_beside_each_other(tmp_path, page):
    with cluster_in(tmp_path, size=1) as cluster:
        for name, code in (("good", 0), ("bad", 1)):
            cluster.add_job({"name": name, "shell": rf"printf '\033[31m{name} needle\033[0m\n'; exit {code}"})
            cluster.request("POST", f"/v1/jobs/{name}:run")
            wait_for(lambda name=name: cluster.ledger(name), "the end of the run")
        await open_on(page, cluster.nodes[0], "#/runs?state=failed&since=1h&node=n1")
        await page.says("tbody", "bad needle")
        assert "good" not in await page.text("tbody")
        await page.choose("[aria-label=Outcome]", "Any outcome")
        await page.says("tbody", "good")
        await page.press("Escape", "j", "x", "j", "x")
        await page.click(".head a", "Follow 2 logs")
        await page.says(".beside .pane:first-child .log", "bad needle")
        await page.says(".beside .pane:last-child .log", "good needle")
        await go(page, "#/logs", "Runs")
        await page.fill("[data-search]", "d needle")
        lines = "[...document.querySelectorAll('tbody code')].map((line) => line.textContent).sort().join()"
        await page.wait(f"{lines} === 'bad needle,good needle'")
        await page.click("tbody a", "good")
        await page.says(".log mark", "d needle")


async def test_the_arrows_move_through_the_nights_and_the_steps_of_a_flow(tmp_path, page):
    with scene_in(tmp_path) as scene:
        flow = quote(scene.newest_run(jobs.FX_RATES)["flow"], safe="")
        await page.resize(1280, 800)
        await scene.open(page, "#/flows")
        await page.click("tbody a", "extract")
        await page.says("aside", "join and 3 later steps")
        await page.says("aside .log", "End of the output")
        slow = await page.look("[...document.querySelectorAll('.slot-grid a')].map((mark) => mark.ariaLabel)")
        assert [label.split(" ", 2)[2] for label in slow if label.endswith("Slow")] == ["etl/load-warehouse: Slow"]
        await page.press("ArrowDown")
        await page.says("aside h2", "join")
        await page.press("ArrowLeft")
        await page.says(".head .badge", "Succeeded")
        assert (await page.look("location.hash")).endswith("?step=etl%2Fjoin")
        await go(page, f"#/flow/{flow}", "extract")
        await page.says(".head .badge", "Failed at fx-rates")
        await page.click("aside dd a")  # the earlier night with the same error
        await page.wait(f"!location.hash.includes('{flow}') && !!document.querySelector('.section button + :enabled')")
        await page.says(".head .badge", "Failed at fx-rates")


async def test_the_failed_flow_of_a_webhook_stays_on_the_home_page_until_it_is_dismissed(tmp_path, page):
    with cluster_in(tmp_path, size=1) as cluster:
        cluster.add_job({"name": "split", "shell": "true", "webhook": True, "overlap": "allow"})
        ship = "test $PEERCRON_PARAM_ORDER != 1 || { echo error: no such address; exit 1; }"
        cluster.add_job({"name": "ship", "shell": ship, "after": ["split"], "overlap": "allow"})
        for count, order in enumerate("1123", 1):
            cluster.request("POST", "/v1/hooks/split", {"order": order})
            wait_for(lambda count=count: len(cluster.ledger("ship")) == count, "the end of the flow")
        await open_on(page, cluster.nodes[0], "#/")
        await page.says("main", "no such address")
        for flow in cluster.request("GET", "/v1/flows?state=failed")["flows"]:
            await go(page, f"#/flow/{quote(flow['id'], safe='')}", "split")
            await page.click(".head button", "Dismiss")
            await page.says("dialog", "stay undone")
            await page.click("dialog button", "Dismiss the flow")
            await page.says(".head .badge", "Cancelled")
        assert cluster.request("GET", "/v1/problems")["verdict"] == "healthy"
