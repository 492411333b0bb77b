"""Routes of health: the results of the jobs' health checks on each node, and this node's slots in mode slice."""

from __future__ import annotations

from collections.abc import Iterator

from aiohttp import web

from peercron.access.sight import sight_of
from peercron.core import placement
from peercron.core.cluster_state import ClusterState
from peercron.core.model.health_checks import Check
from peercron.core.model.jobs import Job
from peercron.core.model.members import Member
from peercron.core.queries.jobs.jobs_by_topic import CHECKED
from peercron.core.queries.nodes import health_checks as health_rules
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.queries.nodes.workers import nodes_for
from peercron.core.reasons import words
from peercron.formats.api import health_checks as api
from peercron.formats.api.slice_mode import Slices
from peercron.http_api.auth.visible_node import readable_key, visible_node
from peercron.http_api.endpoints import serves
from peercron.http_api.interfaces import node_of
from peercron.http_api.parsing.request_parameters import own_key
from peercron.http_api.responses.response import encoded_list
from peercron.http_api.routes.jobs.jobs import find_job
from peercron.views import json_rows
from peercron.views.jobs.explain import WORKERS_LISTED


@serves(api.LIST)
async def health(request: web.Request, query: api.OneJobQuery) -> api.HealthList:
    """List the health checks of all jobs, with a result for each node that may run the job. ?job= selects one job.

    Without ?job=, a job with `workers` has results of at most 32 workers: first those on which a check does not pass.
    """
    state = visible_node(request).state
    if query.job is None:
        jobs = [state.jobs[uid] for uid in filter(sight_of(state).run, state.listening.get(CHECKED, ()))]
    else:
        jobs = [find_job(state, readable_key(request, query.job))]
    most = WORKERS_LISTED if query.job is None else None
    return {"health": await encoded_list(row for job in jobs for row in _check_views(state, job, most))}


def _check_views(state: ClusterState, job: Job, workers_max: int | None) -> Iterator[api.Health]:
    definition = job.definition
    members = [member for member in nodes_for(state, definition) if placement.may_run(state, member, definition)]
    if definition.workers and workers_max is not None:
        members = sorted(members, key=lambda each: not health_rules.health_problem(state, definition, each))[
            :workers_max
        ]
    for member in members:
        for check in job.definition.checks:
            yield _check_view(state, job, check, member)


def _check_view(state: ClusterState, job: Job, check: Check, member: Member) -> api.Health:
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
                "node": name_of(state, observer),
                "well": observation.well,
                "since": json_rows.instant(observation.since_ms),
                "detail": observation.detail,
            }
            for observer, observation in observations.items()
        ],
    }


@serves(api.LIST_SLICES)
async def list_slices(request: web.Request, query: api.OneJobQuery) -> Slices:
    """Show this node's slots of jobs in mode slice.

    The response has each job's next slot, the slots that run now, and outcomes that the node has not reported yet.
    Only jobs with `on_absent` = skip are listed, because the nodes run them without a leader. ?job= selects one.
    """
    slices, job_name = node_of(request).slices(), query.job
    if job_name is not None:
        slices["jobs"] = [job for job in slices["jobs"] if job["job"] == own_key(request, job_name)]
    return slices
