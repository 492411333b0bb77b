"""Reads from a request which output it asks for, and for whom."""

from __future__ import annotations

from functools import partial

from aiohttp import web

from peercron.core.queries.runs.lookups import find_run
from peercron.errors import Refused, RunNotFound
from peercron.http_api.auth.auth import authorize_again, forwarded_credentials
from peercron.http_api.auth.disconnects import is_disconnected
from peercron.http_api.interfaces import BACKGROUND, CERTIFICATES, CLOCK, OUTPUT_COPIES, PEERS, node_of
from peercron.http_api.parsing.request_parameters import fresh_state
from peercron.node.history.history_queries import find_old_run
from peercron.outputs.reading.reader import Reader
from peercron.outputs.reading.sources import FOLLOW_INTERVAL_S, Wanted
from peercron.outputs.reading.stored import FORWARDED, LOG_SOURCE, ORIGINAL
from peercron.views.runs.history import run_of_row


def reader_of(request: web.Request) -> Reader:
    app = request.app
    return Reader(
        node=node_of(request),
        clock=app[CLOCK],
        copies=app[OUTPUT_COPIES],
        peers=app[PEERS],
        certificates=app[CERTIFICATES],
        note_damage=app[BACKGROUND].output_sender.replicator.note_damage,
        is_member=FORWARDED in request.headers,
        takes_copy=request.headers.get(LOG_SOURCE) != ORIGINAL,
        consistency=request.query.get("consistency", "linearizable"),
        credentials=partial(forwarded_credentials, request),
        is_gone=partial(is_disconnected, request),
        authorize_again=partial(authorize_again, request),
    )


async def find_attempt(request: web.Request, number: int, *, wait: bool = False) -> Wanted:
    """Return the attempt with this number (0: the newest) of the run in the path. Raises RunNotFound or Refused.

    `wait`: wait for the first attempt if the run has not started yet.
    """
    node, run_id = node_of(request), request.match_info["id"]
    run = find_run(await fresh_state(request), run_id)
    if run is None:
        row = await find_old_run(node, run_id)
        if row is None:
            raise RunNotFound(run_id)
        if number not in (0, row.attempts):
            known = f"only its last attempt, number {row.attempts}, is still known"
            raise Refused("not_found", f"run {run_id} is old: {known}")
        return Wanted(run_of_row(row), row=row)
    while not run.attempts and run.finished_ms is None and wait and not is_disconnected(request):
        await node.wait_changed(node.state.index, FOLLOW_INTERVAL_S)
        found = find_run(node.state, run.id)
        if found is None:
            return Wanted(run)
        run = found
    matching = [attempt for attempt in run.attempts if number in (0, attempt.n)]
    if number and not matching:
        raise RunNotFound(f"{run.id} attempt {number}")
    return Wanted(run, matching[-1] if matching else None)
