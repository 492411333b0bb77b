"""Summaries of jobs, for a page that lists and searches thousands of them. Also the export of a single job."""

from __future__ import annotations

import pytest

from peercron.core.model.task_kinds import ClassTask, CommandTask, Container, HttpTask, Task, TcpTask
from peercron.overview.jobs import jobs_by_namespace
from peercron.overview.jobs.job_summaries import TASK_CHARACTERS_MAX, task_text
from tests.http_api.conftest import Site
from tests.http_api.job_runs import end_run, put, start_run


async def test_a_summary_says_when_a_job_runs_and_how_its_last_slots_ended(site: Site) -> None:
    await site.put_job("backup", every="5m", tags=["night"])
    await site.put_job("other")
    for exit_code in (0, 3):
        run = await site.run_job("backup")
        await site.node.start_attempt(run["id"])
        await site.node.finish_attempt(run["id"], exit_code=exit_code)
    (found,) = (await site.get("/v1/overview/jobs?names=default/backup,default/deleted")).json["jobs"]
    assert (found["every"], found["tags"], found["mode"]) == ("5m", ["night"], "single")
    assert [outcome for _, _, outcome in found["recent"]] == ["succeeded", "failed"]
    assert (found["last"]["reason"], found["last"]["run"]) == ("exit code 3", run["id"])
    assert (found["last_duration_ms"], found["task"]) == (0, "true")
    everything = (await site.get("/v1/overview/jobs")).json
    assert len((await site.get("/v1/overview/jobs?limit=1")).json["jobs"]) == 1
    assert len((await site.get("/v1/overview/jobs?limit=1&names=default/backup,default/backup")).json["jobs"]) == 1
    assert ([job["key"] for job in everything["jobs"]], everything["total"]) == (["default/backup", "default/other"], 2)


@pytest.mark.parametrize(
    ("task", "text"),
    [
        (CommandTask(argv=("tar", "-C", "my files")), "tar -C 'my files'"),
        (CommandTask(shell="set -e\n  pg_dump shop"), "set -e pg_dump shop"),
        (CommandTask(shell="a" * 200), "a" * (TASK_CHARACTERS_MAX - 1) + "…"),
        (HttpTask("POST", "http://shop.example/close"), "POST http://shop.example/close"),
        (ClassTask("shop.jobs:Close"), "shop.jobs:Close"),
        (TcpTask("127.0.0.1", 25), "tcp 127.0.0.1:25"),
        (CommandTask(container=Container("app:1", ("echo", "a b"))), "container app:1 echo 'a b'"),
    ],
)
def test_a_summary_says_what_a_job_runs(task: Task, text: str) -> None:
    assert task_text(task) == text


async def test_long_answers_are_compressed_for_clients_that_accept_it(site: Site) -> None:
    for n in range(80):
        await site.put_job(f"job-{n}")
    sizes = {}
    for accepted in ("gzip", "identity"):
        headers = {"Accept-Encoding": accepted}
        async with site.session.get(f"{site.url}/v1/overview/jobs", headers=headers, auto_decompress=False) as answer:
            assert answer.headers.get("Content-Encoding", "identity") == accepted
            sizes[accepted] = len(await answer.read())
    assert sizes["gzip"] < sizes["identity"] / 5


async def test_a_single_job_can_be_exported(site: Site) -> None:
    for name in ("backup", "other"):
        await site.put_job(name)
    text = (await site.get("/v1/export?format=toml&name=backup")).text
    assert 'name = "backup"' in text
    assert "other" not in text
    assert (await site.get("/v1/export?name=deleted")).status == 404


async def names(site: Site, query: str) -> list[str]:
    return [job["key"].partition("/")[2] for job in (await site.get(f"/v1/overview/jobs?{query}")).json["jobs"]]


async def test_a_summary_has_the_condition_the_error_line_and_the_durations(site: Site) -> None:
    await put(site, "billing/charge", every="30m", description="Charges\nthe cards")
    first = await end_run(site, "billing/charge", took_ms=1_200)
    second = await end_run(site, "billing/charge", "start\n\x1b[31mFATAL: no\x1b[0m\n", took_ms=300)
    live = await start_run(site, "billing/charge")
    (job,) = (await site.get("/v1/overview/jobs?slots=14")).json["jobs"]
    assert (job["condition"], job["last_line"]) == ("failing", "FATAL: no")
    assert (job["in_words"], job["description"]) == ("every 30 minutes", "Charges the cards")
    assert [(slot["run"], slot["outcome"], slot["took_ms"]) for slot in job["slots"]] == [
        (first, "succeeded", 1_200),
        (second, "failed", 300),
        (live, "running", None),
    ]
    await site.node.finish_attempt(live)
    (job,) = (await site.get("/v1/overview/jobs?slots=1")).json["jobs"]
    assert (job["condition"], "last_line" in job, len(job["slots"])) == ("succeeded", False, 1)


async def test_jobs_are_searched_counted_sorted_and_paged(site: Site) -> None:
    await put(site, "billing/recharge", tags=["Night"], every="5m")
    await put(site, "billing/charge", owner="ops")
    await put(site, "shop/cart", description="Does not charge")
    await put(site, "shop/chargeback")
    await end_run(site, "shop/cart", "no", took_ms=5)
    await end_run(site, "billing/charge", took_ms=50)
    await start_run(site, "shop/cart")
    assert await names(site, "q=CHARGE&order=match") == ["charge", "chargeback", "recharge", "cart"]
    assert await names(site, "q=tag:night") == await names(site, "q=5+minutes") == ["recharge"]
    assert await names(site, "q=every+5m") == ["recharge"]
    assert await names(site, "q=owner:op") == await names(site, "namespace=billing&order=name&limit=1") == ["charge"]
    assert await names(site, "q=namespace:shop+back") == await names(site, "offset=3") == ["chargeback"]
    assert await names(site, "order=took&limit=2") == ["charge", "cart"]
    assert await names(site, "order=attention&limit=1") == await names(site, "order=failures&limit=1") == ["cart"]
    found = (await site.get("/v1/overview/jobs?condition=running")).json
    assert (found["total"], found["matched"], found["jobs"][0]["condition"]) == (4, 1, "failing")
    assert found["counts"] == {"failing": 1, "running": 1, "succeeded": 1, "new": 2}
    await put(site, "shop/cart", description="Edited")
    assert (await names(site, "q=edited"), await names(site, "q=does")) == (["cart"], [])


async def test_of_many_jobs_each_namespace_lists_those_that_need_attention(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(jobs_by_namespace, "ROWS_SHOWN", 4)

    async def listed(query: str = "") -> list[tuple[str, int, int, str]]:
        found = (await site.get(f"/v1/overview/namespaces?order=attention&{query}")).json["namespaces"]
        return [(n["name"], n["jobs"], n["failing"], "".join(job["key"][-1] for job in n["rows"])) for n in found]

    for key in ("crm/a", "crm/b", "shop/a", "shop/b"):
        await put(site, key)
    await end_run(site, "shop/b", "no")
    assert await listed() == [("shop", 2, 1, "ba"), ("crm", 2, 0, "ab")]
    await put(site, "shop/c")
    assert await listed() == [("shop", 3, 1, "b"), ("crm", 2, 0, "")]
    assert await listed("open=crm:1,shop:0") == [("shop", 3, 1, ""), ("crm", 2, 0, "a")]
    assert await listed("namespace=shop") == [("shop", 3, 1, "bac")]
    assert (await site.get("/v1/overview/namespaces?limit=1")).json["more_namespaces"] == 1
    assert (await site.get("/v1/overview/namespaces?open=crm")).status == 400


async def test_a_moved_job_is_still_failing(site: Site) -> None:
    await site.put_job("old")
    run_id = (await site.ask("POST", "/v1/jobs/old:run")).json["id"]
    await site.node.finish_attempt(run_id, "psql: connection refused\n\tIs the server running?\n", 2)
    assert (await site.ask("POST", "/v1/jobs/old:move", {"name": "new", "shell": "true"})).status == 200
    [job] = (await site.get("/v1/overview/jobs")).json["jobs"]
    assert (job["key"], job["condition"]) == ("default/new", "failing")
    assert job["last_line"] == "psql: connection refused"
