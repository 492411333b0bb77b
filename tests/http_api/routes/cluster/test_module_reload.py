"""A request lets all nodes, or one node, import their modules again. The response has the result of each node."""

from __future__ import annotations

import asyncio

import pytest

from peercron.core.commands.members import ExpireSession
from peercron.core.model.task_kinds import ClassTask
from peercron.http_api.routes.cluster import module_reload
from peercron.node.python_jobs.jobs_from_modules import ModuleResult
from tests.core.builders import put
from tests.http_api.conftest import StartSite

pytestmark = pytest.mark.usefixtures("idle_time")

PATH = "/v1/modules:reload"


async def test_all_nodes_import_their_modules_or_only_the_named_one(start_site: StartSite) -> None:
    one, two = await start_site("n1"), await start_site("n2")
    one.node.modules = [ModuleResult("shop", 3, "")]
    two.node.modules = [ModuleResult("shop", 0, "ValueError: no database")]
    answers = {row["node"]: row for row in (await one.ask("POST", PATH)).json["nodes"]}
    assert answers["n1"]["modules"] == [{"module": "shop", "jobs": 3, "problem": ""}]
    assert answers["n2"]["modules"] == [{"module": "shop", "jobs": 0, "problem": "ValueError: no database"}]
    (only,) = (await one.ask("POST", PATH, {"node": "n2"})).json["nodes"]
    assert only == answers["n2"]


async def test_a_node_that_is_offline_is_named(start_site: StartSite) -> None:
    one, two = await start_site("n1"), await start_site("n2")
    await one.node.do(ExpireSession("id-n2", 1))
    (answer,) = (await one.ask("POST", PATH, {"node": two.node.name})).json["nodes"]
    assert "offline" in answer["problem"]


async def test_an_import_that_takes_too_long_is_stopped_and_named(
    start_site: StartSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module_reload, "RELOAD_S", 0.05)
    one, two = await start_site("n1"), await start_site("n2")
    for node in (one.node, two.node):
        monkeypatch.setattr(node, "reload_modules", asyncio.Event().wait)
    answers = (await one.ask("POST", PATH)).json["nodes"]
    assert ["the import has not ended" in answer["problem"] for answer in answers] == [True, True]


async def test_an_unknown_node_is_refused(start_site: StartSite) -> None:
    one = await start_site("n1")
    answer = await one.ask("POST", PATH, {"node": "n7"})
    assert (answer.status, "the members are n1" in answer.json["detail"]) == (404, True)
    assert (await one.ask("POST", PATH, {"node": 7})).status == 422


async def test_the_groups_of_workers_that_keep_their_old_code_are_named(start_site: StartSite) -> None:
    one = await start_site("n1")
    put(one.node.state, "command", workers=("db",))
    assert "notes" not in (await one.ask("POST", PATH)).json
    put(one.node.state, workers=("web",), task=ClassTask("shop:Load"))
    (note,) = (await one.ask("POST", PATH)).json["notes"]
    assert "of web keep" in note
    assert "notes" not in (await one.ask("POST", PATH, {"node": "n1"})).json
