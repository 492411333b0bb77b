"""Reads the output of an attempt on a worker: through the member that serves the worker, or from a copy.

The member that the client has asked fetches one piece after the other, and finds the source anew if it fails. So a
reader is not disturbed when the worker moves to another voter. Workers get only a run id and a fencing token.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress
from enum import Enum
from typing import Final
from urllib.parse import quote

import aiohttp
from aiohttp import web

from peercron.core.cluster_state import ClusterState
from peercron.core.model.members import Member, Role
from peercron.core.model.runs import LIVE_ATTEMPT_STATES, Attempt, AttemptState, Run
from peercron.core.names import is_valid_worker_id
from peercron.core.queries.counted_shards import is_one_of_many
from peercron.core.queries.member_names_and_sessions import name_of
from peercron.core.queries.runs import find_run
from peercron.daemon.background.outgoing_session import url_of
from peercron.daemon.http.auth import authorize_again, forwarded_credentials
from peercron.daemon.http.disconnects import is_disconnected
from peercron.daemon.http.interfaces import CERTIFICATES, PEERS, node_of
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
from peercron.errors import Refused
from peercron.execution.outputs.output import split_tail
from peercron.formats.wire.worker_messages import OUTPUT_PIECE_BYTES_MAX
from peercron.node.workers.output_reads import READ_S
from peercron.units import counted

#: How long another member may take for one piece.
MEMBER_S: Final = READ_S + 1.0
#: The pause between two reads of a followed output, and the pause after a read that has found no source.
FOLLOW_S: Final = 0.25
SEARCH_S: Final = 1.0
#: After the end of a followed attempt, a worker that is online gets this many more tries. It may be changing its voter.
LAST_TRIES: Final = 8


class Absent(Enum):
    """Why there is no piece. The value is the header LOG_SOURCE of a member's answer to another."""

    #: Neither the worker nor a copy was reached.
    SOURCE = "tail"
    #: The worker has no output of this attempt.
    FILE = "none"


def ran_on_worker(state: ClusterState, attempt: Attempt) -> bool:
    """Return whether a worker, which may be gone by now, has run the attempt."""
    node_id = attempt.member
    if node_id in state.workers or node_id in state.removed_workers:
        return True
    return "." in node_id and is_valid_worker_id(node_id) and node_id not in state.members | state.former_names


async def piece_here(request: web.Request, run: Run, worker_id: str, token: int, offset: int) -> bytes | Absent:
    """Return a piece from a copy on this node, or from the worker if this node serves it. Only the last is short."""
    with suppress(FileNotFoundError):
        if (path := output_path(request, run, token)) is not None:
            return await asyncio.to_thread(read_chunk, path, offset, OUTPUT_PIECE_BYTES_MAX)
    piece = await node_of(request).read_worker_output(worker_id, run.id, token, offset)
    return Absent.SOURCE if piece is None else Absent.FILE if piece.size is None else piece.data


async def pieces_here(
    request: web.Request, run: Run, worker_id: str, token: int, offset: int, first: bytes
) -> AsyncIterator[bytes]:
    """Yield the piece `first`, which begins at `offset`, and the further ones. Raises OSError if one is missing."""
    piece: bytes | Absent = first
    while isinstance(piece, bytes):
        yield piece
        if len(piece) < OUTPUT_PIECE_BYTES_MAX:
            return
        offset += len(piece)
        piece = await piece_here(request, run, worker_id, token, offset)
    raise ConnectionAbortedError("the worker has stopped answering")


class WorkerLog:
    """The output of one attempt for one request, from byte `offset` on."""

    def __init__(self, request: web.Request, run: Run, attempt: Attempt, offset: int) -> None:
        self._request, self._node = request, node_of(request)
        self._run, self._attempt, self._offset = run, attempt, offset
        #: The other member that has answered last.
        self._source: Member | None = None
        self._was_live = False
        #: Why `chunks` had to end with the tail or a note. None: it has not.
        self.missing: Missing | None = None

    async def next_piece(self) -> bytes | Absent:
        # First check whether the attempt is live, then read. In the other order, its last output could be missed.
        self._was_live = is_live(self._node.state, self._run.id, self._attempt)
        attempt = self._attempt
        piece = await piece_here(self._request, self._run, attempt.member, attempt.token, self._offset)
        if not self._settles(piece) and FORWARDED not in self._request.headers:
            piece = await self._from_others(piece)
        self._offset += len(piece) if isinstance(piece, bytes) else 0
        return piece

    async def chunks(self, piece: bytes | Absent, *, follow: bool) -> AsyncIterator[bytes]:
        """Yield the result of the first `next_piece` and all that follows. A note stands where a part is missing."""
        tries = LAST_TRIES if follow and self._was_live else 0
        while not is_disconnected(self._request):
            if isinstance(piece, bytes) and piece:
                yield piece
            if not isinstance(piece, bytes) or len(piece) < OUTPUT_PIECE_BYTES_MAX:
                if follow and self._was_live:
                    await asyncio.sleep(SEARCH_S if piece is Absent.SOURCE else FOLLOW_S)
                elif piece is Absent.SOURCE and tries and self._is_online():
                    tries -= 1
                    await asyncio.sleep(SEARCH_S)
                else:
                    yield b"" if isinstance(piece, bytes) else self._rest_of_tail(piece)
                    return
            try:
                authorize_again(self._request)
            except Refused as refused:  # the token was revoked: abort, so that the client sees that output is missing
                raise ConnectionAbortedError(refused.message) from None
            piece = await self.next_piece()

    def _settles(self, piece: bytes | Absent) -> bool:
        """Return whether other members cannot know better. An ended output may have a copy that its worker lacks."""
        return isinstance(piece, bytes) or (piece is Absent.FILE and self._was_live)

    async def _from_others(self, best: bytes | Absent) -> bytes | Absent:
        if self._source is not None and self._settles(piece := (await self._ask(self._source))[1]):
            return piece
        self._source = None
        members = [each for each in self._node.state.members.values() if each.info.role is not Role.WITNESS]
        others = [each for each in members if each.open and each.info.name != self._node.name]
        asked = [asyncio.ensure_future(self._ask(member)) for member in others]
        try:
            for answer in asyncio.as_completed(asked):
                member, piece = await answer
                if self._settles(piece):
                    self._source = member
                    return piece
                best = piece if piece is Absent.FILE else best
        finally:
            for task in asked:
                task.cancel()
        return best

    async def _ask(self, member: Member) -> tuple[Member, bytes | Absent]:
        request, certificates = self._request, self._request.app[CERTIFICATES]
        with suppress(aiohttp.ClientError, OSError):
            async with (
                asyncio.timeout(MEMBER_S),
                request.app[PEERS].get(
                    url_of(self._node, member, f"/v1/runs/{quote(self._run.id, safe='')}/log"),
                    params=forwarded_query(request, self._attempt.n, self._offset),
                    headers={FORWARDED: self._node.name, **forwarded_credentials(request)},
                    ssl=certificates.current.http_client if certificates else True,
                ) as response,
            ):
                source = response.headers.get(LOG_SOURCE)
                if response.status == 200 and source != Absent.SOURCE.value:
                    return member, Absent.FILE if source == Absent.FILE.value else await response.read()
        return member, Absent.SOURCE

    def _is_online(self) -> bool:
        worker = self._node.state.workers.get(self._attempt.member)
        return worker is not None and worker.open

    def _cause(self, absent: Absent) -> str:
        state, worker_id = self._node.state, self._attempt.member
        if absent is Absent.FILE:
            return f"worker {name_of(state, worker_id)} has not kept the output, and no member has sent a copy"
        how = "does not answer" if self._is_online() else "is offline" if worker_id in state.workers else "has left"
        return f"worker {name_of(state, worker_id)}, which ran the attempt, {how}, and no member has sent a copy"

    def _rest_of_tail(self, absent: Absent) -> bytes:
        """Return what the replicated state has of the output beyond the offset, after a note if a part is missing."""
        run, offset, cause = find_run(self._node.state, self._run.id) or self._run, self._offset, self._cause(absent)
        attempt = next((each for each in run.attempts if each.token == self._attempt.token), self._attempt)
        before, text = split_tail(attempt.output_tail)
        self.missing = Missing(cause, elsewhere=absent is Absent.SOURCE)
        may_have_written = attempt.state in {*LIVE_ATTEMPT_STATES, AttemptState.LOST} or is_one_of_many(run)
        if not offset and (text or absent is Absent.FILE or not may_have_written):
            return marked_tail(attempt, Missing(cause, elsewhere=False)).encode()
        if not offset:
            return f"... the output is missing: {cause} ...\n".encode()
        if text and offset < before:
            part = counted(before - offset, "byte before this is", "bytes before this are")
            return f"\n... {part} missing: {cause} ...\n{text}".encode()
        if text and "\N{REPLACEMENT CHARACTER}" not in text:  # otherwise the tail has other bytes than the output
            return text.encode()[offset - before :]
        return f"\n... the rest of the output is missing: {cause} ...\n".encode()
