"""Asks connected workers for pieces of their outputs. A worker may be slow or may lie, so time and size are limited."""

from __future__ import annotations

import asyncio
from typing import Final

from peercron.formats.outputs.pieces import OFFSET_MAX
from peercron.formats.wire.worker_messages import OUTPUT_PIECE_BYTES_MAX, OutputPiece, ReadOutput
from peercron.node.workers.connections import ServedWorker

#: Time limit for one piece, including the wait for its turn.
READ_S: Final = 3.0


class OutputReads:
    """The requests for output that wait for their answers. Each worker has one at a time, to spare its heartbeats."""

    def __init__(self) -> None:
        self._last_number = 0
        self._waiting: dict[tuple[ServedWorker, int], asyncio.Future[OutputPiece]] = {}

    async def read(self, worker: ServedWorker, run_id: str, token: int, offset: int) -> OutputPiece | None:
        """Return the piece of an output from this offset on, or None if the worker gives no valid answer."""
        number = self._last_number = self._last_number + 1
        try:
            async with asyncio.timeout(READ_S), worker.reading:
                answer = self._waiting[worker, number] = asyncio.get_running_loop().create_future()
                worker.send(ReadOutput(number, run_id, token, true_offset=min(offset, OFFSET_MAX)))
                piece = await answer
        except TimeoutError:
            return None
        finally:
            self._waiting.pop((worker, number), None)
        return piece if len(piece.data) <= OUTPUT_PIECE_BYTES_MAX else None

    def on_piece(self, worker: ServedWorker, piece: OutputPiece) -> None:
        answer = self._waiting.get((worker, piece.number))
        if answer is not None and not answer.done():
            answer.set_result(piece)
