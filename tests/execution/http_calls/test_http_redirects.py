"""The request after a redirect, and the reason of its attempt."""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import trustme

from peercron.core.limits import NO_RETRY
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import HttpTask
from peercron.core.reasons.outcomes import outcome_code
from peercron.execution.constants import REASON_CHARS_MAX
from tests.execution.conftest import Harness
from tests.execution.http_calls import test_http_and_tcp_attempts as attempts
from tests.execution.http_calls.test_http_and_tcp_attempts import Server, get, serve
from tests.execution.secrets.test_masked_attempts import task_of
from tests.polling import until

node, server = attempts.node, attempts.server  # fixtures

pytestmark = pytest.mark.usefixtures("idle_time")


@pytest.fixture
async def other_host() -> AsyncIterator[Server]:
    async for made in serve(host="127.0.0.2"):
        yield made


@pytest.fixture
async def secure(tmp_path: Path) -> AsyncIterator[Server]:
    authority, context = trustme.CA(), ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    authority.issue_cert("127.0.0.1").configure_cert(context)
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    async for made in serve(context):
        yield made


def sent(server: Server) -> list[tuple[str, bytes]]:
    return [(method, body) for method, _, _, body in server.requests]


async def test_a_post_stays_one_after_a_301_from_http_to_https(
    node: Harness, server: Server, secure: Server, tmp_path: Path
) -> None:
    server.redirect("/work", 301, f"{secure.url}/work")
    result = await node.run(HttpTask("POST", f"{server.url}/work", body=b"a=1", ca=str(tmp_path / "ca.pem")))
    assert sent(secure) == [("POST", b"a=1")]
    assert result.reason == f"HTTP 200 OK; redirected to {secure.url}/work"


async def test_a_redirect_from_https_to_http_is_not_followed(
    node: Harness, server: Server, secure: Server, tmp_path: Path
) -> None:
    secure.redirect("/1", 307, "/2")
    secure.redirect("/2", 307, server.url)
    result = await node.run(get(f"{secure.url}/1", ca=str(tmp_path / "ca.pem")))
    assert (result.outcome, len(secure.requests), server.requests) == (AttemptState.FAILED, 2, [])
    assert "is not followed: it leads from https to http" in result.reason


async def test_a_redirect_with_a_login_and_no_host_is_no_internal_error(node: Harness, server: Server) -> None:
    server.redirect("/", 307, "http://[::1]@")
    result = await node.run(get(f"{server.url}/"))
    assert (result.outcome, result.reason) == (AttemptState.FAILED, "the call failed: a URL has a login, but no host")


@pytest.mark.parametrize("method", ["GET", "HEAD", "POST", "PUT"])
@pytest.mark.parametrize("status", [302, 303])
async def test_a_request_that_is_sent_to_a_login_page_fails_without_a_retry(
    node: Harness, server: Server, status: int, method: str
) -> None:
    server.redirect("/work", status, "/login?next=abc")
    result = await node.run(HttpTask(method, f"{server.url}/work"))
    assert (result.outcome, result.retry_after_ms, len(server.requests)) == (AttemptState.FAILED, NO_RETRY, 1)
    assert outcome_code(result.outcome, result.reason) == "http_status"
    assert f"the redirect to {server.url}/login is not followed" in result.reason
    assert f"add {status} to http.expect.status" in result.reason


async def test_a_redirect_that_the_job_expects_is_a_success(node: Harness, server: Server) -> None:
    server.redirect("/work", 303, "/done")
    result = await node.run(HttpTask("POST", f"{server.url}/work", expect_status=(200, 303)))
    assert (result.outcome, len(server.requests)) == (AttemptState.SUCCEEDED, 1)


@pytest.mark.parametrize("method", ["GET", "POST"])
async def test_a_301_to_another_host_fails(node: Harness, server: Server, other_host: Server, method: str) -> None:
    server.redirect("/", 301, f"{other_host.url}/{'x' * 900}")
    result = await node.run(HttpTask(method, f"{server.url}/"))
    assert (result.outcome, result.retry_after_ms, sent(other_host)) == (AttemptState.FAILED, NO_RETRY, [])
    assert f"the redirect to {other_host.url}/xxx" in result.reason
    assert result.reason.endswith("http.expect.status")
    assert len(result.reason) <= REASON_CHARS_MAX


@pytest.mark.parametrize(
    ("body", "media_type"),
    [
        (b"a=1&b=2", "application/x-www-form-urlencoded"),
        (b"{a: 1}", "application/x-www-form-urlencoded"),
        (b"\xff\x00", "application/x-www-form-urlencoded"),
        (b"[" * 60_000, "application/x-www-form-urlencoded"),
        (b' {"a": "b=c"}\n', "application/json"),
        (b"[1]", "application/json"),
    ],
    ids=lambda value: value[:9].hex() if isinstance(value, bytes) else "",
)
async def test_a_body_without_a_type_goes_as_json_or_as_a_form(
    node: Harness, server: Server, body: bytes, media_type: str
) -> None:
    await node.run(HttpTask("POST", server.url, body=body))
    await node.run(HttpTask("POST", server.url, (("content-type", "text/x"),), body))
    types = [{name.lower(): value for name, value in request[2].items()}["content-type"] for request in server.requests]
    assert (types, sent(server)) == ([media_type, "text/x"], [("POST", body)] * 2)


async def test_the_host_header_of_a_job_names_its_host(node: Harness, server: Server, other_host: Server) -> None:
    server.redirect("/", 301, other_host.url)
    await node.run(HttpTask("POST", f"{server.url}/", (("Host", "127.0.0.2"),), b"a=1"))
    assert sent(other_host) == [("POST", b"a=1")]


async def test_a_301_to_the_same_url_does_not_repeat_the_post(node: Harness, server: Server) -> None:
    server.redirect("/", 301, "/")
    result = await node.run(HttpTask("POST", server.url, body=b"a=1"))
    assert (sent(server), result.retry_after_ms) == ([("POST", b"a=1")], NO_RETRY)


@pytest.mark.parametrize(
    ("answer", "expected", "code"),
    [({}, {}, ""), ({"status": 403}, {}, "http_status"), ({}, {"expect_body": "done"}, "unexpected_response")],
)
async def test_a_redirected_attempt_names_its_end_without_credentials(
    node: Harness, server: Server, answer: dict, expected: dict, code: str
) -> None:
    server.redirect("/work", 307, server.url.replace("//", "//ann:pw@") + "/login?token=abc#top")
    server.reply("/login", **answer)
    result = await node.run(get(f"{server.url}/work", **expected))
    assert result.reason.endswith(f"; redirected to {server.url}/login")
    assert outcome_code(result.outcome, result.reason) == code


async def test_an_attempt_that_is_ended_names_where_it_was(node: Harness, server: Server) -> None:
    server.redirect("/work", 307, "/slow")
    server.hang("/slow")
    key = node.launch(get(f"{server.url}/work"))
    await until(lambda: len(server.requests) == 2)
    node.supervisor.stop(*key, "enough")
    assert (await node.result(key)).reason == f"enough; redirected to {server.url}/slow"


async def test_the_end_shows_no_segment_of_a_secret_url(node: Harness, server: Server, tmp_path: Path) -> None:
    (tmp_path / "url").write_text(f"{server.url}/k3y?sig=a%2fbcdefghijkl")
    server.redirect("/k3y", 301, "/new/k3y/")
    server.reply("/new/k3y/", text="not /k3y?sig=a%2fbcdefghijkl")
    result = await node.run(task_of(http={"url": {"file": str(tmp_path / "url")}}))
    assert (result.reason, result.output_tail) == (f"HTTP 200 OK; redirected to {server.url}/new/***/", "not ***")


@pytest.mark.parametrize("location", ["http://[", "https:", "https:///x", "http://127.0.0.1:port/"])
async def test_an_invalid_location_is_a_failure(node: Harness, server: Server, location: str) -> None:
    server.redirect("/", 307, location)
    result = await node.run(get(f"{server.url}/"))
    assert outcome_code(result.outcome, result.reason) in ("call_failed", "http_status")
