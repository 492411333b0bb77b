"""The audit log says who has touched a job and who had access. One team's writes erase no entries of another."""

from __future__ import annotations

import json
from typing import Any

import pytest

from peercron.core.apply import apply
from peercron.core.apply.administration.audit import apply_for
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.runs import Backfill, CancelBackfill, CancelFlow, CancelRun, RetryFlow
from peercron.core.commands.shared_state import PutKey
from peercron.core.model import event_log
from peercron.core.model.event_log import END_OF_COMMAND
from peercron.core.model.history_rows import AuditEntry
from peercron.core.model.triggers import EveryTrigger
from peercron.node.history.audit_table import AuditBatch
from peercron.node.replication.state_machine import StateMachine
from peercron.views.json_rows import instant
from tests.core.builders import definition, done
from tests.core.two_teams import define, end, start, two_teams
from tests.http_api.auth.test_visible_node import reader
from tests.http_api.conftest import NOW_MS, Site
from tests.http_api.routes.monitoring.test_events import listening


@pytest.fixture
def state(site: Site):
    site.node.state.unwritten = []
    return two_teams(site.node.state)


def change(state, command, by: str = "user ann"):
    return apply_for(state, by, command, lambda: apply(state, command, NOW_MS))


def write_keys(state, namespace: str, count: int) -> None:
    for _ in range(count):
        change(state, PutKey(namespace, "k", b"1"), f"token {namespace}-ci")


def move_to_file(site: Site) -> None:
    """Leave the entries that are no data changes only in the history file."""
    state, file = site.node.state, site.node.history.file
    if not file.is_open:
        file.open()
    file.add_audit(AuditBatch([row for row in state.unwritten if isinstance(row, AuditEntry)], 0, state.index))
    state.event_log.audit.changes.drop_through(state.index)


async def audit(site: Site, headers: dict[str, str], query: str = "") -> tuple[list[dict[str, Any]], list[str]]:
    """Return the entries, and the reasons why some may be missing."""
    text = (await site.get(f"/v1/events?follow=0&kind=audit&{query}", headers=headers)).text
    items = [json.loads(line[6:]) for line in text.splitlines() if line.startswith("data: ")]
    return [each for each in items if "kind" in each], [gap["why"] for each in items for gap in each.get("missing", ())]


@pytest.mark.parametrize("is_old", [False, True])
async def test_a_job_has_the_cancels_and_retries_of_its_runs_flows_and_backfills(site, state, is_old) -> None:
    define(state, "shop/load", trigger=EveryTrigger(3_600_000))
    define(state, "shop/report", after=("shop/load",))
    define(state, "bank/sum", after=("shop/load",))
    flow = start(state, "shop/load", trigger=EveryTrigger(3_600_000))
    change(state, CancelRun(flow))
    end(state, flow, "Error: cancelled")
    change(state, RetryFlow(flow))
    change(state, CancelFlow(flow))
    done(state, Backfill("shop/load", (NOW_MS - 3_600_000,)))
    (backfill,) = state.backfills
    change(state, CancelBackfill(backfill))
    shop, bank = reader(state, "shop"), reader(state, "bank")
    if is_old:
        move_to_file(site)
    first, _ = await audit(site, shop, "name=shop/load")
    names = [("cancel_run", flow), ("retry_flow", flow), ("cancel_flow", flow), ("cancel_backfill", "")]
    assert [(each["what"], each["name"]) for each in first] == names
    later, _ = await audit(site, shop, "name=shop/report")
    assert [(each["what"], each["flow"]) for each in later[:2]] == [("retry_step", flow), ("cancel_step", flow)]
    foreign, _ = await audit(site, bank, "by=ann")
    assert [each["what"] for each in foreign] == [each["what"] for each in later]
    assert not [word for word in ("shop", flow, backfill) if word in json.dumps(foreign)]
    assert "bank" not in json.dumps(await audit(site, shop, "by=ann"))


@pytest.mark.parametrize("is_old", [False, True])
async def test_entries_on_rights_say_what_was_given(site, state, is_old) -> None:
    admin = reader(state)
    body = {"name": "ci", "scopes": ["read", "jobs@shop"], "expires": "1d"}
    made = await site.ask("POST", "/v1/tokens", body, headers=admin)
    await site.ask("PUT", "/v1/namespaces/shop", {"allow": {"devs": ["jobs", "data"]}}, headers=admin)
    await site.ask("DELETE", "/v1/tokens/ci", headers=admin)
    shop = reader(state, "shop")
    if is_old:
        move_to_file(site)
    tokens, _ = await audit(site, admin, "name=ci")
    given = "read,jobs@shop", instant(NOW_MS + 86_400_000)
    assert [(each.get("scopes"), each.get("expires")) for each in tokens] == [given, given]
    ((settings,), _) = await audit(site, shop)
    assert (sorted(settings["allow"].removeprefix("devs=").split("+")), settings["pools"]) == (["data", "jobs"], "db")
    assert made.json["token"] not in json.dumps(await audit(site, admin))


async def test_11500_writes_of_one_team_leave_the_entries_of_another(site, state) -> None:
    write_keys(state, "bank", 3)
    write_keys(state, "shop", 11_500)
    entries, missing = await audit(site, reader(state, "bank"))
    assert ([each["name"] for each in entries], missing) == (["bank/k"] * 3, [])


async def test_lost_data_changes_are_named_to_those_who_may_read_them(site, state, monkeypatch) -> None:
    monkeypatch.setattr(event_log, "EVENTS_KEPT", 8)
    monkeypatch.setattr(event_log, "SLACK", 2)
    write_keys(state, "shop", 10)
    admin, shop, bank = reader(state), reader(state, "shop"), reader(state, "bank")
    (entries, (why,)), oldest = await audit(site, shop), f"from={state.index - 12}"
    assert (len(entries), "namespace shop" in why) == (8, True)
    assert [(await audit(site, admin, query))[1] for query in ("", "name=shop/k", oldest)] == [[why]] * 3
    whole = ("name=bank/k", "last=7", f"from={entries[0]['id']}", f"since={instant(NOW_MS + 1_000)}")
    assert [(await audit(site, admin, query))[1] for query in whole] == [[]] * 4
    assert await audit(site, bank) == ([], [])


async def test_a_follower_that_falls_behind_is_told(site, state, monkeypatch) -> None:
    monkeypatch.setattr(event_log, "EVENTS_KEPT", 8)
    monkeypatch.setattr(event_log, "SLACK", 2)
    async with listening(site, "?kind=audit", **reader(state, "shop")) as stream:
        assert "missing" not in await stream.next()
        write_keys(state, "shop", 10)
        await site.node.do(PutKey("shop", "k", b"2"), by="root")
        assert (len((await stream.next())["missing"]), (await stream.next())["what"]) == (1, "put_key")


async def test_data_changes_from_before_a_snapshot_are_named_as_missing(site, state) -> None:
    write_keys(state, "shop", 1)
    shop, bank = reader(state, "shop"), reader(state, "bank")
    move_to_file(site)
    StateMachine("a").take_over(state)
    for team, other in ((shop, "bank"), (bank, "shop")):  # the snapshot does not show whether bank has had locks
        entries, (why,) = await audit(site, team)
        assert (entries, "changes of data" in why, other in why) == ([], True, False)


async def test_many_other_changes_of_one_team_do_not_hide_the_data_changes_of_another(site, state) -> None:
    for count in (1, 600):
        write_keys(state, "bank", count)
        change(state, PutJob(definition(f"j{count}", namespace="bank")))
    bank = reader(state, "bank")
    move_to_file(site)  # as 11,000 starts of runs do
    assert state.event_log.audit.floor == (state.index, END_OF_COMMAND)
    expected = ["put_key", "put_job", *["put_key"] * 600, "put_job"]
    for query, count in (("", 603), ("last=2", 2), ("last=602", 602), ("last=700", 603)):
        entries, missing = await audit(site, bank, query)
        assert ([each["what"] for each in entries], missing) == (expected[-count:], [])
