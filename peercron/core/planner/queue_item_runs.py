"""Jobs that consume a queue: the leader turns items into runs, as long as one of the job's nodes has room."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused, Verdict
from peercron.core.commands.message_queues import PutItem, TakeItem
from peercron.core.commands.runs import AttemptFinished
from peercron.core.limits import TAKEN_PER_JOB_MAX, TAKEN_PER_PLAN_MAX
from peercron.core.model.jobs import Job
from peercron.core.model.runs import AttemptState
from peercron.core.placement.modes.queue import free_capacity, next_priority
from peercron.core.planner.constants import AT_ONCE, REST_MS, SESSION_REST_MS
from peercron.core.queries.pools.capacity import pool_room
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.timer_queue import TimerQueue


class QueuePlanner:
    """Plans the runs of all jobs that take items from queues. `planner.Planner` calls `examine` for changed jobs."""

    def __init__(self, state: ClusterState) -> None:
        self._state = state
        state.changed_queues = {}
        self._due = TimerQueue()
        #: Queue -> uids of the jobs that take its items.
        self._jobs: dict[str, dict[str, None]] = {}
        #: Job uid -> queue.
        self._queue_of: dict[str, str] = {}
        #: Pool -> uids of the jobs that may take more items when it has more room.
        self._held_by_pool: dict[str, dict[str, None]] = {}
        #: Job uid -> number of proposed commands whose result is not known yet.
        self._pending: dict[str, int] = {}

    def close(self) -> None:
        self._state.changed_queues = None

    def observe(self) -> None:
        """Examine the jobs whose queues have changed."""
        changed, self._state.changed_queues = self._state.changed_queues, {}
        for key in changed or ():
            self._examine_each(self._jobs.get(key, ()))

    def examine(self, uid: str) -> None:
        """Record which queue the job consumes. If it consumes one, schedule the job so that `plan` examines it."""
        job = self._state.jobs.get(uid)
        wanted, known = job.definition.queue if job is not None else "", self._queue_of.get(uid, "")
        if wanted != known:
            self._move(uid, known, wanted)
        if wanted:
            self._schedule(uid)

    def examine_all(self) -> None:
        """Examine all jobs. Call this after the members have changed."""
        self._examine_each(self._queue_of)

    def examine_pool(self, name: str) -> None:
        """Examine the jobs that have left ready items in their queue, if their pool has room now."""
        if name in self._held_by_pool and (pool_room(self._state, name) or name not in self._state.pools):
            self._examine_each([uid for uid in self._held_by_pool.pop(name) if uid in self._queue_of])

    def plan(self, now_ms: int, room: int) -> list[TakeItem]:
        """Return the commands to propose now, at most `room`."""
        takes: list[TakeItem] = []
        room = min(room, TAKEN_PER_PLAN_MAX)
        while len(takes) < room and (uid := self._due.pop(now_ms)) is not None:
            count = min(self._wanted(uid, now_ms), room - len(takes))
            if count:
                self._pending[uid] = count
                takes += [TakeItem(uid)] * count
            elif uid in self._queue_of:
                self._schedule(uid)
        if self._state.pools:  # the first items get the free places
            takes.sort(key=lambda take: -next_priority(self._state, self._state.jobs[take.job_uid]))
        return takes

    def take_after(
        self, command: PutItem | AttemptFinished, is_next: Callable[[], bool] = lambda: True
    ) -> TakeItem | None:
        """Return the TakeItem that `plan` would return once this command is applied. Pass its result to `settle`.

        The result is a guess, and `apply` refuses a wrong one. But `apply` does not know whose turn it is. So a job
        waits for `plan` if it shares its queue, a pool, a lock or workers with others, or if not `is_next()`.
        """
        state = self._state
        if isinstance(command, PutItem):
            queue, is_ready = f"{command.namespace}/{command.name}", not command.delay_ms and command.at_ms is None
            job = self._only_consumer(queue) if is_ready else None
            pending = self._pending.get(job.uid, 0) if job else 0
            # Items that wait already show that the job has no capacity, which is costly to count.
            is_due = job is not None and self._ready(queue) <= pending < free_capacity(state, job)
        else:
            run = state.runs.get(command.run_id)
            frees_place = run is not None and run.delivery and command.outcome is AttemptState.SUCCEEDED
            queue = self._queue_of.get(run.job_uid, "") if run is not None and frees_place else ""
            job = self._only_consumer(queue)
            pending = self._pending.get(job.uid, 0) if job else 0
            is_due = job is not None and pending < self._ready(queue)
        if job is None or not is_due or pending >= TAKEN_PER_JOB_MAX or not is_next():
            return None
        self._due.drop(job.uid)
        self._pending[job.uid] = pending + 1
        return TakeItem(job.uid)

    def settle(self, command: TakeItem, verdict: Verdict | None, now_ms: int) -> None:
        """Process the result of a command from `plan`.

        `verdict` is None if the result is unknown, or if the command was not proposed.
        """
        uid = command.job_uid
        left = self._pending.get(uid, 1) - 1
        if left:
            self._pending[uid] = left
            return
        self._pending.pop(uid, None)
        self.examine(uid)
        if isinstance(verdict, Refused) and verdict.code not in (Refusal.NOT_READY, Refusal.NOT_FOUND):
            self._due.put(uid, now_ms + (SESSION_REST_MS if verdict.code is Refusal.STALE_SESSION else REST_MS))

    def next_ms(self) -> int | None:
        """Return when `plan` will have something to propose, or None if the state must change first."""
        return self._state.now_ms if self._state.changed_queues else self._due.next_ms()

    def __len__(self) -> int:
        """Return the number of proposed commands whose result is not known yet."""
        return sum(self._pending.values())

    def _ready(self, queue: str) -> int:
        return queue_index(self._state, queue).ready if queue in self._state.items else 0

    def _only_consumer(self, queue: str) -> Job | None:
        """Return the job that takes the queue's items, if only its own concurrency decides when it may."""
        uids = self._jobs.get(queue, ())
        job = self._state.jobs.get(next(iter(uids))) if len(uids) == 1 else None
        if job is None or job.paused:
            return None
        definition = job.definition
        return None if definition.pool or definition.lock or definition.lock_per or definition.workers else job

    def _move(self, uid: str, known: str, wanted: str) -> None:
        if known:
            del self._jobs[known][uid], self._queue_of[uid]
            self._due.drop(uid)
            if not self._jobs[known]:
                del self._jobs[known]
        if wanted:
            self._jobs.setdefault(wanted, {})[uid] = None
            self._queue_of[uid] = wanted

    def _examine_each(self, uids: Iterable[str]) -> None:
        for uid in tuple(uids):
            self._schedule(uid)

    def _schedule(self, uid: str) -> None:
        """If the job can take more items, schedule it for `plan`: at once, or when the next delayed item is due."""
        if uid in self._pending:
            return
        self._due.drop(uid)
        job = self._state.jobs.get(uid)
        if job is None or job.paused or job.definition.queue not in self._state.items:
            return
        index = queue_index(self._state, job.definition.queue)
        if not index.ready and index.next_ms is None:
            return
        has_capacity, pool = bool(free_capacity(self._state, job)), job.definition.pool
        if not has_capacity and pool not in self._state.pool_ranks:
            return
        if index.ready and not has_capacity:
            self._held_by_pool.setdefault(pool, {})[uid] = None
        # Without capacity, a delayed item may still pass the runs that wait for the pool.
        due_ms = AT_ONCE if index.ready and has_capacity else index.next_ms
        if due_ms is not None:
            self._due.put(uid, due_ms)

    def _wanted(self, uid: str, now_ms: int) -> int:
        job = self._state.jobs.get(uid)
        if job is None or job.paused:
            return 0
        index = queue_index(self._state, job.definition.queue)
        due = index.next_ms is not None and index.next_ms <= now_ms
        capacity = free_capacity(self._state, job) or int(due and job.definition.pool in self._state.pool_ranks)
        return min(index.ready + int(due), capacity, TAKEN_PER_JOB_MAX)
