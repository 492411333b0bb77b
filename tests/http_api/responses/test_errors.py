"""Errors of the HTTP server: their responses, and what the server must survive."""

from __future__ import annotations

import asyncio
import io
import logging

import pytest

from peercron.core.command_result import Done
from peercron.core.commands import Command
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.idempotency import Once
from peercron.core.model.tokens import Scope
from peercron.errors import Busy, NoLeader, OutcomeUnknown, PeercronError, Refused
from peercron.http_api.responses.errors import SERVER_LOG
from tests.http_api.conftest import Site, StartSite
from tests.reserved_ports import free_port

JOB = {"name": "hello", "every": "1s", "shell": "true"}


@pytest.mark.parametrize(
    ("method", "path", "detail"),
    [
        ("PUT", "/v1/state/default/", "supports GET and HEAD, not PUT; a name in the path is empty"),
        ("POST", "/v1/state/default/:incr", "not POST; a name in the path is empty"),
        ("GET", "/v1/jobs/", "no route matches /v1/jobs/; a name in the path is empty"),
        ("POST", "/v1/queues//mail/items", "no route matches /v1/queues//mail/items; a name in the path is empty"),
        ("GET", "/v1/job", "no route matches /v1/job; /openapi.json lists all routes"),
        ("DELETE", "/v1/status", "/v1/status supports GET and HEAD, not DELETE"),
    ],
)
async def test_a_wrong_path_or_method_is_explained(site: Site, method: str, path: str, detail: str) -> None:
    assert (await site.ask(method, path)).json["detail"].endswith(detail)


@pytest.mark.parametrize(
    ("error", "status", "code", "retryable"),
    [
        (NoLeader(), 503, "no_leader", True),
        (Busy(), 429, "busy", True),
        (OutcomeUnknown(), 504, "unknown_outcome", False),
        (Refused("invalid", "name: x"), 422, "invalid", False),
        (Refused("limit", "too many"), 409, "limit", False),
        (Refused("stale_session", "expired"), 503, "stale_session", True),
        (Refused("internal", "KeyError"), 500, "internal", False),
        (PeercronError("odd"), 500, "error", False),
    ],
)
async def test_each_error_has_its_status_and_code(
    site: Site, error: PeercronError, status: int, code: str, retryable: bool
) -> None:
    site.node.fails = error
    answer = await site.ask("POST", "/v1/jobs", JOB)
    assert (answer.status, answer.json["code"], answer.json["retryable"]) == (status, code, retryable)
    assert answer.headers["Content-Type"].startswith("application/problem+json")
    assert answer.json["detail"] == str(error)
    assert answer.json["status"] == status
    assert (answer.headers.get("Retry-After") == "1") is retryable


async def test_without_a_leader_only_stale_reads_work(site: Site) -> None:
    site.node.has_leader = False
    answer = await site.get("/v1/jobs")
    assert (answer.status, answer.json["code"], answer.headers["Retry-After"]) == (503, "no_leader", "1")
    assert answer.headers["Peercron-Leader"] == ""
    assert (await site.get("/v1/jobs?consistency=stale")).status == 200
    assert (await site.get("/v1/status")).status == 200


async def test_every_response_has_the_position_of_the_node(site: Site) -> None:
    for path in ("/v1/jobs", "/v1/nothing", "/livez", "/v1/jobs/none"):
        answer = await site.get(path)
        assert answer.headers["Peercron-Index"] == str(site.node.state.index)
        assert answer.headers["Peercron-Term"] == "7"
        assert answer.headers["Peercron-Leader"] == "n1"
        assert answer.headers["X-Content-Type-Options"] == "nosniff"


async def test_unknown_paths_and_methods_have_their_own_status(site: Site) -> None:
    assert (await site.get("/v1/nothing")).json["code"] == "not_found"
    wrong = await site.ask("DELETE", "/v1/jobs")
    assert (wrong.status, wrong.json["code"]) == (405, "method_not_allowed")
    assert "GET" in wrong.headers["Allow"]


async def test_a_crashed_handler_is_answered_and_logged(
    site: Site, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def crash() -> dict[str, object]:
        raise ZeroDivisionError

    monkeypatch.setattr(site.node, "status", crash)
    with caplog.at_level(logging.ERROR):
        answer = await site.get("/v1/status")
    assert (answer.status, answer.json["code"]) == (500, "internal")
    assert "ZeroDivisionError" in caplog.text
    assert (await site.get("/livez")).status == 200


@pytest.mark.parametrize("body", [b"", b"{", b"\xff", b'{"a": 1} x', b"[" * 100_000])
async def test_a_body_that_is_not_json_is_rejected(site: Site, body: bytes) -> None:
    answer = await site.ask("POST", "/v1/jobs", body, headers={"Content-Type": "application/json"})
    assert (answer.status, answer.json["errors"][0]["path"]) == (400, "body")


async def test_other_content_types_than_json_are_rejected(site: Site) -> None:
    answer = await site.ask("POST", "/v1/jobs", b'{"name": "x"}', headers={"Content-Type": "text/plain"})
    assert (answer.status, answer.json["code"]) == (415, "media_type")


async def test_a_body_has_a_size_limit(site: Site) -> None:
    async with site.session.put(f"{site.url}/v1/state/default/k", data=io.BytesIO(b"x" * (1024 * 1024 + 1))) as answer:
        body = await answer.json(content_type=None)
    assert (answer.status, body["code"]) == (413, "too_large")


async def test_a_page_of_another_site_cannot_write(site: Site) -> None:
    answer = await site.ask("POST", "/v1/jobs/hello:run", headers={"Origin": "http://evil.example"})
    assert (answer.status, answer.json["code"]) == (403, "forbidden")
    assert (await site.ask("POST", "/v1/jobs/x:run", headers={"Sec-Fetch-Site": "cross-site"})).status == 403
    own = await site.ask("POST", "/v1/jobs", JOB, headers={"Origin": site.url})
    assert own.status == 201


async def test_dns_rebinding_is_rejected(site: Site) -> None:
    answer = await site.get("/v1/jobs", headers={"Host": "evil.example:80"})
    assert (answer.status, answer.json["code"]) == (421, "misdirected")
    assert (await site.get("/v1/jobs", headers={"Host": "localhost:80"})).status == 200


CHROME = {"User-Agent": "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0"}
POWERSHELL = {"User-Agent": "Mozilla/5.0 (Windows NT; Windows NT 10.0; en-US) WindowsPowerShell/5.1.19041.1682"}


async def test_dns_rebinding_is_rejected_on_all_addresses_while_no_token_is_needed(start_site: StartSite) -> None:
    site = await start_site(
        "alpha", http=f"0.0.0.0:{free_port()}", insecure=True, peers=("127.0.0.1:7400", "db.example.:7400")
    )
    await start_site("Beta")

    async def status(host: str, **headers: str) -> int:
        return (await site.get("/v1/jobs", headers={"Host": host} | headers)).status

    for name in ("evil.example", "alpha.evil.example", "evil.example:8400"):
        assert await status(name, **CHROME) == 421
        assert await status(name, Origin=f"http://{name}") == 421
        assert await status(name) == 200, "a client that is not a browser may use any name"
        assert await status(name, **POWERSHELL) == 200
    for name in ("10.0.0.7", "[fe80::1]:8400", "localhost", "alpha", "ALPHA:8400", "beta.", "db.example"):
        assert await status(name, **CHROME) == 200
    await site.node.do(CreateToken("ops", bytes(32), (Scope.ADMIN,)))
    assert await status("evil.example", **CHROME) == 401


async def test_a_committed_write_that_this_node_cannot_show_has_an_unknown_outcome(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def committed(command: Command, timeout_s: float, once: Once | None = None, by: str = "") -> Done:
        return Done(site.node.state.index + 100, 1)

    async def time_is_up(index: int, timeout_s: float) -> None:
        """Return as if the timeout had passed and no log entry had been applied."""

    monkeypatch.setattr(site.node, "propose", committed)
    monkeypatch.setattr(site.node, "wait_changed", time_is_up)
    answer = await site.ask("POST", "/v1/jobs", JOB)
    assert (answer.status, answer.json["code"]) == (504, "unknown_outcome")
    assert "committed as index" in answer.json["detail"]


async def test_garbage_on_the_socket_does_not_stop_the_server(site: Site) -> None:
    host, port = site.url.removeprefix("http://").split(":")
    for garbage in (b"\x00" * 1_000, b"GET / HTTP/9.9\r\n\r\n", b"POST /v1/jobs HTTP/1.1\r\nContent-Length: x\r\n\r\n"):
        reader, writer = await asyncio.open_connection(host, int(port))
        writer.write(garbage)
        await writer.drain()
        writer.write_eof()
        assert (await reader.read()).startswith((b"HTTP/1.1 400", b""))
        writer.close()
        await writer.wait_closed()
    assert (await site.get("/livez")).status == 200


async def test_the_error_names_an_address_in_use(start_site: StartSite) -> None:
    first = await start_site()
    with pytest.raises(PeercronError, match="cannot listen on"):
        await start_site("n2", http=first.url.removeprefix("http://"))


@pytest.mark.parametrize("value", ["x" * 100_000, list(range(10_000))])
async def test_errors_quote_only_the_start_of_a_long_value(site: Site, value: object) -> None:
    body = {"owner": [value], "ttl": value, "permits": value, "kind": value, "shared": value}
    answer = await site.ask("POST", "/v1/locks/default/l:acquire", body)
    assert {error["path"] for error in answer.json["errors"]} == set(body)
    assert len(answer.text) < 3_000


@pytest.mark.parametrize(
    "line", [b"GET /v1/jobs/\xc3\xa9 HTTP/1.1", b"GET /v1/\xff HTTP/1.1", b"G\xc3T / HTTP/1.1", b"\x16\x03\x01\x02"]
)
async def test_a_malformed_request_leaves_no_traceback(
    site: Site, line: bytes, caplog: pytest.LogCaptureFixture
) -> None:
    host, port = site.url.removeprefix("http://").split(":")
    reader, writer = await asyncio.open_connection(host, int(port))
    writer.write(line + b"\r\nHost: localhost\r\n\r\n")
    assert (await reader.readline()).split()[1] == b"400"
    writer.close()
    assert not [record for record in caplog.records if record.exc_info or record.levelno > logging.DEBUG]


async def test_an_unreadable_body_is_a_client_error(site: Site, caplog: pytest.LogCaptureFixture) -> None:
    answer = await site.ask("PUT", "/v1/state/default/k", b"no gzip", headers={"Content-Encoding": "gzip"})
    assert (answer.status, answer.json["errors"][0]["path"]) == (400, "body")
    assert answer.json["detail"] == "body: cannot be read: Can not decode content-encoding: gzip"
    host, port = site.url.removeprefix("http://").split(":")
    _, writer = await asyncio.open_connection(host, int(port))
    writer.write(b"PUT /v1/state/default/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\nabc")
    await writer.drain()
    writer.close()
    await writer.wait_closed()
    assert (await site.get("/livez")).status == 200
    assert not [record for record in caplog.records if record.exc_info or record.levelno > logging.DEBUG]


async def test_a_name_that_is_too_long_gets_a_normal_error_response(site: Site) -> None:
    answer = await site.ask("PUT", f"/v1/state/default/{'k' * 20_000}", b"v")
    assert (answer.status, answer.json["code"]) == (422, "invalid")


def test_other_server_errors_keep_their_traceback(caplog: pytest.LogCaptureFixture) -> None:
    SERVER_LOG.error("Error handling request", exc_info=ZeroDivisionError("a defect"))
    SERVER_LOG.error("a sentence without one")
    assert [bool(record.exc_info) for record in caplog.records] == [True, False]


MALFORMED_HEADERS = [
    *[("Host", text) for text in (b"[", b"[::1", b"]", "a\u2100b".encode())],
    *[("Origin", text) for text in (b"http://[", "http://a\u2100b/".encode(), b"\xff")],
    *[("Authorization", b"Bearer " + text) for text in (b"\xff", b"pcr_run_x_1_\xff", b"pcr_root_1_\xff")],
    *[("X-Hub-Signature-256", text) for text in (b"\xff", b"sha256=\xff")],
    *[(name, b"\xff") for name in ("Idempotency-Key", "If-Match", "Last-Event-ID", "Content-Type", "Accept", "Cookie")],
]


@pytest.mark.parametrize("is_open", [True, False])
async def test_a_malformed_header_is_a_client_error(
    site: Site, caplog: pytest.LogCaptureFixture, *, is_open: bool
) -> None:
    await site.ask("PUT", "/v1/jobs/hook", {"shell": "true", "webhook": True, "webhook_secret": {"value": "s"}})
    if not is_open:
        await site.node.do(CreateToken("ops", bytes(32), (Scope.ADMIN,)))
    host, port = site.url.removeprefix("http://").split(":")
    for name, value in MALFORMED_HEADERS:
        for line in (b"GET /v1/status", b"PUT /v1/state/default/k", b"POST /v1/hooks/hook"):
            reader, writer = await asyncio.open_connection(host, int(port))
            headers = {"Host": b"localhost", "Content-Length": b"0", "Connection": b"close"} | {name: value}
            lines = [key.encode() + b": " + text for key, text in headers.items()]
            writer.write(b"\r\n".join([line + b" HTTP/1.1", *lines, b"", b""]))
            status = int((await reader.readline()).split()[1])
            assert status < 500, (name, value, line)
            writer.close()
    assert not [record for record in caplog.records if record.exc_info or record.levelno > logging.DEBUG]
