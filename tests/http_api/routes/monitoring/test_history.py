from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from peercron.core.commands.runs import PlaceRun
from peercron.core.model.policies import Mode
from peercron.node.history.history_file import Gap
from peercron.views.json_rows import instant
from tests.core.builders import done, finished, place
from tests.core.two_teams import start, two_teams
from tests.core.worker_builders import opening
from tests.http_api.conftest import NOW_MS, Site
from tests.node.history.rows import MONDAY, row


async def end_runs(site: Site, *codes: int, name: str = "hello") -> list[str]:
    """Run a job once for each exit code. Return the ids of the runs."""
    await site.put_job(name)
    ids = []
    for code in codes:
        ids.append((await site.ask("POST", f"/v1/jobs/{name}:run")).json["id"])
        await site.node.finish_attempt(ids[-1], "one\nlast words\n", code)
    return ids


async def history(site: Site, query: str = "") -> Any:
    answer = await site.get(f"/v1/history{query}")
    assert answer.status == 200, answer.text
    return answer.json


async def test_the_history_lists_live_runs_before_ended_ones(site: Site) -> None:
    good, bad = await end_runs(site, 0, 3)
    live = (await site.ask("POST", "/v1/jobs/hello:run")).json["id"]
    found = await history(site)
    assert found["missing"] == []
    assert {run["id"]: run["state"] for run in found["runs"]} == {live: "running", good: "succeeded", bad: "failed"}
    assert found["runs"][0]["id"] == live
    (failed,) = (await history(site, "?state=failed,missed&job=hello&since=8h"))["runs"]
    assert (failed["id"], failed["exit_code"], failed["last_line"]) == (bad, 3, "last words")
    assert [run["id"] for run in (await history(site, "?state=running"))["runs"]] == [live]


async def test_the_history_comes_in_pages(site: Site) -> None:
    ids = await end_runs(site, 0, 0, 1)
    seen, query = [], "?limit=1"
    for _ in ids:
        page = await history(site, query)
        seen += [run["id"] for run in page["runs"]]
        query = f"?limit=1&after={page.get('next')}"
    assert sorted(seen) == sorted(ids)
    assert "next" not in page


@pytest.mark.parametrize("ended", [(), (0, 0, 1)])
@pytest.mark.parametrize("last_listed_ends", [False, True])
async def test_live_runs_beyond_the_limit_come_on_later_pages(site: Site, ended, last_listed_ends) -> None:
    ids = list(await end_runs(site, *ended))
    for name in "abcde":
        await site.ask("POST", "/v1/apply?keep=1", {"jobs": [{"name": name, "shell": "true"}]})
        ids.append((await site.ask("POST", f"/v1/jobs/{name}:run")).json["id"])
    pages = [await history(site, "?limit=2")]
    if last_listed_ends:
        await site.node.do(finished(site.node.state.runs[pages[0]["runs"][1]["id"]]))
    while "next" in pages[-1] and len(pages) < 9:
        pages.append(await history(site, f"?limit=2&after={pages[-1]['next']}"))
    assert sorted(run["id"] for page in pages for run in page["runs"]) == sorted(ids)


async def test_the_history_has_only_runs_that_ended_in_the_given_period(site: Site) -> None:
    await end_runs(site, 0)
    assert (await history(site, f"?since={NOW_MS + 1}"))["runs"] == []
    assert (await history(site, f"?since=1h&until={instant(NOW_MS - 1)}"))["runs"] == []


async def test_an_incomplete_history_says_what_is_missing(site: Site) -> None:
    await history(site)
    site.node.history.file.add_gap(NOW_MS - 60_000, NOW_MS - 50_000)
    site.node.history.file.settle_gap(Gap(0, 0), [Gap(NOW_MS - 9_000, NOW_MS, final=True)])
    assert [gap["why"] for gap in (await history(site))["missing"]] == [
        "runs may be missing, or lack their duration; this node is copying runs from other nodes",
        "runs may be missing, or lack their duration; no other node has these runs",
    ]
    assert (await history(site, f"?until={NOW_MS - 70_000}"))["missing"] == []
    site.node.history.problem = "disk full"
    assert "disk full" in (await history(site))["missing"][-1]["why"]


async def test_the_history_says_that_old_runs_were_deleted(site: Site) -> None:
    await end_runs(site, 0)
    await history(site)
    file = site.node.history.file
    file.add([replace(row(MONDAY), run_id="x/1")])
    assert (await history(site, "?since=60w"))["missing"] == []
    file.trim(NOW_MS + 95 * 86_400_000)
    (gone,) = (await history(site, "?since=60w"))["missing"]
    assert "--keep-history" in gone["why"]


async def test_an_invalid_query_is_refused(site: Site) -> None:
    for query in ("since=yesterday", "state=fialed", "after=x", "limit=0", "until=x"):
        answer = await site.get(f"/v1/history?{query}")
        assert (answer.status, query.partition("=")[0] in answer.text) == (400, True)


async def test_a_run_that_the_cluster_has_forgotten_can_be_read(site: Site) -> None:
    await history(site)
    site.node.history.file.add(
        [row(MONDAY), row(MONDAY, run_id="uid-a/m7", manual=True, outcome="failed", last_line="no disk")]
    )
    for run_id, state in ((f"uid-a/{MONDAY}", "succeeded"), ("uid-a/m7", "failed")):
        found = (await site.get(f"/v1/runs/{run_id}")).json
        assert (found["id"], found["state"], found["job"], found["attempts"]) == (run_id, state, "default/a", [])
    assert found["error"] == "no disk"
    assert (await site.get("/v1/runs/uid-a/m8")).status == 404


@pytest.mark.parametrize("path", ["/v1/history", "/v1/report"])
@pytest.mark.parametrize(
    ("since", "shown"),
    [(10**15, "9999-12-31T23:59:59.999Z"), ("0001-01-01T00:00:00%2B01:00", "0001-01-01T00:00:00.000Z")],
)
async def test_a_period_begins_within_the_years_that_can_be_shown(site, path, since, shown):
    assert (await site.get(f"{path}?since={since}")).json["since"] == shown


async def test_spans_say_when_and_where_each_attempt_ran(site: Site) -> None:
    await site.put_job(retry={"max": 1, "base": "0s"})
    run_id = (await site.ask("POST", "/v1/jobs/hello:run")).json["id"]
    await site.node.start_attempt(run_id)
    await site.node.finish_attempt(run_id, exit_code=1)
    await site.node.do(PlaceRun(run_id))
    await site.node.start_attempt(run_id)
    [run] = (await history(site, "?spans=1"))["runs"]
    assert [(span["node"], span["state"], span["finished_at"]) for span in run["spans"]] == [
        ("n1", "failed", instant(NOW_MS)),
        ("n1", "started", None),
    ]
    assert "spans" not in (await history(site))["runs"][0]


async def test_a_large_run_is_listed_only_for_its_workers_or_with_a_doubt(site: Site) -> None:
    state = two_teams(site.node.state)
    for n in range(40):
        done(state, opening(f"w{n:02}", group="shop-web"))
    start(state, "shop/all", mode=Mode.PARALLEL)
    place(state)
    for part in [run for run in state.runs.values() if run.parent]:
        await site.node.do(finished(part))
    done(state, opening("late", group="shop-web"))
    state.tokens = {}

    async def doubts() -> list[list[bool]]:
        pages = [await history(site, f"?since=0&node={name}") for name in ("w00", "w39", "late")]
        return [[run.get("node_unknown", False) for run in page["runs"]] for page in pages]

    assert await doubts() == [[False], [False], []]
    state.ended_runs.clear()
    assert await doubts() == [[False], [True], [True]]
