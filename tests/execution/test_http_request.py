"""The result of an HTTP call follows from the status and the body of its response. These tests need no server."""

from __future__ import annotations

from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.core.model.task_kinds import HttpTask
from peercron.execution.constants import HTTP_BODY_BYTES_MAX
from peercron.execution.http_request import NOT_READ, Response, _read_response


def response(body: bytes = b"", *, status: int = 200, reason: str | None = "OK", ends: bool = True, length: Any) -> Any:
    """Return a response. `ends`: whether its end has arrived, too. `length`: its Content-Length, if it has one."""

    async def chunks() -> AsyncIterator[bytes]:
        yield body

    content = SimpleNamespace(iter_any=chunks, at_eof=lambda: ends)
    return SimpleNamespace(status=status, reason=reason, charset=None, content=content, content_length=length)


@pytest.mark.parametrize(
    ("size", "ends", "length", "is_cut"),
    [
        (HTTP_BODY_BYTES_MAX - 1, False, None, False),
        (HTTP_BODY_BYTES_MAX, True, None, False),
        (HTTP_BODY_BYTES_MAX, False, HTTP_BODY_BYTES_MAX, False),
        (HTTP_BODY_BYTES_MAX, False, None, True),
        (HTTP_BODY_BYTES_MAX, False, HTTP_BODY_BYTES_MAX + 1, True),
    ],
)
async def test_only_a_response_that_goes_on_after_the_maximum_counts_as_cut(
    size: int, length: int | None, *, ends: bool, is_cut: bool
) -> None:
    received = bytearray()
    await _read_response(response(b"x" * size, ends=ends, length=length), HttpTask("GET", "http://x/"), received)
    assert received == b"x" * size + NOT_READ * is_cut


@pytest.mark.parametrize(
    ("expected", "status", "ok"),
    [
        ((), 199, False),
        ((), 200, True),
        ((), 299, True),
        ((), 300, False),
        ((404, 410), 404, True),
        ((404, 410), 200, False),
    ],
)
async def test_a_call_succeeds_with_the_expected_status(expected: tuple[int, ...], status: int, *, ok: bool) -> None:
    task = HttpTask("GET", "http://x/", expect_status=expected, expect_body="done")
    for reason in ("Why", None):
        summary = f"HTTP {status} Why" if reason else f"HTTP {status}"
        assert await _read_response(
            response(b"done", status=status, reason=reason, length=4), task, bytearray()
        ) == Response(summary, ok)
        flaw = ", but the response does not contain 'done'" if ok else ""
        assert await _read_response(
            response(b"", status=status, reason=reason, length=0), task, bytearray()
        ) == Response(summary + flaw, ok=False)
