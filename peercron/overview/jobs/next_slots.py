"""The next slot of a job, and the jobs that run next. Every list of jobs or of next slots takes them from here."""

from __future__ import annotations

import heapq
from collections.abc import Iterator

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.model.slice_mode import is_leaderless
from peercron.core.schedule.job_slots import slots_of
from peercron.core.schedule.slots import ScheduleError
from peercron.system.cooperative_iteration import iterate_cooperatively
from peercron.views.json_rows import upcoming_slot


def next_slot_of(state: ClusterState, job: Job, now_ms: int) -> int | None:
    """Return the next slot of a job that will run, or None if it has none or is paused."""
    if job.paused or state.paused:
        return None
    # The leader computes the next slot of most jobs. For a job that runs without a leader, compute the slot here.
    if not is_leaderless(job.definition):
        return upcoming_slot(state, job)
    try:
        return next((slot.at_ms for slot in slots_of(job, state.cursors[job.uid], state.calendars, now_ms)), None)
    except ScheduleError:  # for example, the time zone data of this node is too old for the trigger
        return None


async def soonest_slots(state: ClusterState, now_ms: int) -> Iterator[tuple[int, Job]]:
    """Return the next slot of each job that has one, with that job, the soonest first. The order is found lazily."""
    heap: list[tuple[int, str, str, Job]] = []
    async for uid in iterate_cooperatively(list(state.jobs)):
        job = state.jobs.get(uid)  # it may have been deleted meanwhile
        if job is not None and (at_ms := next_slot_of(state, job, now_ms)) is not None:
            heapq.heappush(heap, (at_ms, job.key, uid, job))
    in_order = (heapq.heappop(heap) for _ in range(len(heap)))
    return ((at_ms, job) for at_ms, _, _, job in in_order)
