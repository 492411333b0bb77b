"""A background loop of the server continues after an error in its action."""

from __future__ import annotations

import logging

import pytest

from peercron.daemon.background.tasks import repeating
from tests.polling import until


async def test_an_error_is_logged_and_the_next_call_follows(caplog: pytest.LogCaptureFixture) -> None:
    calls = []

    async def action() -> None:
        calls.append(1)
        raise ZeroDivisionError

    with caplog.at_level(logging.ERROR):
        async with repeating(action, 0.001):
            await until(lambda: len(calls) > 2)
    assert {record.message for record in caplog.records} == {"background_action_failed"}
