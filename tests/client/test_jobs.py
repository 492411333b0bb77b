"""Each method of `Client.jobs` sends the right request and reads its answer. There is no node."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from datetime import date, timedelta
from typing import Any

import pytest

from peercron.client.jobs import PAGE, POLL_S, Jobs
from peercron.errors import Refused
from tests.client.scripted_connection import ScriptedConnection

Call = Callable[[Jobs], Awaitable[Any]]


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch) -> Any:
    return ScriptedConnection(monkeypatch)


def call(node: Any, call: Call) -> Any:
    found: list[Any] = []

    async def test() -> None:
        found.append(await call(Jobs(node)))

    node.run(test())
    return found[0]


@pytest.mark.parametrize(
    ("method", "action", "body"),
    [
        (lambda jobs: jobs.get("ops/a"), "jobs/ops%2Fa", None),
        (lambda jobs: jobs.put("a", {"every": "1h"}, shell="true"), "jobs/a", {"every": "1h", "shell": "true"}),
        (lambda jobs: jobs.put("a", {"every": "1h"}, every=timedelta(minutes=5)), "jobs/a", {"every": "5m"}),
        (lambda jobs: jobs.pause("a"), "jobs/a:pause", {}),
        (lambda jobs: jobs.pause("a", duration="1h", why="x"), "jobs/a:pause", {"duration": "3600000ms", "why": "x"}),
        (lambda jobs: jobs.resume("a"), "jobs/a:resume", {}),
        (lambda jobs: jobs.run("a"), "jobs/a:run", {}),
        (lambda jobs: jobs.run("a", {"day": date(2026, 5, 1), "n": 7}), "jobs/a:run",
         {"params": {"day": "2026-05-01", "n": "7"}}),
        (lambda jobs: jobs.find_run("a/1"), "runs/a%2F1", None),
        (lambda jobs: jobs.cancel("a/1"), "runs/a%2F1:cancel", {}),
        (lambda jobs: jobs.retry("a/1"), "runs/a%2F1:retry", {}),
        (lambda jobs: jobs.retry("a/1", alone=True), "runs/a%2F1:retry", {"alone": True}),
        (lambda jobs: jobs.retry("a/1", alone=1), "runs/a%2F1:retry", {"alone": True}),
        (lambda jobs: jobs.retry("a/1", alone=None), "runs/a%2F1:retry", {}),
        (lambda jobs: jobs.retry_flow("a/1", start=None), "flows/a%2F1:retry", {}),
        (lambda jobs: jobs.find_flow("a/1"), "flows/a%2F1", None),
        (lambda jobs: jobs.cancel_flow("a/1"), "flows/a%2F1:cancel", {}),
        (lambda jobs: jobs.dismiss_flow("a/1"), "flows/a%2F1:dismiss", {}),
        (lambda jobs: jobs.retry_flow("a/1"), "flows/a%2F1:retry", {}),
        (lambda jobs: jobs.retry_flow("a/1", start="b"), "flows/a%2F1:retry", {"from": "b"}),
    ],
)  # fmt: skip
def test_a_request_has_only_what_was_given(node: Any, method: Call, action: str, body: object) -> None:
    node.replies[action] = [{"id": "x"}]
    assert call(node, method) == {"id": "x"}
    assert node.take() == [(0.0, action, body)]


@pytest.mark.parametrize(
    ("method", "action", "params"),
    [
        (lambda jobs: jobs.list(), "jobs", {"limit": str(PAGE)}),
        (lambda jobs: jobs.list(namespace="ops", owner="me"), "jobs",
         {"limit": str(PAGE), "namespace": "ops", "owner": "me"}),
        (lambda jobs: jobs.runs("a"), "jobs/a/runs", {"limit": "100"}),
        (lambda jobs: jobs.runs("a", limit=5), "jobs/a/runs", {"limit": "5"}),
        (lambda jobs: jobs.flows("a"), "flows", {"job": "a", "limit": "100"}),
        (lambda jobs: jobs.flows("a", limit=5), "flows", {"job": "a", "limit": "5"}),
    ],
)  # fmt: skip
def test_a_list_is_filtered_and_limited_by_the_node(
    node: Any, method: Call, action: str, params: dict[str, str]
) -> None:
    node.replies[action] = [{"jobs": ["x"], "runs": ["x"], "flows": ["x"], "total": 1}]
    assert call(node, method) == ["x"]
    assert (node.take(), node.params) == ([(0.0, action, None)], [params])


@pytest.mark.parametrize(
    ("pages", "places"),
    [
        ([{"jobs": ["a"], "total": 2, "next": "a"}, {"jobs": ["b"], "total": 2}], [{}, {"after": "a"}]),
    ],
)
def test_each_page_of_jobs_begins_where_the_last_one_ended(
    node: Any, pages: list[dict[str, Any]], places: list[dict[str, str]]
) -> None:
    node.replies["jobs"] = pages
    call(node, lambda jobs: jobs.list(owner="me"))
    assert node.params == [{"owner": "me", "limit": str(PAGE)} | place for place in places]


def test_a_wait_asks_for_changes_after_the_last_answer(node: Any) -> None:
    node.replies["runs/r"] = [(POLL_S, {"finished_at": None}), {"finished_at": "2026-12-01T10:00:00.000Z"}]
    node.index = 41
    assert call(node, lambda jobs: jobs.wait("r", POLL_S + 1.5))["finished_at"]
    assert node.params == [{"wait": "20000ms"}, {"wait": "1500ms", "index": "41"}]


@pytest.mark.parametrize(("wait", "state"), [(None, "queued"), ("5s", "succeeded")])
def test_a_run_is_waited_for_only_if_asked(node: Any, wait: str | None, state: str) -> None:
    node.replies["jobs/a:run"] = [{"id": "r", "state": "queued"}]
    node.replies["runs/r"] = [(1.0, {"finished_at": "2026-12-01T10:00:00.000Z", "state": "succeeded"})]
    assert call(node, lambda jobs: jobs.run("a", wait=wait))["state"] == state


def test_only_a_missing_job_counts_as_not_deleted(node: Any) -> None:
    node.replies["DELETE jobs/a"] = [{}, Refused("not_found", "why"), Refused("forbidden", "why")]
    assert [call(node, lambda jobs: jobs.delete("a")) for _ in range(2)] == [True, False]
    with pytest.raises(Refused, match="why"):
        call(node, lambda jobs: jobs.delete("a"))


@pytest.mark.parametrize("more", [{}, {"take_over": True}])
def test_put_takes_over_only_on_request(node: Any, more: dict[str, Any]) -> None:
    node.replies["jobs/a"] = [{"id": "x"}]
    call(node, lambda jobs: jobs.put("a", shell="true", **more))
    assert node.take() == [(0.0, "jobs/a", {"shell": "true"})]
    assert node.params[0].keys() == more.keys()
