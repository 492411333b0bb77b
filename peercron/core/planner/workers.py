"""Runs that wait for workers. A change of a worker wakes only the jobs of its group and the runs in its queues."""

from __future__ import annotations

from collections.abc import Container
from itertools import islice

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import JOBS_SEEN_PER_PLAN_MAX, PLACEMENTS_PER_PLAN_MAX
from peercron.core.model.workers import group_of_queue
from peercron.core.placement import members_to_wait_for
from peercron.core.queries.nodes.workers import gets_work, with_room
from peercron.core.queries.pools.capacity import room_on


class WorkerPlanner:
    """Finds the jobs and the waiting runs that a change of workers may unblock. `planner.Planner` places the runs."""

    def __init__(self, state: ClusterState) -> None:
        self._state = state
        state.changed_groups, state.changed_worker_queues = {}, dict.fromkeys(state.worker_queues)
        #: Group -> uids of its jobs that have live runs or consume a queue.
        self._jobs: dict[str, dict[str, None]] = {}
        #: Job uid -> the groups under which `_jobs` lists it.
        self._groups: dict[str, tuple[str, ...]] = {}
        #: Jobs of changed groups that `woken_jobs` has not returned yet.
        self._woken: dict[str, None] = {}

    def close(self) -> None:
        self._state.changed_groups = self._state.changed_worker_queues = None

    def examine(self, uid: str) -> None:
        """Record for which groups a changed job may wait. A shard stays with the groups that its run began with."""
        state = self._state
        for group in self._groups.pop(uid, ()):
            del self._jobs[group][uid]
            if not self._jobs[group]:
                del self._jobs[group]
        job, live = state.jobs.get(uid), state.live_runs.get(uid, ())
        if job is None or not (live or job.definition.queue):
            return
        groups = dict.fromkeys(job.definition.workers)
        for run_id in live:
            if (begun := state.runs[run_id].definition) is not None and begun.workers:
                groups |= dict.fromkeys(begun.workers)
        for group in groups:
            self._jobs.setdefault(group, {})[uid] = None
        if groups:
            self._groups[uid] = tuple(groups)

    def woken_jobs(self) -> list[str]:
        """Return the next jobs whose groups have changed, at most JOBS_SEEN_PER_PLAN_MAX."""
        changed, self._state.changed_groups = self._state.changed_groups, {}
        for group in changed or ():
            self._woken |= self._jobs.get(group, {})
        woken = list(islice(self._woken, JOBS_SEEN_PER_PLAN_MAX))
        for uid in woken:
            del self._woken[uid]
        return woken

    def has_woken_jobs(self) -> bool:
        return bool(self._woken or self._state.changed_groups)

    def runs_to_place(self, most: int, placing: Container[str]) -> list[str]:
        """Return runs of changed queues that can start now or must change their queue. `placing`: those under way."""
        found: dict[str, None] = {}
        changed = self._state.changed_worker_queues or {}
        while changed and len(found) < most:
            key = next(iter(changed))
            del changed[key]
            room = min(self._room(key), most - len(found))
            known: dict[str, set[str]] = {}
            for run_id in self._state.worker_queues.get(key, ()):
                if room <= 0:
                    break
                if run_id in placing or run_id in found:
                    room -= 1
                elif not self.stays_in_queues(run_id, known):
                    found[run_id] = None
                    room -= 1
        return list(found)

    def settle(self, run_id: str) -> None:
        """Look at the run's queues again, after the result of its PlaceRun. `runs_to_place` has left room for it."""
        for key in self._state.awaited_workers.get(run_id, ()):
            self._state.touch_worker_queue(key)

    def stays_in_queues(self, run_id: str, known: dict[str, set[str]]) -> bool:
        """Return whether a run in queues of workers must go on waiting in exactly these.

        `known`: a cache for runs that wait alike. It is valid while the state does not change.
        """
        run = self._state.runs[run_id]
        alike = run.id if run.attempts or run.member or run.stays_on else run.parent or run.job_uid
        if alike not in known:
            known[alike] = set(members_to_wait_for(self._state, self._state.jobs[run.job_uid], run))
        return known[alike] == set(self._state.awaited_workers[run_id])

    def _room(self, key: str) -> int:
        """Return how many runs of this queue may be able to leave it now."""
        state = self._state
        if group := group_of_queue(key):
            return sum(room_on(state, each) for each in with_room(state).get(group, [])[:PLACEMENTS_PER_PLAN_MAX])
        worker = state.workers.get(key)
        return room_on(state, key) if worker is not None and gets_work(state, worker) else PLACEMENTS_PER_PLAN_MAX
