"""Finds the output of an attempt, and opens it: on this node, on the node or the worker that ran it, or in a copy."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, suppress
from typing import Final, NamedTuple

import aiohttp
from aiohttp import web

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import OUTPUT_SEGMENT_BYTES, OUTPUT_TAIL_BYTES_MAX
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.members import Member, Role
from peercron.core.model.runs import Attempt, AttemptState, Run
from peercron.core.queries.late_founders import joined_members
from peercron.core.queries.member_names_and_sessions import name_of
from peercron.core.queries.runs import find_run
from peercron.core.queries.workers import worker_named
from peercron.daemon.background.output_sender import keepers
from peercron.daemon.http.auth import authorize_again
from peercron.daemon.http.disconnects import is_disconnected
from peercron.daemon.http.interfaces import node_of
from peercron.daemon.http.outputs.of_members import Members, NoAnswer
from peercron.daemon.http.outputs.of_workers import WorkerOutput, ran_on_worker
from peercron.daemon.http.outputs.stored import (
    FORWARDED,
    LOG_SOURCE,
    ORIGINAL,
    Absent,
    Missing,
    file_pieces,
    is_live,
    output_path,
    rest_from_tail,
)
from peercron.daemon.http.request_parameters import fresh_state
from peercron.errors import Refused, RunNotFound
from peercron.execution.outputs.output import split_tail
from peercron.formats.outputs.frames import Note
from peercron.formats.outputs.pieces import Piece
from peercron.node.history_queries import find_old_run
from peercron.views.history import run_of_row

#: Maximum number of nodes that are asked for a copy of a node's output. For a worker's output, and for old runs that
#: exist only in the history, all online nodes are asked.
KEEPERS_ASKED_MAX: Final = 4
#: The pause between two reads of a followed output, and the pause after a read that has found no source.
FOLLOW_INTERVAL_S: Final = 0.2
SEARCH_S: Final = 1.0
#: After the end of a followed attempt, its node or worker gets this many more tries, if it is online. It may be
#: restarting, or changing its voter.
LAST_TRIES: Final = 8

_BROKE_OFF: Final = Missing("the output broke off while it was read", elsewhere=True)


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

    def refreshed(self, state: ClusterState) -> Wanted:
        """Return the same attempt as the state has it now."""
        run = find_run(state, self.run.id)
        attempt = next((each for each in run.attempts if each.token == self.token), None) if run else None
        return Wanted(run, attempt) if run and attempt else self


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


def worker_of(state: ClusterState, wanted: Wanted) -> str:
    """Return the id of the worker that ran the attempt, or "" if a member did, or it is unknown."""
    if wanted.attempt is not None:
        return wanted.attempt.member if ran_on_worker(state, wanted.attempt) else ""
    worker = worker_named(state, wanted.row.nodes) if wanted.row is not None else None
    return worker.info.id if worker is not None else ""


async def pause_following(request: web.Request, wanted: Wanted, pause_s: float = FOLLOW_INTERVAL_S) -> None:
    """Wait until the pause is over or the attempt ends. Raises ConnectionAbortedError if the token was revoked."""
    node = node_of(request)
    with suppress(TimeoutError):
        async with asyncio.timeout(pause_s):
            while wanted.attempt is not None and is_live(node.state, wanted.run.id, wanted.attempt):
                await node.wait_changed(node.state.index, pause_s)
    try:
        authorize_again(request)
    except Refused as refused:  # abort, so that the client sees that output is missing
        raise ConnectionAbortedError(refused.message) from None


@asynccontextmanager
async def open_output(
    request: web.Request, wanted: Wanted, offset: int, *, follow: bool = False
) -> AsyncIterator[Opened]:
    """Open an output from byte `offset` on. With `follow`, it goes on until the attempt ends."""
    async with AsyncExitStack() as responses:
        opened = Opened(request, wanted, offset, responses)
        await opened.start(follow=follow)
        async with aclosing(opened.parts), aclosing(opened.pieces):
            yield opened


class Opened:
    """An output that can be read, either as `parts` or as `pieces`.

    Reading raises OSError or aiohttp.ClientError if the source fails on the way. A followed output finds another source
    instead, and goes on at the same byte.
    """

    #: The pieces in order, and a note where no source has sent a part. A quiet followed output has empty pieces.
    parts: AsyncGenerator[Piece | Note, None]
    #: Only the pieces that have data.
    pieces: AsyncGenerator[Piece, None]

    def __init__(self, request: web.Request, wanted: Wanted, offset: int, responses: AsyncExitStack) -> None:
        self._request, self._node, self._wanted = request, node_of(request), wanted
        self._offset, self._responses = offset, responses
        self._search = _Search(request, wanted, responses)
        #: The value of the header LOG_SOURCE.
        self.source = "file"
        #: Why no file was reached, or no longer. The last pieces then come from the tail in the replicated state.
        self.missing: Missing | None = None

    async def start(self, *, follow: bool) -> None:
        if follow and self._wanted.attempt is not None:
            self.parts = self._followed()
        else:
            found = await self._search.find(self._offset)
            if isinstance(found, Missing):
                self.missing = found if self._wanted.token else None
                # A member tells another that the worker has answered, and has no file.
                is_told = FORWARDED in self._request.headers and self._search.worker_lacks_file
                self.source = (Absent.FILE if is_told else Absent.SOURCE).value
            self.parts = self._once(found)
        self.pieces = (part async for part in self.parts if isinstance(part, Piece) and part.data)

    async def _once(self, found: AsyncIterator[Piece] | Missing) -> AsyncGenerator[Piece | Note, None]:
        if isinstance(found, Missing):
            for part in self._rest(found) if self.missing else ():
                yield part
            return
        async for piece in found:
            yield piece

    async def _followed(self) -> AsyncGenerator[Piece | Note, None]:
        tries = LAST_TRIES
        while not is_disconnected(self._request):
            # First check whether the attempt is live, then read. In the other order, its last output could be missed.
            was_live, start = self._is_live(), self._offset
            missing = found if isinstance(found := await self._search.find(start), Missing) else None
            try:
                if not isinstance(found, Missing):
                    async for piece in found:
                        self._offset = piece.end
                        yield piece
            except (aiohttp.ClientError, OSError):
                missing = _BROKE_OFF
            await self._responses.aclose()
            if was_live and missing is not None and missing.elsewhere:
                # No sign of life: a client then tries another node, because this one may be cut off.
                await pause_following(self._request, self._wanted, SEARCH_S)
            elif was_live:
                yield Piece(self._offset, b"")
                is_behind = self._offset - start >= OUTPUT_SEGMENT_BYTES
                await pause_following(self._request, self._wanted, 0 if is_behind else FOLLOW_INTERVAL_S)
            elif missing is not None and tries and self._may_return(missing):
                tries -= 1
                yield Piece(self._offset, b"")
                await asyncio.sleep(SEARCH_S)
                await pause_following(self._request, self._wanted)
            else:
                self.missing = missing or self._cut_short()
                for part in self._rest(self.missing) if self.missing else ():
                    yield part
                return

    def _is_live(self) -> bool:
        attempt = self._wanted.attempt
        return attempt is not None and is_live(self._node.state, self._wanted.run.id, attempt)

    def _may_return(self, missing: Missing) -> bool:
        """Return whether another try can spare the reader a note."""
        state, attempt = self._node.state, self._wanted.attempt
        host = attempt and (state.members.get(attempt.member) or state.workers.get(attempt.member))
        is_online = missing is _BROKE_OFF or bool(missing.elsewhere and host and host.open)
        return is_online and any(isinstance(part, Note) for part in self._rest(missing))

    def _cut_short(self) -> Missing | None:
        """Return a cause if the file has ended well before the tail begins, as after a full disk."""
        attempt = self._wanted.refreshed(self._node.state).attempt
        # In the tail of binary output, each invalid byte may be counted three times.
        if attempt is not None and split_tail(attempt.output_tail)[0] > self._offset + 2 * OUTPUT_TAIL_BYTES_MAX:
            return Missing("the file of the output ends early", elsewhere=False)
        return None

    def _rest(self, missing: Missing) -> list[Piece | Note]:
        run, attempt, _ = self._wanted.refreshed(self._node.state)
        if attempt is None:
            return [Note(self._offset, f"... {missing.cause} ...\n".encode())]
        return rest_from_tail(run, attempt, self._offset, missing)


class _Search:
    """Tries the places of one output. The original comes first, because a copy may have less."""

    def __init__(self, request: web.Request, wanted: Wanted, responses: AsyncExitStack) -> None:
        self._request, self._node, self._wanted, self._responses = request, node_of(request), wanted, responses
        self._is_forwarded = FORWARDED in request.headers
        self._worker_id = worker_of(self._node.state, wanted)
        #: The member that has answered last for the node or worker that ran the attempt.
        self._source: Member | None = None
        self.worker_lacks_file = False

    async def find(self, offset: int) -> AsyncIterator[Piece] | Missing:
        """Return the pieces from `offset` to the present end of the output, or why there are none."""
        node, wanted = self._node, self._wanted
        if not wanted.token:
            return Missing("the run has no attempt", elsewhere=False)
        if (path := node.run_log_path(wanted.run.id, wanted.token)) is not None:
            return file_pieces(path, offset)
        members = Members(self._request, wanted.number, offset, self._responses, is_repeated=self._source is not None)
        found = await (self._at_worker(members, offset) if self._worker_id else self._at_its_node(members))
        if isinstance(found, Missing) and self._request.headers.get(LOG_SOURCE) != ORIGINAL:
            found = await self._in_copy(offset) or found
        if isinstance(found, Missing) and wanted.attempt is None:
            return Missing("no node that is online has kept an output of this run", elsewhere=True)
        return found

    async def _at_its_node(self, members: Members) -> AsyncIterator[Piece] | Missing:
        node, (_, attempt, row) = self._node, self._wanted
        named = (each for each in joined_members(node.state).values() if row and each.info.name in row.nodes.split(","))
        member = node.state.members.get(attempt.member) if attempt else next(named, None)
        if self._is_forwarded or (member is not None and member.info.name == node.name):
            return Missing(f"node {node.name} has kept only the end of the output", elsewhere=False)
        if member is None:
            return Missing("the node that ran the attempt is no longer a member", elsewhere=True)
        who, self._source = f"node {member.info.name}, which ran the attempt,", None
        try:
            pieces = (await members.ask(member)).pieces
        except NoAnswer as error:
            return Missing(f"{who} {error}", elsewhere=True)
        self._source = member
        return Missing(f"{who} has kept only the end of the output", False) if isinstance(pieces, Absent) else pieces

    async def _at_worker(self, members: Members, offset: int) -> AsyncIterator[Piece] | Missing:
        state, worker_id = self._node.state, self._worker_id
        is_online = worker_id in state.workers and state.workers[worker_id].open
        found = await WorkerOutput(self._node, worker_id, self._wanted.run.id, self._wanted.token).open(offset)
        if found is Absent.SOURCE and is_online and not self._is_forwarded:
            answer = await members.ask_all([self._source] if self._source else self._others(), takes_copy=False)
            if answer is None and self._source is not None:  # the worker has moved to another voter
                self._source = None
                return await self._at_worker(members, offset)
            self._source, found = (answer.member, answer.pieces) if answer else (None, found)
        self.worker_lacks_file = found is Absent.FILE
        if not isinstance(found, Absent):
            return found
        name, no_copy = name_of(state, worker_id), "and no member has sent a copy"
        if found is Absent.FILE:
            return Missing(f"worker {name} has not kept the output, {no_copy}", elsewhere=False)
        how = "does not answer" if is_online else "is offline" if worker_id in state.workers else "has left"
        return Missing(f"worker {name}, which ran the attempt, {how}, {no_copy}", elsewhere=True)

    async def _in_copy(self, offset: int) -> AsyncIterator[Piece] | None:
        state = self._node.state
        run, attempt, _ = self._wanted.refreshed(state)
        if (path := output_path(self._request, run, self._wanted.token)) is not None:
            return file_pieces(path, offset)
        if self._is_forwarded or (attempt is not None and is_live(state, run.id, attempt)):
            return None
        asked = self._others()
        if attempt is not None and not self._worker_id:
            if not attempt.output_tail and attempt.state is not AttemptState.LOST:  # the attempt wrote nothing
                return None
            asked = [each for each in keepers(state, run.id, attempt.member)[:KEEPERS_ASKED_MAX] if each in asked]
        members = Members(self._request, self._wanted.number, offset, self._responses)
        answer = await members.ask_all(asked, takes_copy=True)
        return None if answer is None or isinstance(answer.pieces, Absent) else answer.pieces

    def _others(self) -> list[Member]:
        members = [each for each in self._node.state.members.values() if each.info.role is not Role.WITNESS]
        return [each for each in members if each.open and each.info.name != self._node.name]
