"""Attempts that are HTTP calls: what is sent, what counts as success, and how they end.

Tests of TCP attempts are in test_tcp_exchange.py and test_http_and_tcp_attempts_in_manual_time.py.
"""

from __future__ import annotations

import asyncio
import math
import os
import socket
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest
import trustme
from aiohttp import web

from peercron.clock import LeaseClock, SystemClock
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import HttpTask
from peercron.execution import lease
from peercron.execution.constants import HTTP_BODY_BYTES_MAX, HTTP_REDIRECTS_MAX
from peercron.execution.http_calls import http_request
from peercron.execution.interfaces import Until
from peercron.system.net.forward_proxy import ForwardProxy
from tests.execution.conftest import Harness
from tests.local_server import serving
from tests.polling import until

pytestmark = pytest.mark.usefixtures("idle_time")

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class Server:
    """A local server that records requests. `answers` maps a path to its handler."""

    def __init__(self) -> None:
        self.requests: list[tuple[str, str, dict[str, str], bytes]] = []
        self.answers: dict[str, Handler] = {}
        self.url = ""
        self.disconnects = 0

    async def handle(self, request: web.Request) -> web.StreamResponse:
        self.requests.append((request.method, request.path_qs, dict(request.headers), await request.read()))
        handler = self.answers.get(request.path)
        try:
            return await handler(request) if handler else web.Response(text=f"hello {request.path}")
        except asyncio.CancelledError:
            self.disconnects += 1
            raise

    def redirect(self, path: str, status: int, to: str) -> None:
        async def answer(_: web.Request) -> web.Response:
            return web.Response(status=status, headers={"Location": to})

        self.answers[path] = answer

    def reply(self, path: str, **given: Any) -> None:
        async def answer(_: web.Request) -> web.Response:
            return web.Response(**given)

        self.answers[path] = answer

    def hang(self, path: str) -> None:
        async def answer(_: web.Request) -> web.Response:
            await asyncio.Event().wait()
            raise AssertionError

        self.answers[path] = answer


async def serve(tls: ssl.SSLContext | None = None, host: str = "127.0.0.1") -> AsyncIterator[Server]:
    made = Server()
    app = web.Application(client_max_size=2**24)
    app.router.add_route("*", "/{path:.*}", made.handle)
    runner = web.AppRunner(app, handler_cancellation=True, shutdown_timeout=0.1)
    await runner.setup()
    site = web.TCPSite(runner, host, 0, ssl_context=tls)
    await site.start()
    host, port = runner.addresses[0][:2]
    made.url = f"{'https' if tls else 'http'}://{host}:{port}"
    yield made
    await runner.cleanup()


@pytest.fixture
async def server() -> AsyncIterator[Server]:
    async for made in serve():
        yield made


@pytest.fixture
async def other_server() -> AsyncIterator[Server]:
    async for made in serve():
        yield made


@pytest.fixture
async def node(tmp_path: Any) -> AsyncIterator[Harness]:
    """A supervisor without a guardian, because none of these attempts is a command."""
    harness = Harness(tmp_path)
    harness.data_dir.mkdir()
    harness.supervisor.set_lease(math.inf, math.inf)
    yield harness
    await harness.supervisor.close(0)
    assert not harness.supervisor.running


def get(url: str, **given: Any) -> HttpTask:
    return HttpTask(method="GET", url=url, **given)


async def test_a_call_sends_the_job_s_request_and_the_headers_of_the_run(node: Harness, server: Server) -> None:
    task = HttpTask("post", f"{server.url}/a?b=c", (("X-Own", "1"), ("Peercron-Run-Id", "forged")), b"\x00body")
    env = {"PEERCRON_RUN_ID": "uid/1", "PEERCRON_FENCING_TOKEN": "42", "TRACEPARENT": "00-a-b-01"}
    result = await node.run(task, env=env)
    assert (result.outcome, result.reason, result.exit_code) == (AttemptState.SUCCEEDED, "HTTP 200 OK", None)
    assert result.output_tail == "hello /a"
    [(method, path, headers, body)] = server.requests
    assert (method, path, body) == ("POST", "/a?b=c", b"\x00body")
    assert headers["X-Own"] == "1"
    assert headers["Peercron-Run-Id"] == "uid/1", "a job cannot override the headers of the run"
    assert (headers["Peercron-Fencing-Token"], headers["traceparent"]) == ("42", "00-a-b-01")
    assert node.started[result.run_id, result.token] == result.started_ms


@pytest.mark.parametrize(
    ("status", "expected", "outcome"),
    [
        (204, (), AttemptState.SUCCEEDED),
        (299, (), AttemptState.SUCCEEDED),
        (404, (), AttemptState.FAILED),
        (500, (), AttemptState.FAILED),
        (404, (404, 410), AttemptState.SUCCEEDED),
        (200, (201,), AttemptState.FAILED),
        (302, (302,), AttemptState.SUCCEEDED),
        (300, (), AttemptState.FAILED),
        (304, (), AttemptState.FAILED),
    ],
)
async def test_the_status_determines_the_outcome(
    node: Harness, server: Server, status: int, expected: tuple[int, ...], outcome: AttemptState
) -> None:
    server.reply("/", status=status, reason="Odd", headers={"Location": "/other"})
    result = await node.run(get(f"{server.url}/", expect_status=expected))
    assert result.outcome is outcome
    assert result.reason == f"HTTP {status} Odd"
    assert len(server.requests) == 1


async def test_a_status_line_that_is_not_utf_8_is_valid_text_in_the_result(node: Harness) -> None:
    """The replicated log can hold only valid text. With any other text, the end of the run would never be reported."""

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 500 Fehler f\xfcr\r\nContent-Length: 0\r\n\r\n")

    async with serving(answer) as address:
        result = await node.run(get(f"http://{address}/"))
    assert (result.outcome, result.reason) == (AttemptState.FAILED, r"HTTP 500 Fehler f\udcfcr")


async def test_a_response_of_the_maximum_size_is_complete(node: Harness, server: Server) -> None:
    server.reply("/", body=b"x" * HTTP_BODY_BYTES_MAX)
    assert (await node.run(get(f"{server.url}/"))).output_tail.endswith("x")


async def test_the_whole_response_is_kept_like_the_output_of_a_command(node: Harness, server: Server) -> None:
    (node.data_dir / "output").mkdir()
    text = "".join(f"line {n}\n" for n in range(50_000))
    server.reply("/", text=text, status=500)
    result = await node.run(get(f"{server.url}/"))
    path = node.supervisor.log_path(result.run_id, result.token)
    assert path is not None
    assert path.read_text() == text
    assert result.output_tail.endswith("line 49999\n")


async def test_the_part_of_a_response_before_a_timeout_is_kept(node: Harness, server: Server) -> None:
    async def begin(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        await response.write(b"begun")
        await asyncio.Event().wait()
        return response

    server.answers["/"] = begin
    result = await node.run(get(f"{server.url}/"), timeout_ms=500)
    assert (result.outcome, result.output_tail) == (AttemptState.TIMED_OUT, "begun")


STATUS = '{"status": "error", "ready": true, "items": [1, 2], "by": {"id": 7, "name": "Jörg"}}'


@pytest.mark.parametrize(
    ("expected", "reason"),
    [
        ({"expect_body": '"status": "error"'}, ""),
        ({"expect_body": "Jörg"}, ""),
        ({"expect_body": "ok"}, "does not contain 'ok'"),
        ({"expect_json": '{"ready": true, "by": {"id": 7}}'}, ""),
        ({"expect_json": '{"status": "ok"}'}, 'has "error" as status, not "ok"'),
        ({"expect_json": '{"ready": 1}'}, "has true as ready, not 1"),
        ({"expect_json": '{"by": {"mail": ""}}'}, "has no by.mail"),
        ({"expect_json": '{"items": [1]}'}, "has [1, 2] as items, not [1]"),
    ],
)
async def test_a_task_can_require_values_in_the_response(
    node: Harness, server: Server, expected: dict[str, str], reason: str
) -> None:
    server.reply("/", body=STATUS.encode("latin-1"), headers={"Content-Type": "application/json; charset=latin-1"})
    result = await node.run(get(f"{server.url}/", **expected))
    assert result.reason == ("HTTP 200 OK" + (f", but the response {reason}" if reason else ""))
    assert result.outcome is (AttemptState.FAILED if reason else AttemptState.SUCCEEDED)


async def test_a_response_that_is_not_json_fails_a_task_that_expects_json(node: Harness, server: Server) -> None:
    result = await node.run(get(f"{server.url}/", expect_json="{}"))
    assert (result.outcome, result.reason) == (AttemptState.FAILED, "HTTP 200 OK, but the response is not JSON")


async def test_a_long_reason_phrase_is_read(node: Harness) -> None:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 " + b"x" * 20_000 + b"\r\nContent-Length: 0\r\n\r\n")

    async with serving(answer) as address:
        assert (await node.run(get(f"http://{address}/"))).outcome is AttemptState.SUCCEEDED


async def test_long_headers_are_read(node: Harness, server: Server) -> None:
    server.reply("/", headers={"Content-Security-Policy": "x" * 20_000} | {f"X-{n}": "y" for n in range(200)})
    assert (await node.run(get(f"{server.url}/"))).outcome is AttemptState.SUCCEEDED


async def test_a_call_trusts_the_authorities_in_its_own_file(node: Harness, tmp_path: Path) -> None:
    authority, context = trustme.CA(), ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    authority.issue_cert("127.0.0.1").configure_cert(context)
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    async for server in serve(context):
        assert "certificate verify failed" in (await node.run(get(f"{server.url}/"))).reason
        trusting = get(f"{server.url}/", ca=str(tmp_path / "ca.pem"))
        assert (await node.run(trusting)).outcome is AttemptState.SUCCEEDED
        (tmp_path / "ca.pem").unlink()
        reason = (await node.run(trusting)).reason
        assert reason.endswith(f"cannot read the certificates in {tmp_path}/ca.pem: {os.strerror(2)}")


def test_the_kernel_ends_a_connection_whose_peer_is_gone() -> None:
    address = (socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", ("127.0.0.1", 1))
    with http_request.open_socket(address) as opened:
        assert opened.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE) == 1
        assert opened.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == 120_000


async def test_a_timeout_is_exact_and_the_session_ends_with_the_node(node: Harness, server: Server) -> None:
    server.hang("/")
    key = node.launch(get(f"{server.url}/"), timeout_ms=10_000_000)
    calls = node.supervisor._calls
    assert calls._calls[key].timeout_at - lease.now() == pytest.approx(10_000, abs=5)
    await until(lambda: server.requests)
    session = calls._session
    await calls.close()
    assert session is not None
    assert session.closed


async def test_time_in_which_the_host_is_suspended_counts(
    node: Harness, server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    server.hang("/")
    node.lease(3_600, 3_601)
    late = node.launch(get(f"{server.url}/"), timeout_ms=600_000)
    lost = node.launch(get(f"{server.url}/"))
    await until(lambda: len(server.requests) == 2)
    now = LeaseClock.monotonic
    monkeypatch.setattr(LeaseClock, "monotonic", lambda clock: now(clock) + 1_800)
    assert (await node.result(late)).reason == "timed out after 600 s"
    assert list(node.supervisor.running) == [lost]
    monkeypatch.setattr(LeaseClock, "monotonic", lambda clock: now(clock) + 7_200)
    assert (await node.result(lost)).reason == "the node's lease ended"


async def test_redirects_are_followed(node: Harness, server: Server) -> None:
    server.redirect("/1", 301, "/2")
    server.redirect("/2", 307, f"{server.url}/3?x=y")
    result = await node.run(get(f"{server.url}/1"))
    assert (result.outcome, result.output_tail) == (AttemptState.SUCCEEDED, "hello /3")


@pytest.mark.parametrize("method", ["POST", "PUT"])
@pytest.mark.parametrize("status", [301, 307, 308])
async def test_a_redirected_request_stays_what_it_was(node: Harness, server: Server, status: int, method: str) -> None:
    server.redirect("/1", status, "/2")
    await node.run(HttpTask(method, f"{server.url}/1", (("Content-Type", "text/x"),), b"body"))
    sent = [(each[0], each[2]["Content-Type"], each[3]) for each in server.requests]
    assert sent == [(method, "text/x", b"body")] * 2


async def test_a_redirect_loop_fails(node: Harness, server: Server) -> None:
    server.redirect("/1", 307, "/1")
    result = await node.run(get(f"{server.url}/1"))
    assert result.outcome is AttemptState.FAILED
    assert f"more than {HTTP_REDIRECTS_MAX} redirects" in result.reason
    assert len(server.requests) == HTTP_REDIRECTS_MAX + 1


@pytest.mark.parametrize("target", ["file:///etc/passwd", "ftp://127.0.0.1/x", "javascript:x", "unix:/x"])
async def test_redirects_to_other_schemes_are_not_followed(node: Harness, server: Server, target: str) -> None:
    server.redirect("/1", 307, target)
    result = await node.run(get(f"{server.url}/1"))
    assert result.outcome is AttemptState.FAILED
    assert "is not followed" in result.reason


async def test_private_headers_are_not_sent_to_another_host(
    node: Harness, server: Server, other_server: Server
) -> None:
    server.redirect("/1", 307, "/2")
    server.redirect("/2", 307, f"{other_server.url}/3")
    headers = (("authorization", "secret"), ("Cookie", "secret"), ("X-Own", "1"))
    await node.run(get(f"{server.url}/1", headers=headers), env={"PEERCRON_TOKEN": "secret", "PEERCRON_JOB": "j"})
    assert all("secret" in request[2].values() for request in server.requests)
    [(_, _, seen, _)] = other_server.requests
    assert "secret" not in seen.values()
    assert (seen["X-Own"], seen["Peercron-Job"]) == ("1", "j")


async def test_each_call_has_a_connection_of_its_own() -> None:
    """On a connection that was used before, aiohttp may send the same request twice."""
    session = http_request.open_session(ForwardProxy())
    assert session.connector is not None
    assert session.connector.force_close
    await session.close()


async def test_the_error_of_a_call_through_a_proxy_has_no_made_up_error_number() -> None:
    async with http_request.open_session(ForwardProxy({"http": "http://127.0.0.1:1"})) as session:
        with pytest.raises(OSError, match=r"^Cannot connect .* through the proxy 127.0.0.1:1$") as caught:
            await session.get("http://shop.example/")
    assert caught.value.strerror == str(caught.value)  # the log of `ping` and `--beat` has this text


async def test_cookies_are_not_kept_between_calls(node: Harness, server: Server) -> None:
    server.reply("/", headers={"Set-Cookie": "a=b"})
    for _ in range(2):
        await node.run(get(f"{server.url}/"))
    assert "Cookie" not in server.requests[1][2]


async def test_a_call_without_an_answer_times_out(node: Harness, server: Server) -> None:
    server.hang("/")
    result = await node.run(get(f"{server.url}/"), timeout_ms=150)
    assert (result.outcome, result.reason) == (AttemptState.TIMED_OUT, "timed out after 0.15 s")
    await until(lambda: server.disconnects == 1)


@pytest.mark.parametrize(
    ("url", "reason"),
    [
        ("http://127.0.0.1:1/", "the call failed: Cannot connect to host 127.0.0.1:1"),
        ("nonsense", "the call failed: nonsense"),
        ("http://[::1", "the call failed: "),
        ("ftp://127.0.0.1/", "the call failed: ftp://127.0.0.1/"),
    ],
)
async def test_a_call_that_cannot_be_made_fails_with_a_reason(node: Harness, url: str, reason: str) -> None:
    result = await node.run(get(url))
    assert result.outcome is AttemptState.FAILED
    assert result.reason.startswith(reason)


async def test_a_header_with_a_line_break_is_refused(node: Harness, server: Server) -> None:
    result = await node.run(get(f"{server.url}/", headers=(("X-Own", "a\r\nX-More: b"),)))
    assert result.outcome is AttemptState.FAILED
    assert not server.requests


async def test_a_stop_cancels_a_call(node: Harness, server: Server) -> None:
    server.hang("/")
    key = node.launch(get(f"{server.url}/"))
    await until(lambda: server.requests)
    node.supervisor.stop(*key, "enough")
    result = await node.result(key)
    assert (result.outcome, result.reason) == (AttemptState.CANCELLED, "enough")
    await until(lambda: server.disconnects == 1)


async def test_a_call_can_be_stopped_before_it_is_sent(node: Harness, server: Server) -> None:
    key = node.launch(get(f"{server.url}/"))
    node.supervisor.stop(*key, "enough")
    assert (await node.result(key)).outcome is AttemptState.CANCELLED
    assert not server.requests


async def test_a_call_ends_with_the_lease(node: Harness, server: Server) -> None:
    server.hang("/")
    lost = node.launch(get(f"{server.url}/"))
    kept = node.launch(get(f"{server.url}/"), keep_on_disconnect=True)
    await until(lambda: len(server.requests) == 2)
    node.lease(0.4, 0.5)
    node.lease(0.2, 0.3)
    ends_at = SystemClock().monotonic() + 0.2
    result = await node.result(lost)
    assert ends_at - 0.05 <= SystemClock().monotonic() < ends_at + 0.3
    assert (result.outcome, result.reason) == (AttemptState.LOST, "the node's lease ended")
    assert list(node.supervisor.running) == [kept]
    result = await node.run(get(f"{server.url}/"))
    assert (result.outcome, result.started_ms) == (AttemptState.LOST, None)
    assert len(server.requests) == 2, "nothing is called without a lease"


async def test_a_call_with_its_own_deadline_needs_no_lease_and_ends_at_the_deadline(
    node: Harness, server: Server
) -> None:
    server.hang("/")
    node.lease(-1.0, -1.0)
    now_s = SystemClock().monotonic()
    key = node.launch(get(f"{server.url}/"), until=Until(now_s + 0.3, now_s + 0.4), timeout_ms=60_000)
    await until(lambda: server.requests)
    await node.supervisor.kill_all("the session was lost")
    result = await node.result(key)
    assert now_s + 0.3 <= SystemClock().monotonic() < now_s + 0.8
    assert (result.outcome, result.reason) == (AttemptState.TIMED_OUT, "its deadline passed")
    assert result.deadline_passed


async def test_kill_all_ends_calls(node: Harness, server: Server) -> None:
    server.hang("/")
    keys = [node.launch(get(f"{server.url}/")) for _ in range(3)]
    await until(lambda: len(server.requests) == 3)
    await node.supervisor.kill_all("the session was lost")
    assert [node.results[key].outcome for key in keys] == [AttemptState.LOST] * 3


async def test_an_internal_error_fails_the_attempt(node: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    async def broken(*_: object) -> None:
        raise AssertionError("a bug")

    monkeypatch.setattr("peercron.execution.http_calls.http_client.send_request", broken)
    result = await node.run(get("http://127.0.0.1:1/"))
    assert result.outcome is AttemptState.FAILED
    assert "a bug" in result.reason
