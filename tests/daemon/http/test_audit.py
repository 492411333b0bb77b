"""Audit events name the caller of each change. Refused callers are counted.

The node's log also names the callers, but leaves out changes of data, such as keys and queue items.
"""

from __future__ import annotations

import json
import logging
from typing import Any

import pytest

from peercron.core.model.tokens import Scope
from tests.daemon.http.conftest import Site
from tests.daemon.http.test_auth import create_token, run_of, with_token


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
