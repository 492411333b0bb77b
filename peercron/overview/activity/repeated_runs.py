"""Counts the runs of a period that began more than once, from a node's history and the live runs."""

from __future__ import annotations

from peercron.core.model.history_rows import Repeats
from peercron.core.queries.attempts.repeated_runs import is_repeated
from peercron.core.row_copies import replace
from peercron.formats.api.history import RepeatedRuns
from peercron.node.history.queries import count_repeats
from peercron.node.port import NodePort
from peercron.system.cooperative_iteration import iterate_cooperatively


async def repeats_since(node: NodePort, since_ms: int, now_ms: int) -> list[Repeats]:
    """Return the repeats of each job. Raises Refused if this node cannot read its history."""
    ended = await node.history.ask(lambda connection: count_repeats(connection, since_ms, now_ms))
    live: dict[str, Repeats] = {}
    async for run in iterate_cooperatively(tuple(node.state.runs.values())):
        answer, run_id = is_repeated(node.state, run), run.parent or run.id
        if answer or (answer is None and run_id not in live):
            live[run_id] = Repeats(run.job_key, bool(answer), 1, run_id, run.slot_ms)
    found: dict[tuple[str, bool], Repeats] = {}
    async for each in iterate_cooperatively([*ended, *live.values()]):
        known = found.get(key := (each.job_key, each.is_certain))
        found[key] = each if known is None else replace(each, runs=known.runs + each.runs)
    return list(found.values())


def repeats_view(repeats: list[Repeats]) -> RepeatedRuns:
    """Return the sums over all jobs."""
    return {
        "certain": sum(each.runs for each in repeats if each.is_certain),
        "possible": sum(each.runs for each in repeats if not each.is_certain),
    }
