"""Short answers about the node and its jobs, with only the fields that an application reads while it starts.

The whole answers need most of the views. So the socket gives these only to a request that prefers them.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import Any, Final

from peercron.core.model.task_kinds import ClassTask
from peercron.core.model.tokens import Scope
from peercron.daemon.requests.interfaces import Request, Routes
from peercron.daemon.requests.parameters import full_key
from peercron.errors import JobNotFound
from peercron.formats.api import cluster
from peercron.formats.api.endpoint import Access, Endpoint, NoQuery
from peercron.formats.api.field_types import Query
from peercron.node.cooperative_iteration import filter_cooperatively


class OwnedJobsQuery(Query):
    namespace: str
    owner: str
    limit: int


#: Routes of `formats.api.jobs`, whose import would slow down the first call.
GET_JOB: Final = Endpoint[NoQuery, Any]("getJob", "GET", "/v1/jobs/{name:[^/:]+}", Scope.READ, Access.PATH)
LIST_JOBS: Final = Endpoint[OwnedJobsQuery, Any]("listJobs", "GET", "/v1/jobs", Scope.READ, Access.LIST)


async def is_alive(request: Request, _: cluster.CheckQuery) -> HTTPStatus:
    return HTTPStatus.OK if request.node.alive() else HTTPStatus.SERVICE_UNAVAILABLE


async def is_ready(request: Request, _: cluster.CheckQuery) -> HTTPStatus:
    return HTTPStatus.OK if all(passed for _, passed, _ in request.node.ready()) else HTTPStatus.SERVICE_UNAVAILABLE


async def status(request: Request, _: NoQuery) -> cluster.Status:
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


ROUTES: Final[Routes] = {
    cluster.LIVE: is_alive,
    cluster.READY: is_ready,
    cluster.STATUS: status,
    GET_JOB: consumer,
    LIST_JOBS: owned_jobs,
}
