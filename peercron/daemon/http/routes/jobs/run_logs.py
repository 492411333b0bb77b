"""Routes of run logs: the output of an attempt as a stream, by line number, and the matches of a text in it."""

from __future__ import annotations

import asyncio
from typing import Final

import aiohttp
from aiohttp import web

from peercron.core.model.runs import AttemptState
from peercron.daemon.http.endpoints import serves, serves_response
from peercron.daemon.http.outputs import lines
from peercron.daemon.http.outputs.recent import RECENT_OUTPUTS
from peercron.daemon.http.outputs.sources import Wanted, find_attempt, open_output
from peercron.daemon.http.outputs.stored import LOG_SOURCE
from peercron.execution.constants import OUTPUT_HEAD_BYTES_MAX
from peercron.formats.api import run_logs as api
from peercron.formats.api.runs import READ_LOG, LogQuery

#: The outcomes of an attempt whose output has an error line.
_FAILURES: Final = frozenset({AttemptState.FAILED.value, AttemptState.TIMED_OUT.value})


@serves_response(READ_LOG)
async def run_log(request: web.Request, query: LogQuery) -> web.StreamResponse:
    """Read the output of a run as text. ?attempt=n selects an attempt; the default is the newest one.

    With ?follow=1 the response continues until the attempt ends. If only the end of the output is left, the first line
    says how much is missing, and why.
    """
    wanted = await find_attempt(request, query.attempt, wait=query.follow)
    async with open_output(request, wanted, query.offset, follow=query.follow) as opened:
        response = web.StreamResponse(headers={"Content-Type": "text/plain; charset=utf-8", LOG_SOURCE: opened.source})
        await response.prepare(request)
        if request.method == "HEAD":  # no body, because the client would read it as the start of the next response
            return response
        try:
            async for chunk in opened.chunks:
                await response.write(chunk)
        except (aiohttp.ClientError, OSError):
            # The status has already been sent. Aborting the connection is the only way to show that output is missing.
            if request.transport is not None:
                request.transport.abort()
            return response
    await response.write_eof()
    return response


@serves(api.READ_LINES)
async def read_lines(request: web.Request, query: api.LinesQuery) -> api.LogLines:
    """Read lines of a run's output by their numbers. The response also has the size of the output, and its error line.

    To follow an output, ask again from its last line on, until `ended` is true.
    """
    wanted = await find_attempt(request, query.attempt)
    data, has_ended, missing = await request.app[RECENT_OUTPUTS].read(request, wanted)
    total = lines.count_lines(data)
    error_line = await asyncio.to_thread(lines.error_line_number, data) if _has_failed(wanted) else None
    line = min(query.line, total + 1) or error_line or max(total, 1)
    page = lines.page_around(data, line, before=query.before, limit=query.limit, has_ended=has_ended)
    return {
        "attempt": wanted.number,
        "first": page.first,
        "lines": page.lines,
        "style": page.style,
        "total": total,
        "bytes": len(data),
        "ended": has_ended,
        "full": not has_ended and len(data) >= OUTPUT_HEAD_BYTES_MAX,
        "error_line": error_line,
        "missing": missing,
    }


@serves(api.FIND_MATCHES)
async def find_matches(request: web.Request, query: api.MatchesQuery) -> api.LogMatches:
    """Count and locate the matches of ?text= in the whole output of a run.

    The text is searched as a terminal shows it: without escape sequences, and without what was overwritten.
    """
    wanted = await find_attempt(request, query.attempt)
    data, _, missing = await request.app[RECENT_OUTPUTS].read(request, wanted)
    async with request.app[RECENT_OUTPUTS].searching:
        found = await asyncio.to_thread(
            lines.find_matches, data, query.text, line=query.line, limit=query.limit, excerpts=query.excerpts
        )
    return {
        "attempt": wanted.number,
        "count": found.total,
        "before": found.before,
        "lines": found.lines,
        "parts": found.parts,
        "total": lines.count_lines(data),
        "missing": missing,
    }


def _has_failed(wanted: Wanted) -> bool:
    return (wanted.attempt or wanted.run).state.value in _FAILURES
