"""Batches: many changes of data in one request. Each change gets the same response as in a separate request."""

from __future__ import annotations

import asyncio
import json
from typing import Any

import pytest

from peercron.core.commands.tokens import CreateToken
from peercron.core.model.tokens import Scope
from peercron.errors import Busy, NoLeader, OutcomeUnknown
from peercron.formats.api.batches import OPERATIONS_MAX
from peercron.formats.api.credentials import digest_of, fresh_token
from peercron.http_api.requests.idempotency import IDEMPOTENCY_KEY_MAX
from tests.http_api.conftest import Site, StartSite

COUNTER = "/v1/state/default/n:incr"


def put(key: str, value: str = "1", **headers: str) -> dict[str, Any]:
    named = {name.replace("_", "-"): text for name, text in headers.items()}
    return {"method": "PUT", "path": f"/v1/state/default/{key}", "body": value, "headers": named}


async def run(site: Site, *operations: dict[str, Any], **more: Any) -> list[dict[str, Any]]:
    answer = await site.ask("POST", "/v1/batch", {"operations": list(operations)}, **more)
    assert answer.status == 200, answer.text
    responses: list[dict[str, Any]] = answer.json["responses"]
    return responses


async def test_each_operation_has_the_response_of_a_separate_request(site: Site) -> None:
    requests: list[tuple[str, str, bytes | None, dict[str, str]]] = [
        ("PUT", "/v1/state/default/a%2Fb", b'{"n": 1}', {"Content-Type": "application/json"}),
        ("PUT", "/v1/state/default/a%2Fb", b"{", {"Content-Type": "application/json"}),
        ("PUT", "/v1/state/default/a%2Fb?ttl=1", b"", {}),
        ("PUT", "/v1/state/default/a%2Fb", b"1", {"If-None-Match": "*"}),
        ("PUT", "/v1/state/default/k?tll=1s", b"1", {}),
        ("POST", COUNTER, b'{"by": "x"}', {"Content-Type": "application/json"}),
        ("DELETE", "/v1/state/default/absent", None, {}),
        ("POST", "/v1/locks/default/l:release", b'{"token": 1}', {"Content-Type": "application/json"}),
        ("POST", "/v1/state/default/k", b"{}", {"Content-Type": "application/json"}),
        ("DELETE", "/v1/nowhere", None, {}),
    ]
    for method, path, body, headers in requests:
        alone = await site.ask(method, path, body, headers=headers)
        operation = {"method": method, "path": path, "body": (body or b"").decode(), "headers": headers}
        (batched,) = await run(site, operation)
        found, expected = json.loads(batched["body"]), alone.json
        if alone.status == 200:  # both requests write the same key, so its revision grows
            assert found.pop("revision") > expected.pop("revision")
        assert (batched["status"], found) == (alone.status, expected)
        assert batched["headers"]["Content-Type"] == alone.headers["Content-Type"]


async def test_binary_values_are_sent_as_base64(site: Site) -> None:
    operation = put("k", Content_Type="application/octet-stream") | {"base64": "/wA=", "body": ""}
    assert [response["status"] for response in await run(site, operation)] == [200]
    assert (await site.get("/v1/state/default/k")).body == b"\xff\x00"


async def test_all_operations_are_proposed_together(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    """No operation waits for the result of another one, so all of them become one log entry with one sync."""
    propose, all_proposed, count = site.node.propose, asyncio.Event(), 0

    async def wait_for_others(*asked: Any) -> Any:
        nonlocal count
        count += 1
        if count == 50:
            all_proposed.set()
        async with asyncio.timeout(5):
            await all_proposed.wait()
        return await propose(*asked)

    monkeypatch.setattr(site.node, "propose", wait_for_others)
    assert {response["status"] for response in await run(site, *(put(f"k{n}") for n in range(50)))} == {200}


@pytest.mark.parametrize("error", [NoLeader(), Busy(), OutcomeUnknown()])
async def test_an_operation_that_fails_does_not_affect_the_others(
    site: Site, monkeypatch: pytest.MonkeyPatch, error: Exception
) -> None:
    propose = site.node.propose

    async def fail_for_one_key(command: Any, *asked: Any) -> Any:
        if command.key == "bad":
            raise error
        return await propose(command, *asked)

    monkeypatch.setattr(site.node, "propose", fail_for_one_key)
    responses = await run(site, put("a"), put("bad"), put("b"))
    assert [response["status"] for response in responses] == [200, json.loads(responses[1]["body"])["status"], 200]
    assert json.loads(responses[1]["body"])["code"] == error.code  # type: ignore[attr-defined]
    assert sorted(site.node.state.keys["default"]) == ["a", "b"]


async def test_an_operation_and_a_separate_request_share_their_idempotency_key(start_site: StartSite) -> None:
    """A client may send a write in a batch, and retry it separately at a node that does not support batches."""
    first, second = await start_site(), await start_site("n2")
    operation = {"method": "POST", "path": COUNTER, "body": '{"by": 5}', "headers": {"Idempotency-Key": "abc"}}
    (batched,) = await run(first, operation)
    headers = {"Idempotency-Key": "abc", "Content-Type": "application/json"}
    alone = await second.ask("POST", COUNTER, b'{"by": 5}', headers=headers)
    assert (alone.status, alone.json) == (200, json.loads(batched["body"]))
    assert (await second.get("/v1/state/default/n")).json == 5


async def test_a_batch_that_is_sent_again_with_its_key_is_carried_out_once(start_site: StartSite) -> None:
    first, second = await start_site(), await start_site("n2")
    operations = [{"method": "POST", "path": COUNTER}] * 3
    answers = [await run(site, *operations, headers={"Idempotency-Key": "abc"}) for site in (first, second)]
    assert answers[0] == answers[1]
    assert (await second.get("/v1/state/default/n")).json == 3


async def test_the_key_of_a_batch_can_have_the_full_length(site: Site) -> None:
    operations = [{"method": "POST", "path": COUNTER}] * 3
    for _ in range(2):
        answers = await run(site, *operations, headers={"Idempotency-Key": "k" * IDEMPOTENCY_KEY_MAX})
        assert [answer["status"] for answer in answers] == [200] * 3
    assert (await site.get("/v1/state/default/n")).json == 3


async def test_only_changes_of_data_can_be_batched(site: Site) -> None:
    token = fresh_token()
    await site.node.do(CreateToken("ops", digest_of(token), (Scope.ADMIN,)))
    headers = {"Authorization": f"Bearer {token}"}
    others = [{"method": "POST", "path": f"/v1/{path}"} for path in ("cluster:pause", "jobs/hello:run", "batch")]
    responses = await run(site, *others, put("k"), headers=headers)
    assert [response["status"] for response in responses] == [400, 400, 400, 200]
    assert "must be sent as a separate request" in responses[0]["body"]
    assert not site.node.state.paused


async def test_a_batch_needs_a_token_if_the_cluster_has_tokens(site: Site) -> None:
    await site.node.do(CreateToken("ops", digest_of(fresh_token()), (Scope.ADMIN,)))
    answer = await site.ask("POST", "/v1/batch", {"operations": [put("k")]})
    assert (answer.status, answer.json["code"]) == (401, "unauthenticated")
    assert not site.node.state.keys


@pytest.mark.parametrize(
    ("operations", "path"),
    [
        (None, "operations"),
        ([{"method": "GET", "path": "/"}], "operations[0].method"),
        ([put("a"), {"method": "PUT"}], "operations[1]"),
        ([put("a") | {"path": "a b"}], "operations[0].path"),
        ([put("a") | {"headers": {"Authorization": "x"}}], "operations[0].headers"),
        ([put("a")] * (OPERATIONS_MAX + 1), "operations"),
        ([put("a"), put("b") | {"body": "1", "base64": "Mg=="}], "operations[1]"),
    ],
)
async def test_an_invalid_batch_changes_nothing(site: Site, operations: Any, path: str) -> None:
    answer = await site.ask("POST", "/v1/batch", {"operations": operations})
    assert (answer.status, answer.json["code"]) == (422, "invalid")
    assert answer.json["errors"][0]["path"].startswith(path)
    assert not site.node.state.keys


async def test_a_wrong_field_of_an_operation_is_explained(site: Site) -> None:
    for wrong, form in (
        ({"method": "GET"}, "PUT, POST or DELETE"),
        ({"path": "http://host/v1/state/a/b"}, "like /v1/state/"),
        ({"headers": {"X": "1"}}, "Content-Type, Idempotency-Key"),
    ):
        answer = await site.ask("POST", "/v1/batch", {"operations": [put("k") | wrong]})
        assert form in answer.json["errors"][0]["message"]
