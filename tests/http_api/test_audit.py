"""Audit events name the caller of each change. Refused callers are counted.

The node's log also names the callers, but leaves out changes of data, such as keys and queue items.
"""

from __future__ import annotations

import json
import logging
from typing import Any

import pytest

from peercron.core.model.event_log import EventLog
from peercron.core.model.tokens import Scope
from peercron.core.row_copies import replace
from peercron.errors import Refused
from peercron.node.history import audit_table
from peercron.node.history.audit_table import AuditBatch
from peercron.views.json_rows import instant
from tests.http_api.auth.test_auth import create_token, run_of, with_token
from tests.http_api.conftest import Site
from tests.node.history.rows import entry


async def events(site: Site, token: str, query: str = "") -> list[dict[str, Any]]:
    answer = await site.get(f"/v1/events?follow=0{query}", **with_token(token))
    lines = [json.loads(line[6:]) for line in answer.text.splitlines() if line.startswith("data: ")]
    return [line for line in lines if "kind" in line]


async def test_each_change_names_its_caller(site: Site, caplog: pytest.LogCaptureFixture) -> None:
    run_id, _, pass_ = await run_of(site)
    ops = await create_token(site)
    with caplog.at_level(logging.INFO):
        await site.ask("PUT", "/v1/pools/db", {"size": 2}, **with_token(ops))
        await site.ask("PUT", "/v1/state/default/k", b"1", **pass_)
        await site.ask("DELETE", "/v1/members/n1", **with_token(ops))
    found = [(event["what"], event["name"], event["by"]) for event in await events(site, ops, "&kind=audit")]
    assert found == [
        ("create_token", "ops", ""),
        ("set_pool", "db", "token ops"),
        ("put_key", "default/k", f"run {run_id}"),
        ("remove_member", "n1", "token ops"),
    ]
    others = await events(site, ops)
    assert [event.get("by") for event in others if event["kind"] == "pool"] == ["token ops"]
    assert not [event for event in others if event["kind"] == "audit"]
    lines = [vars(record) for record in caplog.records if record.msg == "changed"]
    assert [(line["what"], line["by"]) for line in lines] == [("set_pool", "token ops"), ("remove_member", "token ops")]


async def test_audit_events_cannot_be_requested_with_other_kinds(site: Site) -> None:
    answer = await site.get("/v1/events?follow=0&kind=audit,job")
    assert (answer.status, answer.json["errors"][0]["path"]) == (400, "query.kind")


async def test_refused_callers_are_counted(site: Site) -> None:
    await site.get("/v1/jobs", headers={"Host": "evil.example"})
    token = await create_token(site, Scope.ADMIN)
    reader = await create_token(site, Scope.READ, name="reader")
    await site.get("/v1/jobs")
    await site.ask("PUT", "/v1/pools/db", {"size": 2}, **with_token(reader))
    text = (await site.get("/metrics", **with_token(token))).text
    for reason in ("unauthenticated", "forbidden", "misdirected"):
        assert f'peercron_http_refused_callers_total{{reason="{reason}"}} 1.0' in text


async def with_old_entries(site: Site) -> None:
    """Give the file the entries 1 to 9 without 4 to 6. The event log begins after these, and gets entry 11."""
    await site.node.history.ask(lambda _: None)
    state, file = site.node.state, site.node.history.file
    file.add_audit(AuditBatch([entry(1), entry(2, name="default/b"), entry(3)], 0, 3))
    file.add_audit(AuditBatch([entry(7), entry(8, "move_job", "default/a to x/a"), entry(9)], 6, 10, entry(6).at_ms))
    state.index, state.now_ms, state.event_log = 11, entry(11).at_ms, EventLog(10)
    state.record_change("put_job", "default/b", "default", "token ops")


async def items(site: Site, query: str) -> list[Any]:
    """Return the index of each entry, the beginning of each missing period, and the code and index of an error."""
    answer = await site.get(f"/v1/events?follow=0&kind=audit&{query}")
    found: list[Any] = []
    for item in [json.loads(line[6:]) for line in answer.text.splitlines() if line.startswith("data: ")]:
        found += [period["from"] for period in item.get("missing", ())]
        if "kind" in item:
            found.append(int(item["id"].partition(".")[0]))
        elif "error" in item:
            found.append((item["error"]["code"], item["error"]["index"]))
    return found if answer.status == 200 else [answer.status]


GAP = instant(entry(3).at_ms)


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("", [GAP, 1, 2, 3, 7, 8, 9, 11]),
        ("name=b", [GAP, 2, 11]),
        ("name=x/a", [GAP, 8]),
        (f"since={instant(entry(3).at_ms)}", [GAP, 3, 7, 8, 9, 11]),
        (f"since={instant(entry(8).at_ms)}", [8, 9, 11]),
        ("limit=4", [GAP, 1, 2, 3, 7]),
        ("from=7.1&limit=2", [8, 9]),
        ("last=1", [11]),
        ("last=4", [7, 8, 9, 11]),
        ("last=5", [GAP, 3, 7, 8, 9, 11]),
        ("from=1.1", [2, 3, ("compacted", 6)]),
        ("from=3.1", [410]),
        ("from=6", [7, 8, 9, 11]),
    ],
)
async def test_older_entries_come_from_the_file_and_gaps_are_named(site: Site, monkeypatch, query, expected) -> None:
    monkeypatch.setattr(audit_table, "AUDIT_PAGE_MAX", 2)
    await with_old_entries(site)
    assert await items(site, query) == expected


async def test_a_file_that_cannot_be_read_is_named_and_the_newest_entries_are_still_sent(site: Site) -> None:
    await with_old_entries(site)

    async def refuse(_: object) -> None:
        raise Refused("not_ready", "the history file cannot be read", 0)

    site.node.history.ask = refuse
    assert (await items(site, ""), await items(site, "last=3")) == ([None, 11], [None, 11])


@pytest.mark.parametrize(
    ("by", "expected"),
    [("token ops", [1, 11]), ("user ann", [2, 12]), ("ann", [2, 3, 12]), ("root", [4]), ("an", []), ("token", [])],
)
async def test_entries_are_selected_by_their_caller(site: Site, by: str, expected: list[int]) -> None:
    await site.node.history.ask(lambda _: None)
    state, callers = site.node.state, ("token ops", "user ann", "token ann", "root")
    old = [replace(entry(index), by=caller) for index, caller in enumerate(callers, 1)]
    site.node.history.file.add_audit(AuditBatch(old, 0, 10))
    state.event_log = EventLog(10)
    for state.index, caller in enumerate(callers[:2], 11):
        state.record_change("put_job", "default/b", "default", caller)
    assert await items(site, f"by={by}") == expected
    assert await items(site, f"by={by}&last=2") == expected[-2:]
