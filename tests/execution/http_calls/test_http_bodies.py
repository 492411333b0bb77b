"""An HTTP job reads each answer to its end, keeps a bounded part, and fails if the answer is incomplete."""

from __future__ import annotations

import asyncio
import gzip
import socket
import struct
import tracemalloc

import pytest
from aiohttp import web

from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import HttpTask
from peercron.core.reasons.outcomes import outcome_code
from peercron.execution import constants
from peercron.execution.interfaces import AttemptResult
from peercron.execution.outputs.pieces import read_pieces
from tests.execution.conftest import Harness
from tests.execution.http_calls import test_http_and_tcp_attempts as attempts
from tests.execution.http_calls.test_http_and_tcp_attempts import Server, get
from tests.local_server import serving
from tests.polling import until

node, server = attempts.node, attempts.server  # fixtures

pytestmark = pytest.mark.usefixtures("idle_time")

MIB = 1 << 20
ORDERS = 30_000


def stored(node: Harness, result: AttemptResult) -> bytes:
    return b"".join(piece.data for piece in read_pieces(node.supervisor.log_path(result.run_id, result.token)))


@pytest.mark.parametrize("status", [200, 302, 307, 500])
async def test_a_script_that_stops_when_its_client_hangs_up_does_all_its_work(
    node: Harness, server: Server, status: int
) -> None:
    done = 0

    async def script(request: web.Request) -> web.StreamResponse:
        nonlocal done
        response = web.StreamResponse(status=status, headers={"Location": "/result"})
        await response.prepare(request)
        while done < ORDERS:
            await response.write(b"." * 100_000)
            done += 100
        return response

    server.answers["/orders"] = script
    result = await node.run(get(f"{server.url}/orders"))
    assert (done, result.outcome is AttemptState.SUCCEEDED) == (ORDERS, status in (200, 307))


async def test_the_output_has_the_beginning_and_the_end_of_a_long_answer(node: Harness, server: Server) -> None:
    (node.data_dir / "output").mkdir()
    body = b"first\n" + b"x" * 3 * MIB + b"\nFatal error\n"
    server.reply("/", body=body)
    result = await node.run(get(f"{server.url}/"))
    assert result.output_tail.endswith("x\nFatal error\n")
    gap = b"\n... the middle of the response was read, but not kept: %d bytes in all ...\n" % len(body)
    assert stored(node, result) == body[:MIB] + gap + body[-constants.HTTP_BODY_END_BYTES_MAX :]


async def test_an_endless_answer_lasts_until_the_timeout(node: Harness, server: Server) -> None:
    async def flood(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        while True:
            await response.write(b"x" * 65_536)

    server.answers["/"] = flood
    assert (await node.run(get(f"{server.url}/"), timeout_ms=200)).outcome is AttemptState.TIMED_OUT


async def test_a_compressed_answer_is_searched_to_its_end_in_bounded_memory(node: Harness, server: Server) -> None:
    server.reply("/", body=gzip.compress(bytes(40 * MIB) + b"done", 3), headers={"Content-Encoding": "gzip"})
    tracemalloc.start()
    try:
        result = await node.run(get(f"{server.url}/", expect_body="done"))
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert result.outcome is AttemptState.SUCCEEDED
    assert peak < 12 * MIB


@pytest.mark.parametrize(("text", "flaw"), [("done", ""), ("gone", ", but the response does not contain 'gone'")])
async def test_a_text_is_sought_in_the_part_that_is_not_kept(
    node: Harness, server: Server, text: str, flaw: str
) -> None:
    server.reply("/", body=b"x" * 2 * MIB + b"done" + b"x" * MIB)
    result = await node.run(get(f"{server.url}/", expect_body=text))
    assert (result.reason, result.outcome is AttemptState.FAILED) == ("HTTP 200 OK" + flaw, bool(flaw))


@pytest.mark.parametrize(
    ("blanks", "end", "flaw"),
    [
        (2 * MIB, b"", ""),
        (2 * MIB, b"Fatal error", "is not JSON"),
        (4 * MIB - 12, b"", ""),
        (4 * MIB - 11, b"", "could not be checked: it has 4194305 bytes, and expect.json takes at most 4194304"),
    ],
)
async def test_json_is_judged_as_a_whole_or_not_at_all(
    node: Harness, server: Server, blanks: int, end: bytes, flaw: str
) -> None:
    server.reply("/", body=b'{"ok": true}' + b" " * blanks + end)
    result = await node.run(get(f"{server.url}/", expect_json='{"ok": true}'))
    assert result.outcome is (AttemptState.FAILED if flaw else AttemptState.SUCCEEDED)
    assert flaw in result.reason


@pytest.mark.parametrize("header", ["Content-Length: 9999999", "Transfer-Encoding: chunked"])
async def test_an_answer_that_breaks_off_is_a_failure(node: Harness, server: Server, header: str) -> None:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(f"HTTP/1.1 200 X\r\nLocation: {server.url}/\r\n{header}\r\n\r\n999999\r\n".encode())
        writer.write(b"x" * 2 * MIB)

    async with serving(answer) as address:
        result = await node.run(get(f"http://{address}/"))
    assert (outcome_code(result.outcome, result.reason), server.requests) == ("call_failed", [])
    assert "the response (HTTP 200) broke off after " in result.reason


@pytest.mark.parametrize("header", ["Content-Length: 50", "Content-Length: 5\r\nContent-Encoding: gzip"])
async def test_a_redirect_with_a_broken_body_is_followed(node: Harness, server: Server, header: str) -> None:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(f"HTTP/1.1 307 X\r\nLocation: {server.url}/\r\n{header}\r\n\r\nmoved".encode())

    async with serving(answer) as address:
        result = await node.run(get(f"http://{address}/"))
    assert (result.outcome, len(server.requests)) == (AttemptState.SUCCEEDED, 1)
    assert result.reason == f"HTTP 200 OK; redirected to {server.url}/"


@pytest.mark.parametrize("is_reset", [False, True])
async def test_an_answer_without_a_length_is_complete_unless_its_connection_is_reset(
    node: Harness, *, is_reset: bool
) -> None:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.0 200 OK\r\n\r\nbegun")
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", is_reset, 0))

    async with serving(answer) as address:
        result = await node.run(get(f"http://{address}/"))
    assert (result.outcome is AttemptState.FAILED, result.output_tail) == (is_reset, "begun")


@pytest.mark.parametrize("direct", [False, True])
@pytest.mark.parametrize("method", ["GET", "PUT", "DELETE", "POST"])
async def test_a_request_without_an_answer_is_not_sent_again(node: Harness, method: str, *, direct: bool) -> None:
    requests = []

    async def hang_up(reader: asyncio.StreamReader, _: asyncio.StreamWriter) -> None:
        requests.append(await reader.readuntil(b"\r\n\r\n"))

    async with serving(hang_up) as address:
        result = await node.run(HttpTask(method, f"http://{address}/", direct=direct))
    assert (len(requests), result.reason) == (1, "the call failed: Server disconnected")


@pytest.mark.parametrize(
    "headers",
    [
        b"X: " + b"x" * (constants.HTTP_HEADER_BYTES_MAX + 1) + b"\r\n",
        b"X: x\r\n" * (constants.HTTP_HEADERS_MAX + 1),
        b"Content-Encoding: gzip\r\n",
    ],
    ids=["a long header", "many headers", "a wrong encoding"],
)
async def test_an_answer_that_cannot_be_read_is_a_failure(node: Harness, headers: bytes) -> None:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 12\r\n" + headers + b"\r\nis not gzip.")

    async with serving(answer) as address:
        result = await node.run(get(f"http://{address}/"))
    assert outcome_code(result.outcome, result.reason) == "call_failed"


@pytest.mark.parametrize("inside", [1, 7, 20, 39])
async def test_no_part_of_a_secret_stays_at_the_edges_of_the_gap(node: Harness, server: Server, inside: int) -> None:
    (node.data_dir / "output").mkdir()
    secret = b"QWZXJ" * 8
    after = constants.HTTP_BODY_END_BYTES_MAX - inside
    server.reply("/", body=b"." * (MIB - inside) + secret + b"." * MIB + secret + b"." * after)
    result = await node.run(get(server.url.replace("//", f"//ann:{secret.decode()}@")))
    assert not set(stored(node, result)) & set(secret)


async def test_a_stop_during_the_masking_keeps_the_verdict_and_shows_no_secret(
    node: Harness, server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    to_thread, masking = asyncio.to_thread, []

    async def slow(function, *arguments):
        if server.requests:
            masking.append(function)
            await asyncio.Event().wait()
        return await to_thread(function, *arguments)

    monkeypatch.setattr(asyncio, "to_thread", slow)
    server.reply("/", status=500, text="hunter22")
    key = node.launch(get(server.url.replace("//", "//ann:hunter22@")))
    await until(lambda: masking)
    node.supervisor.stop(*key, "enough")
    result = await node.result(key)
    assert (result.outcome, result.output_tail) == (AttemptState.FAILED, "")


@pytest.mark.parametrize(
    ("status", "header", "pause_ms"),
    [(429, "120", 120_000), (503, "7", 7_000), (503, "9999999", 3_600_000), (503, "soon", 0), (202, "120", 0)],
)
async def test_a_failure_reports_the_pause_that_the_server_asks_for(
    node: Harness, server: Server, status: int, header: str, pause_ms: int
) -> None:
    server.reply("/", status=status, headers={"Retry-After": header})
    assert (await node.run(get(f"{server.url}/"))).retry_after_ms == pause_ms
