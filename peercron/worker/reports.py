"""Sends a worker's reports through whichever voter serves it, a few at a time."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import NamedTuple

from peercron.core.command_result import Verdict
from peercron.core.commands import Command
from peercron.errors import NoLeader, OutcomeUnknown
from peercron.formats.wire.worker_messages import REPORTS_IN_FLIGHT_MAX, Answer, Report, Reported, UploadOutput


class _Pending(NamedTuple):
    report: Report | UploadOutput
    future: asyncio.Future[Verdict]
    timer: asyncio.TimerHandle


class Reports:
    """The reports that wait for a verdict. Each ends with its timeout, so their number follows that of the attempts."""

    def __init__(self) -> None:
        self._send: Callable[[Report | UploadOutput], None] | None = None
        self._last_number = 0
        self._pending: dict[int, _Pending] = {}
        #: Numbers of the pending reports that the current connection has not carried, oldest first.
        self._unsent: dict[int, None] = {}
        #: Numbers that the current voter must still answer. A report that has timed out counts until then.
        self._in_flight: set[int] = set()

    def submit(self, command: Command, timeout_s: float) -> asyncio.Future[Verdict]:
        """Return the future verdict. It raises NoLeader or OutcomeUnknown if there is none within the timeout."""
        assert isinstance(command, Reported), "validation keeps modes with other reports away from workers"
        return self.ask(lambda number: Report(number, command), timeout_s)

    def ask(self, numbered: Callable[[int], Report | UploadOutput], timeout_s: float) -> asyncio.Future[Verdict]:
        """Do as `submit` does, with the message that `numbered` makes for a number."""
        loop = asyncio.get_running_loop()
        number = self._last_number = self._last_number + 1
        future: asyncio.Future[Verdict] = loop.create_future()
        timer = loop.call_later(timeout_s, self._settle, number, None)
        self._pending[number], self._unsent[number] = _Pending(numbered(number), future, timer), None
        self._send_more()
        return future

    def use(self, send: Callable[[Report | UploadOutput], None] | None) -> None:
        """Send all pending reports over a new connection. None: there is no connection now."""
        self._send, self._in_flight, self._unsent = send, set(), dict.fromkeys(self._pending)
        self._send_more()

    def answered(self, answer: Answer) -> None:
        self._in_flight.discard(answer.number)
        self._settle(answer.number, answer.verdict)
        self._send_more()

    def give_up(self) -> None:
        """End all pending reports without a verdict."""
        for number in list(self._pending):
            self._settle(number, None)

    def _send_more(self) -> None:
        while self._send is not None and self._unsent and len(self._in_flight) < REPORTS_IN_FLIGHT_MAX:
            number = next(iter(self._unsent))
            del self._unsent[number]
            self._in_flight.add(number)
            self._send(self._pending[number].report)

    def _settle(self, number: int, verdict: Verdict | None) -> None:
        self._unsent.pop(number, None)
        pending = self._pending.pop(number, None)
        if pending is None:
            return
        pending.timer.cancel()
        if pending.future.done():
            return
        if verdict is not None:
            pending.future.set_result(verdict)
        elif self._send is None:
            pending.future.set_exception(NoLeader("no voter serves this worker now"))
        else:
            pending.future.set_exception(OutcomeUnknown("the voter has no verdict yet"))
