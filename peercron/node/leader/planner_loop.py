"""Runs the planner while this node leads: wakes when something is due and proposes the planned commands."""

from __future__ import annotations

import asyncio
import logging
from typing import Final, NamedTuple

from peercron.core.command_result import Refusal, Refused, Verdict
from peercron.core.commands import Command
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.runs import AttemptFinished
from peercron.core.feature_level import is_served
from peercron.core.planner.planner import Planner
from peercron.errors import Busy, NoLeader
from peercron.execution.attached.processes import AttachedProcesses
from peercron.node.leader.cluster_clock import ClusterClock
from peercron.node.replication.proposals import Submit
from peercron.node.replication.state_machine import StateMachine
from peercron.system import periodic

log = logging.getLogger(__name__)

#: If the result of a planned command is unknown after this long, the command is planned again.
PLAN_TIMEOUT_S: Final = 5.0
#: Longest sleep between two checks, so that a jump of the wall clock is noticed.
SLEEP_S_MAX: Final = 1.0
#: Pause before another try if commands could not be submitted.
BUSY_PAUSE_S: Final = 0.05
#: How long the planner pauses after it has started slots. Slots that come due during the pause are started in one batch
#: afterwards, which saves log entries and thus time.
SLOTS_GATHERED_MS: Final = 10
#: If no command ends for this many reviews, not even by its timeout, the planner would wait for ever. It is replaced.
SILENT_REVIEWS_MAX: Final = 5
#: These refusals say nothing about the command, so they are no progress.
FRUITLESS: Final = frozenset({Refusal.STALE_SESSION, Refusal.INTERNAL})


class Review(NamedTuple):
    """How planning has gone since the last review."""

    #: The exception that has ended the planner. Empty: there was none.
    error: str
    #: True: there is no planner, or it has proposed commands and none has had a result.
    is_stalled: bool


class PlannerLoop:
    """While this node leads, asks the planner for due commands and proposes them.

    Args:
        machine: holds the state to plan for.
        submit: submits a command, see `Proposals.submit`.
        clock: decides what is due, and whether this node may plan at all.
    """

    def __init__(self, machine: StateMachine, submit: Submit, clock: ClusterClock) -> None:
        self._machine, self._submit, self._clock = machine, submit, clock
        self._planner: Planner | None = None
        #: True: this node leads, but proposes nothing. The next one finds the slots as after any downtime.
        self.is_held = False
        #: None: this node is not part of an application.
        self._processes: AttachedProcesses | None = None
        self._generation = self._seen_index = -1
        #: When this node began to plan as the leader, in UTC milliseconds; see `Planner`. None while it is not
        #: planning.
        self._leading_since_ms: int | None = None
        self._timer: asyncio.Handle | None = None
        #: True if `_check` is already scheduled for the next iteration of the event loop.
        self._checks_next = False
        #: Number of this planner's commands that wait for their verdict, and of the reviews since one has ended.
        self._pending = self._silent_reviews = 0
        #: Whether, since the last review, a command has had a result, and whether one has ended without any.
        self._has_result = self._has_failure = False
        #: The exception that has ended the planner. The next review starts another one.
        self._error = ""
        #: The last exception that was logged. A defect would otherwise log its traceback at each review.
        self._logged_error = ""

    def wait_for(self, processes: AttachedProcesses) -> None:
        """Let the slots that need one of these processes wait while none serves."""
        self._processes = processes
        processes.on_change.append(self._check)

    def lead(self) -> None:
        """Create a planner if there is none, or if a restored snapshot has replaced the state.

        Called after each turn of the consensus loop while this node leads and its clock is right.
        """
        if not is_served(self._machine.state):
            return
        if self._error or (self._planner is not None and self._generation == self._machine.generation):
            return
        if self._leading_since_ms is None or self._planner is not None:
            # This node has just begun to plan, or a restored snapshot has replaced the state. In both cases, the
            # planner assumes that the cluster had no leader until now. If a slot was due without a leader and gets no
            # run, it is recorded as skipped, not as missed.
            self._leading_since_ms = self._clock.now_ms()
        self._discard_planner()
        try:
            self._planner = Planner(
                self._machine.state, leading_since_ms=self._leading_since_ms, gathered_ms=SLOTS_GATHERED_MS
            )
        except Exception as error:  # noqa: BLE001 - see `_fail`
            self._fail(error)
        self._generation = self._machine.generation
        self._seen_index = -1

    def stop(self) -> None:
        """Stop planning until the next call of `lead`."""
        self._leading_since_ms = None
        self._discard_planner()

    @property
    def due_ms(self) -> int | None:
        """When the next command is due, in UTC milliseconds. None if there is none, or if this node is not planning."""
        return self._planner.next_due_ms() if self._planner is not None else None

    def after_turn(self) -> None:
        """Plan again if the state has changed. Called after each turn of the consensus loop."""
        if self._machine.state.index != self._seen_index:
            self._check()

    def follow(self, command: Command) -> None:
        """Propose what a command will make due. Call this right after it is submitted, so that one sync serves both."""
        planner = self._planner
        if planner is None or not isinstance(command, PutItem | AttemptFinished) or not self._may_plan():
            return
        try:
            following = planner.plan_after(command, self._now_ms())
            if following is not None and not self._propose(planner, following):
                self._check_soon()
        except Exception as error:  # noqa: BLE001 - see `_fail`
            self._fail(error)

    def review(self) -> Review:
        """Return how planning has gone. Replace a planner that has failed, and wake one whose timer was lost."""
        is_waiting = bool(self._pending or self._has_failure) and not self._has_result
        review = Review(
            self._error, is_stalled=is_waiting or (self._planner is None and is_served(self._machine.state))
        )
        self._silent_reviews = self._silent_reviews + 1 if is_waiting and not self._has_failure else 0
        if self._silent_reviews >= SILENT_REVIEWS_MAX:
            self._silent_reviews = 0
            self._discard_planner()
        self._error, self._has_result, self._has_failure = "", False, False
        if self._leading_since_ms is not None:
            self.lead()
            self._check()
        return review

    def _fail(self, error: Exception) -> None:
        """Drop the planner, whose tables may be half changed. `node.leader.planning` then hands leadership over."""
        self._error = f"{type(error).__name__}: {error}"
        if self._error != self._logged_error:
            self._logged_error = self._error
            log.error("planner_failed", exc_info=error)
        self._discard_planner()

    def _discard_planner(self) -> None:
        self._pending = 0
        if self._planner is not None:
            self._planner.close()
            self._planner = None
        self._cancel_timer()

    def _check(self) -> None:
        try:
            self._plan()
        except Exception as error:  # noqa: BLE001 - see `_fail`
            self._fail(error)

    def _plan(self) -> None:
        """Propose the commands that are due, and set a timer for the next one."""
        planner = self._planner
        if planner is None or not self._may_plan():
            self._seen_index = -1  # so `after_turn` checks again, even if the state has not changed
            return
        self._seen_index = self._machine.state.index
        self._cancel_timer()
        if self._processes is not None:
            planner.follow_application(is_absent=not self._processes.serving)
        due_ms = planner.next_due_ms()
        if due_ms is not None and due_ms <= self._now_ms():
            if not self._propose_due(planner):
                self._check_after(BUSY_PAUSE_S)
                return
            due_ms = planner.next_due_ms()
        if due_ms is not None:
            self._check_after(min(max(0.0, (due_ms - self._now_ms()) / 1000), SLEEP_S_MAX))

    def _may_plan(self) -> bool:
        return not self.is_held and self._clock.is_trusted()

    def _now_ms(self) -> int:
        """Return the time of the cluster, or the time of the last applied log entry if that is later."""
        return max(self._clock.now_ms(), self._machine.state.now_ms)

    def _propose_due(self, planner: Planner) -> bool:
        """Submit all due commands. Return False if some of them could not be submitted."""
        has_room = True
        for command in planner.plan(self._now_ms()):
            if has_room:
                has_room = self._propose(planner, command)
            else:
                planner.settle(command, None)
        return has_room

    def _propose(self, planner: Planner, command: Command) -> bool:
        """Submit a planned command. Return False if it could not be submitted."""
        try:
            future = self._submit(command, PLAN_TIMEOUT_S)
        except (Busy, NoLeader):  # NoLeader: the consensus of this node has stopped
            self._has_failure = True
            planner.settle(command, None)
            return False
        self._pending += 1
        future.add_done_callback(lambda done: self._settle(planner, command, done))
        return True

    def _settle(self, planner: Planner, command: Command, future: asyncio.Future[Verdict]) -> None:
        failed = future.cancelled() or future.exception() is not None
        verdict = None if failed else future.result()
        if planner is not self._planner:
            return
        self._pending -= 1
        if verdict is None or (isinstance(verdict, Refused) and verdict.code in FRUITLESS):
            self._has_failure = True
        else:
            self._has_result = True
        try:
            planner.settle(command, verdict)
        except Exception as error:  # noqa: BLE001 - see `_fail`
            self._fail(error)
            return
        self._check_soon()

    def _check_soon(self) -> None:
        if not self._checks_next:
            # One log entry can bring the results of many commands. A single check after all of them is enough.
            self._cancel_timer()
            self._timer, self._checks_next = asyncio.get_running_loop().call_soon(self._check), True

    def _check_after(self, delay_s: float) -> None:
        self._timer = periodic.call_within(delay_s, self._check)

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer, self._checks_next = None, False
