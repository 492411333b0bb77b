"""Route of run logs: sends the output of an attempt from this node, or from another node or a worker that has it."""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path
from urllib.parse import quote

import aiohttp
from aiohttp import web

from peercron.api import runs as api
from peercron.background.outgoing_session import url_of
from peercron.background.output_sender import keepers
from peercron.core.model.members import Member
from peercron.core.model.runs import Attempt, AttemptState, Run
from peercron.core.queries.runs import find_run
from peercron.core.queries.workers import worker_named
from peercron.core.views.history import run_of_row
from peercron.errors import Refused, RunNotFound
from peercron.execution.output import split_tail
from peercron.http.auth import authorize_again, forwarded_credentials
from peercron.http.disconnects import is_disconnected
from peercron.http.endpoints import serves_response
from peercron.http.interfaces import CERTIFICATES, PEERS, node_of
from peercron.http.outputs.of_workers import Absent, WorkerLog, piece_here, pieces_here, ran_on_worker
from peercron.http.outputs.stored import (
    FORWARDED,
    LOG_SOURCE,
    Missing,
    is_live,
    marked_tail,
    output_path,
    read_chunk,
)
from peercron.http.request_parameters import fresh_state
from peercron.net.tls.handshake_errors import reason_of, tls_errors
from peercron.node.history_queries import find_old_run
from peercron.node.port import NodePort

log = logging.getLogger(__name__)

CHUNK_BYTES = 64 * 1024
#: Maximum number of nodes that are asked for a copy of an output. The limit does not apply to old runs that exist only
#: in the history: for those, all online nodes are asked.
KEEPERS_ASKED_MAX = 4
#: How often a followed file is checked for new output.
FOLLOW_INTERVAL_S = 0.2
#: How long another node may take to begin its answer. A node that hangs accepts connections, but does not answer.
PEER_ANSWER_S = 4.0
#: Replaces PEER_ANSWER_S for a node whose session has ended, because that node is probably lost. The shorter wait
#: leaves time to ask other nodes for a copy of the output before the client gives up.
LOST_ANSWER_S = 1.0


class NoAnswer(Exception):
    """Another node did not send the output of an attempt. The message says why."""


@serves_response(api.READ_LOG)
async def run_log(request: web.Request, query: api.LogQuery) -> web.StreamResponse:
    """Read the output of a run as text. ?attempt=n selects an attempt; the default is the newest one.

    With ?follow=1 the response continues until the attempt ends. If only the end of the output is left, the first line
    says how much is missing, and why.
    """
    node = node_of(request)
    offset, follow = query.offset, query.follow
    state = await fresh_state(request)
    run = find_run(state, request.match_info["id"])
    if run is None:
        return await _send_old_log(request, node, query)
    attempt = await _find_attempt(request, node, run, query)
    if attempt is None:
        return await _send(request, _one_chunk(""), "tail")
    if ran_on_worker(node.state, attempt):
        return await _send_worker_log(request, WorkerLog(request, run, attempt, offset), follow=follow)
    try:
        if forwarded := await _forward(request, node, attempt):
            return forwarded
        missing = Missing(f"node {node.name} has kept only the end of the output", elsewhere=False)
    except NoAnswer as error:
        missing = Missing(str(error), elsewhere=True)
        if copied := await _forward_to_keeper(request, node, run, attempt):
            return copied
    is_followed = follow and is_live(node.state, run.id, attempt)
    if output_path(request, run, attempt.token) is None and not is_followed:
        return await _send(request, _one_chunk(marked_tail(attempt, missing)), "tail")
    return await _send(request, _read_output(request, run, attempt, missing, offset=offset, follow=follow), "file")


async def _send_worker_log(request: web.Request, output: WorkerLog, *, follow: bool) -> web.StreamResponse:
    """Send the output of an attempt on a worker. Another member gets only one piece, or why there is none."""
    first = await output.next_piece()
    if FORWARDED in request.headers:
        data, source = (b"", first.value) if isinstance(first, Absent) else (first, "file")
        return web.Response(body=data, content_type="text/plain", headers={LOG_SOURCE: source})
    source = "tail" if isinstance(first, Absent) and not follow else "file"
    return await _send(request, output.chunks(first, follow=follow), source)


async def _send_old_log(request: web.Request, node: NodePort, query: api.LogQuery) -> web.StreamResponse:
    """Send the output of an old run that exists only in the history, from a local file or else from another node."""
    run_id, number = request.match_info["id"], query.attempt
    row = await find_old_run(node, run_id)
    if row is None:
        raise RunNotFound(run_id)
    if number not in (0, row.attempts):
        raise Refused("not_found", f"run {run_id} is old: only its last attempt, number {row.attempts}, is still known")
    path = output_path(request, run_of_row(row), row.token)
    if path is not None:
        return await _send(request, _read_file(path, query.offset), "file")
    if (worker := worker_named(node.state, row.nodes)) is not None:
        wanted = (request, run_of_row(row), worker.info.id, row.token, query.offset)
        if isinstance(first := await piece_here(*wanted), bytes):
            return await _send(request, pieces_here(*wanted, first), "file")
    others = [member for member in node.state.members.values() if member.open and member.info.name != node.name]
    others.sort(key=lambda member: member.info.name not in row.nodes.split(","))
    for member in () if FORWARDED in request.headers else others:
        with suppress(NoAnswer):
            return await _request_log(request, node, member, accept_tail=False)
    text = "... no node that is online has kept an output of this run ...\n" if row.attempts else ""
    return await _send(request, _one_chunk(text), "tail")


async def _find_attempt(request: web.Request, node: NodePort, run: Run, query: api.LogQuery) -> Attempt | None:
    """Return the requested attempt. Return None if the run has no attempt.

    With ?follow=1, wait for the first attempt if the run has not started yet.
    """
    number = query.attempt
    while not run.attempts and run.finished_ms is None and query.follow and not is_disconnected(request):
        await node.wait_changed(node.state.index, FOLLOW_INTERVAL_S)
        found = find_run(node.state, run.id)
        if found is None:
            return None
        run = found
    matching = [attempt for attempt in run.attempts if number in (0, attempt.n)]
    if number and not matching:
        raise RunNotFound(f"{run.id} attempt {number}")
    return matching[-1] if matching else None


async def _read_output(
    request: web.Request, run: Run, attempt: Attempt, missing: Missing, *, offset: int, follow: bool
) -> AsyncIterator[bytes]:
    """Yield the output of an attempt from byte `offset` on. With `follow`, also the output that is still to come.

    If there is no file with the output, yield the end of the output, which the replicated state keeps.
    """
    node = node_of(request)
    while True:
        # First check whether the attempt is live, then read. In the other order, its last output could be missed.
        goes_on = follow and is_live(node.state, run.id, attempt)
        path = output_path(request, run, attempt.token)
        while chunk := await asyncio.to_thread(read_chunk, path, offset, CHUNK_BYTES):
            offset += len(chunk)
            yield chunk
        if not goes_on or is_disconnected(request):
            if path is None and (ended_run := find_run(node.state, run.id)):
                ended = [each for each in ended_run.attempts if each.token == attempt.token]
                yield "".join(marked_tail(each, missing) for each in ended).encode()
            return
        try:
            authorize_again(request)
        except Refused as refused:  # the token was revoked: abort, so that the client sees that output is missing
            raise ConnectionAbortedError(refused.message) from None
        await node.wait_changed(node.state.index, FOLLOW_INTERVAL_S)


async def _read_file(path: Path, offset: int) -> AsyncIterator[bytes]:
    while chunk := await asyncio.to_thread(read_chunk, path, offset, CHUNK_BYTES):
        offset += len(chunk)
        yield chunk


async def _one_chunk(text: str) -> AsyncIterator[bytes]:
    yield text.encode()


async def _send(request: web.Request, chunks: AsyncIterator[bytes], source: str) -> web.StreamResponse:
    response = web.StreamResponse(headers={"Content-Type": "text/plain; charset=utf-8", LOG_SOURCE: source})
    await response.prepare(request)
    if request.method == "HEAD":  # no body, because the client would read it as the start of the next response
        return response
    try:
        async for chunk in chunks:
            await response.write(chunk)
    except (aiohttp.ClientError, OSError):
        # The status has already been sent. Aborting the connection is the only way to show that output is missing.
        if request.transport is not None:
            request.transport.abort()
        return response
    await response.write_eof()
    return response


async def _forward(request: web.Request, node: NodePort, attempt: Attempt) -> web.StreamResponse | None:
    """Forward the request to the node that ran the attempt, and return its response. Raises NoAnswer if this fails.

    Returns None if this node must answer itself, because it ran the attempt or the request was already forwarded.
    """
    if FORWARDED in request.headers:
        return None
    member = node.state.members.get(attempt.member)
    if member is None:
        raise NoAnswer("the node that ran the attempt is no longer a member")
    if member.info.name == node.name:
        return None
    return await _request_log(request, node, member, accept_tail=not split_tail(attempt.output_tail)[0])


async def _forward_to_keeper(
    request: web.Request, node: NodePort, run: Run, attempt: Attempt
) -> web.StreamResponse | None:
    """Forward the request to a node that has a copy of the output. Return its response, or None if no copy is found.

    No node is asked if the attempt is live or the whole output is already here (in a file or the replicated state).
    """
    if output_path(request, run, attempt.token) or is_live(node.state, run.id, attempt):
        return None
    is_cut = split_tail(attempt.output_tail)[0] or attempt.state is AttemptState.LOST
    for member in keepers(node.state, run.id, attempt.member)[:KEEPERS_ASKED_MAX] if is_cut else ():
        if member.info.name != node.name:
            with suppress(NoAnswer):
                return await _request_log(request, node, member, accept_tail=False)
    return None


async def _request_log(
    request: web.Request, node: NodePort, member: Member, *, accept_tail: bool
) -> web.StreamResponse:
    """Ask another node for the log, and return its response. Raises NoAnswer if this fails.

    Unless `accept_tail` is set, NoAnswer is also raised if the other node has kept only the end of the output.
    """
    url = url_of(node, member, f"/v1/runs/{quote(request.match_info['id'], safe='')}/log")
    credentials = forwarded_credentials(request)
    headers = {FORWARDED: node.name, **credentials}
    certificates = request.app[CERTIFICATES]
    tls = certificates.current.http_client if certificates else True
    try:
        with tls_errors():
            async with asyncio.timeout(PEER_ANSWER_S if member.open else LOST_ANSWER_S):
                response = await request.app[PEERS].get(url, params=dict(request.query), headers=headers, ssl=tls)
    except ssl.SSLError as error:
        reason = f"TLS: {reason_of(error)}"
        log.warning("peer_refused", extra={"origin": member.info.http, "reason": reason})
        raise NoAnswer(f"node {member.info.name}, which ran the attempt, cannot be asked: {reason}") from None
    except (aiohttp.ClientError, OSError):
        raise NoAnswer(f"node {member.info.name}, which ran the attempt, does not answer") from None
    async with response:
        if response.status != 200:
            raise NoAnswer(f"node {member.info.name}, which ran the attempt, returned HTTP status {response.status}")
        source = response.headers.get(LOG_SOURCE, "file")
        if source == "tail" and not accept_tail:
            raise NoAnswer(f"node {member.info.name}, which ran the attempt, has kept only the end of the output")
        return await _send(request, response.content.iter_chunked(CHUNK_BYTES), source)
