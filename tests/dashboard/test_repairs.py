"""Home offers the repair that the node names, and the node accepts it. With a real node and real workers."""

import signal
from urllib.parse import quote

import pytest

from tests.dashboard.browser import browser
from tests.dashboard.inspection import barriers, layout_faults
from tests.dashboard.scene import sign_in
from tests.dashboard.steps import IN_A_BROWSER, confirm, go, open_on
from tests.e2e.processes import entries, wait_for
from tests.e2e.worker_processes import fleet_in, wait_connected

pytestmark = IN_A_BROWSER

#: A worker is lost after its lease, and Home reads the problems every few seconds.
SHOWN_S = 90


@pytest.fixture
def fleet(tmp_path):
    with fleet_in(tmp_path) as running:
        yield running


@pytest.fixture
async def page(fleet):
    token = fleet.request("POST", "/v1/tokens", {"name": "ops", "scopes": ["admin"]})["token"]
    async with browser() as opened:
        await sign_in(opened, "Europe/Berlin", token)
        await open_on(opened, fleet.cluster.nodes[0])
        yield opened
        assert opened.wrong == []


def add_job(fleet, name, shell, **keys):
    fleet.request("PUT", f"/v1/jobs/{name}", {"name": name, "shell": f"cd {fleet.folder}; {shell}", **keys})


async def repair(page, label, verb):
    await page.says(".problem > .actions", label, SHOWN_S)
    await page.click(".problem > .actions button", label)
    await confirm(page, verb)


async def test_only_the_failed_shard_runs_again(fleet, page):
    shell = "test $PEERCRON_SHARD_INDEX != 4 -o -e mended || exit 1; echo $PEERCRON_SHARD_INDEX >> done"
    add_job(fleet, "patch", shell, webhook=True, mode="parallel", shards=6)
    assert fleet.ended(fleet.start_run("patch"))["state"] == "failed"
    (fleet.folder / "mended").touch()
    await repair(page, "Retry failed shards…", "Run again")
    await page.says("#view h1", "Nothing needs attention", SHOWN_S)
    assert sorted((fleet.folder / "done").read_text().split()) == list("012345")


async def test_the_dead_letter_of_a_queue_job_is_replayed(fleet, page):
    fleet.request("PUT", "/v1/queues/default/mails", {"max_attempts": 1})
    add_job(fleet, "mail", "test -e mended && echo sent >> done", queue="mails")
    fleet.request("POST", "/v1/queues/default/mails/items", {"payload": "a"})
    await page.says(".problem > .actions", "Replay dead letters…", SHOWN_S)
    assert "Run again" not in await page.text("main")
    (fleet.folder / "mended").touch()
    await repair(page, "Replay dead letters…", "Replay")
    await page.says("#view h1", "Nothing needs attention", SHOWN_S)
    assert (fleet.folder / "done").read_text() == "sent\n"


async def test_the_calls_of_a_renamed_function_are_moved(fleet, page):
    of_call = {"Peercron-Call": "1", "Peercron-Callee": "shop:send_mail"}
    fleet.request("POST", "/v1/queues/default/send-mail/items", {"payload": {}}, of_call)
    renamed = {"class": "shop:send_message", "queue": "send-message", "paused": True}
    fleet.request("PUT", "/v1/jobs/send-message", renamed)
    await page.says(".problem", "has calls that no job takes", 60 + SHOWN_S)  # a call may wait a minute for its job
    await repair(page, "Move calls…", "Move")
    await page.says("#view h1", "Nothing needs attention", SHOWN_S)
    assert fleet.request("GET", "/v1/queues/default/send-message")["items"] == 1


async def test_after_a_restored_revision_the_failed_slots_are_backfilled(fleet, page):
    def outcomes():
        return [run["state"] for run in entries(fleet.request("GET", "/v1/jobs/bill/runs"))]

    add_job(fleet, "bill", "echo $PEERCRON_SLOT >> done", every="1s", overlap="allow")
    wait_for(lambda: "succeeded" in outcomes(), "a success")
    add_job(fleet, "bill", "echo 'error: no such table'; exit 1", every="1s", overlap="allow")
    wait_for(lambda: outcomes().count("failed") >= 3, "three failures")
    await repair(page, "Restore…", "Restore as revision 3")
    await page.says(".problem h3", "bill has left work undone", SHOWN_S)
    assert "is over" not in await page.text("main")
    await page.click(".problem > .actions button", "Backfill…")
    await page.says("dialog", "slots will run")
    await confirm(page, "Backfill")
    await page.says("#view h1", "Nothing needs attention", SHOWN_S)
    slots = (fleet.folder / "done").read_text().split()
    assert len(slots) == len(set(slots))


async def test_an_attempt_on_a_lost_worker_is_disconnected_until_its_host_is_confirmed_down(fleet, page):
    worker = fleet.spawn("web-1")
    wait_connected(worker)
    fleet.add_job("export", shell="test $PEERCRON_ATTEMPT != 1 || exec sleep 200", webhook=True, lost_after="1h")
    run_id = fleet.start_run("export")
    wait_for(lambda: any(each["started_at"] for each in fleet.run(run_id)["attempts"]), "the start")
    wait_connected(fleet.spawn("web-2"))
    worker.signal(signal.SIGKILL)
    await page.says(".problem > .actions", "Confirm down…", SHOWN_S)
    await page.says("main", "The cluster is degraded.")
    await page.says("main", "Disconnected ·")
    assert (await barriers(page), await layout_faults(page)) == ([], [])
    await go(page, f"#/run/{quote(run_id, safe='')}", "export")
    await page.says("#view > .head .badge", "Disconnected")
    assert (await barriers(page), await layout_faults(page)) == ([], [])
    await page.click(".remark button", "Confirm down…")
    await confirm(page, "Confirm down")
    await page.says("#view > .head .badge", "Succeeded", SHOWN_S)
    assert [each["node"] for each in fleet.run(run_id)["attempts"]] == ["web-1", "web-2"]


async def test_each_flow_has_its_error_line_and_a_retry_says_what_it_repeats(fleet, page):
    add_job(fleet, "extract", "true", webhook=True)
    shell = "echo x >> n; echo error: table $(wc -l < n) is locked; exit 1"
    add_job(fleet, "load", shell, after=["extract"])
    add_job(fleet, "mail", "true", after=["extract", "load"], require="any_succeeded")
    for _ in range(2):
        flow = f"/v1/flows/{quote(fleet.start_run('extract'), safe='')}"
        wait_for(lambda flow=flow: fleet.request("GET", flow)["finished_at"], "the end of the flow")
    await page.says(".problem", "also repeats mail, which had succeeded", SHOWN_S)
    assert (await barriers(page), await layout_faults(page)) == ([], [])
    await go(page, "#/flows?job=extract", "Flows")
    await page.says("tbody tr:last-child", "error: table 1 is locked")


async def test_a_step_repeats_only_its_failed_shards(fleet, page):
    add_job(fleet, "extract", "true", webhook=True)
    add_job(fleet, "patch", "test $PEERCRON_SHARD_INDEX = 0", after=["extract"], mode="parallel", shards=2)
    flow_id = quote(fleet.start_run("extract"), safe="")
    wait_for(lambda: fleet.request("GET", f"/v1/flows/{flow_id}")["finished_at"], "the end of the flow")
    await go(page, "#/flows", "Flows")
    await page.click("tbody button", "Retry…")
    await page.says("dialog", "patch runs on all its shards")
    await page.press("Escape")
    run_id = fleet.request("GET", f"/v1/flows/{flow_id}")["steps"][1]["run"]
    await go(page, f"#/run/{quote(run_id, safe='')}", "patch")
    await page.says("#view > .head", "Retry failed shards…")


async def test_the_retry_of_a_flow_that_a_backfill_has_repaired_announces_no_run(fleet, page):
    add_job(fleet, "extract", "true", schedule="0 2 * * *")
    add_job(fleet, "load", "test -e mended && echo load >> done", after=["extract"])

    def backfill():
        day = {"from": "2020-01-02T00:00:00Z", "to": "2020-01-03T00:00:00Z"}
        path = f"/v1/backfills/{fleet.request('POST', '/v1/jobs/extract:backfill', day)['id']}"
        wait_for(lambda: fleet.request("GET", path)["finished_at"], "the backfill")

    backfill()
    (failed,) = fleet.request("GET", "/v1/flows")["flows"]
    (fleet.folder / "mended").touch()
    backfill()
    flow_id = quote(failed["id"], safe="")
    await go(page, f"#/flow/{flow_id}", "extract")
    await page.click(".head button", "Retry from step")
    await page.says("dialog", "No step runs")
    await confirm(page, "Update the flow")
    wait_for(lambda: fleet.request("GET", f"/v1/flows/{flow_id}")["state"] == "succeeded", "the update")
    assert (fleet.folder / "done").read_text() == "load\n"


async def test_a_backfill_is_cancelled_on_the_page_of_its_job(fleet, page):
    add_job(fleet, "bill", "sleep 600", schedule="0 2 * * *")
    started = fleet.request(
        "POST", "/v1/jobs/bill:backfill", {"from": "2020-01-01T00:00:00Z", "to": "2020-01-06T00:00:00Z"}
    )
    await go(page, "#/job/default%2Fbill", "bill")
    await page.says("table[aria-label=Backfills]", "4 queued")
    await page.click("table[aria-label=Backfills] button", "Cancel…")
    await confirm(page, "Cancel the backfill")
    await page.wait("!document.querySelector('table[aria-label=Backfills]')")
    assert fleet.request("GET", f"/v1/backfills/{started['id']}")["state"] == "cancelled"


async def test_the_preview_of_a_backfill_marks_the_days_that_had_a_success(fleet, page):
    add_job(fleet, "bill", "true", schedule="0 2 * * *")
    fleet.request("POST", "/v1/jobs/bill:backfill", {"from": "2020-01-02T00:00:00Z", "to": "2020-01-03T00:00:00Z"})
    wait_for(lambda: fleet.request("GET", "/v1/backfills")["backfills"][0]["finished_at"], "the backfill")
    add_job(fleet, "bill", "true", schedule="30 2 * * *")
    await page.look(
        "import('./ui/actions/backfill.js').then(({ backfill }) => "
        "{ backfill('default/bill', { from: '2020-01-01T00:00:00Z', to: '2020-01-04T00:00:00Z' }) })"
    )
    await page.says("dialog", "3 slots will run")
    rows = await page.look("[...document.querySelectorAll('dialog li')].map((row) => row.innerText)")
    assert ["already succeeded for" in row for row in rows] == [False, True, False]
