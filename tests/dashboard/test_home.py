"""Home and the list of alerts, in a browser."""

import pytest

from tests.dashboard.browser import browser
from tests.dashboard.inspection import barriers, layout_faults
from tests.dashboard.scene import scene_in
from tests.dashboard.scene_jobs import BILLING, DISK_FULL, PSQL, REFUSED
from tests.dashboard.steps import IN_A_BROWSER

pytestmark = IN_A_BROWSER


ERROR_LINES = "[...document.querySelectorAll('.error-line')].map((line) => line.textContent)"
#: The error lines that can be read without scrolling.
IN_SIGHT = """[...document.querySelectorAll(".error-line")]
    .filter((line) => line.getBoundingClientRect().bottom < innerHeight).map((line) => line.textContent)"""


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    with scene_in(tmp_path_factory.mktemp("scene")) as scene:
        yield scene


@pytest.fixture
async def page(scene):
    async with browser() as page:
        await page.resize(1280, 800)
        await scene.open(page)
        await page.says("#view h1", "need attention")
        yield page
        assert page.wrong == []


async def test_the_first_page_shows_each_error_line_without_a_click(page):
    assert (await page.look(IN_SIGHT))[:3] == [REFUSED, PSQL, DISK_FULL]
    text = await page.text("main")
    for words in (
        "Since yesterday 18:00",
        "Flow etl/extract stopped at fx-rates",
        "3 jobs fail with the same error",
        "changed by deploy at 05:04",
        "shop/price-feed-eu has left work undone",
        "The cluster is degraded.",
    ):
        assert words in text
    assert await page.look("document.querySelectorAll('.affected li:has(a.button):has(button)').length") == 3


async def test_the_period_is_in_the_address_and_the_chart_has_the_width_of_its_card(page):
    await page.click(".segments button", "7 days")
    await page.says("main", "runs per 3 h")
    assert await page.look("location.hash") == "#/?period=7d"
    for width in (1920, 800, 1280):
        await page.resize(width, 800)
        box = "document.querySelector('.measured')"
        await page.wait(f"{box}.firstChild.width.baseVal.value === {box}.clientWidth")
        assert await layout_faults(page) == []


async def test_a_silence_is_shown_on_home_and_ended_in_the_list_of_alerts(page, scene):
    await page.click(".problem:has([href*=backup-postgres-eu]) button", "Silence")
    await page.click("dialog button", "Silence")
    await page.says(".problem:has([href*=backup-postgres-eu])", "silenced until")
    await page.click("a", "All alerts")
    await page.says("[aria-label='Open alerts']", DISK_FULL)
    assert await barriers(page) == []
    await page.click("[aria-label=Silences] button", "End")
    await page.wait("!document.querySelector('[aria-label=Silences]')")
    assert scene.request("GET", "/v1/alerts")["silences"] == []


async def test_the_headline_does_not_call_silenced_problems_fine(page, scene):
    scene.request("POST", "/v1/alerts:silence", {"pattern": "*", "duration": "1h"})
    try:
        await page.says("#view h1", "problems are silenced", timeout_s=30)
    finally:
        scene.request("POST", "/v1/alerts:silence", {"pattern": "*", "duration": "0s"})


@pytest.mark.parametrize(
    ("by_keyboard", "keys", "line", "action", "verb"),
    [
        (False, BILLING, PSQL, "Repair all 3…", "Repair 3 jobs"),
        (True, ["infra/backup-postgres-eu"], DISK_FULL, "Run again…", "Run again"),
        (False, ["etl/fx-rates"], REFUSED, "Retry from step…", "Retry 5 steps"),
    ],
)
async def test_a_problem_is_repaired_in_two_clicks(page, scene, by_keyboard, keys, line, action, verb):
    for key in keys:
        scene.repair(key)
    page.by_keyboard = by_keyboard
    await page.click(".problem > .actions button", action)
    await page.click("dialog button", verb)
    await page.wait(f"!{ERROR_LINES}.includes({line!r})", timeout_s=60)
    assert [scene.newest_run(key)["state"] for key in keys] == ["succeeded"] * len(keys)
