"""The overview of the hosts, and the outcome of a run on each of them."""

from __future__ import annotations

from dataclasses import replace

from peercron.core.commands.runs import CancelRun, RunJob
from peercron.core.model.policies import Concurrency, MaxFailures, Mode
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import ManualTrigger
from peercron.overview.hosts import ENDED_LISTED_MS
from peercron.views.json_rows import instant
from tests.core.builders import done, finished, place, put, started
from tests.core.fleet import LOCKED, add_fleet, start_patch
from tests.core.worker_builders import run_on_workers

MINUTE = 60_000


def work(state, run_id, numbers, **failure):
    """Let these shards take a minute each, one after the other."""
    for n in numbers:
        shard, start_ms = state.runs[f"{run_id}#{n}"], state.now_ms
        done(state, replace(started(shard), started_ms=start_ms))
        outcome = AttemptState.FAILED if failure else AttemptState.SUCCEEDED
        done(state, finished(shard, outcome, finished_ms=start_ms + MINUTE, **failure), start_ms + MINUTE)
        place(state)


def roll(state):
    """Start a run on 12 workers, two at a time. Two are offline and one is drained."""
    add_fleet(state, 12)
    return start_patch(state, 12, concurrency=Concurrency(per_job=2), max_failures=MaxFailures(4))


def outcomes(body):
    return {row["outcome"]: [int(name[-2:]) for name in row["names"]] for row in body["hosts"]}


async def test_a_rolling_run_tells_its_window_its_budget_and_the_outcome_on_each_host(site):
    state = site.node.state
    run_id = roll(state)
    assert (await site.get(f"/v1/runs/{run_id}/hosts")).json["expected_end"] is None
    work(state, run_id, (0, 1))
    work(state, run_id, (2,), exit_code=100, reason="exit code 100", output_tail=f"start\n{LOCKED}\n")
    work(state, run_id, (3,), exit_code=1, reason="exit code 1", output_tail=f"\x1b[31m{LOCKED}\n")
    done(state, replace(started(state.runs[f"{run_id}#4"]), started_ms=state.now_ms))
    body = (await site.get(f"/v1/runs/{run_id}/hosts")).json
    assert outcomes(body) == {
        "succeeded": [0, 1],
        "failed": [2, 3],
        "running": [4, 5],
        "waiting": [6, 7, 8],
        "offline": [9, 10],
    }
    assert body["hosts"][1]["shards"] == [2, 3]
    assert (body["total"], body["window"], body["left_out"]) == (11, 2, ["web-0011"])
    assert (body["failures_allowed"], body["failures_counted"]) == (4, state.shard_counts[run_id].failed) == (4, 4)
    assert [(each["error"], each["nodes"]) for each in body["failures"]] == [(LOCKED, ["web-0002", "web-0003"])]
    assert body["expected_end"] == instant(state.now_ms + 3 * MINUTE)  # the two that run, two more, and the last


async def test_a_run_that_its_budget_has_stopped_stays_listed_for_a_day(site):
    state = site.node.state
    run_id = roll(state)
    work(state, run_id, (0, 1, 2), exit_code=1, reason="exit code 1")
    work(state, run_id, (3,))
    body = (await site.get(f"/v1/runs/{run_id}/hosts")).json
    assert (body["state"], body["window"], body["expected_end"]) == ("failed", None, None)
    assert outcomes(body)["skipped"] == [4, 5, 6, 7, 8]
    assert [(run["id"], run["state"]) for run in (await site.get("/v1/overview/hosts")).json["rolling_runs"]] == [
        (run_id, "failed")
    ]
    state.now_ms += ENDED_LISTED_MS + 1
    overview = (await site.get("/v1/overview/hosts")).json
    assert (overview["rolling_runs"], overview["groups"][0]["last_run"]["id"]) == ([], run_id)


async def test_live_rolling_runs_come_first_and_other_runs_are_not_listed(site):
    state = site.node.state
    live_id = roll(state)
    put(state, "members", trigger=ManualTrigger(), mode=Mode.PARALLEL, max_failures=MaxFailures(0))
    ended_id = done(state, RunJob("default/members"), state.now_ms + MINUTE).value
    done(state, CancelRun(ended_id))
    for shard in [run for run in state.runs.values() if run.parent == ended_id]:
        done(state, finished(shard, AttemptState.CANCELLED))
    run_on_workers(state, "plain")
    listed = (await site.get("/v1/overview/hosts")).json["rolling_runs"]
    assert [(run["id"], run["groups"]) for run in listed] == [(live_id, ["web"]), (ended_id, [])]


async def test_workers_that_are_alike_share_a_row_and_an_unchanged_overview_is_not_sent_again(site):
    state = site.node.state
    run_id = roll(state)
    add_fleet(state, 2, "db")
    answer = await site.get("/v1/overview/hosts?workers=web")
    db, web = answer.json["groups"]
    assert not {"workers", "last_run"} & db.keys()
    assert web["last_run"]["id"] == run_id
    rows = [(row["state"], row["drained"], row["running"], len(row["names"])) for row in web["workers"]]
    assert rows == [("online", False, 1, 2), ("online", False, 0, 7), ("lost", False, 0, 2), ("online", True, 0, 1)]
    known = {"If-None-Match": answer.headers["ETag"]}
    assert (await site.get("/v1/overview/hosts?workers=web", headers=known)).status == 304
    work(state, run_id, (0,))
    assert (await site.get("/v1/overview/hosts?workers=web", headers=known)).status == 200


async def test_a_cluster_without_workers_has_an_empty_overview_and_an_unknown_run_is_not_found(site):
    body = (await site.get("/v1/overview/hosts?workers=web")).json
    assert (body["groups"], body["rolling_runs"], body["counts"]["total"]) == ([], [], 0)
    assert (await site.get("/v1/runs/1/m2/hosts")).status == 404
