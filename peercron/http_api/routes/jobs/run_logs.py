"""Routes of run logs: the output of an attempt by line number, and the matches of a text in it."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

from aiohttp import web

from peercron.core.model.runs import AttemptState
from peercron.formats.api import run_logs as api
from peercron.http_api.endpoints import serves
from peercron.http_api.interfaces import RECENT_OUTPUTS
from peercron.http_api.parsing.output_readers import find_attempt, reader_of
from peercron.outputs.reading.lines import NumberedLines
from peercron.outputs.reading.matches import find_in
from peercron.outputs.reading.recent import KeptOutput
from peercron.outputs.reading.sources import Wanted

#: The outcomes of an attempt whose output has an error line.
_FAILURES: Final = frozenset({AttemptState.FAILED.value, AttemptState.TIMED_OUT.value})


@serves(api.READ_LINES)
async def read_lines(request: web.Request, query: api.LinesQuery) -> api.LogLines:
    """Read lines of a run's output by their numbers. The response also has the size of the output, and its error line.

    To follow an output, ask again from its last line on, until `ended` is true.
    """
    wanted = await find_attempt(request, query.attempt)
    make = partial(_lines, wanted, query)
    return await request.app[RECENT_OUTPUTS].read(
        reader_of(request), wanted, make, passes_damage=query.gaps and query.lost
    )


async def _lines(wanted: Wanted, query: api.LinesQuery, output: KeptOutput) -> api.LogLines:
    lines = NumberedLines(output.index, output.load, counts_dropped=query.gaps)
    error_line = await lines.error_line() if _has_failed(wanted) and not output.index.damaged_end else None
    line = min(query.line, lines.total + 1) or error_line or max(lines.total, 1)
    page = await lines.page(line, before=query.before, limit=query.limit, has_ended=output.has_ended)
    answer: api.LogLines = {
        "attempt": wanted.number,
        "first": page.first,
        "lines": [each.text for each in page.lines],
        "numbers": [each.number for each in page.lines],
        "times": [each.time_ms for each in page.lines],
        "gap": lines.gap,
        "style": page.style,
        "total": lines.total,
        "bytes": lines.size,
        "ended": output.has_ended,
        "full": False,
        "error_line": error_line,
        "missing": output.missing,
    }
    if cause := output.lost_end():
        answer["lost_end"] = cause
    if lines.lost:
        answer["lost"] = lines.lost
    return answer


@serves(api.FIND_MATCHES)
async def find_matches(request: web.Request, query: api.MatchesQuery) -> api.LogMatches:
    """Count and locate the matches of ?text= in the whole output of a run.

    The text is searched as a terminal shows it: without escape sequences, and without what was overwritten.
    """
    wanted = await find_attempt(request, query.attempt)
    recent = request.app[RECENT_OUTPUTS]
    make = partial(_matches, wanted, query, recent.searching)
    return await recent.read(reader_of(request), wanted, make, passes_damage=query.gaps and query.lost)


async def _matches(wanted: Wanted, query: api.MatchesQuery, turn: asyncio.Lock, output: KeptOutput) -> api.LogMatches:
    lines = NumberedLines(output.index, output.load, counts_dropped=query.gaps)
    found = await find_in(lines, output.pieces, query, turn)
    answer: api.LogMatches = {
        "attempt": wanted.number,
        "count": found.count,
        "before": found.before,
        "lines": found.lines,
        "parts": sorted(found.parts),
        "total": lines.total,
        "missing": output.missing,
    }
    if cause := output.lost_end():
        answer["lost_end"] = cause
    if lines.lost:
        answer["lost"] = lines.lost
    return answer


def _has_failed(wanted: Wanted) -> bool:
    return (wanted.attempt or wanted.run).state.value in _FAILURES
