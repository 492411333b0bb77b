"""Reads the output files of a worker for its voter, and removes those that are beyond a limit."""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from peercron.clock import Clock
from peercron.core.model.policies import KEEP_AS_NODE, Keep
from peercron.execution.constants import OUTPUT_FILES_MAX
from peercron.execution.interfaces import Executor
from peercron.execution.outputs.checksums import check_end, checked
from peercron.execution.outputs.missing_files import why_incomplete
from peercron.execution.outputs.retention import job_of, may_be_removed, prune, remove_expired
from peercron.execution.outputs.segments import TIMES_SUFFIX
from peercron.execution.outputs.short_form import end_of, read_any_piece
from peercron.execution.process_attempts import file_stem
from peercron.formats.outputs.pieces import TIME_RECORD, Incomplete, Loss, Piece
from peercron.formats.wire.worker_messages import OUTPUT_PIECE_BYTES_MAX, OutputPiece, ReadOutput, Spec
from peercron.system.config.worker_settings import WorkerSettings
from peercron.system.host.atomic_files import write_atomically
from peercron.system.host.retention_clock import RetentionClock
from peercron.worker.outputs.unsent_outputs import UnsentOutputs

log = logging.getLogger(__name__)

#: How often old outputs are removed.
REMOVE_EVERY_S: Final = 600.0
#: Maximum number of requests that wait. The voter sends one at a time, and gives up after a few seconds.
READS_MAX: Final = 4


async def read_piece(executor: Executor, folder: Path, request: ReadOutput) -> OutputPiece:
    is_live = (request.run_id, request.token) in executor.running
    try:
        if (path := executor.log_path(request.run_id, request.token)) is not None:
            piece = await asyncio.to_thread(_read, path, request, request.true_offset or 0)
            why = await asyncio.to_thread(why_incomplete, path) if is_live and not request.true_offset else ""
            return replace(piece, may_be_lost=True) if why else piece
    except OSError as error:
        log.info("output_not_read", extra={"run": request.run_id, "reason": str(error)})
        return OutputPiece(request.number, b"", None, may_be_lost=True)
    may_be_lost = await asyncio.to_thread(_may_have_written, folder, request, is_live=is_live)
    return OutputPiece(request.number, b"", None, may_be_lost=may_be_lost)


def _may_have_written(folder: Path, request: ReadOutput, *, is_live: bool) -> bool:
    """Return False if an attempt without a file seems to be silent."""
    path = folder / f"{file_stem(request.run_id, request.token)}.log"
    if is_live:
        return bool(why_incomplete(path))
    return os.path.exists(f"{path}{TIMES_SUFFIX}") or may_be_removed(folder, request.run_id, request.token)


def _read(path: Path, request: ReadOutput, offset: int) -> OutputPiece:
    bytes_max = min(request.bytes_max, OUTPUT_PIECE_BYTES_MAX)
    piece = read_any_piece(path, offset, bytes_max)
    if len(piece.times) > OUTPUT_PIECE_BYTES_MAX:  # each byte can have a time, and the message must not be too long
        piece = read_any_piece(path, offset, bytes_max := OUTPUT_PIECE_BYTES_MAX // TIME_RECORD.size)
    size = end_of(path, piece, bytes_max)
    try:
        piece = checked(path, piece) if piece.data else piece
        check_end(path, size)
    except Incomplete as error:
        if error.loss is Loss.CERTAIN:
            raise
        # A size that the pieces never reach tells the voter that the end is unknown.
        size, piece = size + 1, _trusted(path, piece)
    return OutputPiece(request.number, piece.data, size, piece.offset, piece.times)


def _trusted(path: Path, piece: Piece) -> Piece:
    with suppress(Incomplete):
        return checked(path, piece)
    return Piece(piece.offset, b"")


async def keep_removing(
    folder: Path,
    settings: WorkerSettings,
    executor: Executor,
    clock: Clock,
    limits: OutputLimits,
    unsent: UnsentOutputs,
) -> None:
    """Apply the limits of the worker and of its jobs until the task is cancelled.

    Outputs of running attempts stay. One whose mail or upload is still due gives way only to --output-max.
    """
    age = RetentionClock(folder.with_name("output-time"), clock.wall_ms(), clock.monotonic())
    while True:
        await asyncio.sleep(REMOVE_EVERY_S)
        if not os.path.isdir(folder):  # noqa: ASYNC240 - a worker without outputs needs no thread
            continue
        live = {f"{file_stem(*key)}.log" for key in executor.running}
        needed = live | {f"{file_stem(*key)}.log" for key in unsent.all}
        try:
            await limits.forget_unused(folder, live)
            now_ms = await asyncio.to_thread(age.now_ms, clock.wall_ms(), clock.monotonic())
            await asyncio.to_thread(
                remove_expired, folder, keep=needed, now_ms=now_ms, keep_ms=settings.keep_output_ms, limits_of=limits.of
            )
            await asyncio.to_thread(
                prune, folder, keep=live, files_max=OUTPUT_FILES_MAX, bytes_max=settings.output_bytes_max
            )
        except OSError as error:
            log.warning("outputs_not_removed", extra={"reason": str(error)})


# Remembers `keep.output` and `keep.output_max` of the jobs whose outputs a worker has.
#
# A worker learns of a job only with an attempt, and the outputs outlive a restart. So each job with a limit has a file.


class OutputLimits:
    """The limits of each job, as its last attempt on this worker had them."""

    def __init__(self, data_dir: Path) -> None:
        self._folder = data_dir / "output-limits"
        self._by_uid: dict[str, Keep] = {}
        #: The jobs that `forget_unused` is about to forget.
        self._unused: set[str] = set()

    def load(self) -> None:
        """Read what earlier starts have saved. A damaged file means no limits until the job's next attempt."""
        with suppress(OSError):
            for path in self._folder.iterdir():
                self._by_uid[path.name] = KEEP_AS_NODE
                with suppress(OSError, ValueError):
                    age_ms, size = map(int, path.read_bytes().split())
                    self._by_uid[path.name] = Keep(output_ms=age_ms, output_bytes_max=size)

    def of(self, uid: str) -> Keep:
        return self._by_uid.get(uid, KEEP_AS_NODE)

    def launching(self, message: Spec) -> None:
        uid = job_of(file_stem(message.spec.run_id, message.spec.token))
        limits = Keep(output_ms=message.keep_output_ms, output_bytes_max=message.keep_output_bytes)
        self._unused.discard(uid)
        if limits == self.of(uid):
            return
        self._by_uid[uid] = limits
        try:
            self._folder.mkdir(mode=0o700, exist_ok=True)
            write_atomically(self._folder / uid, b"%d %d\n" % (limits.output_ms, limits.output_bytes_max))
        except OSError as error:  # the limits still hold until a restart
            log.warning("output_limits_not_saved", extra={"job": message.spec.job_key, "reason": str(error)})

    async def forget_unused(self, outputs: Path, live: Iterable[str]) -> None:
        """Forget the jobs without a file in `outputs`. `live` names the outputs of live attempts. Raises OSError."""
        self._unused = self._by_uid.keys() - set(map(job_of, live))
        if not self._unused:
            return
        names = await asyncio.to_thread(os.listdir, outputs)
        for uid in self._unused.difference(map(job_of, names)):
            (self._folder / uid).unlink(missing_ok=True)
            del self._by_uid[uid]
