"""Short answers about the node and its jobs, with only the fields that an application reads while it starts.

The whole answers need most of the views. So the socket gives these only to a request that prefers them.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import Any, Final

from peercron.core.model.task_kinds import ClassTask
from peercron.core.model.tokens import Scope
from peercron.errors import JobNotFound
from peercron.formats.api.endpoint import Access, Endpoint, NoQuery
from peercron.formats.api.field_types import Query
from peercron.http_api.requests.interfaces import Request, Routes
from peercron.http_api.requests.parameters import full_key
from peercron.system.cooperative_iteration import filter_cooperatively


class OwnedJobsQuery(Query):
    namespace: str
    owner: str
    limit: int


#: These repeat routes of `formats.api.cluster` and `formats.api.jobs`, whose import would slow down the start.
LIVE: Final = Endpoint[NoQuery, Any]("isAlive", "GET", "/livez", None, Access.OPEN)
READY: Final = Endpoint[NoQuery, Any]("isReady", "GET", "/readyz", None, Access.OPEN)
STATUS: Final = Endpoint[NoQuery, Any]("getStatus", "GET", "/v1/status", Scope.READ, Access.LIST)
GET_JOB: Final = Endpoint[NoQuery, Any]("getJob", "GET", "/v1/jobs/{name:[^/:]+}", Scope.READ, Access.PATH)
LIST_JOBS: Final = Endpoint[OwnedJobsQuery, Any]("listJobs", "GET", "/v1/jobs", Scope.READ, Access.LIST)


async def is_alive(request: Request, _: NoQuery) -> HTTPStatus:
    return HTTPStatus.OK if request.node.alive() else HTTPStatus.SERVICE_UNAVAILABLE


async def is_ready(request: Request, _: NoQuery) -> HTTPStatus:
    return HTTPStatus.OK if all(passed for _, passed, _ in request.node.ready()) else HTTPStatus.SERVICE_UNAVAILABLE


async def status(request: Request, _: NoQuery) -> object:
    """Return the status without the sender's rights and the workers."""
    return request.node.status()


async def consumer(request: Request, _: NoQuery) -> dict[str, str]:
    """Return `class` and `queue` of a job."""
    state, key = await request.fresh_state(), full_key(request.names["name"], request.namespace)
    if key not in state.job_uids:
        raise JobNotFound(key)
    job = state.jobs[state.job_uids[key]].definition
    target = job.task.target if isinstance(job.task, ClassTask) else ""
    return {"class": target, "queue": job.queue.removeprefix(f"{job.namespace}/")}


async def owned_jobs(request: Request, query: OwnedJobsQuery) -> dict[str, object]:
    """Return the first names and the number of the jobs of an owner."""
    wanted, jobs = (query.namespace, query.owner), (await request.fresh_state()).jobs.values()
    found = await filter_cooperatively(lambda job: (job.definition.namespace, job.definition.owner) == wanted, jobs)
    return {"jobs": [{"name": job.definition.name} for job in found[: query.limit]], "total": len(found)}


#: Only the status of their answers counts.
CHECKS: Final[Routes] = {LIVE: is_alive, READY: is_ready}
ROUTES: Final[Routes] = {STATUS: status, GET_JOB: consumer, LIST_JOBS: owned_jobs}
