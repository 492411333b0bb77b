"""The diff of a script, in a real browser."""

from tests.dashboard.browser import browser
from tests.dashboard.steps import IN_A_BROWSER, open_on
from tests.e2e.processes import cluster_in

pytestmark = IN_A_BROWSER


async def test_an_empty_line_is_as_high_as_the_others(tmp_path):
    with cluster_in(tmp_path, size=1) as cluster:
        for last in ("make", "make all"):
            cluster.request("PUT", "/v1/jobs/build", {"name": "build", "script": f"cd /srv\n\n{last}\n\ndate\n"})
        async with browser() as page:
            await open_on(page, cluster.nodes[0])
            await page.look("location.hash = '#/job/build?tab=revisions'")
            await page.says(".diff", "make all")
            heights = await page.look("[...document.querySelector('.diff').children].map((each) => each.offsetHeight)")
            assert (len(heights), len(set(heights))) == (8, 1)
