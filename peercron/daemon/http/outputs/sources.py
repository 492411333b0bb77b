"""Finds the output of an attempt, and opens it: on this node, on the node or the worker that ran it, or in a copy."""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

import aiohttp
from aiohttp import web

from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.members import Member
from peercron.core.model.runs import Attempt, AttemptState, Run
from peercron.core.queries.runs import find_run
from peercron.core.queries.workers import worker_named
from peercron.daemon.background.outgoing_session import url_of
from peercron.daemon.background.output_sender import keepers
from peercron.daemon.http.auth import authorize_again, forwarded_credentials
from peercron.daemon.http.disconnects import is_disconnected
from peercron.daemon.http.interfaces import CERTIFICATES, PEERS, node_of
from peercron.daemon.http.outputs.of_workers import Absent, WorkerLog, piece_here, pieces_here, ran_on_worker
from peercron.daemon.http.outputs.stored import (
    FORWARDED,
    LOG_SOURCE,
    Missing,
    forwarded_query,
    is_live,
    marked_tail,
    output_path,
    read_chunk,
)
from peercron.daemon.http.request_parameters import fresh_state
from peercron.errors import Refused, RunNotFound
from peercron.execution.outputs.output import split_tail
from peercron.execution.outputs.pieces import Piece, read_piece
from peercron.node.history_queries import find_old_run
from peercron.system.net.tls.handshake_errors import reason_of, tls_errors
from peercron.views.history import run_of_row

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


class Wanted(NamedTuple):
    """The attempt whose output a request asks for."""

    run: Run
    #: None: the run has no attempt, or only the history has the run.
    attempt: Attempt | None = None
    #: The row of a run that only the history has.
    row: HistoryRow | None = None

    @property
    def number(self) -> int:
        return self.attempt.n if self.attempt else self.row.attempts if self.row else 0

    @property
    def token(self) -> int:
        return self.attempt.token if self.attempt else self.row.token if self.row else 0


@dataclass(slots=True)
class Opened:
    """An output that can be read. Reading raises OSError or aiohttp.ClientError if its source fails on the way."""

    chunks: AsyncIterator[bytes]
    #: The value of the header LOG_SOURCE.
    source: str = "file"
    #: Why the chunks do not come from a file.
    missing: Missing | None = None
    #: The reader of a worker's output. It may find its source missing only on the way.
    worker: WorkerLog | None = None
    #: The kept bytes in order, each piece at its true offset. Read either these or `chunks`.
    pieces: AsyncIterator[Piece] = field(init=False)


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


@asynccontextmanager
async def open_output(
    request: web.Request, wanted: Wanted, offset: int, *, follow: bool = False
) -> AsyncIterator[Opened]:
    """Open an output from byte `offset` on. With `follow`, its chunks go on until the attempt ends."""
    async with AsyncExitStack() as responses:
        opened = await _Search(request, wanted, offset, responses).open(follow=follow)
        opened.pieces = _pieces(opened, output_path(request, wanted.run, wanted.token), offset)
        yield opened


async def _pieces(opened: Opened, path: Path | None, offset: int) -> AsyncIterator[Piece]:
    if path is not None and path.suffix == ".log":
        while (piece := await asyncio.to_thread(read_piece, path, offset)).data:
            yield piece
            offset = piece.end
        return
    async for chunk in opened.chunks:
        if chunk:
            yield Piece(offset, chunk)
        offset += len(chunk)
    opened.missing = opened.worker.missing if opened.worker else opened.missing


class _Search:
    """Tries the places of one output. `responses` closes the response of another node when reading is over."""

    def __init__(self, request: web.Request, wanted: Wanted, offset: int, responses: AsyncExitStack) -> None:
        self._request, self._node = request, node_of(request)
        self._wanted, self._run, self._offset = wanted, wanted.run, offset
        self._responses = responses
        self._is_forwarded = FORWARDED in request.headers

    async def open(self, *, follow: bool) -> Opened:
        node, run, attempt = self._node, self._run, self._wanted.attempt
        if self._wanted.row is not None:
            return await self._of_old_run(self._wanted.row)
        if attempt is None:
            return Opened(_one_chunk(b""), "tail")
        if ran_on_worker(node.state, attempt):
            return await self._of_worker(attempt, follow=follow)
        try:
            if forwarded := await self._from_its_node(attempt):
                return forwarded
            missing = Missing(f"node {node.name} has kept only the end of the output", elsewhere=False)
        except NoAnswer as error:
            missing = Missing(str(error), elsewhere=True)
            if copied := await self._from_keeper(attempt):
                return copied
        is_followed = follow and is_live(node.state, run.id, attempt)
        if output_path(self._request, run, attempt.token) is None and not is_followed:
            return Opened(_one_chunk(marked_tail(attempt, missing).encode()), "tail", missing)
        return Opened(self._read_here(attempt, missing, follow=follow))

    async def _of_worker(self, attempt: Attempt, *, follow: bool) -> Opened:
        """Open the output of an attempt on a worker. Another member gets only one piece, or why there is none."""
        output = WorkerLog(self._request, self._run, attempt, self._offset)
        first = await output.next_piece()
        if self._is_forwarded:
            return Opened(_one_chunk(b""), first.value) if isinstance(first, Absent) else Opened(_one_chunk(first))
        source = "tail" if isinstance(first, Absent) and not follow else "file"
        return Opened(output.chunks(first, follow=follow), source, worker=output)

    async def _of_old_run(self, row: HistoryRow) -> Opened:
        """Open the output of a run that exists only in the history, from a local file or else from another node."""
        node = self._node
        if (path := output_path(self._request, self._run, row.token)) is not None:
            return Opened(_read_file(path, self._offset))
        if (worker := worker_named(node.state, row.nodes)) is not None:
            place = (self._request, self._run, worker.info.id, row.token, self._offset)
            if isinstance(first := await piece_here(*place), bytes):
                return Opened(pieces_here(*place, first))
        others = [member for member in node.state.members.values() if member.open and member.info.name != node.name]
        others.sort(key=lambda member: member.info.name not in row.nodes.split(","))
        for member in () if self._is_forwarded else others:
            with suppress(NoAnswer):
                return await self._ask(member, accept_tail=False)
        if not row.attempts:
            return Opened(_one_chunk(b""), "tail")
        missing = Missing("no node that is online has kept an output of this run", elsewhere=True)
        return Opened(_one_chunk(f"... {missing.cause} ...\n".encode()), "tail", missing)

    async def _read_here(self, attempt: Attempt, missing: Missing, *, follow: bool) -> AsyncIterator[bytes]:
        """Yield the output from a file of this node. With `follow`, also the output that is still to come.

        If there is no file with the output, yield the end of the output, which the replicated state keeps.
        """
        request, node, run, offset = self._request, self._node, self._run, self._offset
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

    async def _from_its_node(self, attempt: Attempt) -> Opened | None:
        """Ask the node that ran the attempt. Raises NoAnswer if this fails.

        Returns None if this node must answer itself, because it ran the attempt or the request was already forwarded.
        """
        if self._is_forwarded:
            return None
        member = self._node.state.members.get(attempt.member)
        if member is None:
            raise NoAnswer("the node that ran the attempt is no longer a member")
        if member.info.name == self._node.name:
            return None
        return await self._ask(member, accept_tail=not split_tail(attempt.output_tail)[0])

    async def _from_keeper(self, attempt: Attempt) -> Opened | None:
        """Ask the nodes that may have a copy of the output. Return None if no copy is found.

        No node is asked if the attempt is live or the whole output is already here (in a file or the replicated state).
        """
        node, run = self._node, self._run
        if output_path(self._request, run, attempt.token) or is_live(node.state, run.id, attempt):
            return None
        is_cut = split_tail(attempt.output_tail)[0] or attempt.state is AttemptState.LOST
        for member in keepers(node.state, run.id, attempt.member)[:KEEPERS_ASKED_MAX] if is_cut else ():
            if member.info.name != node.name:
                with suppress(NoAnswer):
                    return await self._ask(member, accept_tail=False)
        return None

    async def _ask(self, member: Member, *, accept_tail: bool) -> Opened:
        """Ask another node for the output. Raises NoAnswer if this fails.

        Unless `accept_tail` is set, NoAnswer is also raised if the other node has kept only the end of the output.
        """
        request, who = self._request, f"node {member.info.name}, which ran the attempt,"
        url = url_of(self._node, member, f"/v1/runs/{quote(request.match_info['id'], safe='')}/log")
        query = forwarded_query(request, self._wanted.number, self._offset)
        headers = {FORWARDED: self._node.name, **forwarded_credentials(request)}
        certificates = request.app[CERTIFICATES]
        tls = certificates.current.http_client if certificates else True
        try:
            with tls_errors():
                async with asyncio.timeout(PEER_ANSWER_S if member.open else LOST_ANSWER_S):
                    response = await request.app[PEERS].get(url, params=query, headers=headers, ssl=tls)
        except ssl.SSLError as error:
            reason = f"TLS: {reason_of(error)}"
            log.warning("peer_refused", extra={"origin": member.info.http, "reason": reason})
            raise NoAnswer(f"{who} cannot be asked: {reason}") from None
        except (aiohttp.ClientError, OSError):
            raise NoAnswer(f"{who} does not answer") from None
        await self._responses.enter_async_context(response)
        if response.status != 200:
            raise NoAnswer(f"{who} returned HTTP status {response.status}")
        source = response.headers.get(LOG_SOURCE, "file")
        missing = Missing(f"{who} has kept only the end of the output", elsewhere=False) if source == "tail" else None
        if missing is not None and not accept_tail:
            raise NoAnswer(missing.cause)
        return Opened(response.content.iter_chunked(CHUNK_BYTES), source, missing)


async def _read_file(path: Path, offset: int) -> AsyncIterator[bytes]:
    while chunk := await asyncio.to_thread(read_chunk, path, offset, CHUNK_BYTES):
        offset += len(chunk)
        yield chunk


async def _one_chunk(data: bytes) -> AsyncIterator[bytes]:
    yield data
