"""The order of each pool, and progress. Both ask which runs could use a place; neither reads the pool's queue."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Mode, Overlap
from peercron.core.model.runs import Run, RunState
from tests.sim.nodes.cluster import Cluster
from tests.sim.nodes.control.log_model import Grant, Key, LogModel, key_of

#: No command marks the end of a retry's pause. It must have arrived when a leader has served for this long since.
NOTICE_MS = 500
#: Of the time between two commands, only this much counts. There may have been no leader.
GAP_MS_MAX = 100
#: In a healthy cluster, a run that lacks nothing starts within this time.
IDLE_S = 3.0

#: Smaller is earlier: whether the run is a repair that has not begun, and its negative priority.
Rank = tuple[bool, int]


@dataclass
class Waiting:
    """A queued run. It has arrived in its pool between `queued_index` and `ready_index`."""

    queued_index: int
    attempts: int
    pool: str = ""
    rank: Rank = (False, 0)
    #: Since when the run lacks only a place, with this pool and this rank.
    ready_index: int = 0
    ready_s: float = 0.0
    #: What else it waits for, and what it has waited for last.
    obstacle: str = ""
    last_obstacle: str = "nothing"
    due_for_ms: int = 0


class OrderWatch:
    def __init__(self, cluster: Cluster, log: LogModel, tally: Counter[str]) -> None:
        self._cluster, self._log, self._tally = cluster, log, tally
        self._waiting: dict[str, Waiting] = {}
        #: Pool -> when it was last full, or had a grant whose start was not recorded.
        self._full_s: dict[str, float] = {}
        self._starting_s: dict[str, float] = {}
        self._full: list[str] = []
        self._starting: list[str] = []
        self._now_ms = 0

    def follow(self, state: ClusterState, new: list[Grant]) -> None:
        before = self._waiting
        self._follow_runs(state)
        self._note_busy_pools()
        self._full = [pool for pool in self._log.pools if self._log.free_places(pool) <= 0]
        self._starting = [grant.job.pool for grant in self._log.starting]
        for grant in new:
            if grant.job.pool:
                self._check_grant(state, grant, before.get(grant.run.id))
        for run_id in self._waiting:
            if run_id not in before and state.runs[run_id].delivery and not state.runs[run_id].attempts:
                self._check_taken_items(state, state.runs[run_id])

    def check_progress(self, healthy_since_s: float) -> None:
        """No run waits for long while it could start."""
        self._note_busy_pools()
        for run_id, each in self._waiting.items():
            since_s = max(healthy_since_s, each.ready_s, self._full_s.get(each.pool, 0))
            if each.pool and (rate := self._log.pools[each.pool].rate):
                since_s = max(since_s, self._starting_s.get(each.pool, 0)) + rate.period_ms / 1000
            if not each.obstacle and self._cluster.time.now_s > since_s + IDLE_S:
                self._cluster.violation("waits for nothing", f"{run_id} could start since {since_s:.3f}s: {each}")

    def _note_busy_pools(self) -> None:
        self._full_s |= dict.fromkeys(self._full, self._cluster.time.now_s)
        self._starting_s |= dict.fromkeys(self._starting, self._cluster.time.now_s)

    def _check_grant(self, state: ClusterState, grant: Grant, waited: Waiting | None) -> None:
        """A run may pass earlier ones only if it leaves a place for each of them."""
        pool, rank = grant.job.pool, _rank(state, grant.run, waited, has_begun=len(grant.run.attempts) > 1)
        queued_index = waited.queued_index if waited else grant.token
        if (free := self._log.free_places(pool)) < 0:
            self._cluster.violation("pool overfull", f"{grant.run.id} got token {grant.token} in pool {pool}")
        rivals = {id_: each for id_, each in self._waiting.items() if each.pool == pool and not each.obstacle}
        self._tally["contested_places"] += bool(rivals)
        passed = {id_: each for id_, each in rivals.items() if (each.rank, each.ready_index) < (rank, queued_index)}
        if passed and _at_once(state, list(passed)) > min(free, self._log.starts_left(state, pool)):
            self._cluster.violation(
                "passed in its pool",
                f"{grant.run.id} (token {grant.token}, rank {rank}, queued at index {queued_index}) passed {passed}",
            )

    def _check_taken_items(self, state: ClusterState, run: Run) -> None:
        """A job takes as many items as its pool can start, and one more. An urgent item still passes that one."""
        if pool := self._waiting[run.id].pool:
            runs = [self._waiting[id_] for id_ in state.live_runs[run.job_uid] if id_ in self._waiting]
            taken = sum(
                not (each.attempts or each.obstacle) and each.rank <= self._waiting[run.id].rank for each in runs
            )
            if taken > max(0, self._log.free_places(pool)) + 1:
                self._cluster.violation("items hoarded", f"with {run.id}, {taken} items wait for pool {pool}")

    def _follow_runs(self, state: ClusterState) -> None:
        before, self._waiting = self._waiting, {}
        gap_ms, self._now_ms = min(GAP_MS_MAX, state.now_ms - self._now_ms), state.now_ms
        leader = self._cluster.leader()
        if leader is None or not leader.process.serves:
            gap_ms = 0
        turns = self._turns(state)
        for run in state.runs.values():
            job = state.jobs[run.job_uid].definition
            if run.state is not RunState.QUEUED or (job.mode is Mode.PARALLEL and not run.parent):
                continue
            each = self._waiting[run.id] = before.get(run.id) or Waiting(state.index, len(run.attempts))
            each.due_for_ms += gap_ms * (run.not_before_ms <= state.now_ms)
            pauses = run.not_before_ms and each.due_for_ms < NOTICE_MS
            obstacle = "its pause" if pauses else self._obstacle(state, job, run, turns)
            rank = _rank(state, run, before.get(run.id), has_begun=bool(run.attempts))
            if each.obstacle or not each.ready_index or (each.pool, each.rank) != (job.pool, rank):
                each.last_obstacle = each.obstacle or ("an edit" if each.ready_index else "nothing")
                each.ready_index, each.ready_s = state.index, self._cluster.time.now_s
            each.pool, each.rank, each.obstacle = job.pool, rank, obstacle

    def _turns(self, state: ClusterState) -> dict[Key | None, str]:
        """Return key -> the run that is first in the queue of this lock, or "" while the lock is not free."""
        firsts = [next(iter(waiters.values())).claim.run_id for waiters in state.lock_waiters.values() if waiters]
        held = {self._log.grants[token].key: "" for tokens in state.lock_grants.values() for token in tokens}
        return {key_of(state, state.runs[run_id]): run_id for run_id in firsts} | held

    def _obstacle(self, state: ClusterState, job: Definition, run: Run, turns: dict[Key | None, str]) -> str:
        most = job.concurrency.per_job
        # `tests.repairs` and `--work modes` check whose turn it is within a job.
        takes_turns = most if run.parent else run.is_repair or not (run.delivery or job.overlap is Overlap.ALLOW)
        if takes_turns and run.id not in state.unplaced:
            return "its turn"
        if job.lock and turns.get(key_of(state, run), run.id) != run.id:
            return "its lock"
        busy = [grant.run.attempts[-1].member for grant in self._log.live if grant.run.job_uid == run.job_uid]
        if most and len(busy) >= most:
            return "its job"
        for id_, node in (state.workers if job.workers else state.members).items():
            is_there = node.open and not (node.stopping or node.suspect)
            has_room = not job.concurrency.per_node or busy.count(id_) < job.concurrency.per_node
            if is_there and has_room and (not job.nodes or node.info.name in job.nodes):
                return ""
        return "a node"


def _rank(state: ClusterState, run: Run, waited: Waiting | None, *, has_begun: bool) -> Rank:
    """Return the rank that docs/reference/pool-rules.md gives the run."""
    priority = state.jobs[run.job_uid].definition.priority
    if delivery := state.deliveries.get(run.delivery):
        priority += state.items[delivery.queue][delivery.items[0]].priority
    is_last = state.runs.get(run.parent, run).is_repair and not has_begun
    if is_last and run.parent:  # until an ordinary run of the job has to wait for these parts
        was_last = waited is None or waited.rank[0]
        is_last = was_last and all(state.runs[run_id].is_repair for run_id in state.live_runs[run.job_uid])
    return is_last, -priority


def _at_once(state: ClusterState, run_ids: list[str]) -> int:
    """Return how many of these runs can surely start together: one of each key, and one of each job with limits."""
    taken: set[object] = set()
    count = 0
    for run in map(state.runs.__getitem__, run_ids):
        limits = state.jobs[run.job_uid].definition.concurrency
        needs = {key_of(state, run) or run.id, run.job_uid if limits.per_job or limits.per_node else run.id}
        count += not needs & taken
        taken |= needs
    return count
