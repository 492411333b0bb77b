"""The view of one job in a browser: its chart, its reasons, and the way back to an earlier revision."""

from __future__ import annotations

from urllib.parse import quote

import pytest

from tests.dashboard.browser import browser
from tests.dashboard.inspection import barriers, layout_faults
from tests.dashboard.scene import scene_in, sign_in
from tests.dashboard.scene_past import TOKENS
from tests.dashboard.steps import IN_A_BROWSER

pytestmark = IN_A_BROWSER

KEY = "billing/charge-cards"
PATH = f"/v1/jobs/{quote(KEY, safe='')}"
ADDRESS = f"#/job/{quote(KEY, safe='')}"


@pytest.fixture
def scene(tmp_path_factory):
    """Each test has its own cluster, because a restore changes the revisions that the others expect."""
    with scene_in(tmp_path_factory.mktemp("scene"), members=1, workers=35) as scene:
        yield scene


@pytest.fixture
async def page(scene):
    async with browser() as page:
        await scene.open(page, ADDRESS)
        await page.says(".revisions", "current")
        yield page
        assert page.wrong == []


async def test_the_overview_leads_from_the_failures_to_their_runs_and_their_cause(scene, page) -> None:
    await page.says(".notice.bad", "password authentication failed")
    assert f"revision {scene.request('GET', PATH)['revision_number']}" in await page.look(
        "document.querySelector('.chart').textContent"
    )
    marks = await page.look(
        "[...document.querySelectorAll('.chart a:has(.bad)')].map((one) => one.getAttribute('href'))"
    )
    failed = scene.request("GET", f"/v1/history?job={KEY}&state=failed")["runs"]
    assert marks[0] == f"#/run/{quote(failed[-1]['id'], safe='')}"
    await page.click("button", "7 days")
    await page.wait(
        "location.hash.includes('period=7d') && document.querySelector('.chart').textContent.includes('One of')"
    )
    await page.click("button", "Explain a past slot")
    await page.says("dialog", "exit code 2")


async def test_no_tab_has_cut_text_or_barriers(scene, page) -> None:
    for tab, text in (
        ("Runs", "Next runs"),
        ("Revisions", "Compare"),
        ("Definition", "[[jobs]]"),
        ("Overview", "Median"),
    ):
        await page.click(".tabs a", tab)
        await page.says(".page", text)
        assert await barriers(page) == []
        for width in (360, 1280):
            await page.resize(width, 800)
            await page.wait(
                "[...document.querySelectorAll('.measured')].every((one) => one.scrollWidth <= one.clientWidth)"
            )
            assert await layout_faults(page) == [], (tab, width)


@pytest.mark.parametrize("by_keyboard", [False, True], ids=["mouse", "keyboard"])
async def test_a_revision_is_restored_after_its_diff_was_shown(scene, page, by_keyboard) -> None:
    page.by_keyboard = by_keyboard
    number = scene.request("GET", PATH)["revision_number"]
    await page.click("button", f"Restore revision {number - 1}")
    await page.says("dialog .diff", "PGPASSFILE")
    assert await page.look("document.activeElement.textContent") == "Cancel"
    await page.click("dialog button", f"Restore as revision {number + 1}")
    await page.says(".revisions > li", f"Restored revision {number - 1}")
    assert scene.request("GET", f"{PATH}/diff?from={number - 1}")["keys"] == []
    assert scene.request("GET", PATH)["changed_by"] == "ops"


async def test_a_restore_does_not_undo_a_change_that_was_made_meanwhile(scene, page) -> None:
    await page.click("button", "Restore revision")
    await page.says("dialog footer", "Restore as revision")
    theirs = scene.request("PATCH", PATH, {"timeout": "20m"})
    await page.click("dialog button", "Restore as revision")
    await page.says("dialog [role=alert]", "nothing was restored")
    assert scene.request("GET", PATH)["revision"] == theirs["revision"]
    page.wrong[:] = [error for error in page.wrong if "412" not in error]


async def test_a_reader_compares_two_revisions_and_cannot_restore(scene) -> None:
    async with browser() as page:
        await sign_in(page, scene.zone, TOKENS["viewer"][0])
        await page.open(f"{scene.url}/{ADDRESS}?tab=revisions&to=5")
        await page.says(".compare", "Timeout 10 min → 15 min")
        await page.choose("select[name=from]", "Revision 3")
        await page.says(".compare", "Schedule and timeout changed")
        assert "Restore…" not in await page.text()
