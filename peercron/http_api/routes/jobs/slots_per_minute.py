"""Route that counts the slots of all jobs in each minute of the next hours, to find crowded minutes."""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from typing import Final

from aiohttp import web

from peercron.core.cluster_state import ClusterState
from peercron.core.schedule.job_slots import Slot, slots_of
from peercron.formats.api import overview as api
from peercron.http_api.auth.visible_node import fresh_visible_state
from peercron.http_api.endpoints import serves
from peercron.http_api.interfaces import CLOCK
from peercron.system.cooperative_iteration import iterate_cooperatively, list_cooperatively
from peercron.views.json_rows import instant

MINUTE_MS: Final = 60_000
#: A response counts at most this many slots, because each takes computing time. If there are more, the response covers
#: a shorter period than requested.
SLOTS_MAX: Final = 20_000
#: For each minute, the response names at most this many jobs.
JOBS_NAMED: Final = 5


@serves(api.UPCOMING_SLOTS)
async def upcoming_slots(request: web.Request, query: api.UpcomingQuery) -> api.UpcomingSlots:
    """Count the slots in the next ?hours, minute by minute. Paused jobs and excluded days are left out.

    `until` is the end of the period that the response covers. A period with very many slots is cut short. If the first
    minute alone has too many, only its first slots are counted.
    """
    state, now_ms = await fresh_visible_state(request), request.app[CLOCK].wall_ms()
    until_ms = now_ms + query.hours * 60 * MINUTE_MS
    jobs = [] if state.paused else list(state.jobs.values())
    first: list[tuple[Slot, str]] = []
    async for job in iterate_cooperatively(jobs):
        if not job.paused and (slot := _slot_after(state, job.uid, now_ms)) is not None:
            heapq.heappush(first, (slot, job.uid))
    slots = await list_cooperatively(_in_order(state, first, until_ms))
    if len(slots) > SLOTS_MAX:
        last_ms = slots[-1][0]
        minute_ms = last_ms // MINUTE_MS * MINUTE_MS
        # Leave out the last minute, which lacks some slots, unless it is the only one.
        until_ms = minute_ms - 1 if slots[0][0] < minute_ms else last_ms
    minutes: dict[int, api.UpcomingMinute] = {}
    async for at_ms, key in iterate_cooperatively(slots):
        if at_ms > until_ms:
            break
        if not key:
            continue
        if at_ms // MINUTE_MS not in minutes:
            minutes[at_ms // MINUTE_MS] = {"at": instant(at_ms), "slots": 0, "jobs": []}
        minute = minutes[at_ms // MINUTE_MS]
        minute["slots"] += 1
        if len(minute["jobs"]) < JOBS_NAMED and key not in minute["jobs"]:
            minute["jobs"].append(key)
    return {"until": instant(until_ms), "minutes": list(minutes.values())}


def _slot_after(state: ClusterState, uid: str, after_ms: int) -> Slot | None:
    job = state.jobs.get(uid)  # the job may have been deleted meanwhile
    return None if job is None else next(slots_of(job, state.cursors[uid], state.calendars, after_ms), None)


def _in_order(state: ClusterState, first: list[tuple[Slot, str]], until_ms: int) -> Iterator[tuple[int, str]]:
    """Yield the time (UTC ms) and the job's key for each slot up to `until_ms`, the soonest first.

    The key is "" if the slot falls on a day that the job excludes. Stops after SLOTS_MAX + 1 slots: the last one tells
    the caller that there are too many.

    `first` is a heap with one pair for each job: its first slot, and its uid. It is used up.
    """
    soonest, count = first, 0
    while soonest and soonest[0][0].at_ms <= until_ms and count <= SLOTS_MAX:
        slot, uid = soonest[0]
        job, following = state.jobs.get(uid), _slot_after(state, uid, slot.at_ms)
        if following is None:
            heapq.heappop(soonest)
        else:
            heapq.heapreplace(soonest, (following, uid))
        if job is not None:
            count += 1
            yield slot.at_ms, "" if slot.left_out else job.key
