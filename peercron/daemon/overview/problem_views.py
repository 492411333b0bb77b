"""The JSON of a group of problems, and of the jobs in it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from operator import attrgetter
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import Problem, ProblemKind
from peercron.core.model.jobs import Job
from peercron.core.model.runs import RunState
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.queries.history_rows import named_nodes, row_of_run
from peercron.core.queries.packed_flows import find_flow
from peercron.core.queries.revisions import last_change
from peercron.core.queries.runs import find_run
from peercron.core.queries.streaks import last_success_ms, problem_of
from peercron.daemon.overview.problem_groups import FOLLOW_FROM_FAILURES, Case, Cause
from peercron.formats.api import problems as api
from peercron.node.cooperative_iteration import list_cooperatively
from peercron.node.history.failed_slots import Usual
from peercron.views.activity_report import command_of_problem
from peercron.views.json_rows import instant
from peercron.views.recent_slots import recent_slots

SLOTS_SHOWN: Final = 12
NODES_NAMED: Final = 3


async def group_view(
    state: ClusterState, cause: Cause, cases: Sequence[Case], named: Sequence[Case], usual: Mapping[str, Usual]
) -> api.ProblemGroup:
    """Return the JSON of a group. `named`: those of its cases that it lists."""
    first = named[0]
    jobs = (_job_view(state, cause, job, case, usual) for job, case in _with_jobs(state, named))
    view: api.ProblemGroup = {
        "id": cause.id,
        "kind": cause.kind,
        "subject": first.subject,
        "since": instant(min(map(attrgetter("since_ms"), cases))),
        "last": instant(max(map(attrgetter("last_ms"), cases))),
        "reason": first.reason,
        "last_line": first.last_line,
        "command": command_of_problem(state, first.source) if isinstance(first.source, Problem) else first.source,
        "jobs": await list_cooperatively(jobs) if cause.is_of_jobs else [],
        "job_count": len(cases) if cause.is_of_jobs else 0,
    }
    if cause.silenced_until_ms:
        view["silenced_until"] = instant(cause.silenced_until_ms)
    if cause.flow_id and (known := find_flow(state, cause.flow_id)) is not None:
        skipped = sum(step.state is RunState.SKIPPED and step.failed for step in known.steps.values())
        view["flow"] = {"id": cause.flow_id, "job": known.flow.job_key, "skipped": skipped}
    if cause.kind in (ProblemKind.FAILED, ProblemKind.FLOW) and (change := _preceding_change(state, named)):
        view["change"] = change
    return view


def _with_jobs(state: ClusterState, cases: Iterable[Case]) -> Iterable[tuple[Job, Case]]:
    found = ((state.jobs.get(state.job_uids.get(case.subject, "")), case) for case in cases)
    return ((job, case) for job, case in found if job is not None)


def _job_view(state: ClusterState, cause: Cause, job: Job, case: Case, usual: Mapping[str, Usual]) -> api.AffectedJob:
    run = find_run(state, case.run_id) if case.run_id else None
    row = row_of_run(state, run) if run is not None else None
    also = FOLLOW_FROM_FAILURES if cause.kind in (ProblemKind.FAILED, ProblemKind.FLOW) else ()
    view: api.AffectedJob = {
        "key": job.key,
        "run": case.run_id,
        "count": case.times,
        "since": instant(case.since_ms),
        "last": instant(case.last_ms),
        "reason": case.reason,
        "outcome": row.outcome if row else "",
        "attempts": row.attempts if row else 0,
        "nodes": named_nodes(row.nodes)[0][:NODES_NAMED] if row else [],
        "started_at": instant(row.started_ms if row else None),
        "last_success": instant(last_success_ms(state, job) or None),
        "also": [kind.value for kind in also if problem_of(state, kind, job.key) is not None],
        "application": isinstance(job.definition.task, ApplicationTask),
        "live": job.uid in state.live_runs,
        "slots": recent_slots(state, job.uid, SLOTS_SHOWN),
    }
    if job.key in usual:
        view["usual_ms"] = usual[job.key].median_ms
    return view


def _preceding_change(state: ClusterState, cases: Iterable[Case]) -> api.PrecedingChange | None:
    """Return the first edit among these jobs that came after the job's last success, and before its first failure."""
    for job, case in _with_jobs(state, cases):
        change = last_change(job)
        if change.number > 1 and change.at_ms and last_success_ms(state, job) <= change.at_ms <= case.since_ms:
            return {"job": job.key, "at": instant(change.at_ms), "by": change.author, "revision_number": change.number}
    return None
