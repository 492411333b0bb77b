"""A flow of 200 steps in a real browser, with the lists that show it: Flows, Events and Findings."""

from urllib.parse import quote

import pytest

from tests.dashboard.browser import browser
from tests.dashboard.inspection import FRAMES, barriers, layout_faults
from tests.dashboard.steps import BY_MOUSE_AND_KEYBOARD, DIALOG, IN_A_BROWSER, go, open_on
from tests.e2e.processes import cluster_in, wait_for

pytestmark = IN_A_BROWSER

ERROR = "error: the disk is full"
#: Returns whether a box shows all of each element that matches, without scrolling.
SHOWS = """(box, selector) => {
  const [frame, all] = [document.querySelector(box), document.querySelectorAll(`${box} ${selector}`)];
  const { left, right, top, bottom } = frame.getBoundingClientRect();
  return all.length > 0 && [...all].map((each) => each.getBoundingClientRect())
    .every((each) => each.left >= left && each.right <= right && each.top >= top && each.bottom <= bottom);
}"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Run a flow that is wide and then deep: 30 parts, of which two fail, and a chain of 169 after one of those."""
    with cluster_in(tmp_path_factory.mktemp("cluster"), size=1) as cluster:
        cluster.add_job({"name": "start", "shell": "true"})
        for n in range(30):
            shell = f"echo '{ERROR}'; exit 1" if n in (25, 28) else "true"
            cluster.add_job({"name": f"part-{n:02}", "shell": shell, "after": ["start"]})
        for n in range(169):
            cluster.add_job({"name": f"link-{n}", "shell": "true", "after": [f"link-{n - 1}" if n else "part-25"]})
        flow = cluster.request("POST", "/v1/jobs/start:run", {})["id"]
        wait_for(lambda: cluster.request("GET", f"/v1/flows/{flow}")["finished_at"], "the end of the flow", 60)
        yield cluster


@pytest.fixture
async def page(cluster):
    [flow] = cluster.request("GET", "/v1/flows")["flows"]
    async with browser() as page:
        await open_on(page, cluster.nodes[0], f"#/flow/{quote(flow['id'], safe='')}")
        await page.says("aside h2", "part-25")
        yield page
        assert page.wrong == []


async def shows_chosen(page, name):
    await page.says("aside h2", name)
    await page.wait(f"({SHOWS})('.graph', '[aria-current]') && ({SHOWS})('.slot-grid', '.chosen')")


async def has_steps(page, count):
    await page.wait(f"document.querySelectorAll('.graph .step').length === {count}")
    assert await page.look("document.querySelectorAll('.slot-grid a > .label').length") == count


@BY_MOUSE_AND_KEYBOARD
async def test_it_opens_on_the_failed_step_fits_and_hides_what_has_succeeded(page, by_keyboard):
    page.by_keyboard = by_keyboard
    await shows_chosen(page, "part-25")
    assert await page.look("document.querySelector('.slot-grid').getBoundingClientRect().bottom <= innerHeight")
    await page.click(".graph-tools button", "Fit")
    await page.wait(f"({SHOWS})('.graph', '.step')")
    await has_steps(page, 200)
    await page.click(".graph-tools button", "Hide succeeded")
    await has_steps(page, 171)
    await page.click("aside dd a", "part-28")
    await shows_chosen(page, "part-28")
    await has_steps(page, 171)
    await page.press("ArrowUp")  # passes the hidden steps
    await page.wait("/step=default%2F(part-25|link-)/.test(location.hash)")
    await page.click(".graph-tools button", "Fit")
    await page.wait(f"!({SHOWS})('.graph', '.step') && ({SHOWS})('.graph', '[aria-current]')")


async def test_it_can_be_dragged_stays_there_and_suits_each_width(page):
    await shows_chosen(page, "part-25")
    place = "(({ scrollLeft, scrollTop }) => [scrollLeft, scrollTop])(document.querySelector('.graph'))"
    (left, top), address = await page.look(place), await page.look("location.hash")
    x, y = await page.look(
        "(({x, y}) => [x, y])(document.querySelector('.step[aria-current]').getBoundingClientRect())"
    )
    for kind, by in (("mousePressed", 0), ("mouseMoved", 10), ("mouseMoved", 40), ("mouseReleased", 40)):
        where = {"x": x + 50 - by, "y": y + 20 + by}
        await page.tell("Input.dispatchMouseEvent", type=kind, button="left", buttons=1, clickCount=1, **where)
    await page.look("import('./ui/lib/live.js').then(({ live }) => live.redraw())")
    await page.look(FRAMES)
    assert (await page.look(place), await page.look("location.hash")) == ([left + 40, top - 40], address)
    await page.click(".step", "part-03")
    await shows_chosen(page, "part-03")
    await has_no_text_that_is_cut_or_overlaps(page)


async def has_no_text_that_is_cut_or_overlaps(page):
    for width, height in ((360, 740), (1920, 1080)):
        await page.resize(width, height)
        assert await layout_faults(page) == []
    await page.resize(360, 740, dark=True)
    await page.click(".graph-tools button", "Fit")
    await page.wait(f"({SHOWS})('.graph', '.step')")
    assert await barriers(page) == []


async def test_the_lists_say_why_it_failed_and_offer_the_retry(page):
    await go(page, "#/flows", "Flows")
    await page.says("tbody", ERROR)
    await page.says("tbody", "29 succeeded, 2 failed, 169 skipped")
    await page.click(".segments button", "Succeeded")
    await page.says("#view", "No newest flow matches")
    await page.click(".empty button", "Clear")
    await page.click("tbody button", "Retry")
    await page.says(DIALOG, "171 steps run")
    await page.click(f"{DIALOG} button", "Cancel")
    await go(page, "#/cluster?tab=findings", "Cluster")
    await page.says(".findings .error-line", ERROR)
    await page.click(".findings button", "Retry from step")
    await page.says(DIALOG, "171 steps run")
    await page.click(f"{DIALOG} button", "Cancel")
    await page.click(".tabs a", "Events")
    await page.fill("[data-search]", "LINK-168 skipped")
    await page.says(".foot", "1 of the last")
    await page.click(".segments button", "Trouble")
    await page.says("#view", "matches the filter")
