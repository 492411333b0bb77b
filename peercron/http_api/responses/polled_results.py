"""Keeps the routes cheap that pages poll: expensive results are reused, and unchanged ones are not sent again."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Final, TypeVar

from aiohttp import web

from peercron.formats.json_encoding import encode_json
from peercron.http_api.auth.rights import visible_namespaces
from peercron.http_api.auth.visible_node import visible_node
from peercron.http_api.parsing.request_parameters import now_ms
from peercron.http_api.responses.response import content_etag, encoded_response
from peercron.overview.activity.running import slow_runs
from peercron.overview.problems.problem_list import ProblemList, problems_of
from peercron.overview.reused_results import ReusedResults
from peercron.views.problems.advice import PERIOD_MS

T = TypeVar("T")

REUSED_RESULTS: web.AppKey[ReusedResults] = web.AppKey("reused_results", ReusedResults)
#: The history is asked at most this often which runs are slow, so that a search need not wait for it.
SLOW_RUNS_REUSED_S: Final = 5.0


async def reused(request: web.Request, compute: Callable[[], Awaitable[T]]) -> T:
    """Return the result for the path, the query and the namespaces of this request. See `ReusedResults`."""
    return await request.app[REUSED_RESULTS].get((request.path_qs, visible_namespaces(request)), compute)


async def slow_run_ids(request: web.Request) -> list[str]:
    """Return the ids of the runs that take much longer than usual. Some of them may have ended."""
    return await request.app[REUSED_RESULTS].get(
        (slow_runs, visible_namespaces(request)),
        lambda: slow_runs(visible_node(request), now_ms(request)),
        at_least_s=SLOW_RUNS_REUSED_S,
    )


async def current_problems(request: web.Request, since_ms: int | None = None) -> ProblemList:
    """Return the list of problems. Without `since_ms`, it has the period that all views share."""
    slow, until_ms = await slow_run_ids(request), now_ms(request)
    return await problems_of(
        visible_node(request), slow, until_ms - PERIOD_MS if since_ms is None else since_ms, until_ms
    )


def polled_response(request: web.Request, content: Any) -> web.Response:
    """Return the content as JSON with an ETag, or status 304 if the client has it already."""
    body = encode_json(content)
    headers = {"ETag": content_etag(body)}
    # A proxy that compresses the response makes its ETag weak.
    known = [tag.strip().removeprefix("W/") for tag in request.headers.get("If-None-Match", "").split(",")]
    if headers["ETag"] in known:
        return web.Response(status=304, headers=headers)
    return encoded_response(body, headers=headers)
