"""Decides on which node the jobs with the same `together_on` run; see `placement.colocations`.

Their files stay behind at each move. So they leave a node only when a run waits and the node has been away for a while,
and they return to no node but their home.
"""

from __future__ import annotations

from dataclasses import field
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import MoveColocation
from peercron.core.model.jobs import Definition
from peercron.core.model.members import Member
from peercron.core.model.policies import Failback
from peercron.core.placement.colocations import colocation_key, run_that_holds
from peercron.core.placement.eligibility import is_candidate, may_run
from peercron.core.placement.fail_back_delay import health_history, hold_ms
from peercron.core.placement.modes.standby import in_order
from peercron.core.planner.constants import AT_ONCE
from peercron.core.queries.nodes.member_names_and_sessions import find_node
from peercron.core.queries.nodes.workers import nodes_for, worker_named
from peercron.core.reconciler.lost_after import DEFAULT_MS
from peercron.core.timer_queue import TimerQueue
from peercron.first_use import dataclass

EXAMINED_PER_PLAN_MAX: Final = 64


@dataclass(slots=True)
class _Jobs:
    """The jobs of one colocation."""

    definitions: dict[str, Definition] = field(default_factory=dict)
    #: Uids of those with a run that waits for its start.
    waiting: dict[str, None] = field(default_factory=dict)
    #: Since when runs have waited for a node that is online, but takes no runs. 0: they do not.
    refused_since_ms: int = 0
    _distinct: list[Definition] | None = None

    def put(self, uid: str, definition: Definition | None) -> None:
        if definition is None:
            del self.definitions[uid]
            self.waiting.pop(uid, None)
        elif self.definitions.get(uid) is definition:
            return
        else:
            self.definitions[uid] = definition
        self._distinct = None

    @property
    def distinct(self) -> list[Definition]:
        """One definition for each combination of the keys that matter for a move. Usually all jobs have the same."""
        if self._distinct is None:
            found = {}
            for each in self.definitions.values():
                times = (each.lost_after_ms, each.failback, each.failback_after_ms)
                found[each.nodes, each.where, each.workers, type(each.task), *times] = each
            self._distinct = sorted(found.values(), key=lambda each: not each.nodes)  # `nodes` gives the order
        return self._distinct


class ColocationPlanner:
    """Plans the moves of colocations. A part of `planner.Planner`."""

    def __init__(self, state: ClusterState, leading_since_ms: int) -> None:
        self._state, self._leading_since_ms = state, leading_since_ms
        self._jobs = {key: _Jobs() for key in state.colocations}
        #: Job uid -> the key under which `_jobs` has it.
        self._keys: dict[str, str] = {}
        self._due = TimerQueue()
        #: Keys of the colocations that a live run keeps from their move, and of those whose command is under way.
        self._held: dict[str, None] = {}
        self._moving: dict[str, None] = {}
        self.examine_all()

    def examine(self, uid: str) -> None:
        """Follow a change of a job or of its runs."""
        state, job = self._state, self._state.jobs.get(uid)
        key, former = colocation_key(job.definition if job else None), self._keys.pop(uid, "")
        if former and former != key:
            self._jobs[former].put(uid, None)
            self._due.put(former, AT_ONCE)
        if job is not None and key:
            self._keys[uid], jobs = key, self._jobs.setdefault(key, _Jobs())
            jobs.put(uid, job.definition)
            jobs.waiting.pop(uid, None)
            if any(run_id in state.unplaced for run_id in state.live_runs.get(uid, ())):
                jobs.waiting[uid] = None
            self._due.put(key, AT_ONCE)
        while self._held:  # the run may be of a job that has left its colocation
            self._due.put(self._held.popitem()[0], AT_ONCE)

    def examine_all(self) -> None:
        """Follow a change of the members or the workers."""
        for key in self._jobs:
            self._due.put(key, AT_ONCE)

    def plan(self, now_ms: int, room: int) -> list[MoveColocation]:
        """Return the commands to propose now, at most `room`. Call this only after all jobs were examined."""
        plans = []
        for _ in range(min(room, EXAMINED_PER_PLAN_MAX)):
            if (key := self._due.pop(now_ms)) is None:
                break
            if key in self._moving or key not in self._jobs:
                continue
            due_ms, move = self._next_move(key, now_ms)
            if move is None:
                continue
            if due_ms > now_ms:
                self._due.put(key, due_ms)
            elif run_that_holds(self._state, key, move.member) is not None:
                self._held[key] = None
            else:
                self._moving[key] = None
                plans.append(move)
        return plans

    def settle(self, command: MoveColocation, not_before_ms: int) -> None:
        """Look at the colocation again after the result of its command, whatever that is."""
        self._moving.pop(command.key, None)
        self._due.put(command.key, not_before_ms)

    def next_ms(self) -> int | None:
        return self._due.next_ms()

    def _next_move(self, key: str, now_ms: int) -> tuple[int, MoveColocation | None]:
        """Return the move that the colocation needs if nothing changes, and when that is due."""
        state, jobs, row = self._state, self._jobs[key], self._state.colocations.get(key)
        if not jobs.definitions:
            if row is None:
                del self._jobs[key]
            return AT_ONCE, None if row is None else MoveColocation(key, "", "")
        home = self._home(jobs, row.home if row else "")
        node = find_node(state, row.member) if row else home
        if node is not None and self._can_run(jobs, node):
            jobs.refused_since_ms, home = 0, home or node
            if row is None or row.home != home.info.id:
                return AT_ONCE, MoveColocation(key, node.info.id, home.info.id)
            due_ms = None if node is home else self._return_ms(jobs, home)
            return due_ms or AT_ONCE, None if due_ms is None else MoveColocation(key, home.info.id, home.info.id)
        if node is not None and not jobs.waiting:
            jobs.refused_since_ms = 0
            return AT_ONCE, None
        jobs.refused_since_ms = jobs.refused_since_ms or now_ms
        if (target := self._stand_in(jobs, home)) is None:
            return AT_ONCE, None
        return self._leave_ms(jobs, node), MoveColocation(key, target.info.id, (home or target).info.id)

    def _is_allowed(self, jobs: _Jobs, node: Member) -> bool:
        return all(is_candidate(self._state, each, node) for each in jobs.distinct)

    def _can_run(self, jobs: _Jobs, node: Member) -> bool:
        return all(may_run(self._state, node, each) for each in jobs.distinct)

    def _home(self, jobs: _Jobs, last_home: str) -> Member | None:
        """Return the node that `together_on` names, or else the last home, if all jobs allow that node."""
        state, name = self._state, jobs.distinct[0].together_on
        named = [each for each in state.members.values() if each.info.name == name]
        found = filter(None, (*named, worker_named(state, name), find_node(state, last_home)))
        return next((each for each in found if self._is_allowed(jobs, each)), None)

    def _stand_in(self, jobs: _Jobs, home: Member | None) -> Member | None:
        """Return the first node that can run all jobs now. The home comes first, and suspects last."""
        state, first = self._state, jobs.distinct[0]
        able = [each for each in in_order(state, first, nodes_for(state, first)) if self._can_run(jobs, each)]
        return min(able, key=lambda each: (each.suspect, each is not home), default=None)

    def _leave_ms(self, jobs: _Jobs, node: Member | None) -> int:
        """Return when the jobs leave a node that takes no runs: after their `lost_after`, if it may come back."""
        if node is None or node.info.id in self._state.drained or not self._is_allowed(jobs, node):
            return AT_ONCE
        wait_ms = max(DEFAULT_MS if each.lost_after_ms is None else each.lost_after_ms for each in jobs.distinct)
        most_ms = node.info.lost_after_max_ms
        since_ms = jobs.refused_since_ms if node.open else max(node.expired_ms or 0, self._leading_since_ms)
        return since_ms + (wait_ms if most_ms is None else min(wait_ms, most_ms))

    def _return_ms(self, jobs: _Jobs, home: Member) -> int | None:
        """Return when the jobs return to their home, or None if they stay."""
        if home.suspect or not self._can_run(jobs, home):
            return None
        if any(each.failback is not Failback.AUTO for each in jobs.distinct):
            return None
        history = health_history(self._state, jobs.distinct[0], home)
        return history.well_ms + max(hold_ms(each, history.falls) for each in jobs.distinct)
