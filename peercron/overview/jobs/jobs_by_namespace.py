"""The list of jobs by namespace, in which each namespace shows first what needs attention."""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Mapping
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.formats.api import overview as api
from peercron.overview.jobs.conditions import Unwell, conditions_of, unwell_jobs
from peercron.overview.jobs.job_selection import Selection, select_jobs
from peercron.overview.jobs.job_summaries import summary_of
from peercron.system.cooperative_iteration import in_parts, iterate_cooperatively

#: Number of jobs that the namespaces list together, besides those that the request opens.
ROWS_SHOWN: Final = 60
#: A search lists fewer, because a page draws them after each key.
FOUND_SHOWN: Final = 20
#: Of that number, a namespace may take at least this many.
ROWS_PER_NAMESPACE_MIN: Final = 6
_QUIET: Final = frozenset({api.Condition.SUCCEEDED, api.Condition.CANCELLED, api.Condition.NEW})


async def jobs_by_namespace(
    state: ClusterState, query: api.NamespacesQuery, slow: Iterable[str], now_ms: int
) -> api.JobsByNamespace:
    """Return the body of GET /v1/overview/namespaces. `slow`: ids of the runs that take much longer than usual."""
    unwell = await unwell_jobs(state, slow)
    selection = await select_jobs(state, query, unwell, now_ms)
    shown = await first_namespaces(selection.namespaces.values(), query.limit, by_name=query.order is api.Order.NAME)
    chosen = await _chosen_jobs(state, query, selection, unwell, [each["name"] for each in shown])
    namespaces: list[api.NamespaceJobs] = []
    for counts in shown:
        jobs = iterate_cooperatively(filter(None, map(state.jobs.get, chosen[counts["name"]])))
        rows = [summary_of(state, job, now_ms, unwell, query.slots) async for job in jobs]
        namespaces.append({**counts, "rows": rows})
    return {
        "total": len(state.jobs),
        "matched": selection.matched,
        "counts": selection.counts,
        "namespaces": namespaces,
        "more_namespaces": len(selection.namespaces) - len(shown),
    }


async def first_namespaces(
    namespaces: Iterable[api.NamespaceCounts], limit: int, *, by_name: bool = False
) -> list[api.NamespaceCounts]:
    """Return the first namespaces: by name, or those with the most failing jobs and then with overdue ones."""

    def place(counts: api.NamespaceCounts) -> tuple[int, bool, str]:
        return (0, False, counts["name"]) if by_name else (-counts["failing"], not counts["overdue"], counts["name"])

    first: list[api.NamespaceCounts] = []
    async for part in iterate_cooperatively(in_parts(namespaces, 2 * api.NAMESPACES_MAX)):
        first = heapq.nsmallest(limit, first + part, key=place)
    return first


async def _chosen_jobs(
    state: ClusterState, query: api.NamespacesQuery, selection: Selection, unwell: Unwell, names: list[str]
) -> Mapping[str, list[str]]:
    """Return namespace -> uids of the jobs that it lists."""
    opened, chosen = api.opened_rows(query.open), {name: list[str]() for name in names}
    budget = FOUND_SHOWN if query.q else ROWS_SHOWN
    is_short = selection.matched <= budget
    lists_quiet_jobs = is_short or len(names) == 1 or bool(query.q or query.condition)
    share = budget if is_short else max(ROWS_PER_NAMESPACE_MIN, budget // len(names))
    unasked_left, opened_left = budget, api.GROUPED_JOBS_MAX - ROWS_SHOWN
    async for uid in iterate_cooperatively(selection.in_order()):
        job = state.jobs.get(uid)
        if job is None or (listed := chosen.get(name := job.definition.namespace)) is None:
            continue
        if name in opened:
            if opened_left and len(listed) < opened[name]:
                listed.append(uid)
                opened_left -= 1
        elif unasked_left and len(listed) < share:
            if lists_quiet_jobs or conditions_of(state, job, unwell)[0] not in _QUIET:
                listed.append(uid)
                unasked_left -= 1
        elif not unasked_left and not opened:
            break
    return chosen
