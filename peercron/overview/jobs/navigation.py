"""The numbers that every page of the dashboard shows: problems, and the jobs of each namespace."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable
from operator import itemgetter
from typing import Final

from peercron.formats.api.overview import NamespaceCounts, Navigation
from peercron.node.port import NodePort
from peercron.overview.jobs.conditions import unwell_jobs
from peercron.overview.jobs.jobs_by_namespace import first_namespaces
from peercron.overview.problems.problem_groups import group_problems
from peercron.overview.problems.problem_list import ProblemList, verdict_for
from peercron.system.cooperative_iteration import in_parts, iterate_cooperatively, list_cooperatively

NAMESPACES_NAMED: Final = 50


async def navigation_of(node: NodePort, found: ProblemList, slow: Collection[str], now_ms: int) -> Navigation:
    """Return the body of GET /v1/overview/navigation. `slow`: ids of the runs that take much longer than usual."""
    state = node.state
    unwell, groups = await unwell_jobs(state, slow), await group_problems(state, found.problems, now_ms)
    jobs, failing, overdue = [await _by_namespace(keys) for keys in (state.job_uids, unwell.failing, unwell.overdue)]
    namespaces = await list_cooperatively(
        NamespaceCounts(name=name, jobs=count, failing=failing[name], overdue=overdue[name])
        for name, count in jobs.items()
    )
    named = await first_namespaces(namespaces, NAMESPACES_NAMED)
    return {
        "verdict": await verdict_for(node, found),
        "problems": groups.open,
        "silenced": groups.silenced,
        "jobs": len(state.jobs),
        "namespaces": sorted(named, key=itemgetter("name")),
        "more_namespaces": len(namespaces) - len(named),
    }


async def _by_namespace(keys: Iterable[str]) -> Counter[str]:
    counts = Counter[str]()
    async for part in iterate_cooperatively(in_parts(keys)):
        counts.update([key.partition("/")[0] for key in part])
    return counts
