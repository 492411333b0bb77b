"""Starts the slots that this node owns, by its own clock and without a leader.

The runner takes the jobs from the replicated state or from the journal, whichever is newer. So a node continues even if
it is cut off or restarts without a quorum. It misses the changes that were made in the meantime.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from peercron.clock import Clock
from peercron.core.limits import GAP_SLOTS_MAX, SLICE_SLOTS_SEARCHED_MAX, TIME_AHEAD_MS_MAX
from peercron.core.model.runs import Attempt, AttemptState, Run, RunState
from peercron.core.model.slice_mode import SliceEntry
from peercron.core.queries.slots.rewinds import has_run_early
from peercron.core.reasons import coded
from peercron.core.reconciler.assignments import AttemptRows
from peercron.core.reconciler.slice_mode import LocalNode, SlicePlan, StartSlot, decide, local_ineligibility, plan_of
from peercron.core.schedule.slice_mode import INSTANT_NEVER, NodeSlots, stands_for_all
from peercron.core.schedule.slots import ScheduleError
from peercron.core.struct_rows import as_struct
from peercron.core.timer_queue import TimerQueue
from peercron.execution.interfaces import AttemptResult, AttemptSpec, Executor, Until
from peercron.node.replication.proposals import Submit
from peercron.node.replication.state_machine import StateMachine
from peercron.node.slice_mode.journal import SliceJournal
from peercron.node.slice_mode.json_view import job_view
from peercron.node.slice_mode.reporter import SliceReporter
from peercron.system import periodic

if TYPE_CHECKING:
    from peercron.formats.api.slice_mode import SliceJob

log = logging.getLogger(__name__)

#: Longest sleep before the runner looks for due slots again. It is short because someone may set the clock forward.
SLEEP_S_MAX: Final = 1.0
#: After its start, a node waits this long before it starts a slot. Meanwhile, the messages of the other members show
#: whether its clock is right.
SETTLE_S: Final = 2.0
#: If this node cannot read the schedule of a job, it tries again after this time.
RETRY_MS: Final = 60_000
#: One search for this node's next slot examines at most this many slots of the job. If all of them belong to other
#: nodes, the search continues when the last one is due. The limit is needed because a node may own no slot at all. For
#: example, with the schedule `* * * * *`, three nodes and slices of 5 s, every slot falls to the same node.
SLOTS_PER_SEARCH: Final = 10
#: Maximum time that the runner spends on due jobs before it lets the event loop do other work.
DECIDE_S_MAX: Final = 0.02


@as_struct
class RunningSlot:
    """A slot of this node whose attempt is alive."""

    uid: str
    key: str
    slot_ms: int


class Searched(NamedTuple):
    """A time range (`after_ms`, `through_ms`] in which the runner need not search for a job's slots again.

    Either this node has no slots in the range, or it has already started each one or recorded why it did not.
    """

    own: NodeSlots
    after_ms: int
    through_ms: int
    #: This node's first slot after `through_ms`. None: not known yet.
    slot_ms: int | None = None


class SliceRunner:
    """Starts this node's slots, records them in the journal and reports their results.

    Args:
        name: returns this node's name in the replicated state.
        machine: holds the state, which lists the jobs.
        clock: wall time decides what is due.
        journal: what this node has already done, on disk.
        spec: returns what the supervisor needs to run an attempt.
        clock_problem: takes (wall clock, time of the newest log entry) in ms. Returns why this node's clock is not
            trusted, or "" if it is trusted.
        submit: submits a command, see `Proposals.submit`.
        can_report: returns whether there is a leader and this node has an open session.
        supervisor: runs the attempts.
    """

    def __init__(
        self,
        *,
        name: Callable[[], str],
        machine: StateMachine,
        clock: Clock,
        journal: SliceJournal,
        spec: Callable[[AttemptRows], AttemptSpec],
        clock_problem: Callable[[int, int], str],
        submit: Submit,
        can_report: Callable[[], bool],
        supervisor: Executor,
    ) -> None:
        self._name, self._machine, self._clock, self._journal = name, machine, clock, journal
        self._spec, self._clock_problem, self._supervisor = spec, clock_problem, supervisor
        #: Job uids, ordered by the time of each job's next slot on this node. If that slot has not been found yet, the
        #: time is when the search continues.
        self._due = TimerQueue()
        #: Job uid -> the part of its schedule that was searched for this node's slots.
        self._searched: dict[str, Searched] = {}
        self._running: dict[tuple[str, int], RunningSlot] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._reporter = SliceReporter(name, journal, submit, can_report)
        #: Inputs of the last `_check_all_jobs` call: whether the state was older than the journal, the state's
        #: generation, and this node's name. `after_turn` uses them to decide whether to call it again.
        self._was_behind, self._generation, self._old_name = False, -1, ""
        self._started_ms, self._settled_s = 0, float("inf")
        #: Why this node's clock was not trusted at the last check. Empty: it was trusted.
        self._problem = ""
        #: The wall time at which a clock problem was last present, and a description of the problem.
        self._last_problem = (0, "")
        #: True: the node is shutting down and starts no more slots.
        self.stopping = False
        #: Returns whether this node is drained, although the state does not say so yet.
        self.inherits_drain: Callable[[], bool] = lambda: False

    def start(self) -> None:
        """Start the runner. Slots that the previous process had begun but not ended are recorded as lost."""
        self._started_ms = self._clock.wall_ms()
        self._settled_s = self._clock.monotonic() + SETTLE_S
        self._journal.end_lost(f"node {self._name()} went down during the run")
        if self._journal.cut_bytes or self._journal.bad_bytes:
            bytes_ = {"cut": self._journal.cut_bytes, "unreadable": self._journal.bad_bytes}
            log.warning("slice_journal_torn", extra=bytes_)
        self._flush()
        self._check_all_jobs()
        self._run_due()

    def after_turn(self) -> None:
        """Check the jobs that have changed. Called after each turn of the consensus loop."""
        state = self._machine.state
        caught_up = self._was_behind and state.index >= self._journal.index
        if self._generation != self._machine.generation or self._old_name != self._name() or caught_up:
            self._check_all_jobs()
        elif state.changed_slices:
            changed, state.changed_slices = state.changed_slices, {}
            for uid in changed:
                self._check_job(uid)
        else:
            return
        self._flush()
        self._run_due()

    def check_clock(self) -> None:
        """Check this node's clock. Called every two seconds.

        A cluster of two nodes needs regular checks. If the two clocks differ, only their history shows which one
        jumped.
        """
        self._check_clock(self._clock.wall_ms())
        if self._machine.state.rewind is not None and not (self._problem or self.behind):
            self._follow_rewind(self._clock.wall_ms())

    def _follow_rewind(self, now_ms: int) -> None:
        """After a rewind, take back the latest slot of each job, once the job's slots in the future are all reported.

        The job's plan then lists the slots that have already run, so they do not run again.
        """
        limit_ms, through = now_ms + TIME_AHEAD_MS_MAX, self._machine.state.slices_through
        self._started_ms = min(self._started_ms, now_ms)
        self._last_problem = min(self._last_problem[0], now_ms), self._last_problem[1]
        for uid in [uid for uid in self._journal.plans if self._journal.latest(uid) > limit_ms]:
            if self._journal.rewind(uid, through.get(uid, {}).get(self._name(), now_ms)):
                self._searched.pop(uid, None)
                self._check_job(uid)
        self._run_due()

    def is_running(self, run_id: str, token: int) -> bool:
        """Return whether this runner has started this attempt, and the attempt is alive."""
        return (run_id, token) in self._running

    def finished(self, result: AttemptResult) -> None:
        """Record the result of an attempt.

        REFUSED means that this node cannot run the job. It is recorded as FAILED, because no other node may take over
        the slot.
        """
        live = self._running.pop((result.run_id, result.token))
        reason = result.reason
        if result.deadline_passed:
            reason = f"its slice was about to end ({reason})"
        outcome = RunState.FAILED if result.outcome is AttemptState.REFUSED else RunState(result.outcome.value)
        entry = SliceEntry(live.slot_ms, outcome, reason, result.started_ms, result.finished_ms, result.exit_code)
        entry = replace(entry, output_tail=result.output_tail)
        self._journal.end(live.uid, entry)
        log.info("slice_finished", extra={"job": live.key, "slot": live.slot_ms, "outcome": str(entry.outcome)})
        self._flush()
        self._run_due()

    async def settle(self, seconds: float) -> None:
        """Wait until all results are reported, but not longer than `seconds`."""
        await self._reporter.settle(seconds)

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._reporter.close()
        self._journal.close()

    # Methods that describe the state of the slices.

    @property
    def name(self) -> str:
        """This node's name in the replicated state."""
        return self._name()

    @property
    def behind(self) -> bool:
        """Whether the replicated state is older than the journal, for example after a restart.

        The node then does not take its own name from the state, because the name there may be outdated.
        """
        return self._machine.state.index < self._journal.index

    @property
    def clock_problem(self) -> str:
        """The clock problem that keeps this node from starting slots of jobs in mode slice.

        It is "" if the clock has no problem, or if no job is in mode slice.
        """
        return self._problem if self._journal.plans else ""

    def view(self) -> list[SliceJob]:
        """Return for each job in mode slice: its next slot here, the running slots, and the unreported results."""
        now_ms = self._clock.wall_ms()
        jobs: list[SliceJob] = []
        slots_max = max(SLOTS_PER_SEARCH, SLICE_SLOTS_SEARCHED_MAX // max(1, len(self._journal.plans)))
        for uid, plan in self._journal.plans.items():
            running = [live.slot_ms for live in self._running.values() if live.uid == uid]
            after_ms = max(self._after_ms(plan), now_ms)
            jobs.append(job_view(plan, self._name(), after_ms, running, self._journal.entries(uid), slots_max))
        return jobs

    # Methods that find the next slot of each job.

    def _check_all_jobs(self) -> None:
        """Call `_check_job` for every job.

        Needed when a snapshot has replaced the state, when the state is no longer older than the journal, or when this
        node has a new name.
        """
        state = self._machine.state
        state.changed_slices = {}
        self._was_behind, self._generation, self._old_name = self.behind, self._machine.generation, self._name()
        self._searched.clear()  # after a rewind, slots that were handled come due again
        for uid in {**state.slices, **self._journal.plans}:
            self._check_job(uid)

    def _check_job(self, uid: str) -> None:
        """Copy the job from the state to the journal, unless the journal is newer. Then schedule its next slot."""
        state, journal = self._machine.state, self._journal
        if state.index >= journal.index:
            journal.set_plan(uid, state.index, plan_of(state, uid))
        through_ms = state.slices_through.get(uid, {}).get(self._name())
        if through_ms is not None:
            journal.reported(uid, through_ms)
        if uid not in journal.plans:
            self._stop_running(uid)
        self._schedule_next(uid)

    def _stop_running(self, uid: str) -> None:
        """Stop the attempts of a job whose slots this node no longer starts."""
        for (run_id, token), live in self._running.items():
            if live.uid == uid:
                self._supervisor.stop(run_id, token, f"job {live.key} was deleted, or the leader starts its slots now")

    def _schedule_next(self, uid: str, decided_ms: int = -1) -> None:
        """Schedule the job's next slot on this node. Skips slots up to `decided_ms`, which the caller has handled."""
        self._due.drop(uid)
        plan = self._journal.plans.get(uid)
        if plan is None:
            self._searched.pop(uid, None)
            return
        own, after_ms = plan.own(self._name()), self._after_ms(plan)
        known = Searched(own, after_ms, decided_ms) if decided_ms > after_ms else self._known(own, after_ms)
        if known.slot_ms is None and known.through_ms <= self._clock.wall_ms():
            try:
                slot_ms, searched_ms = own.next_after(known.through_ms, SLOTS_PER_SEARCH)
            except ScheduleError as error:
                # Another node accepted this schedule, but its time zone data may be newer than this node's.
                log.error("slices_unreadable", extra={"job": plan.job.key, "reason": str(error)})  # noqa: TRY400
                self._due.put(uid, self._clock.wall_ms() + RETRY_MS)
                return
            known = Searched(own, after_ms, searched_ms if slot_ms is None else slot_ms - 1, slot_ms)
        self._searched[uid] = known
        if known.through_ms < INSTANT_NEVER:
            self._due.put(uid, known.through_ms if known.slot_ms is None else known.slot_ms)

    def _known(self, own: NodeSlots, after_ms: int) -> Searched:
        """Return the time range that was already searched for this node's slots, if it contains `after_ms`.

        Otherwise return an empty range at `after_ms`.
        """
        known = self._searched.get(own.uid)
        if known is not None and known.own != own:
            known = _unchanged_part(known, own)
        if known is None or not known.after_ms <= after_ms <= known.through_ms:
            return Searched(own, after_ms, after_ms)
        return known

    def _after_ms(self, plan: SlicePlan) -> int:
        return max(self._journal.latest(plan.job.uid), plan.cursor.after_ms)

    # Methods that start due slots.

    def _run_due(self) -> None:
        """Start the due slots, report results, and set a timer for the next check."""
        if self._timer is not None:
            self._timer.cancel()
        now_ms = self._clock.wall_ms()
        if not self.stopping and self._clock.monotonic() >= self._settled_s:
            self._start_due(now_ms)
        self._reporter.check()
        due_ms = self._due.next_ms()
        if (due_ms is not None or self._problem) and not self.stopping:
            wait_s = SLEEP_S_MAX if due_ms is None or self._problem else (due_ms - now_ms) / 1000
            sleep_s = min(max(0.0, wait_s, self._settled_s - self._clock.monotonic()), SLEEP_S_MAX)
            self._timer = periodic.call_within(sleep_s, self._run_due)

    def _start_due(self, now_ms: int) -> None:
        if not self._problem and (self._due.next_ms() or INSTANT_NEVER) > now_ms:
            return
        self._check_clock(now_ms)
        if self._problem:
            # This node's clock may be ahead, and future slots must not be recorded as missed. So handle only the slots
            # up to the time of the last log entry.
            now_ms = min(now_ms, self._machine.state.now_ms)
        due, now_s, started = list[str](), self._clock.monotonic(), list[tuple[SlicePlan, StartSlot]]()
        while self._clock.monotonic() - now_s < DECIDE_S_MAX and (uid := self._due.pop(now_ms)) is not None:
            due.append(uid)
            plan = self._journal.plans[uid]
            try:
                started += [(plan, start) for start in self._decide(plan, now_ms)]
            except ScheduleError as error:
                log.error("slices_unreadable", extra={"job": plan.job.key, "reason": str(error)})  # noqa: TRY400
        recorded = self._flush()
        for plan, start in started:
            if recorded:
                self._launch(plan, start, now_s)
            else:
                reason = f"node {self._name()} could not write its journal of slices"
                self._journal.end(plan.job.uid, SliceEntry(start.slot_ms, RunState.MISSED, reason))
        for uid in due:
            self._schedule_next(uid, decided_ms=now_ms)

    def _check_clock(self, now_ms: int) -> None:
        before, self._problem = self._problem, self._clock_problem(now_ms, self._machine.state.now_ms)
        if before:
            self._last_problem = (now_ms, before)
        if bool(before) != bool(self._problem) and self._journal.plans:
            level, event = (logging.ERROR, "slices_refused") if self._problem else (logging.INFO, "slices_resumed")
            log.log(level, event, extra={"reason": self._problem or before})

    def _decide(self, plan: SlicePlan, now_ms: int) -> list[StartSlot]:
        """Return those of the job's due slots that must start now. Record why the others do not start."""
        uid, after_ms = plan.job.uid, self._after_ms(plan)
        own = plan.own(self._name())
        slots = own.between(self._known(own, after_ms).through_ms, now_ms, GAP_SLOTS_MAX)
        slots = tuple([slot_ms for slot_ms in slots if not has_run_early(plan.cursor, slot_ms)])
        refusal = self._problem and f"node {self._name()} refuses its slices: {self._problem}"
        refusal = refusal or (coded("node_drained", self._name()) if self.inherits_drain() else "")
        refusal = refusal or local_ineligibility(self._machine.state, plan, self._name())
        alive = sum(live.uid == uid for live in self._running.values())
        local_node = LocalNode(self._name(), now_ms, self._started_ms, refusal, alive, *self._last_problem)
        starts: list[StartSlot] = []
        for n, decision in enumerate(decide(plan, slots, local_node)):
            if isinstance(decision, StartSlot):
                self._journal.begin(uid, decision.slot_ms)
                starts.append(decision)
            else:
                first_of_many = n == 0 and len(slots) == GAP_SLOTS_MAX
                entry = stands_for_all(decision, after_ms) if first_of_many else decision
                self._journal.end(uid, replace(entry, reason=str(entry.reason)))
        return starts

    def _launch(self, plan: SlicePlan, start: StartSlot, now_s: float) -> None:
        job, slot_ms, now_ms = plan.job, start.slot_ms, self._clock.wall_ms()
        run_id, given = f"{job.uid}/{slot_ms}", job.definition.params
        token = slot_ms + plan.cursor.token_offset_ms
        attempt = Attempt(1, self._name(), 0, token, AttemptState.STARTED, slot_ms)
        run = Run(run_id, job.uid, job.key, slot_ms, False, RunState.RUNNING, now_ms, (attempt,), params=given)
        until = Until(now_s + start.time_left.stop_ms / 1000, now_s + start.time_left.kill_ms / 1000)
        self._running[run_id, token] = RunningSlot(job.uid, job.key, slot_ms)
        self._supervisor.launch(replace(self._spec(AttemptRows(run, attempt, job.definition)), until=until))
        log.info("slice_started", extra={"job": job.key, "run": run_id})

    def _flush(self) -> bool:
        """Write the journal to disk. Return False, and log the reason, if that fails."""
        try:
            self._journal.flush()
        except OSError as error:
            log.error("slice_journal_not_written", extra={"reason": error.strerror or str(error)})  # noqa: TRY400
            return False
        return True


def _unchanged_part(known: Searched, own: NodeSlots) -> Searched | None:
    """Return the part of the range `known` that is still valid now that `own` replaces `known.own`.

    If the two differ only in `shares` (the assignments of slices to nodes), the range is valid until the new
    assignments take effect. If they differ in another field, return None.
    """
    if known.own._replace(shares=own.shares) != own:
        return None
    changed = {*known.own.shares} ^ {*own.shares}
    since_ms = [share.since_ms for share in changed if share.since_ms >= own.shares[0].since_ms]
    return Searched(own, known.after_ms, min([known.through_ms, *since_ms]))
