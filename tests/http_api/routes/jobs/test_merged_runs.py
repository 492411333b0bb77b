"""After a recovery or a restore, lists and repairs use the runs that only the history has."""

from __future__ import annotations

from urllib.parse import quote

import pytest

from peercron.core.apply.flows.downstream_jobs import notify_followers
from peercron.core.apply.slots import ledger
from peercron.core.commands.runs import Backfill, CancelRun
from peercron.core.limits import RUNS_KEPT_PER_JOB
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.planner.joins import JoinSlots
from peercron.node.history.copies.history_copier import READ_LOOKS
from peercron.node.restores.merged_successes import close_repaired_problems
from peercron.views.json_rows import instant
from tests.core.builders import finished
from tests.http_api.conftest import NOW_MS, Site
from tests.http_api.routes.jobs.test_flows import end, failed_flow, place, states, url_of
from tests.node.history.copies.test_history_copier import copier
from tests.node.history.rows import MINUTE, row

HOUR = 60 * MINUTE
SLOT_MS = NOW_MS // HOUR * HOUR - 2 * HOUR


async def merge(site: Site, job: str, slot_ms: int, name: str = "", **changes) -> str:
    """Add a run of the old cluster to the history, and return its id."""
    site.node.state.generation, uid = 2, site.node.state.job_uids[f"default/{job}"]
    await site.get("/v1/history")  # opens the file
    run_id = f"{uid}/{name or slot_ms}"
    site.node.history.file.add([row(slot_ms, job, run_id=run_id, job_uid=uid, manual=name[:1] == "m", **changes)])
    return run_id


def miss(site: Site, job: str, slot_ms: int, outcome: RunState = RunState.MISSED) -> str:
    uid = site.node.state.job_uids[f"default/{job}"]
    ledger.record_slot(site.node.state, uid, f"{uid}/{slot_ms}", slot_ms, outcome, "late")
    notify_followers(site.node.state)
    return f"{uid}/{slot_ms}"


async def listed(site: Site, path: str) -> list[tuple[str, str]]:
    return [(run["id"], run["state"]) for run in (await site.get(path)).json["runs"]]


async def retry(site: Site, run_id: str):
    return await site.ask("POST", f"/v1/runs/{quote(run_id, safe='')}:retry")


async def put_join(site: Site) -> None:
    for name in "ab":
        await site.put_job(name, every="1h")
    await site.put_job("join", every=None, after=["a", "b"])


async def pair(site: Site) -> None:
    state = site.node.state
    await site.node.do(JoinSlots(state, state.jobs[state.job_uids["default/join"]], NOW_MS).command()[0])


def live_jobs(site: Site) -> list[str]:
    return sorted(run.job_key.removeprefix("default/") for run in site.node.state.runs.values())


@pytest.mark.parametrize("path", ["/v1/jobs/hello/runs?limit=", "/v1/runs?job=hello&limit="])
async def test_the_runs_of_a_job_include_the_merged_ones_in_their_order(site: Site, path) -> None:
    await site.put_job(every="1h")
    miss(site, "hello", SLOT_MS)
    own = (await site.run_job())["id"]
    await end(site, "hello")
    live = (await site.run_job())["id"]
    before = await merge(site, "hello", SLOT_MS, outcome="failed", attempts=2, nodes="n2,n3", exit_code=4)
    after = await merge(site, "hello", NOW_MS + 1, "m900")
    expected = [(live, "running"), (after, "succeeded"), (own, "succeeded"), (before, "failed")]
    assert (await listed(site, path + "9"), await listed(site, path + "2")) == (expected, expected[:2])
    oldest = (await site.get(path + "9")).json["runs"][-1]
    assert oldest["attempt_summary"] == {"attempts": 2, "nodes": ["n2", "n3"], "exit_code": 4}
    assert oldest["started_at"] == instant(SLOT_MS)


async def test_no_merged_run_follows_runs_that_the_list_has_dropped(site: Site) -> None:
    await site.put_job(every="1h")
    for _ in range(RUNS_KEPT_PER_JOB + 1):
        await site.run_job()
        await end(site, "hello")
    before = await listed(site, "/v1/jobs/hello/runs?limit=99")
    await merge(site, "hello", SLOT_MS)
    assert await listed(site, "/v1/jobs/hello/runs?limit=99") == before


async def test_the_ledger_has_one_entry_for_a_merged_slot(site: Site) -> None:
    await site.put_job(every="1h")
    missed, _ = miss(site, "hello", SLOT_MS - HOUR), miss(site, "hello", SLOT_MS)
    ran, by_hand = await merge(site, "hello", SLOT_MS, token=7), await merge(site, "hello", SLOT_MS + 5, "m900")
    entries = (await site.get("/v1/jobs/hello/ledger")).json["ledger"]
    assert [(each["run"], each["outcome"], each["node"]) for each in entries] == [
        (ran, "succeeded", "n1"),
        (by_hand, "succeeded", "n1"),
        (missed, "missed", None),
    ]
    assert (await site.get(f"/v1/jobs/hello/ledger?from={instant(SLOT_MS + 1)}")).json["ledger"] == entries[1:2]


async def test_a_job_gets_no_run_of_another_job_that_had_its_uid(site: Site) -> None:
    await site.put_job(every="1h")
    await merge(site, "hello", SLOT_MS, job_key="default/another")
    run_id = miss(site, "hello", SLOT_MS)
    assert await listed(site, "/v1/jobs/hello/runs") == []
    assert (await site.get(f"/v1/runs/{run_id}")).json["state"] == "missed"
    assert (await retry(site, run_id)).json["state"] == "running"


async def test_a_run_that_was_live_at_the_split_counts_once(site: Site) -> None:
    await site.put_job(every="1h")
    run = await site.run_job()
    await merge(site, "hello", run["slot"], run["id"].partition("/")[2], ended_ms=NOW_MS)
    paths = ("/v1/history", "/v1/jobs/hello/runs", "/v1/runs")
    assert [await listed(site, path) for path in paths] == [[(run["id"], "running")]] * 3
    assert (await site.get("/v1/jobs/hello/ledger")).json["ledger"] == []
    assert (await site.get("/v1/report")).json["counts"] == {"succeeded": 0, "running": 1}
    await site.node.do(CancelRun(run["id"]))
    await site.node.do(finished(site.node.state.runs[run["id"]], AttemptState.CANCELLED))
    assert [await listed(site, path) for path in paths] == [[(run["id"], "succeeded")]] * 3


@pytest.mark.parametrize("known", [RunState.SKIPPED, RunState.MISSED, RunState.LOST])
@pytest.mark.parametrize(("outcome", "of_retry"), [("succeeded", "skipped"), ("failed", "running")])
async def test_a_retry_repeats_only_a_failure_of_the_old_cluster(site: Site, known, outcome, of_retry) -> None:
    await site.put_job(every="1h")
    run_id = miss(site, "hello", SLOT_MS, known)
    before = (await site.get(f"/v1/runs/{run_id}")).json
    await merge(site, "hello", SLOT_MS, outcome=outcome)
    shown = (await site.get(f"/v1/runs/{run_id}")).json
    assert (shown["state"], shown["repair"]) == (outcome, before["repair"] if outcome == "failed" else None)
    assert (await retry(site, run_id)).json["state"] == of_retry


async def test_a_run_by_hand_that_the_old_cluster_has_repaired_is_not_repeated(site: Site) -> None:
    await site.put_job(every="1h")
    run = await site.run_job()
    await end(site, "hello", exit_code=1)
    repair = await merge(site, "hello", run["slot"], "m900")
    assert (await retry(site, run["id"])).json["reason"] == f"run {repair} has already succeeded for this slot"
    assert not site.node.state.problems


async def test_another_request_of_the_same_instant_is_other_work(site: Site) -> None:
    await site.put_job(every="1h")
    for _ in range(2):
        run = await site.run_job()
        await end(site, "hello", exit_code=1)
    await merge(site, "hello", run["slot"], "m900")  # it may be the retry of either
    assert (await retry(site, run["id"])).json["state"] == "running"


@pytest.mark.parametrize("command", ["flow retry", "run retry"])
@pytest.mark.parametrize(("done", "left"), [("clean_a", "load"), ("load", "clean_a")])
async def test_a_retry_leaves_out_the_steps_of_the_old_cluster(site: Site, command, done, left) -> None:
    flow = await failed_flow(site)
    await merge(site, done, NOW_MS, "e900", flow=flow["id"])
    await merge(site, left, NOW_MS, "e901", flow="another/m1")
    index = site.node.state.index
    assert (await site.ask("POST", url_of(flow, ":retry"), {"dry_run": True})).json["again"] == [f"default/{left}"]
    assert site.node.state.index == index
    if command == "flow retry":
        await site.ask("POST", url_of(flow, ":retry"), {})
    else:
        await retry(site, flow["steps"][1]["run"])
    await place(site)
    assert live_jobs(site) == [left]
    await end(site, left)
    assert live_jobs(site) == []
    assert set(states((await site.get(url_of(flow))).json).values()) == {"succeeded"}


async def test_a_retry_from_a_success_still_repeats_all_later_steps(site: Site) -> None:
    flow = await failed_flow(site)
    await merge(site, "clean_a", NOW_MS, "e900", flow=flow["id"])
    await site.ask("POST", url_of(flow, ":retry"), {"from": "extract"})
    await place(site)
    await end(site, "extract")
    assert live_jobs(site) == ["clean_a", "clean_b"]


async def test_a_run_that_only_the_history_has_says_how_to_repeat_it(site: Site) -> None:
    await site.put_job(every="1h")
    answer = await retry(site, await merge(site, "hello", SLOT_MS, "m900", outcome="failed"))
    assert answer.status == 404
    assert "peercron job run hello" in answer.text


@pytest.mark.parametrize(("outcome", "live"), [("succeeded", []), ("failed", ["join"])])
async def test_a_backfill_leaves_out_a_join_of_the_old_cluster(site: Site, outcome, live) -> None:
    await put_join(site)
    await merge(site, "join", SLOT_MS, "e900", outcome=outcome)
    for name in "ab":
        await site.ask("POST", f"/v1/jobs/{name}:backfill", {"from": instant(SLOT_MS), "to": instant(SLOT_MS)})
        await place(site)
        await end(site, name)
    await pair(site)
    assert live_jobs(site) == live


@pytest.mark.parametrize(("outcome", "problems"), [("succeeded", 0), ("failed", 1)])
async def test_a_merged_success_ends_the_problem_of_a_missed_slot(site: Site, outcome, problems) -> None:
    await site.put_job(every="1h")
    await merge(site, "hello", SLOT_MS, outcome=outcome)
    await (copying := copier(site)).look()
    miss(site, "hello", SLOT_MS)  # as after a restore
    for _ in range(READ_LOOKS):
        await copying.look()
    assert len(site.node.state.problems) == problems


@pytest.mark.parametrize(("ended_ms", "problems"), [(NOW_MS - 1, 1), (NOW_MS + 1, 0)])
async def test_only_a_later_success_ends_the_problem_of_a_failure(site: Site, ended_ms, problems) -> None:
    await site.put_job(every="1h")
    run = await site.run_job()
    await end(site, "hello", exit_code=1)
    await merge(site, "hello", NOW_MS, run["id"].partition("/")[2], ended_ms=ended_ms, token=900)
    await close_repaired_problems(site.node, set())
    assert len(site.node.state.problems) == problems
    assert await listed(site, "/v1/jobs/hello/runs") == [(run["id"], "failed")]


async def missed_join(site: Site) -> list[str]:
    """Let the old cluster run the jobs before a join, whose slots this cluster has missed. Return these runs."""
    await put_join(site)
    for name in "ab":
        miss(site, name, SLOT_MS)
    await pair(site)
    return [await merge(site, name, SLOT_MS) for name in "ab"]


async def test_the_advice_of_the_report_runs_a_join_that_has_failed_in_the_old_cluster(site: Site) -> None:
    await missed_join(site)
    await merge(site, "join", SLOT_MS, "e900", outcome="failed")
    await close_repaired_problems(site.node, set())
    for _ in range(2):
        troubles = (await site.get("/v1/report")).json["troubles"]
        (command,) = {each["command"] for each in troubles}
        assert command.startswith("peercron run retry ")
        await retry(site, command.split()[3])
        await pair(site)
    assert live_jobs(site) == ["join"]


async def test_at_level_5_a_join_takes_no_second_end_of_a_run(site: Site) -> None:
    runs = await missed_join(site)
    site.node.state.level = 5
    for name, run_id in zip("ab", runs, strict=True):
        await site.node.do(Backfill(f"default/{name}", (SLOT_MS,), old_successes=((SLOT_MS, run_id),)))
    await pair(site)
    assert live_jobs(site) == []


async def test_the_retry_of_a_merged_step_names_the_first_job(site: Site) -> None:
    await failed_flow(site)
    answer = await retry(site, await merge(site, "load", SLOT_MS, "e900", outcome="failed"))
    assert "peercron job backfill extract" in answer.text


async def test_a_dry_run_keeps_a_merged_step_that_any_success_starts(site: Site) -> None:
    flow = await failed_flow(site)
    await site.put_job("load", every=None, after=["clean_a", "clean_b"], require="any_succeeded")
    for name in ("clean_a", "load"):
        await merge(site, name, NOW_MS, "e900", flow=flow["id"])
    assert (await site.ask("POST", url_of(flow, ":retry"), {"dry_run": True})).json["again"] == []


@pytest.mark.parametrize("generation", [1, 2])
async def test_a_node_that_has_yet_to_apply_its_log_lists_the_ends_in_its_history(site: Site, generation) -> None:
    await site.put_job(every="1h")
    run = await site.run_job()
    await merge(site, "hello", run["slot"], run["id"].partition("/")[2], ended_ms=NOW_MS)
    site.node.state.generation, site.node.has_leader = generation, False
    assert await listed(site, "/v1/history?consistency=stale") == [(run["id"], "succeeded")]
