"""Double clicks, late answers and changes of mind in a real browser: nothing is lost, done twice or misreported."""

import json

import pytest

from tests.dashboard.browser import browser
from tests.dashboard.steps import DIALOG, IN_A_BROWSER, confirm, go, open_on, value_of
from tests.e2e.processes import cluster_in, wait_for

pytestmark = IN_A_BROWSER

#: `window.meddle` gets each request of the page, and a function that sends it.
MEDDLING = """{
  const send = window.fetch;
  window.meddle = (path, options, pass) => pass();
  window.fetch = (path, options) => window.meddle(path, options, () => send(path, options));
}"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with cluster_in(tmp_path_factory.mktemp("cluster"), size=1) as cluster:
        yield cluster


@pytest.fixture
async def page(cluster):
    async with browser() as page:
        await open_on(page, cluster.nodes[0], "#/theme")
        await page.look(MEDDLING)
        yield page
        assert page.wrong == []


def add(cluster, name, **keys):
    cluster.add_job({"name": name, "schedule": "0 3 1 1 *", "shell": "true", **keys})


def job(cluster, name):
    return cluster.request("GET", f"/v1/jobs/{name}")


async def hold(page, ending):
    """Hold back the requests whose path ends like this until `release`."""
    await page.look(
        f"""{{
          const released = new Promise((resolve) => (window.release = resolve));
          window.held = 0;
          window.meddle = async (path, options, pass) => {{
            if (path.split("?")[0].endsWith({json.dumps(ending)}) && ++window.held) await released;
            return pass();
          }};
        }}"""
    )


async def release(page):
    await page.look("window.release()")


async def edit(page, name):
    await go(page, f"#/edit/{name}", f"Edit {name}")
    await page.says(".checks", "The definition is valid")


async def test_a_double_click_opens_one_dialog(cluster, page):
    add(cluster, "twice")
    await go(page, "#/job/twice", "twice")
    await hold(page, "%2Ftwice")
    for _ in range(2):
        await page.click(".head button", "Run now")
    await release(page)
    await page.says(DIALOG, "Run twice now?")
    await page.look("fetch('./v1/status').then(() => fetch('./v1/status'))")
    assert await page.look(f"document.querySelectorAll('{DIALOG}').length") == 1


async def test_the_button_of_a_dialog_never_confirms_the_one_below_it(cluster, page):
    add(cluster, "stays")
    await edit(page, "stays")
    await page.fill("[name=name]", "moved")
    await page.click(".saving button", "Move or copy")
    await page.says(DIALOG, "Move or copy?")
    await page.look("history.back()")
    await page.click(f"{DIALOG} button", "Discard")
    await page.says("#view h1", "Settings")
    assert job(cluster, "stays")["revision_number"] == 1


async def test_leaving_a_draft_twice_asks_once(cluster, page):
    add(cluster, "left")
    await go(page, "#/locks", "Shared data")
    await edit(page, "left")
    await page.fill("[name=timeout]", "1m")
    for address in ("#/locks", "#/theme"):
        await page.look("new Promise((resolve) => { onhashchange = () => resolve(); history.back(); })")
        assert await page.look("location.hash") == address
    assert await page.look(f"document.querySelectorAll('{DIALOG}').length") == 1
    await confirm(page, "Discard")
    await page.says("#view h1", "Settings")


async def test_cancel_stops_an_action_for_several_jobs_and_says_what_was_done(cluster, page):
    for n in range(3):
        add(cluster, f"batch-{n}")
    await go(page, "#/jobs?q=batch-", "Jobs")
    await page.click("tbody input[type=checkbox]")
    await page.click(".selected button", "Select all")
    await page.says(".selected", "3 jobs selected")
    await page.click(".selected button", "Pause")
    await hold(page, ":pause")
    await page.click(f"{DIALOG} button", "Pause 3 jobs")
    await page.click(f"{DIALOG} button", "Cancel")
    await page.says("#toasts", "already sent")
    await release(page)
    await page.says("#toasts", "Done for 1 of 3")
    assert sum(job(cluster, f"batch-{n}")["paused"] for n in range(3)) == 1


async def test_a_pause_of_several_jobs_leaves_an_earlier_pause_alone(cluster, page):
    for n in range(2):
        add(cluster, f"mixed-{n}")
    cluster.request("POST", "/v1/jobs/mixed-0:pause", {"why": "charges twice"})
    await go(page, "#/jobs?q=mixed-", "Jobs")
    await page.click("tbody input[type=checkbox]")
    await page.click(".selected button", "Select all")
    await page.says(".selected", "2 jobs selected")
    await page.click(".selected button", "Pause")
    await confirm(page, "Pause")
    await page.click("#toasts button", "Undo")
    await page.says("#toasts", "Resumed")
    assert [job(cluster, f"mixed-{n}").get("pause_note") for n in range(2)] == ["charges twice", None]


async def test_a_write_whose_response_was_lost_stays_unknown_if_the_retry_is_turned_away(cluster, page):
    add(cluster, "lost")
    await go(page, "#/job/lost", "lost")
    await page.look(
        """window.meddle = async (path, options, pass) => {
          if (!path.endsWith(":run")) return pass();
          window.since = options.headers["Idempotency-Since"];
          if (window.isSent) return new Response("", { status: 429 });
          window.isSent = await pass();
          throw new TypeError("lost");
        }"""
    )
    await page.click(".head button", "Run now")
    await page.click(f"{DIALOG} button", "Run now")
    await page.says(f"{DIALOG} [role=alert]", "The outcome is unknown")
    assert int(await page.look("window.since")) >= job(cluster, "lost")["revision"]


async def test_a_write_whose_response_was_lost_is_repeated_and_carried_out_once(cluster, page):
    name = "repeated"
    add(cluster, name, overlap="allow")
    loses_first = """window.meddle = async (path, options, pass) => {
      const real = await pass();
      if (path.endsWith(":run") && !window.isSent) {
        window.isSent = true;
        throw new TypeError("lost");
      }
      return real;
    }"""
    await page.tell("Page.addScriptToEvaluateOnNewDocument", source=MEDDLING + loses_first)
    await page.reload()
    await go(page, f"#/job/{name}", name)
    await page.click(".head button", "Run now")
    await page.click(f"{DIALOG} button", "Run now")
    await page.wait(f"document.querySelector({DIALOG!r})?.innerText.includes('The outcome is unknown') ?? true")
    assert len(cluster.runs(name)) == 1
    assert "The outcome is unknown" not in await page.text()


@pytest.mark.parametrize("body", ["'<html>Sign in</html>'", "new ReadableStream()"], ids=["html", "stalled"])
async def test_a_status_that_cannot_be_read_is_reported(page, body):
    await page.look(
        f"""{{
          const later = window.setTimeout;
          window.setTimeout = (call, ms) => later(call, ms === 30000 ? 500 : ms);
          window.meddle = async (path, options, pass) => (path.includes("/v1/status") ? new Response({body}) : pass());
        }}"""
    )
    await page.says("#alarms", "Changes are switched off")


async def test_a_param_named_reason_is_shown_as_it_is(cluster, page):
    add(cluster, "reasoned", params={"reason": "stop after 90m"})
    await go(page, "#/job/reasoned", "reasoned")
    await page.click(".head button", "Run now")
    await page.says(DIALOG, "now?")
    assert await value_of(page, f"{DIALOG} textarea") == "stop after 90m"


async def test_a_tag_that_is_typed_but_not_added_is_saved(cluster, page):
    add(cluster, "tagged")
    await edit(page, "tagged")
    await page.fill("[name=tags]", "eu")
    await page.click(".saving button", "Save")
    await page.wait("location.hash.startsWith('#/job/')")
    assert job(cluster, "tagged")["tags"] == ["eu"]


async def test_a_slow_save_takes_no_input_and_leaves_the_next_page_alone(cluster, page):
    add(cluster, "slow")
    await edit(page, "slow")
    await page.fill("[name=timeout]", "1m")
    await hold(page, "%2Fslow")
    await page.click(".saving button", "Save")
    await page.says(".saving", "Saving")
    assert not await page.look(
        "(field => (field.focus(), field.matches(':focus')))(document.querySelector('.pane input'))"
    )
    await page.click(".nav a", "Settings")
    await confirm(page, "Discard")
    await page.says("#view h1", "Settings")
    await release(page)
    await page.says("#toasts", "Saved")
    assert await page.look("location.hash") == "#/settings"


async def test_a_refused_draft_is_saved_once_the_cluster_has_what_it_needs(cluster, page):
    await go(page, "#/new", "New job")
    await page.click(".segments button", "TOML")
    await page.fill("[name=toml]", '[[jobs]]\nname = "follower"\nshell = "true"\nafter = ["late"]')
    await page.says(".checks", "late")
    add(cluster, "late")
    await page.says(".checks", "The definition is valid", 15)
    await page.click(".saving button", "Create job")
    await page.wait("location.hash.startsWith('#/job/')")
    assert job(cluster, "follower")["after"] == ["late"]


async def test_an_edited_key_still_expires(cluster, page):
    cluster.request("PUT", "/v1/state/default/session?ttl=90m", b"1")
    await go(page, "#/state/default", "default")
    await page.click("td button", "session")
    await page.says(DIALOG, "It expires 1 h 30 min after saving")
    await page.fill(f"{DIALOG} textarea", "2")
    await confirm(page, "Save")
    [entry] = cluster.request("GET", "/v1/state/default/?values=1")["keys"]
    assert (entry["value"], entry["ttl"]) == (2, "1h30m")


async def test_the_retry_of_a_flow_names_moved_and_new_steps(cluster, page):
    add(cluster, "extract", shell="false")
    cluster.add_job({"name": "load", "shell": "true", "after": ["extract"]})
    flow = cluster.request("POST", "/v1/jobs/extract:run", {})["id"]
    wait_for(lambda: cluster.request("GET", f"/v1/flows/{flow}")["finished_at"], "the end of the flow")
    cluster.request("POST", "/v1/jobs/load:move", {"name": "publish"})
    cluster.add_job({"name": "mail", "shell": "true", "after": ["extract"]})
    steps = cluster.request("GET", f"/v1/flows/{flow}")["steps"]
    assert [step["job"] for step in steps] == ["default/extract", "default/publish"]
    await go(page, f"#/flow/{flow}", "extract")
    await page.click(".head button", "Retry from step")
    await page.says(f"{DIALOG} .affected-list", "publish")
    await page.says(f"{DIALOG} .affected-list", "mail")


@pytest.mark.parametrize("target", ["#/nowhere", "#/cluster"])
async def test_a_status_that_arrives_during_a_change_of_the_address_leaves_the_old_view_alone(page, target):
    await go(page, "#/cluster?tab=details", "Cluster")
    await page.says("#view", "Term")
    await page.look(f"import('./ui/lib/live.js').then(({{live}}) => {{ location.hash = '{target}'; live.redraw(); }})")
    await page.says("#view", "No page has this address" if target == "#/nowhere" else "This cluster has no workers")
