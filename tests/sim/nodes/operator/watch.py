"""Checks at each moment that no work is alive twice, and that a cluster that is called healthy plans its slots."""

from __future__ import annotations

import math
from collections import Counter

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Cursor
from tests.sim.nodes.guardian import AttemptRecord
from tests.sim.nodes.workers.hosts import Fleet, WorkerProcess

#: The key of the job whose slots show that the cluster plans.
TICK = "default/tick"
LOOK_EVERY_S = 2.0
#: A node must not call the cluster healthy for this long in total between two planned slots.
HEALTHY_WITHOUT_SLOT_S = 60.0
#: The limits under which an attempt may be alive beside a later one.
CONFIRMED_DOWN, UNKNOWN_AND_AWAY = "confirmed_down", "unknown_and_away"
#: A new cluster waits this many leases for a missing worker.
AWAITED_LEASES = 3


class OperatorWatch:
    """Records the violations. Each job must have `overlap = "forbid"`. `tally` counts the uses of each listed limit."""

    def __init__(self, fleet: Fleet, tally: Counter[str]) -> None:
        cluster = fleet.cluster
        self._fleet, self._cluster, self._time, self._tally = fleet, cluster, cluster.time, tally
        self._alive: list[AttemptRecord] = []
        #: Token -> the index of the entry that has granted the attempt.
        self._granted: dict[int, int] = {}
        #: The tokens of the attempts that have a `lost_after` in the log.
        self._extended: set[int] = set()
        #: Token -> the limit of the promise under which this attempt may be alive beside later ones.
        self._limits: dict[int, str] = {}
        #: The generation of the cluster, and when it has begun.
        self._generation, self._generation_s = 0, 0.0
        self._cursor: Cursor | None = None
        #: Name of a host -> how long its node has called the cluster healthy since the last planned slot.
        self._healthy_s = Counter[str]()
        #: Token -> the machine and directory in which the attempt has run.
        self.machines: dict[int, str] = {}
        #: When the last slot was planned.
        self.planned_s = 0.0
        cluster.on_begin, cluster.on_commit, fleet.on_confirmed = self._on_begin, self._on_commit, self._on_confirmed
        self._look()

    @property
    def alive(self) -> list[AttemptRecord]:
        self._alive = [one for one in self._alive if one.end_s == math.inf]
        return self._alive

    # The limits of the promise, as the manual lists them.

    def confirmed_down(self, host: str) -> None:
        """Exempt a `confirm-down` of a host on which the attempts still run, as docs/guarantees.md does."""
        for one in self.alive:
            if one.host == host:
                self._limits[one.token] = CONFIRMED_DOWN
                self._cluster.alive.pop(one.token, None)

    def log_ends_at(self, index: int) -> None:
        """Apply docs/reference/recovery-rules.md#attempts-of-the-old-cluster. The new data end at `index`."""
        for token in self._extended:
            if self._granted[token] > index:  # "An unknown attempt has a `lost_after`"; see also `_on_confirmed`
                self._limits.setdefault(token, UNKNOWN_AND_AWAY)
        self._granted.clear()
        self._extended.clear()
        self._cluster.alive.clear()  # the new log may lack any of them, so only `_on_begin` checks them from now on
        self._cursor, self._generation_s = None, -math.inf

    def _on_confirmed(self, process: WorkerProcess, _session: object, sent_s: float) -> None:
        """Withdraw this limit from the attempts of a worker that is back within the wait of the new cluster."""
        if (
            self._generation_s <= sent_s
            and self._time.now_s < self._generation_s + AWAITED_LEASES * self._fleet.lease_s
        ):
            for guardian in process.host.guardians:
                for attempt in guardian.attempts.values():
                    if self._limits.get(attempt.ran.token) == UNKNOWN_AND_AWAY:
                        del self._limits[attempt.ran.token]

    # The checks.

    def _on_begin(self, new: AttemptRecord) -> None:
        for old in self.alive:
            is_other_part = old.run_id != new.run_id and old.run_id.partition("#")[0] == new.run_id.partition("#")[0]
            if old.job_key != new.job_key or is_other_part:
                continue
            if limit := self._limits.get(old.token):
                self._tally[f"limit_{limit}"] += 1
            else:
                kind = "two attempts" if old.run_id == new.run_id else "overlap"
                self._cluster.violation(kind, f"{old} was alive when {new} started")
        self._alive.append(new)
        host = self._cluster.hosts.get(new.host) or self._fleet.hosts.get(new.host)
        self.machines[new.token] = host.machine if host is not None else ""

    def _on_commit(self, state: ClusterState) -> None:
        if state.generation > self._generation:
            self._generation, self._generation_s = state.generation, self._time.now_s
        for tokens in state.live_attempts.values():
            for run_id, token in tokens.items():
                self._granted.setdefault(token, self._cluster.commit_index)
                if state.runs[run_id].attempts[-1].lost_after_ms:
                    self._extended.add(token)
        cursor = state.cursors.get(state.job_uids.get(TICK, ""))
        if cursor != self._cursor:
            self._cursor, self.planned_s = cursor, self._time.now_s
            self._healthy_s.clear()

    def _look(self) -> None:
        for host in self._cluster.up:
            if host.process.started and TICK in host.api.state.job_uids and host.api.status()["healthy"]:
                self._healthy_s[host.name] += LOOK_EVERY_S
                if self._healthy_s[host.name] == HEALTHY_WITHOUT_SLOT_S:
                    detail = f"{host.name} says healthy, but the last slot was planned at {self.planned_s:.3f}s"
                    self._cluster.violation("healthy without planning", detail)
        self._time.after(LOOK_EVERY_S, self._look)
