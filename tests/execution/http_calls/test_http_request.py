"""The result of an HTTP call follows from the status and the body of its response. These tests need no server."""

from __future__ import annotations

from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.core.model.task_kinds import HttpTask
from peercron.execution.http_calls.http_expectations import KeptBody
from peercron.execution.http_calls.http_request import Response, _read_response


def response(body: bytes, *, status: int, reason: str | None, length: int) -> Any:
    async def chunks() -> AsyncIterator[bytes]:
        yield body

    content = SimpleNamespace(iter_any=chunks)
    return SimpleNamespace(
        status=status, reason=reason, charset=None, content=content, content_length=length, headers={}
    )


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
            response(b"done", status=status, reason=reason, length=4), task, KeptBody()
        ) == Response(summary, ok)
        flaw = ", but the response does not contain 'done'" if ok else ""
        assert await _read_response(
            response(b"", status=status, reason=reason, length=0), task, KeptBody()
        ) == Response(summary + flaw, ok=False)
