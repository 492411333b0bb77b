"""The runs that have been running for the longest time, compared with their usual durations."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from peercron.core.model.runs import Run
from peercron.errors import Refused
from peercron.node.history.slot_outcomes import Usual, usual_durations
from peercron.node.port import NodePort
from peercron.system.cooperative_iteration import in_parts, iterate_cooperatively
from peercron.views.runs.long_runs import LONG_MS_MIN, is_too_long, longest_running, started_ms

#: Only this many of the oldest runs are compared with their usual durations.
COMPARED_MAX: Final = 100


async def usual_of(node: NodePort, keys: Collection[str]) -> dict[str, Usual]:
    """Return how long these jobs usually take. A job is left out if this node's history cannot tell."""
    try:
        return await node.history.ask(lambda connection: usual_durations(connection, keys)) if keys else {}
    except Refused:
        return {}


async def oldest_running(node: NodePort, limit: int) -> list[Run]:
    """Return the runs that have been running for the longest time, the oldest first."""
    oldest: list[Run] = []
    async for run_ids in iterate_cooperatively(in_parts(node.state.runs)):
        oldest = longest_running(node.state, [*(run.id for run in oldest), *run_ids], limit)
    return oldest


async def slow_runs(node: NodePort, now_ms: int) -> list[str]:
    """Return the ids of the live runs that take much longer than usual, the oldest first."""
    oldest = await oldest_running(node, COMPARED_MAX)
    took_ms = {run.id: now_ms - started_ms(node.state, run) for run in oldest}
    usual = await usual_of(node, {run.job_key for run in oldest if took_ms[run.id] > LONG_MS_MIN})
    return [run.id for run in oldest if is_too_long(took_ms[run.id], usual.get(run.job_key))]
