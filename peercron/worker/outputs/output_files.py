"""Reads the output files of a worker for its voter, and removes those that are beyond a limit."""

from __future__ import annotations

import asyncio
import logging
import os
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from peercron.clock import Clock
from peercron.execution.constants import OUTPUT_FILES_MAX
from peercron.execution.interfaces import Executor
from peercron.execution.outputs.checksums import check_end, checked
from peercron.execution.outputs.missing_files import why_incomplete
from peercron.execution.outputs.removals import may_be_removed
from peercron.execution.outputs.retention import prune, remove_expired
from peercron.execution.outputs.segments import TIMES_SUFFIX
from peercron.execution.outputs.short_form import end_of, read_any_piece
from peercron.execution.process_attempts import file_stem
from peercron.formats.outputs.losses import Incomplete, Loss
from peercron.formats.outputs.pieces import TIME_RECORD, Piece
from peercron.formats.wire.worker_messages import OUTPUT_PIECE_BYTES_MAX, OutputPiece, ReadOutput
from peercron.system.config.worker_settings import WorkerSettings
from peercron.system.host.retention_clock import RetentionClock
from peercron.worker.outputs.output_limits import OutputLimits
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
