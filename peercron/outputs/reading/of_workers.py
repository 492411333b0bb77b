"""Reads the output of an attempt from a worker that this node serves. Workers get only a run id and a fencing token."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import ATTEMPT_OUTPUT_BYTES_MAX, OUTPUT_SEGMENT_BYTES
from peercron.core.model.runs import Attempt
from peercron.core.names import is_valid_worker_id
from peercron.formats.outputs.pieces import Incomplete, Piece, check_piece, unknown_end
from peercron.formats.wire.worker_messages import OUTPUT_PIECE_BYTES_MAX, OutputPiece
from peercron.node.port import NodePort
from peercron.outputs.reading.stored import Absent

#: One reading asks for at most this many pieces, even if a worker claims to have more. An honest one needs an eighth,
#: unless each of its bytes has a time of its own.
PIECES_MAX: Final = 8 * (ATTEMPT_OUTPUT_BYTES_MAX + OUTPUT_SEGMENT_BYTES) // OUTPUT_PIECE_BYTES_MAX


def ran_on_worker(state: ClusterState, attempt: Attempt) -> bool:
    """Return whether a worker, which may be gone by now, has run the attempt."""
    node_id = attempt.member
    if node_id in state.workers or node_id in state.removed_workers:
        return True
    return "." in node_id and is_valid_worker_id(node_id) and node_id not in state.members | state.former_names


class WorkerOutput:
    """The output of one attempt on a worker."""

    def __init__(self, node: NodePort, worker_id: str, run_id: str, token: int) -> None:
        self._node, self._key = node, (worker_id, run_id, token)
        #: After `open`: as in `OutputPiece`.
        self.may_be_lost = False

    async def open(self, offset: int) -> AsyncIterator[Piece] | Absent:
        """Return the pieces from `offset` to the present end. They raise OSError if the worker fails on the way."""
        first = await self._node.read_worker_output(*self._key, offset)
        self.may_be_lost = first is not None and first.may_be_lost
        if first is None or first.size is None:
            return Absent.SOURCE if first is None else Absent.FILE
        return self._checked(offset, first)

    async def _checked(self, offset: int, first: OutputPiece) -> AsyncIterator[Piece]:
        try:
            async for piece in self._pieces(offset, first):
                yield piece
        except ValueError as error:
            raise ConnectionAbortedError(f"the worker has sent an invalid output: {error}") from None

    async def _pieces(self, offset: int, answer: OutputPiece) -> AsyncIterator[Piece]:
        size = answer.size or 0
        for _ in range(PIECES_MAX):
            if answer.offset is None:
                raise ValueError("must have an offset")
            if not answer.data:
                if (answer.size or 0) > answer.offset:
                    raise unknown_end()
                return
            check_piece(piece := Piece(answer.offset, answer.data, answer.times), offset)
            yield piece
            if (offset := piece.end) >= size:
                return
            answer = await self._next(offset)
        raise ValueError(f"must have at most {PIECES_MAX} pieces")

    async def _next(self, offset: int) -> OutputPiece:
        answer = await self._node.read_worker_output(*self._key, offset)
        if answer is None:
            raise ConnectionAbortedError("the worker has stopped answering")
        if answer.size is None:
            raise Incomplete("its worker cannot read it any further")
        return answer
