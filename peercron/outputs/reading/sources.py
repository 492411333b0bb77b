"""Finds the output of an attempt, and opens it: on this node, on the node or the worker that ran it, or in a copy."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, suppress
from dataclasses import field
from pathlib import Path
from typing import Final, NamedTuple

import aiohttp

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import OUTPUT_SEGMENT_BYTES
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.members import Member, Role
from peercron.core.model.runs import Attempt, AttemptState, Run
from peercron.core.queries.nodes.late_founders import joined_members
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.queries.nodes.workers import worker_named
from peercron.core.queries.runs.counted_shards import is_one_of_many
from peercron.core.queries.runs.lookups import find_run
from peercron.errors import Refused
from peercron.execution.outputs.copies import SUFFIX
from peercron.execution.outputs.output import split_tail
from peercron.execution.process_attempts import file_stem
from peercron.first_use import dataclass
from peercron.formats.outputs.frames import Note
from peercron.formats.outputs.pieces import Incomplete, Loss, Piece
from peercron.outputs.holdings import attempt_ends_at
from peercron.outputs.reading.of_members import Members, NoAnswer
from peercron.outputs.reading.of_workers import WorkerOutput, ran_on_worker
from peercron.outputs.reading.reader import Reader
from peercron.outputs.reading.stored import (
    Absent,
    Missing,
    copy_paths,
    file_pieces,
    is_live,
    rest_from_tail,
)
from peercron.units import counted

#: The pause between two reads of a followed output, and the pause after a read that has found no source.
FOLLOW_INTERVAL_S: Final = 0.2
SEARCH_S: Final = 1.0
#: After the end of a followed attempt, its node or worker gets this many more tries, if it is online. It may be
#: restarting, or changing its voter.
LAST_TRIES: Final = 8
#: A reader passes over at most this many damaged segments in a row.
DAMAGED_SEGMENTS_MAX: Final = 16

_BROKE_OFF: Final = Missing("the output broke off while it was read", elsewhere=True)


class _Ended(Exception):
    """No source has more of an output, although there is more, or may be."""

    def __init__(self, missing: Missing) -> None:
        self.missing = missing


class Wanted(NamedTuple):
    """The attempt whose output a reader asks for."""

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


def worker_of(state: ClusterState, wanted: Wanted) -> str:
    """Return the id of the worker that ran the attempt, or "" if a member did, or it is unknown."""
    if wanted.attempt is not None:
        return wanted.attempt.member if ran_on_worker(state, wanted.attempt) else ""
    worker = worker_named(state, wanted.row.nodes) if wanted.row is not None else None
    return worker.info.id if worker is not None else ""


async def pause_following(reader: Reader, wanted: Wanted, pause_s: float = FOLLOW_INTERVAL_S) -> None:
    """Wait until the pause is over or the attempt ends. Raises ConnectionAbortedError if the token was revoked."""
    node = reader.node
    with suppress(TimeoutError):
        async with asyncio.timeout(pause_s):
            while wanted.attempt is not None and is_live(node.state, wanted.run.id, wanted.attempt):
                await node.wait_changed(node.state.index, pause_s)
    try:
        reader.authorize_again()
    except Refused as refused:  # abort, so that the client sees that output is missing
        raise ConnectionAbortedError(refused.message) from None


@asynccontextmanager
async def open_output(reader: Reader, wanted: Wanted, offset: int, *, follow: bool = False) -> AsyncIterator[Opened]:
    """Open an output from byte `offset` on. With `follow`, it goes on until the attempt ends."""
    async with AsyncExitStack() as responses:
        opened = Opened(reader, wanted, offset, responses)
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
    #: Only the pieces that have data, up to the first part that is lost.
    pieces: AsyncGenerator[Piece, None]

    def __init__(self, reader: Reader, wanted: Wanted, offset: int, responses: AsyncExitStack) -> None:
        self._reader, self._node, self._wanted = reader, reader.node, wanted
        self._offset, self._responses = offset, responses
        self._search = _Search(reader, wanted, responses)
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
                is_told = self._reader.is_member and self._search.worker_lacks_file
                self.source = (Absent.FILE if is_told else Absent.SOURCE).value
            self.parts = self._once(found)
        self.pieces = self._pieces()

    @property
    def offset(self) -> int:
        """The end of the last piece that came from a file."""
        return self._offset

    @property
    def may_be_lost(self) -> bool:
        """True: the worker of the attempt may have had output that no source has."""
        return self._search.may_be_lost and (self.missing is not None or not self._search.worker_lacks_file)

    async def _pieces(self) -> AsyncGenerator[Piece, None]:
        async for part in self.parts:
            if isinstance(part, Note) and part.loss:
                return
            if isinstance(part, Piece) and part.data:
                yield part

    async def _once(self, found: AsyncIterator[Piece] | Missing) -> AsyncGenerator[Piece | Note, None]:
        while True:
            if not isinstance(found, Missing):
                try:
                    async for piece in found:
                        self._offset = piece.end
                        yield piece
                except _Ended as ended:
                    self.missing = ended.missing
                else:
                    return
            if (missing := self.missing) is None:
                return
            if (later := await self._after_damage(missing)) is None:
                break
            start, found = later
            size = counted(start - self._offset, "byte before this is", "bytes before this are")
            note = f"... {size} missing: {missing.cause} ...\n".encode()
            yield Note(start, b"\n" + note if self._offset else note, missing.loss)
            self._offset = start
        for part in self._rest(missing):
            yield part

    async def _after_damage(self, missing: Missing) -> tuple[int, AsyncIterator[Piece]] | None:
        """Return the offset and the pieces with which an output goes on after a segment that is lost everywhere."""
        if missing.loss is not Loss.CERTAIN or self._reader.is_member:
            return None
        tail_offset = split_tail(self._wanted.attempt.output_tail)[0] if self._wanted.attempt else 0
        for passed in range(1, DAMAGED_SEGMENTS_MAX + 1):
            start = (self._offset // OUTPUT_SEGMENT_BYTES + passed) * OUTPUT_SEGMENT_BYTES
            found = await self._search.find(start)
            with suppress(_Ended):
                if not isinstance(found, Missing) and (first := await anext(found, None)) is not None:
                    return first.offset, _chained(first, found)
            if start + OUTPUT_SEGMENT_BYTES > tail_offset:
                break
        return None

    async def _followed(self) -> AsyncGenerator[Piece | Note, None]:
        tries, was_seen_live = LAST_TRIES, False
        while not self._reader.is_gone():
            # First check whether the attempt is live, then read. In the other order, its last output could be missed.
            was_live, start = self._is_live(), self._offset
            was_seen_live |= was_live
            missing = found if isinstance(found := await self._search.find(start), Missing) else None
            try:
                if not isinstance(found, Missing):
                    async for piece in found:
                        self._offset = piece.end
                        yield piece
            except _Ended as ended:
                missing = ended.missing
            except (aiohttp.ClientError, OSError):
                missing = _BROKE_OFF
            await self._responses.aclose()
            if was_live and missing is not None and missing.elsewhere:
                # No sign of life: a client then tries another node, because this one may be cut off.
                await pause_following(self._reader, self._wanted, SEARCH_S)
            elif was_live:
                yield Piece(self._offset, b"")
                is_behind = self._offset - start >= OUTPUT_SEGMENT_BYTES
                await pause_following(self._reader, self._wanted, 0 if is_behind else FOLLOW_INTERVAL_S)
            elif missing is not None and tries and self._may_return(missing):
                tries -= 1
                yield Piece(self._offset, b"")
                await asyncio.sleep(SEARCH_S)
                await pause_following(self._reader, self._wanted)
            else:
                # A client that followed the live output has read the bytes as they were written. So do not warn it that
                # bytes which were never synced may be lost.
                is_doubt = missing is not None and missing.loss is Loss.POSSIBLE and not missing.elsewhere
                self.missing = None if is_doubt and was_seen_live else missing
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

    def _rest(self, missing: Missing) -> list[Piece | Note]:
        run, attempt, _ = self._wanted.refreshed(self._node.state)
        if attempt is None:
            return [
                Note(
                    self._offset,
                    (b"\n" if self._offset and missing.loss else b"") + f"... {missing.cause} ...\n".encode(),
                    missing.loss,
                )
            ]
        return rest_from_tail(run, attempt, self._offset, missing)


@dataclass(slots=True)
class _Reading:
    """One reading of an output: the sources that it has used, and what was wrong with them."""

    #: As the state had it before the reading. A later end says nothing of what was read.
    attempt: Attempt | None
    #: Why the original was not read, or not to its end. None: it was not tried yet.
    missing: Missing | None = None
    #: The local files and the ids of the members that were asked.
    used: set[Path | str] = field(default_factory=set)
    #: The present source, as in "the output is damaged on node a", and whether it is a file of this node.
    where: str = ""
    is_local: bool = False
    #: The worst loss so far, and where it was found.
    loss: Loss = Loss.NONE
    lost_where: str = ""

    def note(self, loss: Loss, where: str) -> None:
        if loss > self.loss:
            self.loss, self.lost_where = loss, where

    def cause(self) -> str:
        if self.loss is Loss.CERTAIN:
            return f"the output is damaged {self.lost_where}, and no whole copy is in reach"
        return "the host of the attempt stopped before the output was synced, so its end is unknown"


class _Search:
    """Tries the places of one output. The original comes first, because a copy may have less."""

    def __init__(self, reader: Reader, wanted: Wanted, responses: AsyncExitStack) -> None:
        self._reader, self._node, self._wanted, self._responses = reader, reader.node, wanted, responses
        self._is_forwarded = reader.is_member
        self._worker_id = worker_of(self._node.state, wanted)
        self._name = f"{file_stem(wanted.run.id, wanted.token)}.log"
        #: The member that has answered last for the node or worker that ran the attempt.
        self._source: Member | None = None
        self.worker_lacks_file = self.may_be_lost = False

    async def find(self, offset: int) -> AsyncIterator[Piece] | Missing:
        """Return the pieces from `offset` to the present end of the output, or why there are none.

        Where a source is damaged, the pieces go on at the next one. They raise _Ended if there is none.
        """
        if not self._wanted.token:
            return Missing("the run has no attempt", elsewhere=False)
        reading = _Reading(self._wanted.refreshed(self._node.state).attempt)
        if isinstance(found := await self._next_source(reading, offset), Missing):
            return found
        pieces = self._from_all_sources(reading, found, offset)
        if not reading.is_local and not self._is_forwarded:
            return pieces
        try:  # the headers of the response already say whether there is a source
            return _chained(await anext(pieces, None), pieces)
        except _Ended as ended:
            return ended.missing
        except (aiohttp.ClientError, OSError) as error:
            return _failing(error)

    async def _from_all_sources(
        self, reading: _Reading, found: AsyncIterator[Piece] | Missing, offset: int
    ) -> AsyncIterator[Piece]:
        while not isinstance(found, Missing):
            start, loss = offset, Loss.NONE
            try:
                async for piece in found:
                    offset = piece.end
                    yield piece
            except Incomplete as error:
                loss = error.loss
            is_end = attempt_ends_at(reading.attempt, offset)
            if loss is not Loss.CERTAIN and is_end:
                return
            if is_end is False:
                loss = Loss.CERTAIN
            elif not loss and (offset > start or reading.loss is not Loss.CERTAIN):
                return
            reading.note(loss, reading.where)
            if loss is Loss.CERTAIN and reading.is_local:
                self._report_damage()
            found = await self._next_source(reading, offset)
        raise _Ended(found)

    def _report_damage(self) -> None:
        self._reader.note_damage(self._name)

    async def _next_source(self, reading: _Reading, offset: int) -> AsyncIterator[Piece] | Missing:
        if reading.missing is None:
            found = await self._original(reading, offset)
            reading.missing = found if isinstance(found, Missing) else Missing("", elsewhere=False)
            if not isinstance(found, Missing):
                return found
        if self._reader.takes_copy and (copy := await self._in_copy(reading, offset)):
            return copy
        missing, attempt = reading.missing, reading.attempt
        if reading.loss:
            cause = f"{missing.cause}; {reading.cause()}" if missing.elsewhere else reading.cause()
            return Missing(cause, missing.elsewhere, reading.loss)
        if attempt is None:
            return Missing("no node that is online has kept an output of this run", elsewhere=True)
        is_unreported = (
            attempt.state is AttemptState.LOST and attempt.started_ms is not None and not attempt.output_tail
        )
        if is_unreported and not (missing.elsewhere or attempt.scheduler or self._is_forwarded):
            return Missing("the attempt was lost, and its host has no output of it", False, Loss.POSSIBLE)
        return missing

    async def _original(self, reading: _Reading, offset: int) -> AsyncIterator[Piece] | Missing:
        node, wanted = self._node, self._wanted
        if (path := node.run_log_path(wanted.run.id, wanted.token)) is not None:
            reading.where, reading.is_local = f"on node {node.name}", True
            return file_pieces(path, offset)
        if not node.runs_here(wanted.run.id, wanted.token) and _is_empty(
            node.settings.data_dir / "output" / self._name
        ):
            reading.note(Loss.CERTAIN, f"on node {node.name}")
            self._report_damage()
        members = Members(
            self._reader, wanted.run.id, wanted.number, offset, self._responses, is_repeated=self._source is not None
        )
        if not self._worker_id:
            return await self._at_its_node(members, reading)
        reading.where = f"on worker {name_of(node.state, self._worker_id)}"
        found = await self._at_worker(members, offset)
        for answer in members.losses:
            reading.note(answer.loss, reading.where)
        return found

    async def _at_its_node(self, members: Members, reading: _Reading) -> AsyncIterator[Piece] | Missing:
        node, (_, attempt, row) = self._node, self._wanted
        named = (each for each in joined_members(node.state).values() if row and each.info.name in row.nodes.split(","))
        member = node.state.members.get(attempt.member) if attempt else next(named, None)
        if self._is_forwarded or (member is not None and member.info.name == node.name):
            return Missing(f"node {node.name} has kept only the end of the output", elsewhere=False)
        if member is None:
            return Missing("the node that ran the attempt is no longer a member", elsewhere=True)
        who, self._source = f"node {member.info.name}, which ran the attempt,", None
        try:
            _, pieces, loss, _ = await members.ask(member)
        except NoAnswer as error:
            return Missing(f"{who} {error}", elsewhere=True)
        self._source, reading.where = member, f"on node {member.info.name}"
        reading.used.add(member.info.id)
        reading.note(loss, reading.where)
        return Missing(f"{who} has kept only the end of the output", False) if isinstance(pieces, Absent) else pieces

    async def _at_worker(self, members: Members, offset: int) -> AsyncIterator[Piece] | Missing:
        state, worker_id = self._node.state, self._worker_id
        is_online = worker_id in state.workers and state.workers[worker_id].open
        output = WorkerOutput(self._node, worker_id, self._wanted.run.id, self._wanted.token)
        found = await output.open(offset)
        self.may_be_lost = output.may_be_lost
        if found is Absent.SOURCE and is_online and not self._is_forwarded:
            answer = await members.ask_all([self._source] if self._source else self._others(), takes_copy=False)
            if answer is None and self._source is not None:  # the worker has moved to another voter
                self._source = None
                return await self._at_worker(members, offset)
            self._source, found = (answer.member, answer.pieces) if answer else (None, found)
            self.may_be_lost = answer is not None and answer.may_be_lost
        self.worker_lacks_file = found is Absent.FILE
        if not isinstance(found, Absent):
            return found
        name, no_copy = name_of(state, worker_id), "and no member has sent a copy"
        if found is Absent.FILE:
            return Missing(f"worker {name} has not kept the output, {no_copy}", elsewhere=False)
        how = "does not answer" if is_online else "is offline" if worker_id in state.workers else "has left"
        return Missing(f"worker {name}, which ran the attempt, {how}, {no_copy}", elsewhere=True)

    async def _in_copy(self, reading: _Reading, offset: int) -> AsyncIterator[Piece] | None:
        node = self._node
        run, attempt, _ = self._wanted.refreshed(node.state)
        paths = copy_paths(self._reader, run, self._wanted.token)
        if (path := next((each for each in paths if each not in reading.used), None)) is not None:
            is_archived = path.name != f"{self._name}{SUFFIX}"
            reading.where, reading.is_local = "in the archive" if is_archived else f"on node {node.name}", True
            reading.used.add(path)
            return file_pieces(path, offset)
        if self._is_forwarded or (attempt is not None and is_live(node.state, run.id, attempt)):
            return None
        # The attempt has written nothing, unless its tail may be missing.
        is_silent = attempt is not None and not attempt.output_tail and attempt.state is not AttemptState.LOST
        if is_silent and not (self._worker_id or reading.loss or is_one_of_many(run)):
            return None
        members = Members(self._reader, self._wanted.run.id, self._wanted.number, offset, self._responses)
        asked = [each for each in self._others() if each.info.id not in reading.used]
        answer = await members.ask_all(asked, takes_copy=True)
        for each in members.losses:
            reading.note(each.loss, f"on node {each.member.info.name}")
        if answer is None or isinstance(answer.pieces, Absent):
            return None
        reading.where, reading.is_local = f"on node {answer.member.info.name}", False
        reading.used.add(answer.member.info.id)
        return answer.pieces

    def _others(self) -> list[Member]:
        members = [each for each in self._node.state.members.values() if each.info.role is not Role.WITNESS]
        return [each for each in members if each.open and each.info.name != self._node.name]


def _is_empty(path: Path) -> bool:
    """Return whether an output file is empty. That means data loss, because the file is created with its first byte."""
    with suppress(OSError):
        return not path.stat().st_size
    return False


async def _chained(first: Piece | None, rest: AsyncIterator[Piece]) -> AsyncIterator[Piece]:
    if first is not None:
        yield first
        async for piece in rest:
            yield piece


async def _failing(error: Exception) -> AsyncIterator[Piece]:
    """Raise the error when it is read, as the source itself would have."""
    for piece in list[Piece]():
        yield piece
    raise error
