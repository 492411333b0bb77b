"""Route of health: the results of the jobs' health checks on each node."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from aiohttp import web

from peercron.core import placement
from peercron.core.cluster_state import ClusterState
from peercron.core.model.health_checks import Check
from peercron.core.model.jobs import Job
from peercron.core.model.members import Member
from peercron.core.model.tokens import Scope
from peercron.core.queries import health_checks as health_rules
from peercron.core.queries.jobs_by_topic import CHECKED
from peercron.core.reasons import words
from peercron.core.views import json_rows
from peercron.http.interfaces import node_of
from peercron.http.request_parameters import BLOCKING_PARAMETERS, Route, with_namespace
from peercron.http.response import blocking_response
from peercron.http.routes.jobs import find_job
from peercron.node.cooperative_iteration import list_cooperatively


async def health(request: web.Request) -> web.Response:
    """List the health checks of all jobs, with a result for each node that may run the job. ?job= selects one job."""
    node, job_name = node_of(request), request.query.get("job")

    async def view() -> dict[str, Any]:
        state = node.state
        if job_name is None:
            jobs = [state.jobs[uid] for uid in state.listening.get(CHECKED, ())]
        else:
            jobs = [find_job(state, with_namespace(job_name))]
        return {"health": await list_cooperatively(row for job in jobs for row in _check_views(state, job))}

    return await blocking_response(request, view)


def _check_views(state: ClusterState, job: Job) -> Iterator[dict[str, Any]]:
    members = [member for member in state.members.values() if placement.may_run(state, member, job.definition)]
    for member in members:
        for check in job.definition.checks:
            yield _check_view(state, job, check, member)


def _check_view(state: ClusterState, job: Job, check: Check, member: Member) -> dict[str, Any]:
    observations = health_rules.results_of(state, job.uid, check, member.info.id)
    problem = health_rules.check_problem(state, job.uid, check, member)
    return {
        "job": job.key,
        "check": check.name,
        "node": member.info.name,
        "well": None if not observations else not problem,
        "reason": words(problem),
        "since": json_rows.instant(max((each.since_ms for each in observations.values()), default=None)),
        "observers": [
            {
                "node": state.members[observer].info.name,
                "well": observation.well,
                "since": json_rows.instant(observation.since_ms),
                "detail": observation.detail,
            }
            for observer, observation in observations.items()
        ],
    }


ROUTES = (Route("GET", "/v1/health", health, Scope.READ, BLOCKING_PARAMETERS | {"job"}),)
