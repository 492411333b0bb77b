"""Routes that return summaries of jobs, for a page that lists, searches and counts thousands of jobs."""

from __future__ import annotations

from itertools import islice

from aiohttp import web

from peercron.access.sight import sight_of
from peercron.formats.api import overview as api
from peercron.http_api.auth.visible_node import check_readable, fresh_visible_state
from peercron.http_api.endpoints import serves_response
from peercron.http_api.interfaces import CLOCK
from peercron.http_api.responses.polled_results import polled_response, reused, slow_run_ids
from peercron.http_api.responses.response import long_list_response
from peercron.overview.jobs.conditions import unwell_jobs
from peercron.overview.jobs.job_selection import select_jobs
from peercron.overview.jobs.job_summaries import summary_of
from peercron.overview.jobs.jobs_by_namespace import jobs_by_namespace
from peercron.system.cooperative_iteration import list_cooperatively


@serves_response(api.JOB_SUMMARIES)
async def job_summaries(request: web.Request, query: api.SummariesQuery) -> web.Response:
    """List a summary of each job: when it runs, how its last slots ended, and its next slot.

    ?names=default/a,ops/b returns only these jobs, so that a client can refresh a part of its list. Unknown names are
    left out. ?q=, ?namespace= and ?condition= search all jobs. ?order=, ?offset= and ?limit= choose a page.
    """
    state, now_ms = await fresh_visible_state(request), request.app[CLOCK].wall_ms()
    check_readable(request, query.namespace)
    unwell = await unwell_jobs(state, await slow_run_ids(request))
    uids = None
    if query.names is not None:
        names = filter(sight_of(state).key, query.names.split(","))
        uids = [state.job_uids[name] for name in names if name in state.job_uids]
    selection = await select_jobs(state, query, unwell, now_ms, uids)
    chosen = await list_cooperatively(islice(selection.in_order(), query.offset + query.limit))
    jobs = (state.jobs.get(uid) for uid in islice(chosen, query.offset, None))
    rows = (summary_of(state, job, now_ms, unwell, query.slots) for job in jobs if job is not None)
    head = {"index": state.index, "total": len(state.jobs), "matched": selection.matched, "counts": selection.counts}
    return await long_list_response(head, "jobs", rows)


@serves_response(api.JOBS_BY_NAMESPACE)
async def list_by_namespace(request: web.Request, query: api.NamespacesQuery) -> web.Response:
    """List the namespaces with their numbers of jobs, and the summaries of their first jobs.

    If there are many jobs in several namespaces, only the jobs that need attention have a summary: those that are
    failing, overdue, running, waiting, paused or skipped. ?open= asks for more.
    """
    state, slow, now_ms = await fresh_visible_state(request), await slow_run_ids(request), request.app[CLOCK].wall_ms()
    check_readable(request, query.namespace)
    return polled_response(request, await reused(request, lambda: jobs_by_namespace(state, query, slow, now_ms)))
