"""Reports what has happened since an instant, for `peercron report` and the daily digests that channels send."""

from __future__ import annotations

import sqlite3
from typing import Any, Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.runs import Run, RunState
from peercron.formats.api.history import Report
from peercron.node.cooperative_iteration import (
    filter_cooperatively,
    in_parts,
    iterate_cooperatively,
    list_cooperatively,
)
from peercron.node.history.failed_slots import open_troubles, usual_durations
from peercron.node.history.queries import Window, count_jobs, count_outcomes, incidents
from peercron.node.history.unfinished_slots import unfinished_slots
from peercron.node.history_queries import missing, unknown_lines, unknown_periods
from peercron.node.port import NodePort
from peercron.views.activity_report import (
    is_named,
    longest_running,
    node_lines,
    problem_lines,
    running_lines,
    trouble_lines,
    waiting_lines,
)
from peercron.views.json_rows import instant
from peercron.views.unfinished_flows import partner_line, unfinished_lines

#: Maximum number of lines about failed and missed slots. A job has at most one line of each kind.
TROUBLES_MAX: Final = 200
#: Maximum number of incidents that a report takes into account.
INCIDENTS_MAX: Final = 1_000


async def report_since(node: NodePort, since_ms: int, now_ms: int) -> Report:
    """Return the body of GET /v1/report. Raises Refused if this node has no history or cannot read it."""
    history, longest = node.history, list[Run]()
    async for run_ids in iterate_cooperatively(in_parts(node.state.runs)):
        longest = longest_running(node.state, [*(run.id for run in longest), *run_ids])
    keys = {run.job_key for run in longest}
    in_flows = await _jobs_in_flows(node.state)

    def question(connection: sqlite3.Connection) -> dict[str, Any]:
        return {
            "counts": count_outcomes(connection, since_ms, now_ms),
            "jobs": count_jobs(connection, since_ms),
            "troubles": open_troubles(connection, since_ms, now_ms, TROUBLES_MAX + 1),
            "unfinished": unfinished_slots(connection, since_ms, now_ms, in_flows, TROUBLES_MAX + 1),
            "usual": usual_durations(connection, keys),
            "incidents": incidents(connection, since_ms, now_ms, INCIDENTS_MAX)[::-1],
            "missing": missing(connection, history, Window(since_ms, now_ms)),
            "unknown": unknown_periods(connection, history, since_ms, now_ms),
        }

    found = await history.ask(question)
    state = node.state
    skipped, failed = found["unfinished"]
    lines = await list_cooperatively(trouble_lines(state, found["troubles"][:TROUBLES_MAX], failed))
    joins = (state.jobs[uid] for uid in tuple(state.upstream_ends) if uid in state.jobs)
    of_flows = await list_cooperatively(unfinished_lines(state, skipped[:TROUBLES_MAX], lines))
    of_flows += await list_cooperatively(partner_line(state, job, now_ms) for job in joins)
    lines += [
        *[line for line in of_flows if line is not None][: 2 * TROUBLES_MAX],
        *waiting_lines(state, now_ms),
        *running_lines(state, [run.id for run in longest], found["usual"], now_ms),
    ]
    named = {(line.what, line.name) for line in lines if line.is_wrong}
    others = await filter_cooperatively(lambda problem: not is_named(state, problem, named), state.problems.values())
    lines += await list_cooperatively(problem_lines(state, others))
    lines += node_lines(state, found["incidents"])
    lines += unknown_lines(node.name, found["unknown"], since_ms)
    running = await filter_cooperatively(_is_running, state.runs.values())
    return {
        "cluster": node.settings.cluster,
        "since": instant(since_ms),
        "until": instant(now_ms),
        "counts": found["counts"] | {"running": len(running)},
        "jobs": found["jobs"],
        "wrong": any(line.is_wrong for line in lines),
        "troubles": [line.view for line in lines],
        "more": max(len(found["troubles"]), len(skipped)) > TROUBLES_MAX,
        "missing": found["missing"],
    }


async def _jobs_in_flows(state: ClusterState) -> list[str]:
    """Return the keys of the jobs that run before or after other jobs."""
    keys = dict[str, None]()
    async for part in iterate_cooperatively(in_parts(state.followers)):
        keys |= dict.fromkeys(part)
        keys |= dict.fromkeys([state.jobs[uid].key for key in part for uid in state.followers.get(key, ())])
    return list(keys)


def _is_running(run: Run) -> bool:
    return run.state is RunState.RUNNING and not run.parent
