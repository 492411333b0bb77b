"""Indexes the output of an attempt, and remembers the index briefly for a reader who scrolls, searches or follows.

The holder of an output only has to send bytes, as every release does.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing, suppress
from dataclasses import field
from functools import partial
from itertools import pairwise
from typing import Final, TypeVar

import aiohttp

from peercron.core.model.runs import LIVE_ATTEMPT_STATES, AttemptState
from peercron.core.queries.runs.counted_shards import is_one_of_many
from peercron.execution.outputs.output import split_tail
from peercron.execution.outputs.pieces import Piece
from peercron.first_use import dataclass
from peercron.formats.outputs.pieces import Loss
from peercron.outputs.reading.line_index import HELD_SEGMENTS, LineIndex, Segment, joined
from peercron.outputs.reading.reader import Reader
from peercron.outputs.reading.sources import Wanted, open_output
from peercron.outputs.reading.stored import Missing, is_cut

T = TypeVar("T")

#: A node remembers this many outputs, each for this long after its last use.
OUTPUTS_MAX: Final = 16
KEPT_S: Final = 30.0
#: How long a source may pause in the middle of an output.
CHUNK_S: Final = 8.0
#: A read begins anew this often because a segment was dropped. Then it takes only the segments that the index holds.
TRIES_MAX: Final = 3

_BROKEN: Final = Missing("the output broke off while it was read", elsewhere=True)


@dataclass(frozen=True, slots=True)
class KeptOutput:
    """All that can be had of an output now."""

    index: LineIndex
    #: Yields the output from an offset on.
    pieces: Callable[[int], AsyncGenerator[Piece, None]]
    #: True: the attempt is over, so the output no longer grows.
    has_ended: bool
    #: Why this is only the end of the output, or nothing of it. Empty: it is all.
    missing: str = ""
    #: Returns why the output may have been longer than these pieces, or "".
    lost_end: Callable[[], str] = str

    async def load(self, segment: Segment) -> Piece:
        """Fetch the bytes of a segment."""
        whole: Piece | None = None
        async with aclosing(self.pieces(segment.offset)) as pieces:
            async for piece in pieces:
                if piece.offset > (segment.offset if whole is None else whole.end):
                    if not segment.offset:
                        break
                    raise _Dropped(piece.offset)
                whole = piece if whole is None else joined(whole, piece)
                if whole.end >= segment.end:
                    return whole
        raise _OutOfReach(_BROKEN)


class _OutOfReach(Exception):
    def __init__(self, missing: Missing) -> None:
        self.missing = missing


class _Dropped(Exception):
    """The source no longer has a segment of the index. Its bytes go on at `offset`."""

    def __init__(self, offset: int) -> None:
        self.offset = offset


@dataclass(slots=True)
class _Known:
    index: LineIndex = field(default_factory=LineIndex)
    used_s: float = 0.0
    #: True: the index has all that the attempt will ever write.
    is_final: bool = False
    #: Why the output may have been longer. Empty: it was not.
    lost_end: str = ""
    #: The index of the intact parts, once a read has met damage.
    intact: LineIndex | None = None
    updating: asyncio.Lock = field(default_factory=asyncio.Lock)


class RecentOutputs:
    """The indexes of the outputs that were read last, by run id and fencing token."""

    def __init__(self) -> None:
        #: The least recently used comes first.
        self._outputs: dict[tuple[str, int], _Known] = {}
        #: Searches take turns, because each thread that computes delays the event loop.
        self.searching = asyncio.Lock()

    async def read(
        self,
        reader: Reader,
        wanted: Wanted,
        make: Callable[[KeptOutput], Awaitable[T]],
        *,
        passes_damage: bool = False,
    ) -> T:
        """Return the result of `make` for the output. It is called again if the output changes under it."""
        known = self._known(wanted, reader.clock.monotonic())
        output = KeptOutput(
            known.index, partial(_pieces, reader, wanted, known), _has_ended(wanted), lost_end=lambda: known.lost_end
        )
        try:
            async with known.updating:
                if not known.is_final:
                    known.lost_end = ""
                    await _update(output)
                    # The process of a lost attempt may still write.
                    is_lost = wanted.attempt is not None and wanted.attempt.state is AttemptState.LOST
                    known.is_final = output.has_ended and not is_lost and not known.lost_end
            for _ in range(TRIES_MAX):
                try:
                    return await make(output)
                except _Dropped as dropped:
                    known.index.drop_before(dropped.offset)
            known.index.drop_before(known.index.size)
            return await make(output)
        except _OutOfReach as error:
            if passes_damage and error.missing.loss is Loss.CERTAIN:
                if known.is_final:  # its index is older than the damage
                    self._outputs.pop((wanted.run.id, wanted.token), None)
                with suppress(_OutOfReach, _Dropped):
                    return await make(await _around_damage(reader, wanted, known))
                known.intact = None
            return await make(_from_tail(wanted, error.missing))
        finally:
            known.used_s = reader.clock.monotonic()

    def _known(self, wanted: Wanted, now_s: float) -> _Known:
        self._outputs = {
            key: each for key, each in self._outputs.items() if now_s - each.used_s < KEPT_S or each.updating.locked()
        }
        key = (wanted.run.id, wanted.token)
        known = self._outputs.pop(key, None) or _Known()
        known.used_s = now_s
        if wanted.token:  # a run without an attempt may still get one
            self._outputs[key] = known
        if len(self._outputs) > OUTPUTS_MAX:
            del self._outputs[next(iter(self._outputs))]
        return known


def _has_ended(wanted: Wanted) -> bool:
    if wanted.attempt is None:
        return wanted.run.finished_ms is not None
    return wanted.attempt.state not in LIVE_ATTEMPT_STATES


async def _update(output: KeptOutput) -> None:
    """Add the new bytes to the index, and learn what the source has dropped."""
    index = output.index
    newest = index.segments[-1].offset if index.segments else None
    # After a full disk, the end of an attempt overwrites its last bytes.
    start = newest if output.has_ended and newest is not None else index.size
    async with aclosing(output.pieces(start)) as pieces:
        async for piece in pieces:
            if piece.offset == newest:
                index.replace_newest(piece)
            else:
                index.add(piece)
    if newest is not None and index.segments[-1].offset > newest and len(index.segments) > 1 + HELD_SEGMENTS:
        async with aclosing(output.pieces(index.segments[1].offset)) as pieces:
            if (oldest := await anext(pieces, None)) is not None:
                index.drop_before(oldest.offset)


async def _pieces(reader: Reader, wanted: Wanted, known: _Known, offset: int) -> AsyncGenerator[Piece, None]:
    """Yield the pieces of the files of an output, but never its replicated tail. Raises _OutOfReach."""
    doubtful: Piece | None = None
    try:
        async with open_output(reader, wanted, offset) as opened:
            while True:
                async with asyncio.timeout(CHUNK_S):
                    piece = await anext(opened.pieces, None)
                if piece is None and opened.missing is not None:
                    has_tail = wanted.attempt is not None and bool(split_tail(wanted.attempt.output_tail)[1])
                    if opened.missing.loss is not Loss.POSSIBLE or has_tail or not opened.offset:
                        raise _OutOfReach(opened.missing)
                    known.lost_end = opened.missing.cause
                if doubtful is not None:
                    yield doubtful
                if piece is None:
                    return
                doubtful = None if piece.times else piece  # only its end tells whether a source has sent the tail
                if doubtful is None:
                    yield piece
    except (aiohttp.ClientError, OSError):
        raise _OutOfReach(_BROKEN) from None


async def _around_damage(reader: Reader, wanted: Wanted, known: _Known) -> KeptOutput:
    """Return the intact parts of a damaged output. Raises _OutOfReach."""
    async with known.updating:
        index = known.intact = known.intact or await _index_of_intact(reader, wanted)

    async def pieces(offset: int) -> AsyncGenerator[Piece, None]:
        for start, following in pairwise([0, *index.losses, index.size]):
            end = max((each.end for each in index.segments if each.offset < following), default=0)
            if offset < end:
                async with aclosing(_pieces(reader, wanted, known, max(start, offset))) as stream:
                    async for piece in stream:
                        yield piece
                        if piece.end >= end:
                            break

    return KeptOutput(index, pieces, _has_ended(wanted), lost_end=lambda: index.damaged_end)


async def _index_of_intact(reader: Reader, wanted: Wanted) -> LineIndex:
    """Index the parts whose lines can be numbered. The replicated tail is none of them. Raises _OutOfReach."""
    index = LineIndex()
    try:
        async with open_output(reader, wanted, 0) as opened:
            while (part := await asyncio.wait_for(anext(opened.parts, None), CHUNK_S)) is not None:
                if not isinstance(part, Piece) or part.line_feeds_before_segment is None:
                    index.damaged_end = opened.missing.cause if opened.missing else "the output is damaged"
                    continue
                if index.damaged_end:
                    index.losses[part.offset], index.damaged_end = index.damaged_end, ""
                index.add(part)
    except (aiohttp.ClientError, OSError):
        raise _OutOfReach(_BROKEN) from None
    if not index.segments:
        raise _OutOfReach(_BROKEN)
    return index


def _from_tail(wanted: Wanted, missing: Missing) -> KeptOutput:
    """Return what the replicated state has of an output. For a short output, that is all of it."""
    attempt, has_ended, index = wanted.attempt, _has_ended(wanted), LineIndex()

    async def pieces(_: int) -> AsyncGenerator[Piece, None]:
        for piece in index.held.values():
            yield piece

    if attempt is None:
        return KeptOutput(index, pieces, has_ended, missing.cause)
    if text := split_tail(attempt.output_tail)[1]:
        index.add(Piece(0, text.encode(errors="replace")))
    has_no_tail = not text and (not has_ended or attempt.state is AttemptState.LOST or is_one_of_many(wanted.run))
    is_whole = not is_cut(attempt) and not (has_no_tail and missing.elsewhere) and not (missing.loss and not text)
    return KeptOutput(index, pieces, has_ended, "" if is_whole else missing.cause)
