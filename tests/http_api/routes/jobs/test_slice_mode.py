"""Jobs in mode slice over HTTP: the node of each slot, and what a node knows about its own slices."""

from __future__ import annotations

from peercron.core.commands.slice_mode import RecordSlices
from peercron.core.model.runs import RunState
from peercron.core.model.slice_mode import SliceEntry
from tests.http_api.conftest import NOW_MS, Site

TURN = {"name": "turn", "every": "10s", "shell": "true", "mode": "slice", "slice": "10s", "nodes": ["n1", "x"]}


async def test_next_slots_name_their_node(site: Site) -> None:
    for more in ({}, {"name": "filled", "on_absent": "fill"}):
        assert (await site.ask("POST", "/v1/jobs", TURN | more)).status == 201
        coming = (await site.get(f"/v1/jobs/{(TURN | more)['name']}/next?n=4")).json["next"]
        owners = [["n1", "x"][slot["slot"] // 10_000 % 2] for slot in coming]
        assert [slot["node"] for slot in coming] == owners
        assert set(owners) == {"n1", "x"}


async def test_a_slot_too_close_to_the_end_of_its_slice_is_marked_as_left_out(site: Site) -> None:
    await site.ask("POST", "/v1/jobs", TURN | {"every": "2s"})
    for slot in (await site.get("/v1/jobs/turn/next?n=10")).json["next"]:
        left_ms = 10_000 - slot["slot"] % 10_000
        assert ("left_out" in slot) == (left_ms == 2_000)
        assert slot.get("left_out", "").startswith("only 2000 ms of the slice will be left" if left_ms == 2_000 else "")
    await site.ask("POST", "/v1/jobs", TURN | {"name": "filled", "every": "2s", "on_absent": "fill"})
    assert "left_out" not in str((await site.get("/v1/jobs/filled/next?n=10")).json)


async def test_a_job_that_needs_no_leader_has_a_next_slot(site: Site) -> None:
    await site.ask("POST", "/v1/jobs", TURN)
    coming = (await site.get("/v1/jobs/turn/next?n=1")).json["next"][0]["scheduled_for"]
    assert (await site.get("/v1/jobs/turn")).json["next"] == coming
    assert (await site.get("/v1/jobs")).json["jobs"][0]["next"] == coming
    await site.ask("POST", "/v1/jobs/turn:pause")
    assert (await site.get("/v1/jobs/turn")).json["next"] is None


async def test_a_job_in_mode_slice_cannot_run_on_request(site: Site) -> None:
    await site.ask("POST", "/v1/jobs", TURN)
    run = await site.ask("POST", "/v1/jobs/turn:run")
    assert run.json["code"] == "invalid"
    assert "each node starts it by itself" in run.json["detail"]
    other = await site.ask("PUT", "/v1/jobs/turn", TURN | {"on_absent": "fill"})
    assert other.status in {400, 422}
    assert "fencing tokens" in str(other.json)


async def test_a_reported_slice_becomes_a_normal_run(site: Site) -> None:
    await site.ask("POST", "/v1/jobs", TURN)
    state = site.node.state
    uid = state.job_uids["default/turn"]
    entry = SliceEntry(NOW_MS, RunState.FAILED, "exit code 3", NOW_MS + 1, NOW_MS + 9, 3, "out")
    await site.node.do(RecordSlices("n1", uid, (entry,), NOW_MS))
    (run,) = (await site.get("/v1/jobs/turn/runs")).json["runs"]
    assert (run["state"], run["reason"], run["output_tail"]) == ("failed", "exit code 3", "out")
    (attempt,) = run["attempts"]
    assert (attempt["node"], attempt["token"], attempt["exit_code"]) == ("n1", NOW_MS, 3)
    (row,) = (await site.get("/v1/jobs/turn/ledger")).json["ledger"]
    assert (row["outcome"], row["node"], row["token"]) == ("failed", "n1", NOW_MS)


async def test_a_node_shows_its_own_slices_without_a_leader(site: Site) -> None:
    site.node.has_leader = False
    everything = (await site.get("/v1/slices")).json
    assert [job["job"] for job in everything["jobs"]] == ["default/a", "ops/b"]
    assert [job["job"] for job in (await site.get("/v1/slices?job=a")).json["jobs"]] == ["default/a"]
    assert (await site.get("/v1/slices?job=ops%2Fb")).json["jobs"] == [everything["jobs"][1]]
    assert (await site.get("/v1/slices?job=nobody")).json["jobs"] == []
    assert (await site.get("/v1/slices?jobs=a")).status == 400
