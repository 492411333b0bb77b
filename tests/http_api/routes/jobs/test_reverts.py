"""Applying an earlier file gives the earlier behaviour, and no owner overwrites another in silence."""

from __future__ import annotations

from typing import Any

import pytest

from tests.core.builders import finished, job
from tests.http_api.conftest import Answer, Site

BILL = {"name": "bill", "schedule": "0 2 * * *", "shell": "bill"}
DAYS = {"from": "2027-01-12T00:00:00Z", "to": "2027-01-14T23:00:00Z"}
RESOURCES = {
    "calendars": ({"days": ["sun"]}, {"days": ["mon"]}),
    "pools": ({"size": 1}, {"size": 2}),
    "channels": ({"kind": "command", "target": "true"}, {"kind": "command", "target": "false"}),
}


async def send(site: Site, action: str, *jobs: Any, owner: str = "shop", **more: Any) -> Answer:
    return await site.ask("POST", f"/v1/{action}", {"owner": owner, "jobs": list(jobs)} | more)


async def change(site: Site, action: str, *jobs: Any, **more: Any) -> Any:
    answer = await send(site, action, *jobs, **more)
    assert answer.status == 200, answer.text
    return answer.json.get("resource_changes", answer.json["changes"])[0]


async def test_a_backfill_after_a_mistaken_prune_bills_no_day_twice(site: Site) -> None:
    await change(site, "apply", BILL)
    for run_id in (await site.ask("POST", "/v1/jobs/bill:backfill", DAYS)).json["runs"]:
        await site.node.do(finished(site.node.state.runs[run_id]))
    await change(site, "apply?prune=1")
    planned = await change(site, "plan", BILL)
    await change(site, "apply", BILL)
    again = (await site.ask("POST", "/v1/jobs/bill:backfill", DAYS)).json
    assert (len(again["runs"]), len(again["left_out"])) == (0, 3)
    assert (planned["action"], planned["returns"]) == ("create", True)
    assert "returns with its history" in planned["notes"][0]


async def test_a_job_returns_with_its_revisions_and_its_pause(site: Site) -> None:
    await change(site, "apply", BILL | {"timeout": "1h"})
    await change(site, "apply", BILL)
    await site.ask("POST", "/v1/jobs/bill:pause", {"why": "wrong prices"})
    await site.ask("DELETE", "/v1/jobs/bill")
    applied = await change(site, "apply", BILL)
    assert job(site.node.state, "bill").pause_note == "wrong prices"
    assert "wrong prices" in applied["notes"][1]
    assert len((await site.get("/v1/jobs/bill/revisions")).json["revisions"]) == 2


async def test_a_new_job_cannot_be_moved_from_a_deleted_one(site: Site) -> None:
    await change(site, "apply", BILL)
    await change(site, "apply?prune=1")
    refused = await send(site, "plan", BILL | {"name": "invoices", "moved_from": "bill"})
    assert (refused.status, "first apply the job as bill again" in refused.text) == (422, True)


async def test_plan_names_the_runs_that_a_prune_cancels(site: Site) -> None:
    await change(site, "apply", BILL)
    run_id = (await site.run_job("bill"))["id"]
    planned = await change(site, "plan?prune=1")
    assert (planned.get("live_runs"), planned.get("notes")) == ([run_id], [f"cancels 1 live run: {run_id}"])


async def test_a_pause_from_a_file_ends_with_its_key(site: Site) -> None:
    await change(site, "apply", BILL | {"paused": True})
    assert (await change(site, "plan", BILL)).get("fields") == {"paused": [True, None]}
    await change(site, "apply", BILL)
    assert not job(site.node.state, "bill").paused


async def test_plan_and_apply_say_that_a_file_adopts_a_pause(site: Site) -> None:
    steps = [("apply", False), ("plan", True), ("apply", True), ("apply", False)]
    for action, is_noted in steps:
        answer = await change(site, action, BILL | {"paused": True}, owner="crontab://root@web-1/")
        assert ("the file adopts its pause" in str(answer)) == is_noted


async def test_the_pause_of_an_imported_crontab_outlasts_the_next_import_until_a_file_adopts_it(site: Site) -> None:
    for keys, is_paused in (({"paused": True}, True), ({}, True), ({"paused": True}, True), ({}, False)):
        applied = await change(site, "apply", BILL | keys, owner="crontab://root@web-1/")
        assert ("stays paused" in str(applied)) == (is_paused and not keys)
        assert job(site.node.state, "bill").paused == is_paused


@pytest.mark.parametrize("keys", [{"paused": False}, {}, {"paused": True, "pause": {"until": "2027-01-16T00:00:00Z"}}])
async def test_a_pause_by_hand_stays_and_plan_notes_it(site: Site, keys: dict[str, Any]) -> None:
    await change(site, "apply", BILL)
    await site.ask("POST", "/v1/jobs/bill:pause", {})
    before, planned = job(site.node.state, "bill"), await change(site, "plan", BILL | keys)
    await change(site, "apply", BILL | keys)
    assert (job(site.node.state, "bill"), planned["action"]) == (before, "unchanged")
    assert "peercron job resume bill" in planned["notes"][0]


@pytest.mark.parametrize("others", [0, 300])
async def test_the_job_of_another_owner_needs_take_over(site: Site, others: int) -> None:
    await change(site, "apply", BILL)
    jobs = [BILL | {"shell": "other"}, *[BILL | {"name": f"j{n}"} for n in range(others)]]
    for action in ("plan", "apply"):
        answer = await send(site, action, *jobs, owner="crm")
        assert (answer.status, len(site.node.state.jobs)) == (409, 1)
        assert "belongs to the owner shop" in answer.text
    await change(site, "apply?take_over=1", *jobs, owner="crm")
    assert (await change(site, "apply", jobs[0], owner="new"))["fields"] == {"owner": ["crm", "new"]}


@pytest.mark.parametrize("section", RESOURCES)
async def test_the_resource_of_another_owner_needs_take_over(site: Site, section: str) -> None:
    first, second = ({section: [{"name": "closed"} | keys]} for keys in RESOURCES[section])
    await change(site, "apply", **first)
    assert (await change(site, "apply", owner="crm", **first))["action"] == "unchanged"
    for action in ("plan", "apply"):
        assert (await send(site, action, owner="crm", **second)).status == 409
    assert (await change(site, "apply?take_over=1", owner="crm", **second))["fields"]["owner"] == ["shop", "crm"]
    assert (await site.get("/v1/export")).json[section][0]["owner"] == "crm"
    await site.ask("DELETE", f"/v1/{section}/closed")
    assert site.node.state.resource_owners == {}


@pytest.mark.parametrize("route", ["apply", "apply?take_over=1"])
async def test_a_leftover_moved_from_leaves_the_job_of_another_owner_alone(site: Site, route: str) -> None:
    await change(site, "apply", renamed := BILL | {"name": "invoices", "moved_from": "bill"})
    await change(site, "apply", BILL, owner="crm")
    theirs = job(site.node.state, "bill")
    assert ((await change(site, route, renamed))["action"], site.node.state.jobs[theirs.uid]) == ("unchanged", theirs)


async def test_a_put_takes_a_job_from_its_owner_only_on_request(site: Site) -> None:
    await change(site, "apply", BILL)
    theirs = BILL | {"owner": "crm", "shell": "other"}
    assert (await site.ask("PUT", "/v1/jobs/bill", theirs)).status == 409
    taken = await site.ask("PUT", "/v1/jobs/bill?take_over=1", theirs)
    assert taken.json["owner"] == "crm"
    seen = await site.ask("PUT", "/v1/jobs/bill", BILL, headers={"If-Match": taken.headers["ETag"]})
    assert (seen.status, seen.json.get("owner")) == (200, None)


@pytest.mark.parametrize("action", ["apply", "apply?prune=1"])
@pytest.mark.parametrize("edit", [{}, {"shell": "invoice"}])
async def test_the_revert_of_a_rename_moves_the_job_back(site: Site, action: str, edit: dict[str, str]) -> None:
    await change(site, action, BILL)
    uid = job(site.node.state, "bill").uid
    await change(site, action, BILL | edit | {"name": "invoice", "moved_from": "bill"})
    assert (await change(site, "plan?keep=1", BILL | {"shell": "another job"}))["action"] == "create"
    assert (await change(site, "plan", BILL, owner="crm"))["action"] == "create"
    assert (await change(site, action, BILL)).get("moved_from") == "default/invoice"
    assert site.node.state.job_uids == {"default/bill": uid}


async def test_a_backfill_for_a_new_step_says_that_it_repeats_no_success(site: Site) -> None:
    await change(site, "apply", BILL)
    first = (await site.ask("POST", "/v1/jobs/bill:backfill", DAYS)).json
    for run_id in first["runs"]:
        await site.node.do(finished(site.node.state.runs[run_id]))
    await change(site, "apply", BILL, {"name": "mail", "shell": "mail", "after": ["bill"]})
    second = (await site.ask("POST", "/v1/jobs/bill:backfill", DAYS)).json
    assert (first.get("partly_done"), second["partly_done"]) == (None, first["slots"])


async def test_a_file_without_owner_and_jobs_edits_a_pool_as_pool_set_does(site: Site) -> None:
    await change(site, "apply", pools=[{"name": "db", "size": 1}])
    assert (await send(site, "apply", BILL, owner="", pools=[{"name": "db", "size": 2}])).status == 409
    edited = await change(site, "apply", owner="", pools=[{"name": "db", "size": 2}])
    assert (edited["fields"], "owner shop" in edited["notes"][0]) == ({"size": [1, 2]}, True)
    assert (await change(site, "apply", pools=[{"name": "db", "size": 1}]))["fields"] == {"size": [2, 1]}
    assert [*site.node.state.resource_owners.values()] == ["shop"]


@pytest.mark.parametrize("pause", [{}, {"why": "wrong prices"}, {"until": "2027-01-16T00:00:00Z"}])
@pytest.mark.parametrize("target", [None, {}, {"paused": True}])
async def test_an_exported_pause_by_hand_outlasts_the_next_apply(site: Site, pause: Any, target: Any) -> None:
    await change(site, "apply", BILL)
    await site.ask("POST", "/v1/jobs/bill:pause", pause)
    (exported,) = (await site.get("/v1/export")).json["jobs"]
    assert await change(site, "plan", exported) == {"job": "default/bill", "action": "unchanged"}
    copy = {"name": "copy"}
    if target is not None:
        await change(site, "apply?keep=1", BILL | copy | target)
    applied = (await send(site, "apply?keep=1", exported | copy)).json
    await change(site, "apply?keep=1", BILL | copy)
    assert (await site.get("/v1/export")).json["jobs"] == [exported, exported | copy]
    assert (applied["changed"], applied["changes"][0]["action"]) == (1, "create" if target is None else "update")


@pytest.mark.parametrize(("owner", "stays"), [("shop", False), ("crontab://root@web-1/", True)])
async def test_an_export_leaves_a_pause_to_its_source(site: Site, owner: str, stays: bool) -> None:
    await change(site, "apply", BILL | {"paused": True}, owner=owner)
    assert (await site.ask("POST", "/v1/apply", (await site.get("/v1/export")).json)).json["changed"] == 0
    await change(site, "apply", BILL, owner=owner)
    assert job(site.node.state, "bill").paused == stays


@pytest.mark.parametrize("action", ["plan", "apply"])
async def test_an_administrator_prunes_a_team_that_the_file_lacks_only_on_request(site: Site, action: str) -> None:
    shop, bank = BILL | {"namespace": "shop"}, BILL | {"namespace": "bank"}
    for team in ("shop", "bank"):
        await site.ask("PUT", f"/v1/namespaces/{team}", {})
    await change(site, "apply", shop, bank)
    for jobs in ([shop], []):
        refused = await send(site, f"{action}?prune=1", *jobs)
        assert (refused.status, "bank/bill" in refused.text, len(site.node.state.jobs)) == (409, True, 2)
    assert "delete" in (await send(site, f"{action}?prune=1&take_over=1", shop)).json["changes"][1].values()


async def test_an_administrator_prunes_the_teams_of_the_file_and_plain_namespaces(site: Site) -> None:
    for team in ("shop", "bank"):
        await site.ask("PUT", f"/v1/namespaces/{team}", {})
    await change(site, "apply", *(BILL | {"namespace": each} for each in ("shop", "bank", "plain")))
    await change(site, "apply?prune=1", BILL | {"namespace": "shop", "name": "new", "moved_from": "bank/bill"})
    assert list(site.node.state.job_uids) == ["shop/new"]
