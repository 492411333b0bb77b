"""Answers a node of release 0.4, which counts offsets in the short form of an output, and can hold no more."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

from aiohttp import web

from peercron.daemon.http.disconnects import is_disconnected
from peercron.daemon.http.interfaces import node_of
from peercron.daemon.http.outputs.sources import Wanted, pause_following, worker_of
from peercron.daemon.http.outputs.stored import Absent, Missing, is_live, marked_tail, output_path
from peercron.execution.outputs.copies import read_checked
from peercron.execution.outputs.short_form import short_form
from peercron.formats.outputs.losses import Incomplete, Loss
from peercron.formats.outputs.pieces import Piece
from peercron.formats.outputs.short_form import shortened
from peercron.formats.wire.worker_messages import OUTPUT_PIECE_BYTES_MAX


async def open_short_form(
    request: web.Request, wanted: Wanted, offset: int, *, follow: bool
) -> tuple[str, AsyncIterator[bytes]]:
    """Return the value of the header LOG_SOURCE, and the text from `offset` on. The text may raise OSError."""
    node, attempt = node_of(request), wanted.attempt
    has_file = output_path(request, wanted.run, wanted.token) is not None
    if worker_id := worker_of(node.state, wanted):
        if has_file:
            return "file", _from_file(request, wanted, offset, follow=False)
        key = (worker_id, wanted.run.id, wanted.token)
        first = await node.read_worker_output(*key, offset)
        if first is None or first.size is None:
            return (Absent.FILE if first and attempt else Absent.SOURCE).value, _text(b"")
        # The other node asks again for each part, unless only the history knows the run.
        return "file", _text(first.data) if attempt else _from_worker(request, key, offset, first.data)
    if has_file or (follow and attempt is not None and is_live(node.state, wanted.run.id, attempt)):
        return "file", _from_file(request, wanted, offset, follow=follow)
    return "tail", _text(_tail(request, wanted))


async def _from_file(request: web.Request, wanted: Wanted, offset: int, *, follow: bool) -> AsyncIterator[bytes]:
    node, attempt = node_of(request), wanted.attempt
    while not is_disconnected(request):
        # First check whether the attempt is live, then read. In the other order, its last output could be missed.
        was_live = attempt is not None and is_live(node.state, wanted.run.id, attempt)
        if (path := output_path(request, wanted.run, wanted.token)) is not None:
            yield (text := (await asyncio.to_thread(_read, path, has_ended=not was_live))[offset:])
            offset += len(text)
        elif not was_live:
            if offset:
                raise FileNotFoundError("the output was removed while it was being sent")
            yield _tail(request, wanted)
        if not (follow and was_live):
            return
        await pause_following(request, wanted)


async def _from_worker(
    request: web.Request, key: tuple[str, str, int], offset: int, data: bytes
) -> AsyncIterator[bytes]:
    yield data
    while len(data) == OUTPUT_PIECE_BYTES_MAX:
        offset += len(data)
        answer = await node_of(request).read_worker_output(*key, offset)
        if answer is None or answer.size is None:
            raise ConnectionAbortedError("the worker has stopped answering")
        yield (data := answer.data)


def _read(path: Path, *, has_ended: bool) -> bytes:
    if not has_ended:
        return short_form(path, has_ended=False)

    def pieces() -> Iterator[Piece]:
        try:
            yield from read_checked(path)
        except Incomplete as error:
            if error.loss is Loss.CERTAIN:
                raise

    return shortened(pieces())


def _tail(request: web.Request, wanted: Wanted) -> bytes:
    node = node_of(request)
    attempt = wanted.refreshed(node.state).attempt
    missing = Missing(f"node {node.name} has kept only the end of the output", elsewhere=False)
    return marked_tail(attempt, missing).encode() if attempt else b""


async def _text(data: bytes) -> AsyncIterator[bytes]:
    yield data
