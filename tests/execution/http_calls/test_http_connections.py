"""A complete answer decides a call, whatever follows it, and an invalid answer has a true reason."""

from __future__ import annotations

import asyncio
import gzip
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager

import pytest

from peercron.core.model.health_checks import UrlProbe
from peercron.core.model.runs import AttemptState
from peercron.core.reasons.outcomes import outcome_code
from peercron.execution.http_calls.http_client import open_probe_session, probe_url
from peercron.node.outgoing.outgoing_session import open_outside_session
from tests.execution.conftest import Harness
from tests.execution.http_calls import test_http_and_tcp_attempts as attempts
from tests.execution.http_calls.test_http_and_tcp_attempts import get
from tests.local_server import serving

node = attempts.node  # a fixture

pytestmark = pytest.mark.usefixtures("idle_time")

OK = b"HTTP/1.1 200 OK\r\n"
AFTER_204 = b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\nbilled 5 orders"
#: Answer -> the reason and the output of its call.
COMPLETE = {
    AFTER_204: ("HTTP 204 No Content", ""),
    b"HTTP/1.1 204 No Content\r\nContent-Length: 4\r\n\r\ndone": ("HTTP 204 No Content", ""),
    b"HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 204 X\n\ndone\n\n": ("HTTP 204 X", ""),
    OK + b"Content-Length: 0\r\n\r\nNotice: x": ("HTTP 200 OK", ""),
    OK + b"Content-Length: 4\r\n\r\ndone\nWarning: x": ("HTTP 200 OK", "done"),
    OK + b"Content-Length: 4\r\n\r\ndoneHTTP/1.1 500 X\r\nContent-Length: 9\r\n\r\nx": ("HTTP 200 OK", "done"),
    OK + b"Transfer-Encoding: chunked\r\n\r\n4\r\ndone\r\n0\r\n\r\n\0\0": ("HTTP 200 OK", "done"),
    OK + b"Content-Length: 4\r\nX: y\r\ncontent-length:4 \r\n\r\ndone": ("HTTP 200 OK", "done"),
    OK + b"Content-Length: 4, 4\r\n\r\ndone": ("HTTP 200 OK", "done"),
    OK + b"Content-Length: 9\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n": ("HTTP 200 OK", "ok"),
    OK + b"Transfer-Encoding: chunked\r\nContent-Length: 9\r\n\r\n2\r\nok\r\n0\r\n\r\n": ("HTTP 200 OK", "ok"),
    OK + b"Powered By: x\r\nContent-Length: 4\r\n\r\ndone": ("HTTP 200 OK", "done"),
    OK + b"Content-Length: 4\r\nContent-Encoding: rare\r\n\r\ndone": ("HTTP 200 OK", "done"),
    OK + b"Content-Length: 4\r\nContent-Encoding: br\r\n\r\n?!?!": ("HTTP 200 OK", "?!?!"),
}


def answering(answer: bytes, step: int = 1 << 20) -> AbstractAsyncContextManager[str]:
    async def talk(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        for start in range(0, len(answer), step):
            if not writer.is_closing():
                writer.write(answer[start : start + step])
                await asyncio.sleep(0)

    return serving(talk)


@pytest.mark.parametrize("step", [1 << 20, 3])
@pytest.mark.parametrize("answer", COMPLETE, ids=range(len(COMPLETE)))
async def test_a_complete_answer_decides(node: Harness, answer: bytes, step: int) -> None:
    async with answering(answer, step) as address:
        result = await node.run(get(f"http://{address}/"))
    assert (result.outcome, result.reason, result.output_tail) == (AttemptState.SUCCEEDED, *COMPLETE[answer])


async def test_a_server_that_would_spoil_its_compression_is_not_asked_for_it(node: Harness) -> None:
    async def talk(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer as PHP does with `ob_gzhandler`, after a warning."""
        is_asked = b"gzip" in await reader.readuntil(b"\r\n\r\n")
        rest = b"Content-Encoding: gzip\r\n\r\nWarning " + gzip.compress(b"done") if is_asked else b"\r\nWarning done"
        writer.write(OK + rest)

    async with serving(talk) as address:
        result = await node.run(get(f"http://{address}/"))
    assert (result.outcome, result.output_tail) == (AttemptState.SUCCEEDED, "Warning done")


async def test_a_job_may_ask_for_compression(node: Harness) -> None:
    async def talk(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(OK + b"Content-Encoding: gzip\r\n\r\n" + gzip.compress(await reader.readuntil(b"\r\n\r\n")))

    async with serving(talk) as address:
        result = await node.run(get(f"http://{address}/", headers=(("Accept-Encoding", "gzip"),)))
    assert "Accept-Encoding: gzip" in result.output_tail


async def test_a_complete_failure_keeps_its_status(node: Harness) -> None:
    async with answering(b"HTTP/1.1 503 Busy\r\nContent-Length: 0\r\n\r\nlater") as address:
        assert (await node.run(get(f"http://{address}/"))).reason == "HTTP 503 Busy"


@pytest.mark.parametrize("expected", [{"expect_body": "done"}, {"expect_json": "1"}])
async def test_a_body_in_brotli_cannot_be_checked(node: Harness, expected: dict) -> None:
    async with answering(OK + b"Content-Length: 4\r\nContent-Encoding: br\r\n\r\ndone") as address:
        result = await node.run(get(f"http://{address}/", **expected))
    assert outcome_code(result.outcome, result.reason) == "unexpected_response"
    assert "could not be checked: it is compressed with br" in result.reason


@pytest.mark.parametrize(
    ("answer", "cause"),
    [
        (OK + b"Content-Length: 4\r\nContent-Length: 5\r\n\r\ndone.", "Content-Length"),
        (OK + b"Transfer-Encoding: chunked\r\n\r\n4\r\ndone\r\nxyz\r\n", "broke off"),
        (OK + b"Content-Length: 8\r\nContent-Encoding: gzip\r\n\r\nnot gzip", "content-encoding: gzip"),
        (b"SSH-2.0-OpenSSH\r\n", "status line"),
        (b"HTTP/1.1 200 OK\r\nX: " + b"x" * 300_000, "bytes"),
    ],
    ids=["two lengths", "a wrong chunk", "no gzip", "no HTTP", "an endless line"],
)
async def test_an_invalid_answer_has_its_cause_and_no_status_400(node: Harness, answer: bytes, cause: str) -> None:
    async with answering(answer) as address:
        result = await node.run(get(f"http://{address}/?key=abc"))
    assert outcome_code(result.outcome, result.reason) == "call_failed"
    assert cause in result.reason
    assert not any(text in result.reason for text in ("400,", "abc", "\n"))


async def test_probes_alerts_and_pings_take_a_complete_answer_too() -> None:
    async with answering(AFTER_204) as address, open_probe_session() as probes, open_outside_session(None) as outside:
        with ThreadPoolExecutor(1) as threads:
            assert await probe_url(probes, UrlProbe(f"http://{address}/"), threads) == (True, "HTTP 204 No Content")
        async with outside.post(f"http://{address}/") as response:
            assert response.status == 204


async def test_each_answer_on_a_kept_connection_is_read_alike() -> None:
    connections = []

    async def talk(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connections.append(writer)
        for answer in (OK + b"Content-Length: 0\r\n\r\n", OK + b"Content-Length: 0\r\n\r\n", AFTER_204):
            await reader.readuntil(b"\r\n\r\n")
            writer.write(answer)

    async with serving(talk) as address, open_outside_session(None) as outside:
        for status in (200, 200, 204):
            async with outside.get(f"http://{address}/") as response:
                assert (response.status, len(connections)) == (status, 1)
