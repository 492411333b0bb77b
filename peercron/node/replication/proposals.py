"""Submits commands to the replicated log. A command that has no result in time ends with an error."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Final

from peercron.clock import Clock
from peercron.consensus.driver import Driver
from peercron.consensus.proposer import Proposer
from peercron.core.command_result import Done, Verdict
from peercron.core.commands import Command
from peercron.core.commands.older_levels import command_for_level
from peercron.core.model.idempotency import Once
from peercron.errors import Busy, NoLeader, OutcomeUnknown, ProposalError

#: How often the deadlines of pending proposals are checked.
CHECK_S: Final = 0.05

#: A function that submits a command with a timeout in seconds, like `Proposals.submit`.
Submit = Callable[[Command, float], "asyncio.Future[Verdict]"]


class Proposals:
    """Submits commands through the proposer. A timer checks the deadlines while any proposal is pending.

    `level` returns the feature level of the cluster.
    """

    def __init__(self, proposer: Proposer, driver: Driver, clock: Clock, level: Callable[[], int]) -> None:
        self._proposer, self._driver, self._clock, self._level = proposer, driver, clock, level
        self._timer: asyncio.TimerHandle | None = None
        self._counters = driver.counters
        #: Called with each command right after it is submitted. Its own proposals follow that command in the log.
        self.on_submit: Callable[[Command], None] = lambda _: None

    def __len__(self) -> int:
        return len(self._proposer)

    @property
    def session_used(self) -> bool:
        """True: this node has sent a proposal in its current session, so the cluster may know the session."""
        return self._proposer.session_used

    def submit(
        self, command: Command, timeout_s: float, *, once: Once | None = None, by: str = ""
    ) -> asyncio.Future[Verdict]:
        """Submit a command to the current leader, and resend it until its result is known or the timeout expires.

        Args:
            command: the command.
            timeout_s: how long to wait for the result.
            once: identifies the request. A repeated request gets the first answer and is not applied again.
            by: the name of the caller, see `Proposal.by`.

        Returns:
            a future that ends with the verdict, or with NoLeader, Busy or OutcomeUnknown.

        Raises:
            NoLeader: the consensus of this node has stopped.
            Busy: too many proposals are pending.
            Refused: the command is too large, or some members do not understand it yet.
        """
        return self._submit(command_for_level(command, self._level()), timeout_s, only_here=False, once=once, by=by)

    def submit_as_leader(self, command: Command, timeout_s: float) -> asyncio.Future[Verdict]:
        """Submit a command to this node's own log. If this node does not lead, the command is dropped.

        Returns and raises the same as `submit`. If the command is dropped, the future ends with an error, after
        `timeout_s` at the latest.
        """
        return self._submit(command, timeout_s, only_here=True, once=None)

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _submit(
        self, command: Command, timeout_s: float, *, only_here: bool, once: Once | None, by: str = ""
    ) -> asyncio.Future[Verdict]:
        if self._driver.halt_reason is not None:
            self._counters.proposals[NoLeader.code] += 1
            raise NoLeader(f"this node has stopped: {self._driver.halt_reason}")
        begun_s = self._clock.monotonic()
        try:
            future = self._proposer.propose(command, begun_s + timeout_s, here=only_here, once=once, by=by)
        except ProposalError as error:
            self._counters.proposals[_outcome_of(error)] += 1
            raise
        future.add_done_callback(partial(self._ended, begun_s))
        if self._timer is None:
            self._start_timer()
        self._driver.schedule_turn()
        self.on_submit(command)
        return future

    def _ended(self, begun_s: float, future: asyncio.Future[Verdict]) -> None:
        if self._timer is not None and not len(self._proposer):  # it would wake the node for nothing
            self._timer.cancel()
            self._timer = None
        if future.cancelled():
            self._counters.proposals["cancelled"] += 1
        elif error := future.exception():
            self._counters.proposals[_outcome_of(error)] += 1
        else:
            self._counters.proposals["done" if isinstance(future.result(), Done) else "refused"] += 1
            self._counters.proposal_s.observe(self._clock.monotonic() - begun_s)

    def _start_timer(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(CHECK_S, self._check)

    def _check(self) -> None:
        self._proposer.check(self._clock.monotonic())
        self._timer = None
        if len(self._proposer):
            self._start_timer()


def _outcome_of(error: BaseException) -> str:
    """Return the `outcome` label under which a proposal without a verdict is counted."""
    return error.code if isinstance(error, NoLeader | Busy | OutcomeUnknown) else "refused"
