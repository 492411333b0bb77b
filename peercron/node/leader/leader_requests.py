"""Sends requests that only the leader can answer, and answers those of other nodes while this node leads.

Requests and answers are messages that may be lost, so an unanswered request is sent again, possibly to a new leader.
Every request must therefore be idempotent.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Any, Final

from peercron.clock import Clock
from peercron.consensus.driver import Driver
from peercron.errors import NoLeader, OutcomeUnknown, ProposalError, Refused
from peercron.formats.service_steps import received, step_views
from peercron.system.background_tasks import Tasks

log = logging.getLogger(__name__)

#: A request without an answer is repeated after this long.
REPEAT_S: Final = 2.0
#: Pause between two attempts to send a request, for example while there is no leader.
PAUSE_S: Final = 0.05
#: Maximum number of requests that are handled at the same time. Further ones are dropped; their senders repeat them.
HANDLED_MAX: Final = 64
#: The kinds of messages that this module sends between nodes: a request, and the answer to it.
MAIL: Final = frozenset({"ask", "told"})

#: Takes (member id of the sender, body) and returns the answer. Raises NoLeader or Refused.
Handler = Callable[[str, Any], Awaitable[Any]]


class LeaderRequests:
    """Sends requests to the leader. While this node leads, its registered handlers answer the requests of all nodes."""

    def __init__(self, driver: Driver, clock: Clock) -> None:
        self._driver, self._clock = driver, clock
        self._handlers: dict[str, Handler] = {}
        self._pending: dict[int, asyncio.Future[Any]] = {}
        self._number = 0
        self._tasks = Tasks()

    def handle(self, request: str, handler: Handler) -> None:
        """Register the handler for a kind of request. The handler must raise NoLeader if this node does not lead."""
        self._handlers[request] = handler

    async def ask(self, request: str, body: Any, timeout_s: float) -> Any:
        """Send a request to the leader and return its answer.

        Raises:
            Refused: the leader refused the request.
            NoLeader: there was no leader to ask.
            OutcomeUnknown: the leader did not answer in time.
        """
        until_s = self._clock.monotonic() + timeout_s
        problem: ProposalError = NoLeader()
        while (left_s := until_s - self._clock.monotonic()) > 0:
            try:
                async with asyncio.timeout(min(left_s, REPEAT_S)):
                    return await self._ask_once(request, body)
            except NoLeader as error:
                problem = problem if isinstance(problem, OutcomeUnknown) else error
            except (TimeoutError, OutcomeUnknown):
                problem = OutcomeUnknown()
            await asyncio.sleep(PAUSE_S)
        raise problem

    def repeat(self) -> None:
        """Repeat the unanswered requests, because the leader has changed or come back."""
        for future in self._pending.values():
            if not future.done():
                future.set_exception(OutcomeUnknown())

    def on_mail(self, peer: str, kind: str, body: Any) -> None:
        """Handle a message of another node: `ask` is a request to the leader, `told` is the answer."""
        if kind == "ask":
            number, request, argument = body
            if len(self._tasks) < HANDLED_MAX:
                self._tasks.start(self._answer(peer, number, request, argument))
            return
        number, code, detail, value = body
        future = self._pending.get(number)
        if future is None or future.done():
            return
        if code is None:
            future.set_result(value)
        else:
            detail = received(detail, value)  # the value of an error is its steps
            future.set_exception(NoLeader(detail) if code == NoLeader.code else Refused(code, detail))

    def close(self) -> None:
        self._tasks.cancel()

    async def _ask_once(self, request: str, body: Any) -> Any:
        replica = self._driver.replica
        leader = replica.kernel.leader
        if leader is None or self._driver.halt_reason is not None:
            raise NoLeader
        if leader == replica.me:
            return await self._handle(replica.me, request, body)
        self._number += 1
        number = self._number
        future = self._pending[number] = asyncio.get_running_loop().create_future()
        try:
            self._mail(leader, "ask", (number, request, body))
            return await future
        finally:
            del self._pending[number]

    async def _handle(self, peer: str, request: str, body: Any) -> Any:
        handler = self._handlers.get(request)
        if handler is None:
            raise Refused(
                "invalid",
                f"the leader runs an older version of peercron that does not know the request {request!r}:"
                " upgrade all members",
            )
        return await handler(peer, body)

    async def _answer(self, peer: str, number: int, request: str, argument: Any) -> None:
        answer: tuple[int, str | None, str, Any]
        try:
            answer = (number, None, "", await self._handle(peer, request, argument))
        except ProposalError as error:
            answer = (number, error.code, str(error), step_views(error))
        except Exception as error:
            log.exception("leader_request_failed", extra={"request": request, "peer": peer})
            answer = (number, "internal", type(error).__name__, [])
        self._mail(peer, "told", answer)

    def _mail(self, peer: str, kind: str, body: Any) -> None:
        self._driver.replica.mail(peer, kind, body)
        self._driver.schedule_turn()
