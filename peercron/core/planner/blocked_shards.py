"""Blocked shards of runs that count their shards. A change of their job wakes only a few of them."""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice

from peercron.core.cluster_state import ClusterState
from peercron.core.model.runs import AttemptState, Run, RunState
from peercron.core.placement.shard_actions import live_shards
from peercron.core.queries.locks import lock_taken, waiter_id_of
from peercron.core.queries.pools.capacity import job_full, pool_full


class BlockedShards:
    """Remembers the shards that wait for their job's `per_job`, or for any node.

    All others are woken one by one: by their timers, or by the queues of their pools, locks and workers.
    """

    def __init__(self, state: ClusterState) -> None:
        self._state = state
        state.changed_shards = {}
        #: Run id -> shards that wait alike, so that the first one stands for all. See `_kind`.
        self._blocked: dict[str, dict[str, dict[str, None]]] = {}
        #: Run id -> revision of its job at which all its shards were last examined.
        self._revisions: dict[str, int] = {}
        #: Run id -> how many more shards may be able to start, because others have ended or started.
        self._chances: dict[str, int] = {}

    def close(self) -> None:
        self._state.changed_shards = None

    def changed(self) -> list[str]:
        """Return the shards that have changed since the last call."""
        state = self._state
        changed, state.changed_shards = list(state.changed_shards or ()), {}
        self._chances = {}
        for shard_id in changed:
            run_id, shard = shard_id.partition("#")[0], state.runs.get(shard_id)
            if run_id not in state.shard_counts:
                self._blocked.pop(run_id, None)
                self._revisions.pop(run_id, None)
            elif shard is None or shard.state is RunState.RUNNING:
                self._chances[run_id] = self._chances.get(run_id, 0) + (1 if shard is None else 2)
        return changed

    def woken(self, run: Run, can_go_on: Callable[[str], bool]) -> list[str]:
        """Return the shards of the run to examine after a change of its job. After an edit, these are all."""
        job = self._state.jobs.get(run.job_uid)
        revision = job.revision if job is not None else 0
        if self._revisions.get(run.id) != revision:
            self._revisions[run.id] = revision
            self._blocked.pop(run.id, None)
            return [shard.id for shard in live_shards(self._state, run)]
        woken: list[str] = []
        kinds = self._blocked.get(run.id, {})
        for kind, blocked in tuple(kinds.items()):
            while blocked and not self._belongs_here(first := next(iter(blocked))):
                del blocked[first]
                woken.append(first)
            if blocked and can_go_on(next(iter(blocked))):
                for shard_id in list(islice(blocked, 1 + self._chances.get(run.id, 0))):
                    del blocked[shard_id]
                    woken.append(shard_id)
            if not blocked:
                del kinds[kind]
        return woken

    def add(self, run_id: str) -> None:
        """Note that a waiting run cannot go on. Anything but a shard that belongs here is ignored."""
        if self._belongs_here(run_id):
            shard = self._state.runs[run_id]
            self._blocked.setdefault(shard.parent, {}).setdefault(_kind(shard), {})[run_id] = None

    def _belongs_here(self, run_id: str) -> bool:
        state = self._state
        shard = state.runs.get(run_id)
        if shard is None or shard.parent not in state.shard_counts or run_id not in state.unplaced:
            return False
        job = state.jobs[shard.job_uid]
        if job_full(state, job, shard):
            return True
        if run_id in state.pool_lines.get(job.definition.pool, ()) and pool_full(state, job, shard):
            return False
        return not shard.member and not (waiter_id_of(state, job, shard) and lock_taken(state, job, shard))


def _kind(shard: Run) -> str:
    """Return a text that is equal for shards that wait alike. A shard that a node has refused has fewer nodes."""
    return shard.id if any(attempt.state is AttemptState.REFUSED for attempt in shard.attempts) else ""
