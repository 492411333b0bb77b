"""A fake connection to a cluster, for tests in manual time. Each test sets the answers to the requests."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Callable, Coroutine, Mapping
from typing import Any

import pytest

from peercron.client.blocking_connection import Answer
from peercron.errors import PeercronError
from tests.manual_time_loop import run_in_manual_time

#: The answer to a request: an error, or the JSON of a response. An answer that takes time is (seconds, answer).
Reply = Any


class ScriptedConnection:
    """Takes the place of an `AsyncConnection`, and keeps the requests as (time in seconds, action, body).

    `replies`: action, like "locks/default/db:acquire" -> its answers. Each request takes the next answer. The last
    answer is used for all further requests. An action without answers succeeds.
    """

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.requests: list[tuple[float, str, Any]] = []
        self.replies: dict[str, list[Reply]] = {
            "clients": [{"client": 7, "expires_in": 30.0}, {"client": 8, "expires_in": 30.0}]
        }
        #: The argument `answer_s` of each request: how many seconds longer than usual the client waits for the answer.
        self.answers_s: list[float] = []
        #: The query parameters of each request.
        self.params: list[dict[str, str]] = []
        self.index = 1_000
        #: True: if an answer takes time, the node first reports that it has accepted the request.
        self.accepts = True
        monkeypatch.setattr(time, "clock_gettime", lambda _: asyncio.get_running_loop().time())

    def check_loop(self) -> None:
        """Accept every event loop."""

    async def request(
        self,
        method: str,
        path: str,
        body: object = None,
        *,
        params: Mapping[str, str] | None = None,
        answer_s: float = 0.0,
        on_accepted: Callable[[], object] | None = None,
        **_: object,
    ) -> Answer:
        action = path.removeprefix("/v1/")
        action = f"{method} {action}" if method == "DELETE" else action
        self.requests.append((round(asyncio.get_running_loop().time(), 2), action, body))
        self.answers_s.append(answer_s)
        self.params.append(dict(params or {}))
        replies = self.replies.get(action, [{"leases": [], "expires_in": 30.0}])
        reply = replies.pop(0) if len(replies) > 1 else replies[0]
        if isinstance(reply, tuple):
            delay_s, reply = reply
            if on_accepted is not None and self.accepts:
                on_accepted()
            await asyncio.sleep(delay_s)
        if isinstance(reply, PeercronError):
            raise reply
        return Answer(200, {"peercron-index": str(self.index)}, json.dumps(reply).encode())

    def take(self, action: str = "") -> list[tuple[float, str, Any]]:
        """Return the requests since the last `take`. With `action`, return only those whose path ends with `action`."""
        taken, self.requests = self.requests, []
        return [request for request in taken if request[1].endswith(action)]

    def run(self, test: Coroutine[object, object, None]) -> None:
        run_in_manual_time(test)
