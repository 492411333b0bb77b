"""Reads the outputs of connected workers, and receives those that they upload."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import field
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict
from peercron.core.model.runs import LIVE_ATTEMPT_STATES
from peercron.core.queries.runs.counted_shards import is_shard_output_copied
from peercron.core.queries.runs.lookups import find_entry
from peercron.core.queries.runs.run_finder import RunFinder
from peercron.first_use import dataclass
from peercron.formats.outputs.packing import PACKED_BYTES_MAX
from peercron.formats.outputs.pieces import OFFSET_MAX
from peercron.formats.wire.worker_messages import OUTPUT_PIECE_BYTES_MAX, Answer, OutputPiece, ReadOutput, UploadOutput
from peercron.node.replication.state_machine import StateMachine
from peercron.node.workers.connections import ServedWorker
from peercron.system.background_tasks import Tasks

log = logging.getLogger(__name__)

# Asks connected workers for pieces of their outputs. A worker may be slow or may lie, so time and size are limited.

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


# Receives the outputs that workers upload, checks them, and hands them on to be kept.

#: Maximum number of uploads that a voter holds at a time, one for each worker. Each has at most PACKED_BYTES_MAX.
UPLOADS_MAX: Final = 32
#: Maximum size of these uploads together. The upload that would exceed it must begin again later.
UPLOADS_BYTES_MAX: Final = 3 * PACKED_BYTES_MAX
#: Time limit for all pieces of one upload.
UPLOAD_S: Final = 60.0

#: Takes the worker's id, the run id, the fencing token and the compressed output. Returns whether a member has stored
#: it. Raises ValueError if the bytes are no valid output.
OutputKeeper = Callable[[str, str, int, bytes], Awaitable[bool]]


@dataclass(slots=True)
class _Upload:
    worker: ServedWorker
    attempt: tuple[str, int]
    deadline: asyncio.TimerHandle
    data: bytearray = field(default_factory=bytearray)
    is_complete: bool = False


class OutputUploads:
    """The uploads that are under way at this voter."""

    def __init__(self, machine: StateMachine) -> None:
        self._machine = machine
        #: None: this node stores no outputs yet.
        self.keeper: OutputKeeper | None = None
        #: Worker id -> its upload.
        self._uploads: dict[str, _Upload] = {}
        self._runs, self._tasks = RunFinder(), Tasks()

    def on_upload(self, worker: ServedWorker, piece: UploadOutput) -> None:
        verdict, keeper = self._take(worker, piece), self.keeper
        if isinstance(verdict, Done) and piece.is_last and keeper is not None:
            upload = self._uploads[worker.id]
            upload.is_complete = True
            upload.deadline.cancel()
            self._tasks.start(self._store(keeper, upload, piece.number))
        else:
            worker.send(Answer(piece.number, verdict))

    def forget(self, worker: ServedWorker) -> None:
        """Drop the incomplete upload of a connection."""
        upload = self._uploads.get(worker.id)
        if upload is not None and upload.worker is worker and not upload.is_complete:
            self._uploads.pop(worker.id).deadline.cancel()

    def close(self) -> None:
        for upload in self._uploads.values():
            upload.deadline.cancel()
        self._tasks.cancel()

    def _take(self, worker: ServedWorker, piece: UploadOutput) -> Verdict | None:
        """Add a piece to its upload. None: the worker must begin again later."""
        state, attempt = self._machine.state, (piece.run_id, piece.token)
        if piece.offset == 0:
            self.forget(worker)
            if self.keeper is None or worker.id in self._uploads or len(self._uploads) >= UPLOADS_MAX:
                return None
            if not isinstance(verdict := self._judge(state, worker.id, *attempt), Done):
                return verdict
            deadline = asyncio.get_running_loop().call_later(UPLOAD_S, self.forget, worker)
            self._uploads[worker.id] = _Upload(worker, attempt, deadline)
        upload = self._uploads.get(worker.id)
        if upload is None or upload.is_complete:
            return None
        if (upload.worker, upload.attempt, len(upload.data)) != (worker, attempt, piece.offset):
            return None
        if len(piece.data) > min(OUTPUT_PIECE_BYTES_MAX, PACKED_BYTES_MAX - piece.offset):
            self.forget(worker)
            return Refused(state.index, Refusal.LIMIT, "the output, or a piece of it, is too long")
        if len(piece.data) + sum(len(each.data) for each in self._uploads.values()) > UPLOADS_BYTES_MAX:
            self.forget(worker)
            return None
        upload.data += piece.data
        return Done(state.index)

    def _judge(self, state: ClusterState, worker_id: str, run_id: str, token: int) -> Verdict | None:
        """Return Done if the members want this output from this worker. None: the attempt has not ended here yet."""
        if token > state.index:
            return None
        foreign = Refused(state.index, Refusal.STALE_TOKEN, "the cluster knows no such attempt of this worker")
        run = self._runs.find(state, run_id)
        if run is None:
            entry = find_entry(state, run_id)
            return Done(state.index) if entry and (entry.member, entry.token) == (worker_id, token) else foreign
        attempt = next((each for each in run.attempts if (each.member, each.token) == (worker_id, token)), None)
        if attempt is None:
            return foreign
        if attempt.state in LIVE_ATTEMPT_STATES:
            return None
        parent_id, mark, number = run_id.partition("#")
        parent = self._runs.find(state, parent_id) if mark else None
        if parent is not None and not is_shard_output_copied(parent, number, attempt.state):
            return Refused(state.index, Refusal.LIMIT, "of a run with many shards, only the first failures are copied")
        return Done(state.index)

    async def _store(self, keeper: OutputKeeper, upload: _Upload, number: int) -> None:
        worker, verdict = upload.worker, None
        try:
            if await keeper(worker.id, *upload.attempt, bytes(upload.data)):
                worker.send(Answer(number, Done(self._machine.state.index)))
                return
        except ValueError as error:
            log.warning("output_refused", extra={"worker": worker.id, "reason": str(error)})
            verdict = Refused(self._machine.state.index, Refusal.INVALID, f"the output {error}")
        finally:
            del self._uploads[worker.id]
        worker.send(Answer(number, verdict))
