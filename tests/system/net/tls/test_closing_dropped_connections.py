"""The context manager that collects TLS errors may begin in one `contextvars` context and end in another."""

from __future__ import annotations

import contextvars
import types

from peercron.system.net.tls.handshake_errors import tls_errors


@types.coroutine
def _pause() -> object:
    yield


async def _open_connection() -> None:
    with tls_errors():
        await _pause()


def test_a_dropped_attempt_to_connect_can_be_closed_outside_its_task() -> None:
    """After an event loop has ended, the garbage collector closes its coroutines, and may do so in another context."""
    attempt = _open_connection()
    contextvars.copy_context().run(attempt.send, None)
    attempt.close()
