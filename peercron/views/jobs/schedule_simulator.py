"""Simulation: run the real planner, reconciler and apply with a clock that jumps from event to event.

Assumptions: every run succeeds. It takes as long as the job's last successful run, or a given time if no run has
succeeded. No node goes online or offline. Every node reacts without delay. In mode contend, the nodes contend in the
order of the members.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from heapq import heappop, heappush, merge
from itertools import takewhile
from types import MappingProxyType

from peercron.core.apply import apply
from peercron.core.apply.workers.rows import store
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refused
from peercron.core.commands import Command
from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.jobs import ApplyJobs, Fire
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import AttemptFinished, AttemptReady, AttemptStarted, Contend
from peercron.core.feature_level import LEVEL
from peercron.core.model.health_checks import HealthReport
from peercron.core.model.jobs import Definition
from peercron.core.model.members import Member, MemberInfo
from peercron.core.model.resources import DeclaredPool
from peercron.core.model.runs import NO_RUN_STATES, Attempt, AttemptState, LedgerEntry, Run
from peercron.core.model.slice_mode import is_leaderless
from peercron.core.model.workers import Worker
from peercron.core.planner.planner import Planner
from peercron.core.queries.nodes.workers import worker_named
from peercron.core.queries.pools.queues import awaits_start
from peercron.core.queries.runs.lookups import runs_of
from peercron.core.queries.runs.packed_runs import unpack_entry
from peercron.core.reasons import words
from peercron.core.reconciler.assignments import assignments
from peercron.core.reconciler.attempts import (
    CancelUnstarted,
    Instruction,
    JoinContest,
    ReportReady,
    ReportStart,
    Start,
    StartPrepared,
    Stop,
)
from peercron.core.reconciler.attempts import decide as decide_attempts
from peercron.core.reconciler.slice_mode import LocalNode, SlicePlan, StartSlot, local_ineligibility, plan_of
from peercron.core.reconciler.slice_mode import decide as decide_slices
from peercron.core.schedule.slice_mode import slice_at
from peercron.core.schedule.slots import slots_after
from peercron.first_use import dataclass

#: Number of workers in each group of a simulated jobs.toml.
SIMULATED_WORKERS = 3
#: The simulated `for_each` list of a job that has never had a real list.
SIMULATED_ELEMENTS = ("1", "2", "3")


@dataclass(frozen=True, slots=True)
class SimulatedEvent:
    """An event of the simulation: a run starts on a node, or a slot gets no run. `reason` says why there is no run."""

    at_ms: int
    job: str
    slot_ms: int
    what: str
    node: str = ""
    reason: str = ""


def simulated_cluster(
    definitions: tuple[Definition, ...],
    nodes: tuple[str, ...],
    now_ms: int,
    calendars: Mapping[str, tuple[str, ...]] = MappingProxyType({}),
    pools: Iterable[DeclaredPool] = (),
) -> ClusterState:
    """Return the state of a cluster with these nodes, calendars (name -> rules), pools and jobs.

    All health checks of the jobs have passed.

    Raises:
        ValueError: the cluster would refuse the jobs; the message says why.
    """
    state = ClusterState()
    for name in nodes:
        apply(state, OpenSession(MemberInfo(name, name, f"{name}:7400", f"{name}:8400", level=LEVEL), 1), now_ms)
    _add_workers(state, definitions, now_ms)
    days: list[Command] = [SetCalendar(name, rules) for name, rules in calendars.items()]
    sizes = [SetPool(pool.name, pool.size, rate=pool.rate) for pool in pools]
    for command in (*days, *sizes, ApplyJobs(definitions)):
        verdict = apply(state, command, now_ms)
        if isinstance(verdict, Refused):
            raise ValueError(words(verdict.detail))  # noqa: TRY004 - the jobs are invalid, not a type
    for uid, job in state.jobs.items():
        for name in (state.workers if job.definition.workers else nodes) if job.definition.checks else ():
            passing = tuple([HealthReport(uid, check.name, name, well=True) for check in job.definition.checks])
            apply(state, ReportHealth(name, 1, passing), now_ms)
    return state


def _add_workers(state: ClusterState, definitions: tuple[Definition, ...], now_ms: int) -> None:
    """Give each group of the jobs the workers that they name, or else SIMULATED_WORKERS workers."""
    for definition in definitions:
        for group in definition.workers:
            made_up = [f"{group}-{n + 1}" for n in range(SIMULATED_WORKERS)]
            for name in definition.order or definition.nodes or made_up:
                if name not in state.workers and name not in state.members:
                    store(state, Worker(MemberInfo(name, name, "", "", level=LEVEL), 1, True, now_ms, group=group))


def take_offline(state: ClusterState, node: str) -> bool:
    """Take a node offline. Returns False if there is no such node."""
    member = next((member for member in state.members.values() if member.info.name == node), None)
    member = member or worker_named(state, node)
    if member is None:
        return False
    apply(state, ExpireSession(member.info.id, member.session), state.now_ms)
    return True


def simulate(state: ClusterState, *, from_ms: int, through_ms: int, run_ms: int) -> Iterator[SimulatedEvent]:
    """Yield what happens between two instants, in order of time. The simulation changes `state`."""
    span = {"from_ms": from_ms, "through_ms": through_ms}
    uids = [job.uid for job in state.jobs.values() if is_leaderless(job.definition)]
    leaderless = [simulate_slices(state, uid, **span, run_ms=_duration_ms(state, uid, run_ms)) for uid in uids]
    led = _Simulation(state, run_ms).events(from_ms, through_ms)
    yield from merge(led, *leaderless, key=lambda event: event.at_ms)


def simulate_slices(
    state: ClusterState, uid: str, *, from_ms: int, through_ms: int, run_ms: int
) -> Iterator[SimulatedEvent]:
    """Simulate the slots of a job in mode slice between two instants, as if the clocks of all nodes were correct.

    Covers only jobs whose nodes fire the slots without the leader (on_absent = skip). Yields nothing for other jobs.
    Uses the job as it is at the time of this call.
    """
    plan = plan_of(state, uid)
    if plan is None:
        return iter(())
    return _slice_events(state, plan, from_ms=max(from_ms, state.now_ms), through_ms=through_ms, run_ms=run_ms)


def _slice_events(
    state: ClusterState, plan: SlicePlan, *, from_ms: int, through_ms: int, run_ms: int
) -> Iterator[SimulatedEvent]:
    #: Node -> the end times of its attempts.
    ends: dict[str, list[int]] = {}
    slots = slots_after(plan.job.definition.trigger, from_ms, plan.job.uid)
    for slot_ms in takewhile(lambda each: each <= through_ms, slots):
        where = slice_at(plan.slices.shares, slot_ms)
        if where is not None and where.owner:
            yield _slice_event(state, plan, slot_ms, where.owner, ends.setdefault(where.owner, []), run_ms)


def _slice_event(
    state: ClusterState, plan: SlicePlan, slot_ms: int, node: str, ends: list[int], run_ms: int
) -> SimulatedEvent:
    key = plan.job.key
    if not any(member.info.name == node and member.open for member in state.members.values()):
        return SimulatedEvent(
            slot_ms, key, slot_ms, "missed", reason=f"this slot belongs to node {node}, which is offline"
        )
    ends[:] = [end_ms for end_ms in ends if end_ms > slot_ms]
    (found,) = decide_slices(
        plan, [slot_ms], LocalNode(node, slot_ms, doubt=local_ineligibility(state, plan, node), alive=len(ends))
    )
    if not isinstance(found, StartSlot):
        return SimulatedEvent(slot_ms, key, slot_ms, found.outcome.value, reason=words(found.reason))
    ends.append(slot_ms + min(run_ms, found.time_left.stop_ms))
    return SimulatedEvent(slot_ms, key, slot_ms, "starts", node)


class _Simulation:
    """Simulates the leader and the nodes of a cluster from a given state on.

    Jobs whose slots the nodes fire without the leader are not covered here; see `simulate_slices`.
    """

    def __init__(self, state: ClusterState, run_ms: int) -> None:
        self._state, self._run_ms = state, run_ms
        self._planner = Planner(state)
        #: (run, token) of the attempts that their nodes have accepted.
        self._taken: dict[tuple[str, int], None] = {}
        #: (end, run, token) of the running attempts.
        self._ends: list[tuple[int, str, int]] = []

    def events(self, from_ms: int, through_ms: int) -> Iterator[SimulatedEvent]:
        now_ms = max(from_ms, self._state.now_ms)
        self._take_over(now_ms)
        while now_ms <= through_ms:
            yield from self._settle(now_ms)
            due = [self._planner.next_due_ms(), self._ends[0][0] if self._ends else None]
            next_ms = min((due_ms for due_ms in due if due_ms is not None), default=None)
            if next_ms is None:
                return
            now_ms = max(now_ms, next_ms)
            self._end_due_attempts(now_ms)

    def _take_over(self, now_ms: int) -> None:
        """Continue the attempts that are already running in the initial state, instead of starting them again."""
        for held in self._state.live_attempts.values():
            for run_id, token in held.items():
                attempt = self._state.runs[run_id].live_attempt
                if attempt is not None and attempt.started_ms is not None:
                    self._taken[run_id, token] = None
                    self._end_later(run_id, token, max(now_ms, attempt.started_ms + self._duration_ms(run_id)))

    def _settle(self, now_ms: int) -> Iterator[SimulatedEvent]:
        """Plan, apply, and let the nodes react, until nothing more happens at this instant."""
        moved = True
        while moved:
            commands = self._planner.plan(now_ms)
            for command in commands:
                self._planner.settle(command, apply(self._state, command, now_ms))
                if isinstance(command, Fire):
                    yield from self._slots_without_run(command, now_ms)
            workers = self._state.workers
            nodes = [
                *self._state.members.values(),
                *(workers[id_] for id_ in self._state.live_attempts if id_ in workers),
            ]
            instructions = [(member, what) for member in nodes for what in self._instructions(member)]
            for member, instruction in instructions:
                yield from self._carry_out(member, instruction, now_ms)
            moved = bool(commands or instructions)

    def _instructions(self, member: Member) -> list[Instruction]:
        return decide_attempts(assignments(self._state, member.info.id, member.session), self._taken_by(member.info.id))

    def _taken_by(self, member_id: str) -> list[tuple[str, int]]:
        held = self._state.live_attempts.get(member_id, {})
        return [each for each in held.items() if each in self._taken]

    def _carry_out(self, member: Member, instruction: Instruction, now_ms: int) -> Iterator[SimulatedEvent]:
        """Carry out an instruction as a node would, but without a delay."""
        match instruction:
            case JoinContest(run_id):
                self._apply(Contend(run_id, member.info.id, member.session), now_ms)
            case ReportStart(run_id, token):
                self._apply(AttemptStarted(run_id, token, now_ms), now_ms)
            case ReportReady(run_id, token):
                self._apply(AttemptReady(run_id, token), now_ms)
            case Start(run_id, token, held=True):
                self._taken[run_id, token] = None
            case Start(run_id, token):
                self._taken[run_id, token] = None
                yield self._start(run_id, token, member, now_ms)
            case StartPrepared(run_id, token):
                yield self._start(run_id, token, member, now_ms)
            case Stop(run_id, token, reason) | CancelUnstarted(run_id, token, reason):
                self._taken.pop((run_id, token), None)
                self._apply(
                    AttemptFinished(run_id, token, AttemptState.CANCELLED, now_ms, reason=words(reason)), now_ms
                )

    def _start(self, run_id: str, token: int, member: Member, now_ms: int) -> SimulatedEvent:
        is_awaited = awaits_start(self._state, self._state.runs[run_id])
        self._apply(AttemptStarted(run_id, token, now_ms, is_running=is_awaited), now_ms)
        self._end_later(run_id, token, now_ms + self._duration_ms(run_id))
        run = self._state.runs[run_id]
        return SimulatedEvent(now_ms, run.job_key, run.slot_ms, "starts", member.info.name)

    def _apply(self, command: Command, now_ms: int) -> None:
        apply(self._state, command, now_ms)

    def _duration_ms(self, run_id: str) -> int:
        return _duration_ms(self._state, self._state.runs[run_id].job_uid, self._run_ms)

    def _end_later(self, run_id: str, token: int, at_ms: int) -> None:
        heappush(self._ends, (at_ms, run_id, token))

    def _slots_without_run(self, fire: Fire, now_ms: int) -> Iterator[SimulatedEvent]:
        found: list[LedgerEntry] = []
        # Read the ledger backwards, because only its newest entries are from this command.
        for packed in reversed(self._state.ledger.get(fire.job_uid, ())):
            entry = unpack_entry(fire.job_uid, packed)
            if entry.slot_ms <= fire.after_ms:
                break
            found.append(entry)
        job = self._state.jobs[fire.job_uid]
        for entry in reversed(found):
            if entry.outcome in NO_RUN_STATES and entry.slot_ms in fire.slots:
                yield SimulatedEvent(now_ms, job.key, entry.slot_ms, entry.outcome.value, reason=words(entry.reason))

    def _end_due_attempts(self, now_ms: int) -> None:
        while self._ends and self._ends[0][0] <= now_ms:
            _, run_id, token = heappop(self._ends)
            if (run_id, token) in self._taken:  # otherwise the attempt was cancelled
                del self._taken[run_id, token]
                result = _result_of(self._state, self._state.runs[run_id].job_key)
                finished = AttemptFinished(run_id, token, AttemptState.SUCCEEDED, now_ms, exit_code=0, result=result)
                self._apply(finished, now_ms)


def _result_of(state: ClusterState, key: str) -> str:
    """Return a result of this job with the lists that its followers need, or "" if they need none."""
    lists = {
        each.result: _elements_of(state, uid, each.param)
        for uid in state.followers.get(key, ())
        if (each := state.jobs[uid].definition.for_each) is not None and each.step == key
    }
    return json.dumps(lists, ensure_ascii=False, separators=(",", ":")) if lists else ""


def _elements_of(state: ClusterState, uid: str, param: str) -> tuple[str, ...]:
    """Return as many elements as the job's last list had. The param accepts them."""
    last = next((run.elements for run in runs_of(state, uid) if run.elements and not run.manual), ())
    declared = next((each for each in state.jobs[uid].definition.declared_params if each.name == param), None)
    if declared is not None and (declared.choices or declared.pattern):
        return last or declared.choices
    return tuple(map(str, range(len(last)))) or SIMULATED_ELEMENTS


def _duration_ms(state: ClusterState, uid: str, run_ms: int) -> int:
    """Return the duration of the job's last successful run, or `run_ms` if there is none."""
    for past in runs_of(state, uid):
        for last in _last_attempts(past):
            if last.state is AttemptState.SUCCEEDED and last.started_ms and last.finished_ms:
                return max(1, last.finished_ms - last.started_ms)
    return run_ms


def _last_attempts(run: Run) -> list[Attempt]:
    """Return the last attempt of the run, and of each of its ended shards."""
    return [attempts[-1] for attempts in (run.attempts, *(shard.attempts for shard in run.ended)) if attempts]
