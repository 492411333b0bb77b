"""Flows over HTTP: list and read them, run parts again, and cancel them."""

from __future__ import annotations

from typing import Any
from urllib.parse import quote

import pytest

from peercron.core.commands.runs import PlaceRun
from tests.http_api.conftest import Site


async def put_flow(site: Site) -> None:
    """Store the jobs of a flow: extract → clean_a, clean_b → load."""
    await site.put_job("extract", every=None, schedule="0 2 * * *", timezone="Europe/Berlin", flow={"within": "4h"})
    for name, after in (("clean_a", ["extract"]), ("clean_b", ["extract"]), ("load", ["clean_a", "clean_b"])):
        await site.put_job(name, every=None, after=after)


async def end(site: Site, name: str, exit_code: int = 0) -> None:
    """End the live run of a job."""
    (run,) = (await site.get(f"/v1/runs?job={name}&state=running")).json["runs"]
    await site.node.finish_attempt(run["id"], exit_code=exit_code)
    await place(site)


async def place(site: Site) -> None:
    """Choose a node for each run that waits for one, as the leader does."""
    for run_id in list(site.node.state.unplaced):
        await site.node.do(PlaceRun(run_id))


async def failed_flow(site: Site) -> Any:
    """Let clean_a fail, and return the flow."""
    await put_flow(site)
    await site.ask("POST", "/v1/jobs/extract:run", {"params": {"day": "mon"}})
    await end(site, "extract")
    await end(site, "clean_a", exit_code=1)
    await end(site, "clean_b")
    (flow,) = (await site.get("/v1/flows?job=extract")).json["flows"]
    return flow


def url_of(flow: Any, action: str = "") -> str:
    return f"/v1/flows/{quote(flow['id'], safe='')}{action}"


def states(flow: Any) -> dict[str, str]:
    return {step["job"].removeprefix("default/"): step["state"] for step in flow["steps"]}


async def test_a_flow_shows_each_step_and_what_a_retry_runs(site: Site) -> None:
    flow = await failed_flow(site)
    assert states(flow) == {"extract": "succeeded", "clean_a": "failed", "clean_b": "succeeded", "load": "skipped"}
    assert (flow["state"], flow["reason"]) == ("failed", "clean_a failed: exit code 1")
    assert (flow["timezone"], flow["within_ms"], flow["params"]) == ("Europe/Berlin", 14_400_000, {"day": "mon"})
    assert flow["retry"] == ["default/clean_a", "default/load"]
    assert [step["after"] for step in flow["steps"]][2:] == [
        ["default/extract"],
        ["default/clean_a", "default/clean_b"],
    ]
    step = flow["steps"][1]
    assert (step["nodes"], step["attempts"], step["duration_ms"]) == (["n1"], 1, 0)
    assert (await site.get(url_of(flow))).json == flow
    assert (await site.get(f"/v1/flows/{flow['id']}")).json == flow, "the slash in the id does not have to be escaped"
    run = (await site.get(f"/v1/runs/{quote(step['run'], safe='')}")).json
    skipped = (await site.get(f"/v1/runs/{quote(flow['steps'][3]['run'], safe='')}")).json
    assert run["flow"] == skipped["flow"] == flow["id"]


async def test_a_live_flow_says_what_its_steps_wait_for(site: Site) -> None:
    await put_flow(site)
    await site.run_job("extract")
    (flow,) = (await site.get("/v1/flows")).json["flows"]
    assert (flow["state"], flow["reason"], flow["duration_ms"]) == ("running", "extract running", None)
    assert [step["reason"] for step in flow["steps"][1:]] == ["waits for extract"] * 2 + ["waits for clean_a, clean_b"]
    await end(site, "extract")
    await end(site, "clean_a")
    (flow,) = (await site.get("/v1/flows")).json["flows"]
    assert states(flow) == {"extract": "succeeded", "clean_a": "succeeded", "clean_b": "running", "load": "waiting"}
    assert flow["steps"][3]["reason"] == "waits for clean_b"


async def test_a_retry_runs_what_failed_in_the_same_flow(site: Site) -> None:
    flow = await failed_flow(site)
    dry = await site.ask("POST", url_of(flow, ":retry"), {"dry_run": True})
    assert (dry.status, dry.json["again"]) == (200, ["default/clean_a", "default/load"])
    assert dry.json["kept"] == ["default/extract", "default/clean_b"]
    assert not site.node.state.runs, "a dry run changes nothing"
    answer = await site.ask("POST", url_of(flow, ":retry"))
    assert (answer.status, answer.json["id"]) == (202, flow["id"])
    assert states(answer.json) == {
        "extract": "succeeded",
        "clean_a": "running",
        "clean_b": "succeeded",
        "load": "waiting",
    }
    await place(site)
    await end(site, "clean_a")
    await end(site, "load")
    assert (await site.get(url_of(flow))).json["state"] == "succeeded"
    for body in ({}, {"dry_run": True}):
        answer = await site.ask("POST", url_of(flow, ":retry"), body)
        assert (answer.status, answer.json["code"]) == (409, "conflict")
        assert "to repeat a step that succeeded, name it" in answer.json["detail"]
    dry = await site.ask("POST", url_of(flow, ":retry"), {"from": "clean_b", "dry_run": True})
    assert dry.json["again"] == ["default/clean_b", "default/load"]


async def test_a_cancelled_flow_starts_no_further_step(site: Site) -> None:
    await put_flow(site)
    await site.run_job("extract")
    (flow,) = (await site.get("/v1/flows")).json["flows"]
    assert (await site.ask("POST", url_of(flow, ":cancel"))).status == 202
    await end(site, "extract")
    flow = (await site.get(url_of(flow))).json
    assert (flow["state"], states(flow)["load"]) == ("cancelled", "skipped")
    assert (await site.ask("POST", url_of(flow, ":cancel"))).status == 404


async def test_a_flow_of_a_deleted_job_can_be_cancelled(site: Site) -> None:
    await put_flow(site)
    await site.run_job("extract")
    await end(site, "extract")
    (flow,) = (await site.get("/v1/flows")).json["flows"]
    for name in ("load", "clean_a", "clean_b", "extract"):
        assert (await site.ask("DELETE", f"/v1/jobs/{name}")).status == 200
    assert (await site.get(url_of(flow))).json["state"] == "running"
    assert (await site.ask("POST", url_of(flow, ":cancel"))).status == 202
    for run_id in list(site.node.state.runs):
        await site.node.finish_attempt(run_id)
    assert (await site.get(url_of(flow))).status == 404


async def test_flows_are_filtered_by_job_by_state_and_by_time_and_have_pages(site: Site) -> None:
    await failed_flow(site)
    for _ in range(4):
        await site.run_job("clean_b")
        await end(site, "clean_b")
        await end(site, "load")
    found = (await site.get("/v1/flows")).json
    assert [flow["job"] for flow in found["flows"]] == ["default/clean_b"] * 4 + ["default/extract"]
    assert "next" not in found
    pages = [(await site.get("/v1/flows?limit=2")).json]
    while "next" in pages[-1]:
        pages.append((await site.get(f"/v1/flows?limit=2&after={quote(pages[-1]['next'], safe='')}")).json)
    assert [len(page["flows"]) for page in pages] == [2, 2, 1]
    assert [flow for page in pages for flow in page["flows"]] == found["flows"]

    async def count(query: str) -> int:
        return len((await site.get(f"/v1/flows?{query}")).json["flows"])

    assert await count("job=extract") == 1
    assert await count("job=load") == 5, "load is a step of all flows"
    assert await count("job=none") == 0
    assert await count("state=failed,cancelled") == 1
    assert await count("state=running") == 0
    assert await count("since=2027-01-15T08:00:00Z") == 5
    assert await count("since=2027-01-15T08:00:01Z") == 0


@pytest.mark.parametrize("query", ["state=faild", "after=x", "limit=0", "since=soon", "jobs=a"])
async def test_the_error_names_the_invalid_parameter(site: Site, query: str) -> None:
    answer = await site.get(f"/v1/flows?{query}")
    assert (answer.status, answer.json["errors"][0]["path"]) == (400, f"query.{query.partition('=')[0]}")


async def test_a_flow_that_does_not_exist_is_not_found(site: Site) -> None:
    assert (await site.get("/v1/flows/x%2F1")).status == 404
    assert (await site.ask("POST", "/v1/flows/x%2F1:retry")).status == 404
    assert (await site.ask("POST", "/v1/flows/x%2F1:retry", {"dry_run": True})).status == 404


async def flow_with_error(site: Site, error: str) -> None:
    """Run a flow in which clean_a fails if there is an error line."""
    await site.ask("POST", "/v1/jobs/extract:run")
    for name in ("extract", "clean_b", "clean_a", *["load"] * (not error)):
        (run,) = (await site.get(f"/v1/runs?job={name}&state=running")).json["runs"]
        await site.node.start_attempt(run["id"])
        tail = error if name == "clean_a" else ""
        await site.node.finish_attempt(run["id"], tail, exit_code=int(bool(tail)))
        await place(site)


async def test_a_flow_is_compared_with_the_others_of_its_job(site: Site) -> None:
    await put_flow(site)
    for error in ["disk full", "refused", *[""] * 11, "disk full"]:
        await flow_with_error(site, error)
    flows = (await site.get("/v1/flows")).json["flows"]
    assert (await site.get("/v1/flows?newest=1")).json["flows"] == flows[:1]
    newest, oldest = [(await site.get(url_of(flow, ":compare"))).json for flow in (flows[0], flows[-1])]
    assert [each["id"] for each in newest["flows"]] == [flow["id"] for flow in flows[11::-1]]
    assert (newest["earlier"], newest["later"]) == (flows[1]["id"], None)
    assert newest["flows"][-1]["steps"]["default/load"] == "skipped"
    assert newest["steps"]["default/clean_a"]["same_error"]["id"] == flows[-1]["id"]  # not the nearer "refused"
    assert newest["steps"]["default/clean_a"]["took_ms"] is not None
    assert (len(oldest["flows"]), oldest["earlier"], oldest["usual_ms"]) == (2, None, None)
    assert (await site.get("/v1/flows/ff%2F1:compare")).status == 404


async def backfill(site: Site, day: int = 1, **exit_codes: int) -> Any:
    """Backfill a slot, end these steps in order after a second each, and return the new flow."""
    slot = f"2026-12-{day:02}T01:00:00Z"
    known = {flow["id"] for flow in (await site.get("/v1/flows")).json["flows"]}
    answer = await site.ask("POST", "/v1/jobs/extract:backfill", {"from": slot, "to": slot})
    assert answer.status < 300, answer.json
    await place(site)
    for name, exit_code in exit_codes.items():
        site.node.state.now_ms += 1_000
        await end(site, name, exit_code)
    (flow,) = [flow for flow in (await site.get("/v1/flows")).json["flows"] if flow["id"] not in known]
    return flow


@pytest.mark.parametrize("body", [{}, {"from": "clean_a"}])
@pytest.mark.parametrize("load_fails", [False, True])
async def test_a_retry_names_no_step_that_a_backfill_has_done(site: Site, body: Any, load_fails: bool) -> None:
    await put_flow(site)
    await site.put_job("tidy", every=None, after=["clean_a"], require="any_failed")
    await site.put_job("mail", every=None, after=["tidy"])
    await site.put_job("note", every=None, after=["clean_a"], require="any_succeeded")
    old = await backfill(site, extract=0, clean_b=0, clean_a=1, tidy=0, mail=1)
    assert len(old["retry"]) == 5
    await backfill(site, clean_a=0, note=0, load=int(load_fails))
    expected = ["default/load"] * load_fails
    old = (await site.get(url_of(old))).json
    assert (old["retry"], bool(old["repair"])) == (expected, load_fails)
    assert (await site.ask("POST", url_of(old, ":retry"), {**body, "dry_run": True})).json["again"] == expected
    forced = await site.ask("POST", url_of(old, ":retry"), {"from": "extract", "dry_run": True})
    assert not forced.json["kept"]
    await site.ask("POST", url_of(old, ":retry"), body)
    assert [run.job_key for run in site.node.state.runs.values()] == expected


async def test_a_flow_that_keeps_its_first_step_starts_with_the_first_step_that_runs(site: Site) -> None:
    await put_flow(site)
    for day in range(1, 6):
        await backfill(site, day, extract=0, clean_b=0, clean_a=1)
        flow = await backfill(site, day, clean_a=0, load=0)
        assert (flow["started_at"], flow["duration_ms"]) == (flow["steps"][1]["started_at"], 2_000)
    usual = (await site.get(url_of(flow, ":compare"))).json
    assert usual["usual_ms"] is None, "a part of the work says nothing about the usual duration"
