"""The form for the declared params of a run, in a real browser."""

import pytest

from tests.dashboard.browser import browser
from tests.dashboard.steps import DIALOG, IN_A_BROWSER, confirm, go, open_on
from tests.e2e.processes import cluster_in

pytestmark = IN_A_BROWSER

PARAMS = {
    "day": {"default": "tue", "choices": ["mon", "tue"], "description": "Day of the <b>report</b>"},
    "region": {"choices": ["eu", "us"], "required": True},
    "ticket": {"required": True, "pattern": r"OPS-\d+", "description": "The ticket that asks for it"},
    "note": {},
}


@pytest.fixture
def cluster(tmp_path):
    with cluster_in(tmp_path, size=1) as cluster:
        cluster.add_job({"name": "report", "shell": "true", "params": PARAMS})
        yield cluster


async def test_the_form_and_the_editor_follow_the_declarations(cluster):
    async with browser() as page:
        await open_on(page, cluster.nodes[0])
        await go(page, "#/job/report", "report")
        await page.click(".head button", "Run now")
        await page.says(DIALOG, "Day of the <b>report</b>")
        await page.says(DIALOG, "It runs once.")
        fields = f"[...document.querySelectorAll('{DIALOG} [name]')]"
        assert await page.look(f"{fields}.map((each) => each.selectedOptions?.[0].text ?? each.name)") == [
            "tue",
            "Choose…",
            "param ticket",
            "param note",
        ]
        assert await page.look(f"{fields}.map((each) => each.validity.valueMissing)") == [False, True, True, False]
        await page.look("document.querySelector('[name=\"param region\"]').value = '1'")
        await page.fill('[name="param ticket"]', "42")
        await page.click(f"{DIALOG} button", "Run now")
        await page.says(DIALOG, "must match the pattern")
        await page.fill('[name="param ticket"]', "OPS-42")
        await page.says(DIALOG, "job run report --param region=us --param ticket=OPS-42")
        await confirm(page, "Run now")
        (run,) = cluster.request("GET", "/v1/jobs/report/runs")["runs"]
        assert run["params"] == {"day": "tue", "region": "us", "ticket": "OPS-42"}

        before = cluster.request("GET", "/v1/jobs/report")["declared_params"]
        await page.look("location.hash = '#/edit/report'")
        await page.wait("document.querySelector('[name=default]') !== null")
        await page.look("document.querySelector('[name=default]').closest('details')?.setAttribute('open', '')")
        await page.fill("[name=default]", "mon")
        await page.click(".saving button", "Save")
        await page.wait("location.hash.startsWith('#/job/')")
        after = cluster.request("GET", "/v1/jobs/report")
        assert (after["params"], after["declared_params"]) == ({"day": "mon"}, before)
        assert page.wrong == []
