"""Detects that the client of a long-running request has disconnected, and cancels the work for the request."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, Final, TypeVar

from peercron.errors import PeercronError

T = TypeVar("T")
#: Tells whether the client of a request has disconnected.
IsAbandoned = Callable[[], bool]

#: How often the connections of waiting requests are checked.
CHECK_INTERVAL_S: Final = 0.5


class ClientDisconnected(PeercronError):
    """The client closed the connection, so nobody receives a response."""

    code = "gone"


class DisconnectMonitor:
    """Checks the connections of a node's waiting requests. Its timer runs only while there is such a request."""

    def __init__(self) -> None:
        self._waiting: dict[asyncio.Task[Any], IsAbandoned] = {}
        self._timer: asyncio.TimerHandle | None = None

    async def run(self, is_abandoned: IsAbandoned, work: Coroutine[Any, Any, T]) -> T:
        """Run `work` and return its result. If the client disconnects, cancel the work and raise ClientDisconnected."""
        task = asyncio.get_running_loop().create_task(work)
        self._waiting[task] = is_abandoned
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(CHECK_INTERVAL_S, self._check)
        try:
            await asyncio.wait([task])
        finally:
            del self._waiting[task]
            task.cancel()
        if is_abandoned():
            raise ClientDisconnected
        return task.result()

    def _check(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(CHECK_INTERVAL_S, self._check) if self._waiting else None
        for task, is_abandoned in self._waiting.items():
            if is_abandoned():
                task.cancel()
