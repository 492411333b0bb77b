"""The list of jobs, in a browser."""

import json
import tomllib

import pytest

from tests.dashboard.browser import browser
from tests.dashboard.inspection import barriers, layout_faults
from tests.dashboard.scene import scene_in
from tests.dashboard.scene_jobs import PSQL
from tests.dashboard.steps import IN_A_BROWSER

pytestmark = IN_A_BROWSER


NAMES = "[...document.querySelectorAll('tbody a.name')].map((link) => link.textContent)"
OF_CRM = "document.querySelectorAll('tbody a.name[href*=\"/crm%2F\"]').length"


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    with scene_in(tmp_path_factory.mktemp("scene")) as scene:
        yield scene


@pytest.fixture
async def page(scene):
    async with browser() as page:
        await page.resize(1280, 800)
        await scene.open(page, "#/jobs")
        await page.says("tbody", PSQL)
        yield page
        assert page.wrong == []


async def lists(page, *names):
    await page.wait(f"{NAMES}.join() === {json.dumps(','.join(names))}")


def keys_of(scene, query):
    return [job["key"] for job in scene.request("GET", f"/v1/overview/jobs?{query}")["jobs"]]


async def test_a_namespace_opens_and_folds_and_the_address_keeps_that(page, scene):
    count = len(keys_of(scene, "namespace=crm"))
    await page.click("button[aria-label$='of crm']")
    await page.wait(f"{OF_CRM} === {count}")
    await page.click("button", "Namespace billing")
    await page.wait(f"!{NAMES}.includes('charge-cards')")
    await page.reload()
    await page.wait(f"{OF_CRM} === {count} && !{NAMES}.includes('charge-cards')")


async def test_the_filter_searches_all_jobs_and_enter_opens_one(page):
    await page.press("/", *"chrage")
    await page.says(".empty", "No job matches “chrage”")
    await page.click("button", "Clear the filter")
    await page.press("/", *"export-orders", "Escape")
    await lists(page, "export-orders")
    await page.press("j", "Enter")
    await page.wait("location.hash === '#/job/analytics%2Fexport-orders'")
    await page.look("history.back()")
    await lists(page, "export-orders")


async def test_a_row_keeps_the_focus_when_the_answer_to_the_filter_comes_late(page, scene):
    await page.open(f"{scene.url}/#/jobs?q=export-order")
    await lists(page, "export-orders")
    # No answer can arrive within one script.
    await page.look(
        """{
          const field = document.querySelector('input[data-search]');
          field.value += 's';
          field.dispatchEvent(new Event('input'));
          document.body.dispatchEvent(new KeyboardEvent('keydown', {key: 'j', bubbles: true}));
          document.querySelector('table.jobs').dataset.isOld = true;
        }"""
    )
    await page.wait("!document.querySelector('[data-is-old]')")
    await page.press("Enter")
    await page.wait("location.hash === '#/job/analytics%2Fexport-orders'")


async def test_links_of_the_older_list_keep_their_filter_and_order(page, scene):
    await page.open(f"{scene.url}/#/?q=namespace:billing&is=failing&sort=Job")
    await lists(page, "charge-cards", "dunning-eu", "payout-eu")
    assert await page.text(".order") == "By name"


async def test_another_order_lists_all_jobs_in_pages(page):
    await page.click(".order")
    await page.click(".menu button", "Longest first")
    await page.says(".pager", "1 to 100 of")
    await page.click(".pager button", "Next")
    await page.says(".pager", "101 to")


async def test_selected_jobs_are_paused_and_resumed_with_the_keyboard(page, scene):
    page.by_keyboard = True
    before = keys_of(scene, "condition=paused")
    await page.press(*"jxjx")
    await page.says(".selected", "2 jobs selected")
    assert await barriers(page) == []
    await page.click(".selected button", "Pause…")
    await page.click("dialog button", "Pause 2 jobs")
    await page.wait("!document.querySelector('.selected')")
    assert set(keys_of(scene, "condition=paused")) == {*before, "billing/charge-cards", "billing/dunning-eu"}
    for name in ("charge-cards", "dunning-eu"):
        await page.click("input", f"Select billing/{name}")
    await page.click(".selected button", "Resume")
    await page.says(".toasts", "Resumed 2 jobs")
    assert keys_of(scene, "condition=paused") == before


async def test_nothing_starts_a_job_of_an_application_also_not_in_bulk(page, scene):
    declared = {"job": "mixed-declared", "function": "app:tick", "schedule": "date", "next_ms": 1 << 42}
    scene.request("POST", "/v1/application-jobs:declare", declared)
    scene.request("PUT", "/v1/jobs/mixed-plain", {"shell": "true"})
    await page.fill("input[data-search]", "mixed-")
    await lists(page, "mixed-declared", "mixed-plain")
    await page.click("button", "Actions for mixed-declared")
    assert (await page.text(".menu")).split("\n") == ["Pause…", "Silence…", "Copy the command", "Delete…"]
    await page.press("Escape", "x")
    await page.says(".selected", "1 job selected")
    assert "Run…" not in await page.text(".selected")
    await page.click(".selected button", "Select all 2")
    await page.click(".selected button", "Run…")
    await page.says("dialog", "Run mixed-plain now?")


async def test_the_jobs_of_a_namespace_are_exported(page, scene):
    await page.click("nav a", "etl")
    await page.says("h1", "etl")
    await page.look("URL.createObjectURL = (blob) => { window.saved = blob; return 'data:,'; }; true")
    await page.click("button", "Export")
    exported = tomllib.loads(await page.wait("window.saved?.text()"))
    assert {f"etl/{job['name']}" for job in exported["jobs"]} == set(keys_of(scene, "namespace=etl"))


async def test_a_phone_shows_the_rows_and_the_selection_whole(page):
    await page.resize(360, 740)
    await page.click("input", "Select billing/charge-cards")
    await page.says(".selected", "1 job selected")
    assert await layout_faults(page) == []
