"""Requests that are finished in the background after the caller has returned."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from peercron.client.leases import TRANSIENT
from peercron.errors import PeercronError
from peercron.system.background_tasks import Tasks

#: Pause between two attempts when no node could take the request.
RETRY_PAUSE_S: Final = 0.5
#: How long `close` waits for requests that are still in flight.
CLOSE_TIMEOUT_S: Final = 0.5

SendRequest = Callable[[], Awaitable[object]]


class UnfinishedRequests:
    """Retries requests until a node has answered, or until the client is closed."""

    def __init__(self) -> None:
        self._tasks = Tasks()
        #: The requests to send when the client is closed. The key is the owner of the request, such as a Lock.
        self._at_close: dict[object, SendRequest] = {}

    def add(self, send: SendRequest) -> None:
        """Send the request now, and again until a node answers. A refusal also ends the retries."""
        self._tasks.start(_send_until_answered(send))

    def finish(self, request: asyncio.Task[None], send: SendRequest) -> None:
        """Let a request in flight finish in the background. If it gets no answer, call `send` until a node answers."""
        self._tasks.keep(request)

        def send_again(request: asyncio.Task[None]) -> None:
            if not request.cancelled() and isinstance(request.exception(), TRANSIENT):
                self.add(send)

        request.add_done_callback(send_again)

    def at_close(self, owner: object, send: SendRequest) -> None:
        """Register a request to send when the client is closed. `discard(owner)` withdraws it."""
        self._at_close[owner] = send

    def discard(self, owner: object) -> None:
        self._at_close.pop(owner, None)

    async def close(self) -> None:
        """Send each request that was registered with `at_close`, without retries.

        Then wait up to CLOSE_TIMEOUT_S for the background requests, and cancel those that have not finished.
        """
        at_close, self._at_close = self._at_close, {}
        await asyncio.gather(*[_is_answered(send) for send in at_close.values()])
        await self._tasks.wait(CLOSE_TIMEOUT_S)
        await self._tasks.close()


async def _send_until_answered(send: SendRequest) -> None:
    answered = await _is_answered(send)
    while not answered:
        await asyncio.sleep(RETRY_PAUSE_S)
        answered = await _is_answered(send)


async def _is_answered(send: SendRequest) -> bool:
    try:
        await send()
    except TRANSIENT:
        return False
    except PeercronError:
        return True  # the cluster refused: the change was already made, or is impossible
    return True
