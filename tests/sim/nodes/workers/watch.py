"""Compares, while a simulation runs, what the workers do with what the log says about them."""

from __future__ import annotations

import math
from typing import Any

from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import ProblemKind, problem_id
from peercron.core.model.runs import Run, RunState
from peercron.core.queries.runs.lookups import find_run
from peercron.node.workers.leases import WorkerLeases
from tests.sim.nodes.guardian import AttemptRecord
from tests.sim.nodes.host import Process
from tests.sim.nodes.workers.hosts import APP, Fleet, WorkerProcess

Session = tuple[str, int]
FAILURES = frozenset({RunState.FAILED, RunState.TIMED_OUT, RunState.LOST})
#: Allows for the rounding in conversions between clocks.
ROUNDING_S = 1e-6


class WorkerWatch:
    """Records a violation when a rule about leases, assignments, rolling runs or ephemeral workers is broken."""

    def __init__(self, fleet: Fleet) -> None:
        self._fleet, self._cluster, self._time = fleet, fleet.cluster, fleet.cluster.time
        #: Session -> its process, and when it has sent its newest confirmed heartbeat.
        self._confirmed: dict[Session, tuple[WorkerProcess, float]] = {}
        #: Session -> when a leader has last heard of it, while no later leader was elected.
        self._heard_s: dict[Session, float] = {}
        #: The sessions that are open in the log, each with its place.
        self._open: dict[Session, str] = {}
        #: Tokens of the attempts that are live in the log, and not cancelled.
        self._wanted: set[int] = set()
        #: Id of a live parallel run -> its first row, and the workers of its groups that it must mention.
        self._parents: dict[str, tuple[Run, set[tuple[str, str]]]] = {}
        #: Id of a parallel run -> the state index at which too many of its shards had failed.
        self._over_budget: dict[str, int] = {}
        self._known: set[str] = set()
        self.expiries = 0
        fleet.on_confirmed, fleet.on_stop = self._on_confirmed, self._on_stop
        self._cluster.on_commit = self._on_commit
        self._cluster.on_start.append(self._watch_leader)

    def _watch_leader(self, process: Process) -> None:
        relay, kernel = process.node.workers._heartbeats, process.node.driver.replica.kernel
        own_leases = relay._leases

        def watched_leases() -> WorkerLeases | None:
            leases = own_leases()
            if leases is not None and "heard" not in vars(leases):
                leases.heard = lambda sessions: heard(leases, sessions)
            return leases

        def heard(leases: WorkerLeases, sessions: Any) -> None:
            WorkerLeases.heard(leases, sessions)
            if kernel.term >= max(self._cluster.leaders):
                self._heard_s.update(dict.fromkeys(sessions, process.loop.now_s))

        relay._leases = watched_leases

    def _on_confirmed(self, process: WorkerProcess, session: Session, sent_s: float) -> None:
        self._confirmed[session] = process, sent_s
        if self._heard_s.get(session, -math.inf) < sent_s - ROUNDING_S:
            detail = f"{session} has a lease from {sent_s:.3f}s, but the newest leader has not heard of it since"
            self._cluster.violation("confirmed unheard", detail)

    def _on_stop(self, ran: AttemptRecord) -> None:
        # After a copy has had the session, its original may be unable to adopt its own attempts.
        if ran.token in self._wanted and ran.host not in self._cluster.copies:
            self._cluster.violation("stopped without cause", f"the log still wants {ran}")

    def _on_commit(self, state: ClusterState) -> None:
        held = [each for tokens in state.live_attempts.values() for each in tokens.items()]
        self._wanted = {token for run_id, token in held if not state.runs[run_id].cancel_requested}
        self._check_sessions(state)
        self._check_parents(state)
        for run_id, token in held:
            run = state.runs[run_id]
            if len(run.attempts) == 1 and token > self._over_budget.get(run.parent, math.inf):
                self._cluster.violation("beyond the budget", f"{run_id} has begun after too many failures")
        if problem_id(ProblemKind.WORKERS_LOST, APP) in state.problems:
            self._cluster.violation("alert", "the loss of an ephemeral worker has opened a problem")

    def _check_sessions(self, state: ClusterState) -> None:
        before = self._open
        self._open = {(id_, row.session): row.info.place for id_, row in state.workers.items() if row.open}
        for session, place in before.items():
            if session in self._open or session not in self._confirmed:
                continue
            process, sent_s = self._confirmed[session]
            successor = next((its_place for (id_, _), its_place in self._open.items() if id_ == session[0]), None)
            if process.worker.session.is_last or successor == place:  # it has left, or restarted
                continue
            self.expiries += 1
            until_s = sent_s + self._fleet.lease_s / process.host.rate
            if self._time.now_s < until_s - ROUNDING_S:
                kind = "expired within its lease" if successor is None else "session taken"
                self._cluster.violation(kind, f"{session} had a lease until {until_s:.3f}s")

    def _check_parents(self, state: ClusterState) -> None:
        for run in state.runs.values():
            if run.shards and not run.parent and run.id not in self._parents:
                rows = [row for row in state.workers.values() if row.group in run.definition.workers]
                expected = [row for row in rows if row.info.id in self._known and not (row.ephemeral or row.removed)]
                self._parents[run.id] = run, {(row.info.id, row.info.name) for row in expected}
        self._known = set(state.workers)
        for run_id, (first, expected) in tuple(self._parents.items()):
            run, budget = find_run(state, run_id), first.definition.max_failures
            if run is not None and budget is not None and sum(s.state in FAILURES for s in run.ended) > budget.value:
                self._over_budget.setdefault(run_id, state.index)
            if run_id not in state.runs:
                del self._parents[run_id]
                if run is not None and not first.definition.shards:
                    self._check_outcome(run, expected)

    def _check_outcome(self, run: Run, expected: set[tuple[str, str]]) -> None:
        members, absent = {shard.member for shard in run.ended}, dict(run.absent)
        if missing := sorted(name for id_, name in expected if id_ not in members and name not in absent):
            self._cluster.violation("worker not mentioned", f"{run.id} says nothing about {missing}")
        if run.state is RunState.SUCCEEDED and run.id in self._over_budget:
            self._cluster.violation("beyond the budget", f"{run.id} has succeeded after too many failures")
