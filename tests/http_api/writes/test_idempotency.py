"""Idempotency-Key: a request that is sent twice is carried out once, even if it is sent to two nodes."""

from __future__ import annotations

import asyncio

import pytest

from peercron.core.apply import idempotency
from tests.http_api.conftest import Site, StartSite

KEY = {"Idempotency-Key": "abc"}
COUNTER = "/v1/state/default/n:incr"


async def test_a_retry_gets_the_first_response_and_changes_nothing(start_site: StartSite) -> None:
    first, second = await start_site(), await start_site("n2")
    answer = await first.ask("POST", COUNTER, {"by": 5}, headers=KEY)
    again = await second.ask("POST", COUNTER, {"by": 5}, headers=KEY)
    assert again.json == answer.json
    assert answer.json["value"] == 5
    assert (again.status, again.headers["ETag"]) == (answer.status, answer.headers["ETag"])
    assert (await first.get("/v1/state/default/n")).json == 5


async def test_a_retry_with_a_precondition_does_not_conflict_with_its_first_try(site: Site) -> None:
    headers = KEY | {"If-None-Match": "*"}
    answers = [await site.ask("PUT", "/v1/state/default/k", b"x", headers=headers) for _ in range(2)]
    assert [answer.status for answer in answers] == [200, 200]
    assert (await site.ask("PUT", "/v1/state/default/k", b"x", headers={"If-None-Match": "*"})).status == 412


async def test_a_run_is_started_once(site: Site) -> None:
    await site.put_job()
    ids = {(await site.ask("POST", "/v1/jobs/hello:run", headers=KEY)).json["id"] for _ in range(3)}
    assert len(ids) == 1


async def test_every_route_that_creates_something_creates_it_once(start_site: StartSite) -> None:
    first, second = await start_site(), await start_site("n2")
    for path, body in (
        ("/v1/queues/default/mail/items", {"payload": 1}),
        ("/v1/queues/default/mail:receive", {"max": 1}),
        ("/v1/clients", {"label": "batch/1"}),
        ("/v1/events/restocked", {}),
    ):
        headers = {"Idempotency-Key": path[-20:]}
        answers = [await site.ask("POST", path, body, headers=headers) for site in (first, second)]
        index = first.node.state.index
        assert answers[0].status < 300
        assert answers[0].json == answers[1].json, path
        assert (await second.ask("POST", path, body, headers=headers)).json == answers[0].json
        assert first.node.state.index == index


@pytest.mark.parametrize(("path", "lease"), [("/v1/queues/default/mail:receive", "token"), ("/v1/clients", "client")])
async def test_the_lifetime_of_what_a_retry_gets_starts_again(site: Site, path: str, lease: str) -> None:
    """The client counts `expires_in` from the retry. So the node must then renew the lease of the first request."""
    await site.ask("POST", "/v1/queues/default/mail/items", {"payload": 1})
    first = await site.ask("POST", path, {}, headers=KEY)
    assert site.node.renewed == []
    assert (await site.ask("POST", path, {}, headers=KEY)).json == first.json
    assert site.node.renewed == [first.json[lease]]


async def test_a_repeated_release_succeeds(start_site: StartSite) -> None:
    first, second = await start_site(), await start_site("n2")
    token = (await first.ask("POST", "/v1/locks/default/l:acquire", {"owner": "A"})).json["token"]
    answers = [
        await site.ask("POST", "/v1/locks/default/l:release", {"token": token}, headers=KEY) for site in (first, second)
    ]
    assert [answer.status for answer in answers] == [200, 200]
    assert (await first.ask("POST", "/v1/locks/default/l:release", {"token": token})).json["code"] == "stale_token"


async def test_a_refused_request_needs_a_new_key_to_be_carried_out_later(site: Site) -> None:
    assert (await site.ask("POST", "/v1/jobs/hello:run", headers=KEY)).status == 404
    await site.put_job()
    assert (await site.ask("POST", "/v1/jobs/hello:run", headers=KEY)).status == 404
    assert (await site.ask("POST", "/v1/jobs/hello:run", headers={"Idempotency-Key": "abd"})).status == 202


@pytest.mark.parametrize(("path", "body"), [(COUNTER, {"by": 6}), ("/v1/state/default/m:incr", {"by": 5})])
async def test_a_key_belongs_to_one_request(site: Site, path: str, body: object) -> None:
    await site.ask("POST", COUNTER, {"by": 5}, headers=KEY)
    answer = await site.ask("POST", path, body, headers=KEY)
    assert (answer.status, answer.json["code"]) == (422, "invalid")
    assert "a different request" in answer.json["detail"]


@pytest.mark.parametrize("key", ["", "x" * 121])
async def test_an_idempotency_key_that_is_empty_or_too_long_is_refused(site: Site, key: str) -> None:
    answer = await site.ask("POST", COUNTER, {}, headers={"Idempotency-Key": key})
    assert (answer.status, answer.json["errors"][0]["path"]) == (400, "header.Idempotency-Key")


async def test_a_retry_after_its_result_was_dropped_has_an_unknown_outcome(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(idempotency, "ANSWERS_KEPT", 1)
    before = (await site.get("/v1/state/default/")).headers["Peercron-Index"]
    for key in ("abc", "abd"):
        assert (await site.ask("POST", COUNTER, {"by": 5}, headers={"Idempotency-Key": key})).status == 200
    retry = await site.ask("POST", COUNTER, {"by": 5}, headers=KEY | {"Idempotency-Since": before})
    assert (retry.status, retry.json["code"]) == (504, "unknown_outcome")
    assert (await site.get("/v1/state/default/n")).json == 10
    wrong = await site.ask("POST", COUNTER, {}, headers=KEY | {"Idempotency-Since": "x"})
    assert (wrong.status, wrong.json["errors"][0]["path"]) == (400, "header.Idempotency-Since")


@pytest.mark.parametrize("path", [COUNTER, "/v1/locks/default/l:acquire"])
async def test_an_idempotency_key_must_be_utf8(site: Site, path: str) -> None:
    host = site.url.removeprefix("http://")
    name, _, port = host.partition(":")
    reader, writer = await asyncio.open_connection(name, int(port))
    body = b'{"owner": "me"}' if "locks" in path else b"{}"
    head = f"POST {path} HTTP/1.1\r\nHost: {host}\r\nContent-Type: application/json\r\nConnection: close\r\n"
    writer.write(head.encode() + b"Content-Length: %d\r\nIdempotency-Key: a\xff\r\n\r\n" % len(body) + body)
    answer = await reader.read()
    writer.close()
    assert answer.startswith(b"HTTP/1.1 400 "), answer
    assert b"header.Idempotency-Key: must be UTF-8" in answer


async def test_a_repeated_apply_lists_no_changes_that_it_has_not_made(site: Site) -> None:
    file = {"version": 1, "owner": "git", "jobs": [{"name": "keep", "every": "1h", "shell": "true"}]}
    first = await site.ask("POST", "/v1/apply?prune=1", file, headers=KEY)
    assert ([each["action"] for each in first.json["changes"]], "repeated" in first.json) == (["create"], False)
    await site.ask("POST", "/v1/apply?keep=1", file | {"jobs": [{"name": "later", "shell": "true"}]})
    again = await site.ask("POST", "/v1/apply?prune=1", file, headers=KEY)
    assert again.json == {"changed": 1, "changes": [], "repeated": True}
    assert (await site.get("/v1/jobs/later")).status == 200


async def test_a_repeated_silence_is_not_its_own_earlier_one(site: Site) -> None:
    body = {"pattern": "*", "duration": "1h"}
    first, again = [await site.ask("POST", "/v1/alerts:silence", body, headers=KEY) for _ in range(2)]
    assert again.json == first.json
    assert "earlier_until" in (await site.ask("POST", "/v1/alerts:silence", body)).json
