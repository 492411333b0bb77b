"""Proposes the commands of workers, so that they crowd out neither each other nor the node's other proposals."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final

from peercron.consensus.proposer import PENDING_MAX
from peercron.core.command_result import Verdict
from peercron.core.commands import Command
from peercron.errors import ProposalError
from peercron.formats.wire.worker_messages import REPORTS_IN_FLIGHT_MAX
from peercron.node.replication.proposals import Submit

#: Maximum number of proposals for workers that wait for their verdict.
PROPOSED_MAX: Final = PENDING_MAX // 4
#: If this many commands wait to be proposed, a further one is taken only from a worker that has none waiting.
WAITING_MAX: Final = 4_096
TIMEOUT_S: Final = 5.0

#: Gets the verdict. None: the command was not taken, or its outcome is unknown.
OnVerdict = Callable[[Verdict | None], None]


class FairProposals:
    """Proposes at most PROPOSED_MAX commands at a time. Beyond that, the workers take turns.

    A worker repeats a report whose verdict is late. The copy shares that verdict, so a backlog does not feed itself.
    """

    def __init__(self, submit: Submit) -> None:
        self._submit = submit
        #: Worker id -> its commands that are not proposed yet. The first worker has the next turn.
        self._waiting: dict[str, deque[tuple[Command, list[OnVerdict]]]] = {}
        #: Worker id -> number of its commands without a verdict, over all its connections.
        self._taken: dict[str, int] = {}
        #: Worker id -> its newest command, while that has no verdict, and all who wait for the verdict.
        self._newest: dict[str, tuple[Command, list[OnVerdict]]] = {}
        self._waiting_count = self._proposed_count = 0

    def propose(self, worker_id: str, command: Command, on_verdict: OnVerdict) -> None:
        """Propose the command now or later, and call `on_verdict` exactly once."""
        taken = self._taken.get(worker_id, 0)
        if taken >= REPORTS_IN_FLIGHT_MAX or (self._waiting_count >= WAITING_MAX and worker_id in self._waiting):
            on_verdict(None)
            return
        self._taken[worker_id] = taken + 1
        if (newest := self._newest.get(worker_id)) is not None and newest[0] == command:
            newest[1].append(on_verdict)
            return
        newest = self._newest[worker_id] = command, [on_verdict]
        self._waiting.setdefault(worker_id, deque()).append(newest)
        self._waiting_count += 1
        self._propose_waiting()

    async def verdict_of(self, worker_id: str, command: Command) -> Verdict | None:
        """Propose the command, and return what `OnVerdict` gets."""
        result: asyncio.Future[Verdict | None] = asyncio.get_running_loop().create_future()
        self.propose(worker_id, command, result.set_result)
        return await asyncio.shield(result)

    def _propose_waiting(self) -> None:
        while self._waiting and self._proposed_count < PROPOSED_MAX:
            worker_id = next(iter(self._waiting))
            commands = self._waiting.pop(worker_id)
            command, waiters = commands.popleft()
            self._waiting_count -= 1
            if commands:
                self._waiting[worker_id] = commands
            try:
                future = self._submit(command, TIMEOUT_S)
            except ProposalError:
                self._finish(worker_id, waiters, None)
            else:
                self._proposed_count += 1
                future.add_done_callback(partial(self._decided, worker_id, waiters))

    def _decided(self, worker_id: str, waiters: list[OnVerdict], future: asyncio.Future[Verdict]) -> None:
        self._proposed_count -= 1
        self._finish(worker_id, waiters, None if future.cancelled() or future.exception() else future.result())
        self._propose_waiting()

    def _finish(self, worker_id: str, waiters: list[OnVerdict], verdict: Verdict | None) -> None:
        if worker_id in self._newest and self._newest[worker_id][1] is waiters:
            del self._newest[worker_id]
        self._taken[worker_id] -= len(waiters)
        if not self._taken[worker_id]:
            del self._taken[worker_id]
        for on_verdict in waiters:
            on_verdict(verdict)
