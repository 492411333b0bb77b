"""The editor in a real browser: it creates and changes jobs, and destroys nobody's work."""

import pytest

from tests.dashboard.browser import browser
from tests.dashboard.steps import (
    BY_MOUSE_AND_KEYBOARD,
    DIALOG,
    IN_A_BROWSER,
    confirm,
    go,
    open_on,
    starts_on_cancel,
    value_of,
)
from tests.e2e.processes import cluster_in, wait_for

pytestmark = IN_A_BROWSER

REPORT = {"name": "report", "schedule": "0 3 * * *", "shell": "true", "timeout": "10m"}
EDIT = "#/edit/default%2Freport"


@pytest.fixture
def cluster(tmp_path):
    with cluster_in(tmp_path, size=1) as cluster:
        cluster.add_job(REPORT)
        yield cluster


@pytest.fixture
async def page(cluster):
    async with browser() as page:
        await open_on(page, cluster.nodes[0], EDIT)
        await page.says(".checks", "The definition is valid")
        yield page
        assert page.wrong == []


def job(cluster, name="report"):
    return cluster.request("GET", f"/v1/jobs/{name}")


def keys(cluster):
    return sorted(job["key"] for job in cluster.request("GET", "/v1/jobs")["jobs"])


async def saved(page, label):
    await page.click(".saving button", label)
    await page.wait("location.hash.startsWith('#/job/')")


@BY_MOUSE_AND_KEYBOARD
async def test_a_job_is_created_and_edited(cluster, page, by_keyboard):
    page.by_keyboard = by_keyboard
    await go(page, "#/new", "New job")
    await page.fill("[name=namespace]", "shop")
    await page.fill("[name=name]", "sitemap")
    await page.fill("[name=tags]", "web, daily")
    await page.fill("[name=schedule]", "0 25 * * *")
    await page.wait("document.querySelector('[name=schedule][aria-invalid=true]') !== null")
    await page.fill("[name=schedule]", "*/15 6-22 * * *")
    await page.says("aside", "68 runs a day")
    await page.fill("[name=shell]", "echo one\necho two")
    await saved(page, "Create job")
    created = job(cluster, "shop%2Fsitemap")
    assert (created["tags"], created["shell"]) == (["web", "daily"], "echo one\necho two")
    await go(page, "#/edit/shop%2Fsitemap", "Edit sitemap")
    await page.choose("[name=starts]", "At an interval")
    await page.fill("[name='retry.max']", "3")
    await page.says("aside .diff", "retry = {max = 3}")
    await saved(page, "Save as revision 2")
    edited = job(cluster, "shop%2Fsitemap")
    assert (edited["every"], edited["retry"], "schedule" in edited) == ("5m", {"max": 3}, False)


async def test_a_change_of_somebody_else_is_never_reverted(cluster, page):
    await page.fill("[name=schedule]", "0 4 * * *")
    await page.says("aside .diff", "0 4")
    # The page has not heard of the change when the user saves.
    await page.tell("Network.setBlockedURLs", urls=["*/v1/jobs/default%2Freport?*"])
    cluster.request("PUT", "/v1/jobs/report", REPORT | {"timeout": "20m"})
    await page.click(".saving button", "Save")
    await page.says("#toasts", "Nothing was saved")
    assert (job(cluster)["schedule"], job(cluster)["timeout"]) == ("0 3 * * *", "20m")
    await page.tell("Network.setBlockedURLs", urls=[])
    await page.click(".checks button", "Merge")
    await page.says(f"{DIALOG} ins", 'timeout = "20m"')
    await confirm(page, "Merge")
    await saved(page, "Save as revision 3")
    assert (job(cluster)["schedule"], job(cluster)["timeout"]) == ("0 4 * * *", "20m")


async def test_forbid_is_a_choice_beside_the_default_overlap(cluster, page):
    for revision, (choice, stored) in enumerate((("Skip any run", "forbid"), ("Skip only slots", None)), start=2):
        await go(page, EDIT, "Edit report")
        await page.choose("[name=overlap]", choice)
        await page.says("aside .diff", "forbid")
        await saved(page, f"Save as revision {revision}")
        assert job(cluster).get("overlap") == stored


async def test_a_pause_during_an_edit_stays(cluster, page):
    await page.fill("[name=timeout]", "15m")
    cluster.request("POST", "/v1/jobs/report:pause", {"why": "audit"})
    await page.says("aside .diff", "15m")
    await saved(page, "Save as revision 2")
    assert (job(cluster)["paused"], job(cluster)["pause_note"], job(cluster)["timeout"]) == (True, "audit", "15m")
    await go(page, EDIT, "Edit report")
    await page.fill("[name=timeout]", "16m")
    cluster.request("POST", "/v1/jobs/report:resume")
    await page.says("aside .diff", "16m")
    await saved(page, "Save as revision 3")
    assert (job(cluster)["paused"], job(cluster)["timeout"]) == (False, "16m")


async def test_a_deleted_job_is_not_brought_back_by_accident(cluster, page):
    await page.fill("[name=timeout]", "15m")
    cluster.request("DELETE", "/v1/jobs/report")
    await page.says(".checks", "was deleted")
    assert await page.look("document.querySelector('.saving .primary').disabled")
    await page.click(".checks button", "Continue as a new job")
    await saved(page, "Create job")
    assert job(cluster)["timeout"] == "15m"


async def test_a_new_job_does_not_replace_one_of_its_name(cluster, page):
    await go(page, "#/new", "New job")
    await page.fill("[name=name]", "report")
    await page.says(".checks", "exists already")
    await page.fill("[name=name]", "other")
    await page.wait("!document.querySelector('.saving .primary').disabled")
    cluster.add_job(REPORT | {"name": "other"})  # after the check
    await page.click(".saving button", "Create job")
    await page.says("#toasts", "exists")
    assert job(cluster, "other")["schedule"] == REPORT["schedule"]


@pytest.mark.parametrize(
    ("choice", "expected"),
    [("A move to digest", ["default/digest"]), ("A copy; report stays as it is", ["default/digest", "default/report"])],
)
async def test_a_new_name_asks_whether_to_move_or_to_copy(cluster, page, choice, expected):
    await page.fill("[name=name]", "digest")
    await page.click(".saving button", "Move or copy")
    assert await starts_on_cancel(page)
    await page.choose(f"{DIALOG} select", choice)
    await confirm(page, "Save")
    await page.wait("location.hash === '#/job/default%2Fdigest'")
    assert keys(cluster) == expected


async def test_leaving_a_draft_asks(cluster, page):
    await page.click(".segments button", "TOML")
    await page.fill("[name=toml]", '[[jobs]]\nname = "report"\nshell = "unfinished')
    await page.click(".segments button", "Form")
    await page.says("#toasts", "cannot show")
    await page.click(".nav a", "Settings")
    assert await starts_on_cancel(page)
    await page.press("Enter")
    await page.wait(f"location.hash === '{EDIT}'")
    assert (await value_of(page, "[name=toml]")).endswith("unfinished")
    await page.click(".nav a", "Settings")
    await confirm(page, "Discard")
    await page.says("h1", "Settings")
    assert job(cluster)["shell"] == "true"


async def test_what_the_user_does_not_touch_stays_as_it_is(cluster, page, tmp_path):
    odd = {
        "name": "odd",
        "shell": f'printf %s "$PEERCRON_PARAM_LIST" > {tmp_path}/param',
        "params": {"list": "one\ntwo\r\nthree"},
        "env": {"KEY": {"env": "PATH", "mask": False}},
        "exit_codes": {"success": [0, 3]},
    }
    cluster.add_job(odd)
    before = job(cluster, "odd")
    await go(page, "#/edit/default%2Fodd", "Edit odd")
    await page.fill("[name=timeout]", "1m")
    await page.click(".segments button", "TOML")
    await page.wait("document.querySelector('[name=toml]')?.value.includes('1m')")
    await page.click(".segments button", "Form")
    await saved(page, "Save")
    assert {key: job(cluster, "odd")[key] for key in odd} == {key: before[key] for key in odd}
    await page.press("k", control=True)
    await page.fill(f"{DIALOG} input", "odd")
    await page.click(f"{DIALOG} li", "Run odd")
    await page.says(DIALOG, "Run odd now?")
    await confirm(page, "Run now")
    wait_for(lambda: cluster.ledger("odd"), "the end of the run")
    assert (tmp_path / "param").read_bytes() == b"one\ntwo\r\nthree"


TIMED = {"timezone": "Asia/Tokyo", "misfire": {"policy": "all", "max": 5}, "jitter": "5s"}
TIMED |= {"calendar": {"exclude": ["holidays"]}}


@pytest.mark.parametrize(("start", "kept"), [("At an interval", TIMED), ("Once", TIMED), ("By hand", {})])
async def test_another_start_keeps_only_the_keys_that_apply_to_it(cluster, page, start, kept):
    cluster.request("PUT", "/v1/calendars/holidays", {"days": ["01-01"]})
    cluster.add_job(REPORT | TIMED | {"name": "timed", "not_before": "2020-01-01"})
    await go(page, "#/edit/default%2Ftimed", "Edit timed")
    await page.choose("[name=starts]", start)
    if start == "Once":
        await page.fill("[name=at]", "2999-06-01T06:00:00")
    if kept:
        assert await value_of(page, "[name=timezone]") == "Asia/Tokyo"
    await saved(page, "Save")
    assert {key: value for key, value in job(cluster, "timed").items() if key in TIMED} == kept


async def test_a_refused_key_that_the_form_hides_can_be_removed(cluster, page):
    cluster.add_job(REPORT | {"name": "retried", "retry": 3, "exit_codes": {"retry": [75], "success": [3]}})
    await go(page, "#/edit/default%2Fretried", "Edit retried")
    await page.fill("[name='retry.max']", "")
    await page.click(".checks button", "Remove exit_codes.retry")
    await page.says(".checks", "The definition is valid")
    await saved(page, "Save")
    assert job(cluster, "retried")["exit_codes"] == {"success": [3]}


async def test_an_overlap_that_does_not_apply_to_a_queue_is_refused_at_its_field(cluster, page):
    await page.choose("[name=overlap]", "Replace the run")
    await page.choose("[name=starts]", "For a queue's items")
    await page.fill("[name=queue]", "inbox")
    await page.wait("document.querySelector('[name=overlap][aria-invalid=true]') !== null")
    await page.click(".checks button", "Remove overlap")
    await page.says(".checks", "The definition is valid")
    await saved(page, "Save")
    assert job(cluster)["queue"] == "inbox"


async def test_a_job_without_channels_is_quiet_only_by_choice(cluster, page):
    assert await value_of(page, "[name=quiet]") == ""
    await page.choose("[name=quiet]", "Alert nobody")
    await saved(page, "Save as revision 2")
    await go(page, EDIT, "Edit report")
    await page.fill("[name='notify.to']", "")  # presses Backspace
    await page.fill("[name=timeout]", "15m")
    assert await value_of(page, "[name=quiet]") == "quiet"
    await saved(page, "Save as revision 3")
    assert job(cluster)["notify"] == {"to": []}
    await go(page, EDIT, "Edit report")
    await page.choose("[name=quiet]", "Alert team or cluster")
    await saved(page, "Save as revision 4")
    assert "notify" not in job(cluster)
