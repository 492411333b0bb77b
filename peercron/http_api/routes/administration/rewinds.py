"""Routes that take the cluster's time back, and show before what that would do."""

from __future__ import annotations

from typing import Final

from aiohttp import web

from peercron.core.apply.slots.ledger import entries_kept
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.rewinds import RewindTime
from peercron.core.model.rewinds import Rewind
from peercron.core.queries.slots.rewinds import rewound_slots
from peercron.formats.api import rewinds as api
from peercron.formats.api.endpoint import NoFields, NoQuery
from peercron.http_api.endpoints import serves
from peercron.http_api.interfaces import CLOCK, node_of
from peercron.http_api.parsing.request_parameters import fresh_state
from peercron.http_api.writes.commit import commit
from peercron.system.cooperative_iteration import iterate_cooperatively
from peercron.views.json_rows import instant

JOBS_LISTED_MAX: Final = 1_000
SLOTS_LISTED_MAX: Final = 20


@serves(api.PREVIEW)
async def preview(request: web.Request, _: NoQuery) -> api.RewindView:
    """Show what taking the cluster's time back would do. Without need for that, list the slots that have run early."""
    return await _view(await fresh_state(request), _needed(request))


@serves(api.REWIND)
async def rewind(request: web.Request, _: NoFields) -> api.RewindView:
    """Take the cluster's time back to that of most clocks. Changes nothing unless the time is ahead of them."""
    view = await _view(await fresh_state(request), _needed(request))
    if (needed := _needed(request)).by_ms:
        await commit(request, RewindTime(needed.from_ms, needed.to_ms))
    return view


def _needed(request: web.Request) -> Rewind:
    node = node_of(request)
    ahead_ms = node.status().get("time_ahead_ms", 0)
    from_ms = node.state.now_ms if ahead_ms else max(node.state.now_ms, request.app[CLOCK].wall_ms())
    return Rewind(from_ms, from_ms - ahead_ms)


async def _view(state: ClusterState, needed: Rewind) -> api.RewindView:
    jobs, total = list[api.RewoundJob](), 0
    async for uid in iterate_cooperatively(tuple(state.jobs)):
        if uid not in state.jobs or not (needed.by_ms or state.cursors[uid].ran_early):
            continue
        _, undone, early = rewound_slots(state, state.jobs[uid], needed, entries_kept(state))
        total += bool(undone or early)
        if (undone or early) and total <= JOBS_LISTED_MAX:
            ran = [api.EarlySlots(first=instant(first), last=instant(last)) for first, last in early[:SLOTS_LISTED_MAX]]
            jobs.append({"job": state.jobs[uid].key, "due_again": len(undone), "ran_count": len(early), "ran": ran})
    return {
        "ahead_ms": needed.by_ms,
        "cluster_time": instant(needed.from_ms),
        "clock_time": instant(needed.to_ms),
        "jobs": jobs,
        "total": total,
    }
