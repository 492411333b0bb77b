"""The decisions of the log: the limits of each pool, and the terms on which each attempt was granted.

The checks of this work read commands and plain rows. They call no function that decides about pools, locks or parts.
"""

from __future__ import annotations

import math
from dataclasses import dataclass

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import AttemptStarted
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Guarantee
from peercron.core.model.pools import NO_RATE, Rate
from peercron.core.model.runs import Run

#: A lock, and the value of `lock_per` or None.
Key = tuple[str, str | None]


@dataclass(frozen=True)
class Limits:
    size: int = 0
    rate: Rate | None = None
    #: The rate covers the grants after this index. A first rate and a longer period promise nothing about the past.
    since_index: int = 0

    def after(self, command: SetPool, index: int) -> Limits:
        rate = None if command.rate == NO_RATE else command.rate or self.rate
        goes_on = rate and self.rate and rate.period_ms <= self.rate.period_ms
        return Limits(command.size, rate, self.since_index if goes_on else index)


@dataclass(frozen=True, eq=False)
class Grant:
    token: int
    run: Run
    #: The job's newest definition at that time, because pools and locks apply at once to all runs.
    job: Definition
    limits: Limits | None
    key: Key | None


class LogModel:
    def __init__(self) -> None:
        self.pools: dict[str, Limits] = {}
        #: Token -> grant, oldest first.
        self.grants: dict[int, Grant] = {}
        self.live: list[Grant] = []
        #: The live grants whose start is not recorded yet.
        self.starting: list[Grant] = []
        #: Token -> when the log has recorded the start, or else the end.
        self._recorded_ms: dict[int, int] = {}

    def follow(self, state: ClusterState, done: object) -> list[Grant]:
        """Take in a command, or None for a refused one. Returns the grants that it has made."""
        if isinstance(done, SetPool):
            self.pools[done.name] = self.pools.get(done.name, Limits()).after(done, state.index)
        live = sorted((token, run_id) for held in state.live_attempts.values() for run_id, token in held.items())
        new = [self._grant(state, token, state.runs[run_id]) for token, run_id in live if token not in self.grants]
        self.grants.update((grant.token, grant) for grant in new)
        self.live = [self.grants[token] for token, _ in live]
        self._recorded_ms.update((grant.token, state.now_ms) for grant in (*self.starting, *new))
        self.starting = [
            each for each in (*self.starting, *new) if each in self.live and not _records_start(done, each)
        ]
        return new

    def _grant(self, state: ClusterState, token: int, run: Run) -> Grant:
        job = state.jobs[run.job_uid].definition
        return Grant(token, run, job, self.pools.get(job.pool), key_of(state, run))

    def free_places(self, pool: str) -> int:
        return self.pools[pool].size - sum(grant.job.pool == pool for grant in self.live)

    def starts_left(self, state: ClusterState, pool: str) -> float:
        """Return how many more grants the rate allows now. Each counts until one period after its recorded start."""
        limits = self.pools[pool]
        if limits.rate is None:
            return math.inf
        recent = [token for token, at_ms in self._recorded_ms.items() if at_ms > state.now_ms - limits.rate.period_ms]
        return limits.rate.count - sum(e > limits.since_index and self.grants[e].job.pool == pool for e in recent)


def _records_start(done: object, grant: Grant) -> bool:
    """Return whether the command says that the attempt runs. With at_most_once, a first report only announces it."""
    if not isinstance(done, AttemptStarted) or done.token != grant.token:
        return False
    return done.is_running or grant.job.guarantee is not Guarantee.AT_MOST_ONCE


def key_of(state: ClusterState, run: Run) -> Key | None:
    """Return the key that the run's next attempt needs."""
    job = state.jobs[run.job_uid].definition
    if not job.lock:
        return None
    if run.parent and job.for_each and job.for_each.param == job.lock_per:
        return job.lock, state.runs[run.parent].elements[run.shard]
    return job.lock, dict(run.params).get(job.lock_per)
