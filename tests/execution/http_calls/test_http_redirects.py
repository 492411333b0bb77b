"""The request after a redirect, and the reason of its attempt."""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import trustme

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
    secure.redirect("/1", 302, "/2")
    secure.redirect("/2", 302, server.url)
    result = await node.run(get(f"{secure.url}/1", ca=str(tmp_path / "ca.pem")))
    assert (result.outcome, len(secure.requests), server.requests) == (AttemptState.FAILED, 2, [])
    assert "a redirect from https to http is not followed" in result.reason


async def test_a_redirect_with_a_login_and_no_host_is_no_internal_error(node: Harness, server: Server) -> None:
    server.redirect("/", 302, "http://[::1]@")
    result = await node.run(get(f"{server.url}/"))
    assert (result.outcome, result.reason) == (AttemptState.FAILED, "the call failed: a URL has a login, but no host")


async def test_a_301_to_another_host_turns_a_post_into_a_get_with_a_note(
    node: Harness, server: Server, other_host: Server
) -> None:
    server.redirect("/", 301, f"{other_host.url}/{'x' * 900}")
    other_host.reply(f"/{'x' * 900}", reason="y" * 900)
    result = await node.run(HttpTask("POST", f"{server.url}/", (("Content-Length", "3"),), b"a=1"), timeout_ms=5_000)
    assert (result.outcome, sent(other_host)) == (AttemptState.SUCCEEDED, [("GET", b"")])
    assert "; note: a 301 to another host turned the POST into a GET" in result.reason
    assert f"; redirected to {other_host.url}/xxx" in result.reason
    assert len(result.reason) <= REASON_CHARS_MAX
    assert "note: " not in (await node.run(get(f"{server.url}/"))).reason


async def test_the_host_header_of_a_job_names_its_host(node: Harness, server: Server, other_host: Server) -> None:
    server.redirect("/", 301, other_host.url)
    await node.run(HttpTask("POST", f"{server.url}/", (("Host", "127.0.0.2"),), b"a=1"))
    assert sent(other_host) == [("POST", b"a=1")]


async def test_a_301_to_the_same_url_does_not_repeat_the_post(node: Harness, server: Server) -> None:
    server.redirect("/", 301, "/")
    await node.run(HttpTask("POST", server.url, body=b"a=1"))
    assert sent(server)[:2] == [("POST", b"a=1"), ("GET", b"")]


@pytest.mark.parametrize(
    ("answer", "expected", "code"),
    [({}, {}, ""), ({"status": 403}, {}, "http_status"), ({}, {"expect_body": "done"}, "unexpected_response")],
)
async def test_a_redirected_attempt_names_its_end_without_credentials(
    node: Harness, server: Server, answer: dict, expected: dict, code: str
) -> None:
    server.redirect("/work", 302, server.url.replace("//", "//ann:pw@") + "/login?token=abc#top")
    server.reply("/login", **answer)
    result = await node.run(get(f"{server.url}/work", **expected))
    assert result.reason.endswith(f"; redirected to {server.url}/login")
    assert outcome_code(result.outcome, result.reason) == code


async def test_an_attempt_that_is_ended_names_where_it_was(node: Harness, server: Server) -> None:
    server.redirect("/work", 302, "/slow")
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
    server.redirect("/", 302, location)
    result = await node.run(get(f"{server.url}/"))
    assert outcome_code(result.outcome, result.reason) == "call_failed"
