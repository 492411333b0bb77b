"""Problems by cause, the numbers of the navigation, and the activity."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.commands.alerts import ReportProblems
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.model.alerts import ProblemKind, ProblemReport
from peercron.errors import Refused
from peercron.overview.problems import problem_views
from peercron.views.json_rows import instant
from tests.core.builders import info
from tests.http_api.conftest import NOW_MS, Site
from tests.http_api.job_runs import end_run, put, start_run

MINUTE = 60_000


async def problems(site: Site, query: str = ""):
    found = (await site.get(f"/v1/problems{query}")).json
    assert (await site.get("/v1/overview/navigation")).json["problems"] == found["total"]
    return found


async def fail(site: Site, **outputs: str) -> dict[str, str]:
    for name in outputs:
        await put(site, f"ops/{name}")
    return {name: await end_run(site, f"ops/{name}", output) for name, output in outputs.items()}


def groups(found) -> dict[str, str]:
    return {"".join(job["key"][-1] for job in each["jobs"]): each["last_line"] for each in found["problems"]}


async def test_failures_are_grouped_by_their_error_line_and_never_by_exit_code(site: Site) -> None:
    traces = {"f": "NoRoute\n\t... 23 more", "g": "NoDisk\n\t... 23 more"}
    runs = await fail(
        site, a="1\nfatal: no login", b="2\n\x1b[31mfatal: no login\x1b[0m\n", c="disk full", d="", e="", **traces
    )
    runs["a"] = await end_run(site, "ops/a", "fatal: no login")
    found = await problems(site)
    assert groups(found) == {"ab": "fatal: no login", "c": "disk full", "d": "", "e": "", "f": "NoRoute", "g": "NoDisk"}
    (shared,) = [each for each in found["problems"] if each["job_count"] == 2]
    assert [(job["run"], job["count"], len(job["slots"])) for job in shared["jobs"]] == [
        (runs["a"], 2, 2),
        (runs["b"], 1, 1),
    ]
    assert (found["total"], found["counts"]["failed"]) == (6, 8)
    assert (await site.get("/v1/alerts")).json["alerts"][2]["last_line"] == "disk full"


async def test_equal_last_lines_that_are_no_errors_are_not_merged(site: Site) -> None:
    await fail(site, a="cleaning up", b="cleaning up")
    assert groups(await problems(site)) == {"a": "cleaning up", "b": "cleaning up"}


async def test_a_failure_before_the_period_keeps_its_error_line_also_in_the_report(site: Site) -> None:
    await fail(site, a="disk full")
    assert groups(await problems(site, f"?since={NOW_MS + 1}")) == {"a": "disk full"}
    (line,) = (await site.get(f"/v1/report?since={NOW_MS + 1}")).json["troubles"]
    assert line["why"] == "exit code 1: disk full"


async def test_a_stopped_flow_is_one_problem_with_its_step(site: Site) -> None:
    await put(site, "etl/extract")
    for name, before in (("rates", "extract"), ("join", "rates"), ("load", "join")):
        await put(site, f"etl/{name}", after=[f"etl/{before}"])
    flow = await end_run(site, "etl/extract")
    (step,) = site.node.state.runs
    await site.node.finish_attempt(step, "refused", 1)
    (found,) = (await problems(site))["problems"]
    assert (found["kind"], found["subject"], found["last_line"]) == ("flow", "etl/rates", "refused")
    assert (found["flow"], found["jobs"][0]["run"]) == ({"id": flow, "job": "etl/extract", "skipped": 2}, step)
    assert found["command"] == f"peercron flow retry {flow}"


async def test_silenced_problems_come_last_and_are_counted_apart(site: Site) -> None:
    await fail(site, a="fatal: no login", b="fatal: no login")
    await site.ask("POST", "/v1/alerts:silence", {"pattern": "*/a", "duration": "1h"})
    found = await problems(site)
    assert (list(groups(found)), found["total"], found["silenced"]) == (["b", "a"], 1, 1)
    assert found["problems"][1]["silenced_until"] == instant(NOW_MS + 60 * MINUTE)


async def test_the_list_is_bounded_and_says_what_it_leaves_out(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(problem_views, "JOBS_NAMED", 2)
    await fail(site, a="fatal: no login", b="fatal: no login", c="fatal: no login", d="unlike")
    found = await problems(site, "?limit=1")
    (first,) = found["problems"]
    assert (list(groups(found)), first["job_count"], found["more"]) == (["ab"], 3, 1)
    assert list(groups(await problems(site, f"?id={first['id']}"))) == ["abc"]


async def test_a_problem_that_a_later_slot_has_ended_is_listed_apart(site: Site) -> None:
    runs = await fail(site, a="once")
    site.node.state.now_ms += MINUTE
    await end_run(site, "ops/a")
    found = await problems(site)
    assert (found["problems"], [each["run"] for each in found["ended"]]) == ([], [runs["a"]])


async def test_a_lost_node_is_one_problem(site: Site) -> None:
    await site.node.do(OpenSession(info("gone"), 1))
    await site.node.do(ExpireSession("id-gone", 1))
    assert [(each["kind"], each["subject"]) for each in (await problems(site))["problems"]] == [("node_lost", "gone")]


@pytest.mark.parametrize(
    ("seen", "verdict", "kinds"),
    [
        ({"voters": 3, "survives": 0}, "degraded", ["no_spare"]),
        ({"voters": 3, "survives": 1}, "healthy", []),
        ({"voters": 2, "survives": 0}, "healthy", []),
        ({"voters": 3, "survives": 0, "leader": None}, "no_leader", ["no_spare"]),
    ],
    ids=["still away", "has returned", "was removed", "no leader"],
)
async def test_a_missing_spare_voter_is_listed_only_while_the_status_agrees(
    site: Site, monkeypatch: pytest.MonkeyPatch, seen, verdict, kinds
) -> None:
    await site.node.do(ReportProblems((ProblemReport(ProblemKind.NO_SPARE, "peercron", True),)))
    status = site.node.status() | seen
    monkeypatch.setattr(site.node, "status", lambda: status)
    found = await problems(site)
    assert (found["verdict"], [each["kind"] for each in found["problems"]]) == (verdict, kinds)


async def test_a_run_that_takes_much_longer_than_usual_is_overdue_everywhere(site: Site) -> None:
    await put(site, "ops/slow")
    for _ in range(5):
        await end_run(site, "ops/slow", took_ms=MINUTE)
    run_id = await start_run(site, "ops/slow")
    assert (await problems(site))["total"] == 0
    site.clock.advance(180)
    (found,) = (await problems(site))["problems"]
    assert (found["kind"], found["jobs"][0]["run"], found["jobs"][0]["usual_ms"]) == ("long", run_id, MINUTE)
    (running,) = (await site.get("/v1/overview/activity")).json["running"]
    assert (running["id"], running["usual_ms"], running["overdue"]) == (run_id, MINUTE, True)
    assert (await site.get("/v1/overview/jobs")).json["jobs"][0]["condition"] == "overdue"
    namespaces = (await site.get("/v1/overview/navigation")).json["namespaces"]
    assert namespaces == [{"name": "ops", "jobs": 1, "failing": 0, "overdue": 1}]


async def test_open_problems_are_listed_although_the_history_cannot_be_read(site: Site, monkeypatch) -> None:
    async def refuse(_):
        raise Refused("not_ready", "the history file cannot be read")

    await fail(site, a="disk full")
    monkeypatch.setattr(site.node.history, "ask", refuse)
    found = await problems(site)
    assert (groups(found), found["counts"]) == ({"a": "disk full"}, {})
    assert "cannot be read" in found["history_error"]
    assert "cannot be read" in (await site.get("/v1/overview/activity")).json["history_error"]


async def test_an_unchanged_answer_is_not_sent_again(site: Site) -> None:
    await fail(site, a="no")
    for name, path in zip("bcd", ("problems", "overview/navigation", "overview/namespaces"), strict=True):
        known = {"If-None-Match": (await site.get(f"/v1/{path}")).headers["ETag"]}
        site.clock.advance(10)
        assert (await site.get(f"/v1/{path}", headers=known)).status == 304
        await fail(site, **{name: name})
        assert (await site.get(f"/v1/{path}", headers=known)).status == 200


async def test_runs_are_counted_in_steps(site: Site) -> None:
    await fail(site, a="no")
    await end_run(site, "ops/a")
    found = (await site.get(f"/v1/overview/activity?since={NOW_MS - 70 * MINUTE}&step=30m")).json
    assert [(step["runs"], step["failed"]) for step in found["steps"]] == [(0, 0), (0, 0), (2, 1)]
    assert found["steps"][2]["at"] == instant(NOW_MS - 10 * MINUTE)
    assert (await site.get("/v1/overview/activity?since=168h")).json["step_ms"] == 180 * MINUTE
    for step in ("1s", "0s"):
        assert (await site.get(f"/v1/overview/activity?step={step}")).status == 400


async def test_frequent_jobs_do_not_fill_the_next_slots(site: Site) -> None:
    state = site.node.state
    for number in range(12):
        await put(site, f"ops/job-{number}", every="1m" if number < 3 else "1h")
        uid = state.job_uids[f"ops/job-{number}"]
        state.cursors[uid] = replace(state.cursors[uid], next_ms=NOW_MS + 1 + number)
    found = (await site.get("/v1/overview/activity")).json
    assert [slot["job"] for slot in found["next"]] == [f"ops/job-{number}" for number in (0, *range(3, 12))]
    assert found["frequent"] == 2


async def test_a_problem_names_an_edit_between_the_last_success_and_the_first_failure(site: Site) -> None:
    state = site.node.state
    for name, edited_before_success in (("a", False), ("b", True)):
        await put(site, f"ops/{name}")
        await put(site, f"ops/{name}", timeout="1m")
        state.now_ms += MINUTE
        await end_run(site, f"ops/{name}")
        state.now_ms += MINUTE
        if not edited_before_success:
            await put(site, f"ops/{name}", timeout="2m")
        await end_run(site, f"ops/{name}", name)
    changes = {each["subject"]: each.get("change") for each in (await problems(site))["problems"]}
    edit = {"job": "ops/a", "at": instant(NOW_MS + 2 * MINUTE), "by": "", "revision_number": 3}
    repair = {
        "kind": "restore_revision",
        "command": "peercron job rollback ops/a 2",
        "job": "ops/a",
        "revision_number": 2,
    }
    assert changes == {"ops/a": edit | {"repair": repair}, "ops/b": None}
