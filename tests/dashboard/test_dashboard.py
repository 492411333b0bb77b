"""The frame of the dashboard in a real browser: alarms, access tokens, keys, and text that stays text."""

import json
from urllib.parse import quote

import pytest

from peercron.formats.api.credentials import digest_of, fresh_token
from tests.dashboard.browser import browser
from tests.dashboard.inspection import barriers, layout_faults
from tests.dashboard.steps import DIALOG, IN_A_BROWSER, confirm, go, open_on, starts_on_cancel
from tests.e2e.processes import cluster_in, wait_for
from tests.polling import until

pytestmark = IN_A_BROWSER

#: A page that treated this text as HTML would open a dialog or cause an exception.
HOSTILE = "<img src=x onerror=alert(1)><script>alert(2)</script>"
GREET = {"name": "greet", "shell": f"echo '{HOSTILE}'; exit 3", "description": HOSTILE, "params": {"who": HOSTILE}}
JOB = "#/job/default%2Fgreet"
WRITING_BUTTONS = "[...document.querySelectorAll('button[data-scope]:not([data-scope=read])')]"


@pytest.fixture
def cluster(tmp_path):
    with cluster_in(tmp_path, size=1) as cluster:
        cluster.add_job(GREET)
        yield cluster


@pytest.fixture
async def page():
    async with browser() as page:
        yield page
        assert page.wrong == []


async def until_preloaded(page, script):
    """Wait until the page has asked for a script by itself, and has got it with all that it imports."""
    url = await until(lambda: next((url for url in page.asked if url.endswith(f"/ui/{script}")), None))
    await page.look(f"import({json.dumps(url)}).then(() => null)")


async def test_every_view_opens_and_shows_hostile_text_as_it_is(cluster, page):
    cluster.add_job({"name": "second", "shell": "true", "after": ["greet"]})
    run = quote(cluster.request("POST", "/v1/jobs/greet:run")["id"], safe="")
    cluster.request("PUT", f"/v1/state/default/{quote(HOSTILE, safe='')}", b"1")
    cluster.request("POST", "/v1/locks/default/reports:acquire", {"owner": HOSTILE, "ttl": "1h"})
    cluster.request("POST", "/v1/queues/default/mail/items", {"payload": HOSTILE})
    wait_for(lambda: cluster.ledger("second"), "the end of the flow")
    await open_on(page, cluster.nodes[0])
    with_text = ("", "jobs", JOB[2:], f"run/{run}", f"flow/{run}", "locks", "queue/default%2Fmail", "state/default")
    others = {
        "alerts": "greet",
        "runs": "greet",
        "timeline": "n1",
        "flows": "greet",
        "edit/default%2Fgreet": "is valid",
    }
    others |= {"cluster": "Members", "events": "greet", "settings": "Nobody gets", "access": "No access tokens"}
    for address, text in (dict.fromkeys(with_text, HOSTILE) | others).items():
        await page.look(f"(window.old = document.querySelector('#view > *'), location.hash = '#/{address}')")
        await page.wait(f"{json.dumps(not address)} || !window.old.isConnected")
        await page.says("#view", text)
        assert await layout_faults(page) == [], address
    assert await page.look("document.querySelector('img, #view script')") is None


async def test_the_page_says_what_fails_and_then_switches_changes_off(tmp_path, page):
    with cluster_in(tmp_path) as cluster:
        cluster.add_job(GREET)
        leader = cluster.leader()
        near, far = cluster.others(leader)
        await open_on(page, near, JOB)
        await page.wait(f"{WRITING_BUTTONS}.some((button) => !button.disabled)")
        leader.kill()
        await page.says("#alarms", f"{leader.name} is unreachable. If one more member fails", 15)
        far.kill()
        await page.says("#alarms", "No leader", 15)
        await page.wait(f"{WRITING_BUTTONS}.every((button) => button.disabled)")
        await go(page, "#/jobs", "Jobs")  # reading needs no leader
        await until_preloaded(page, "settings/calendars_and_pools.js")
        near.kill()
        await page.says("#alarms", f"{near.name} does not answer. This is the state of")
        assert "greet" in await page.text("#view")
        assert (await layout_faults(page), await barriers(page)) == ([], [])
        await page.look("location.hash = '#/pools'")
        await page.says("#view", "Try again")
        cluster.start()
        await page.says("#view", "There are no pools", 20)
        await page.wait("document.querySelector('#alarms').innerText === ''", 20)


async def test_a_token_is_asked_for_and_decides_which_buttons_there_are(cluster, page):
    node, boss = cluster.nodes[0], fresh_token()
    await open_on(page, node, JOB)
    headers = {"Authorization": f"Bearer {boss}"}
    first = {"name": "boss", "scopes": ["admin"], "digest": digest_of(boss).hex()}
    assert node.request("POST", "/v1/tokens", first, headers=headers)[0] == 201
    runner = node.request("POST", "/v1/tokens", {"name": "runner", "scopes": ["run"]}, headers=headers)[1]["token"]

    async def enter(token, asked):
        await page.says(DIALOG, asked)
        await page.fill(f"{DIALOG} input", token)
        await page.press("Enter")

    await enter("pcr_wrong", "requires an access token")
    await enter(runner, "Unknown access token")
    await page.says(".nav footer", "Live · token runner")
    assert await page.wait(f"[...new Set({WRITING_BUTTONS}.map((button) => button.dataset.scope))]") == ["run"]
    assert "Edit" not in await page.text(".head")
    await go(page, "#/access", "Settings")
    await page.click(".head button", "Sign out")
    await page.submit("Sign in")
    await enter(boss, "requires an access token")
    await page.click(".card button", "New token")
    await page.fill(f"{DIALOG} [name=name]", "eye")
    await page.click(f"{DIALOG} [name=metrics]")
    await confirm(page, "Create")
    await page.says(DIALOG, "Copy the token eye")
    eye = {"Authorization": f"Bearer {await page.text(f'{DIALOG} code')}"}
    assert "token eye has metrics;" in node.request("GET", "/v1/status", headers=eye)[1]["detail"]
    assert await page.look("[document.cookie, JSON.stringify(localStorage).includes('pcr_')]") == ["", False]


async def test_nothing_runs_or_is_deleted_by_a_stray_key(cluster, page):
    await open_on(page, cluster.nodes[0], JOB)
    await page.click(".head button", "Run now")
    assert await starts_on_cancel(page)
    await page.press("Enter")
    await page.click(".head [aria-haspopup]")
    await page.click(".menu button", "Delete")
    assert await starts_on_cancel(page)
    await page.fill(f"{DIALOG} [name=typed]", "gree")
    await page.press("Enter")
    assert await page.look(f"document.querySelector('{DIALOG} .danger').disabled")
    assert (cluster.runs("greet"), await barriers(page)) == ([], [])
    await confirm(page, "Delete job", typed="greet")
    assert cluster.request("GET", "/v1/jobs")["jobs"] == []


async def test_a_write_whose_response_is_lost_is_done_once(cluster, page):
    await open_on(page, cluster.nodes[0], JOB)
    await page.look(
        """{
          const send = window.fetch;
          let losses = 2;
          window.fetch = async (path, options) => {
            const response = await send(path, options);
            if (path.endsWith(":run") && losses-- > 0) throw new TypeError("lost");
            return response;
          };
        }"""
    )
    await page.click(".head button", "Run now")
    await confirm(page, "Run now", timeout_s=20)
    assert (sum(url.endswith(":run") for url in page.asked), len(cluster.ledger("greet"))) == (3, 1)


async def test_the_keys_reach_places_rows_and_the_palette(cluster, page):
    await open_on(page, cluster.nodes[0])
    for key, title in {"c": "Cluster", "r": "Runs", "f": "Flows", "j": "Jobs"}.items():
        await page.press("g", key)
        await page.says("h1", title)
    await page.press("j", "x")
    await page.says(".selected", "1 job selected")
    await page.press("Enter")
    await page.says("h1", "greet")
    await page.press("?")
    await page.says(DIALOG, "Go to Cluster")
    await page.press("Escape")
    await page.press("k", control=True)
    await page.press(*"queues", "Enter")
    await page.says(".page", "There are no queues")


async def test_a_hidden_page_sends_no_requests(cluster, page):
    await open_on(page, cluster.nodes[0], JOB)
    hide = "Object.defineProperty(document, 'hidden', {value: %s, configurable: true})"
    turned = "document.dispatchEvent(new Event('visibilitychange'))"
    await page.look(f"({hide % 'true'}, {turned})")
    page.asked.clear()
    await page.look("new Promise((resolve) => setTimeout(resolve, 5500))")  # longer than each pause between requests
    assert [url for url in page.asked if "/v1/" in url] == []
    cluster.request("POST", "/v1/jobs/greet:pause")
    await page.look(f"({hide % 'false'}, {turned})")
    await page.says(".head", "Resume")
