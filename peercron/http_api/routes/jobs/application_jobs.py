"""Routes of schedulers that run inside applications, such as `peercron.contrib.apscheduler`."""

from __future__ import annotations

from typing import Final

from aiohttp import web

from peercron.core.limits import NAME_LENGTH_MAX
from peercron.core.model.tokens import Scope
from peercron.core.queries.namespaces import namespace_of_uid
from peercron.core.reasons import coded, words
from peercron.errors import Refused
from peercron.formats.api import application_jobs as api
from peercron.http_api.auth.caller_limits import CALLER_LIMITS
from peercron.http_api.auth.lease_access import check_client_session, is_own_session
from peercron.http_api.auth.rights import own_namespace, require, rights_of
from peercron.http_api.auth.route_access import is_of_team
from peercron.http_api.endpoints import serves
from peercron.http_api.parsing.request_parameters import fresh_state, own_key
from peercron.http_api.requests import schedulers
from peercron.http_api.server.subrequests import HttpRequest
from peercron.views.jobs.application_jobs import changes

#: The owner of the jobs of `peercron.apscheduler`. The token of an application can replace no other job.
OLD_ADAPTER: Final = "apscheduler"
#: An id that no scheduler has. It stands for one of another team.
ENDED_SCHEDULER: Final = -1


@serves(api.OPEN)
async def open_scheduler(request: web.Request, body: api.SchedulerBody) -> api.SchedulerOpened:
    """Open the session of a scheduler inside an application. When the session ends, its live runs are lost."""
    require(request, Scope.JOBS, own_namespace(request) if body.namespace is None else body.namespace)
    return await schedulers.open_scheduler(HttpRequest(request), body)


@serves(api.CHANGES)
async def list_application_jobs(request: web.Request, query: api.ChangesQuery) -> api.Changes:
    """List the application jobs of a namespace that have changed since an earlier response."""
    namespace = own_namespace(request) if query.namespace is None else query.namespace
    require(request, Scope.READ, namespace)
    state, scheduler = await fresh_state(request), query.scheduler
    if not is_of_team(request):
        await check_client_session(request, scheduler)
    elif scheduler and not is_own_session(request, scheduler):
        scheduler = ENDED_SCHEDULER
    return changes(state, namespace, position=query.position, scheduler=scheduler)


@serves(api.DECLARE)
async def declare_application_job(request: web.Request, body: api.DeclareBody) -> api.Declared:
    """Create or change a job that an application times and runs itself."""
    require(request, Scope.JOBS, own_key(request, body.job).partition("/")[0])
    await check_client_session(request, body.scheduler)
    if CALLER_LIMITS in request and body.replaces_owner not in ("", OLD_ADAPTER):
        raise Refused("forbidden", f"permission denied: a worker token can replace only jobs of {OLD_ADAPTER}")
    return await schedulers.declare_job(HttpRequest(request), body)


@serves(api.WITHDRAW)
async def withdraw_application_job(request: web.Request, body: api.WithdrawBody) -> api.Declared:
    """End a job that its application has removed. Its live runs go on."""
    require(request, Scope.JOBS, own_key(request, body.job).partition("/")[0])
    return await schedulers.withdraw_job(HttpRequest(request), body)


@serves(api.CLAIM)
async def claim_run(request: web.Request, body: api.ClaimBody) -> api.Claimed:
    """Ask for the right to run a slot of an application job. Only one claim of a slot is granted."""
    await check_client_session(request, body.scheduler)
    require(request, Scope.JOBS, own_key(request, body.job).partition("/")[0])
    return await schedulers.claim_run(HttpRequest(request), body)


@serves(api.FINISH)
async def finish_claimed_run(request: web.Request, body: api.FinishBody) -> api.Finished:
    """Report the outcome of a claimed run. Fails with `stale_token` if the run has ended. Long texts are shortened."""
    if not is_of_team(request):
        await check_client_session(request, body.scheduler)
    elif not rights_of(request).has(Scope.JOBS, namespace_of_uid(await fresh_state(request), body.run)):
        raise Refused("stale_token", words(coded("run_not_claimed", body.run[:NAME_LENGTH_MAX], body.scheduler)))
    return await schedulers.finish_run(HttpRequest(request), body)
