"""Reads the output files of a worker for its voter, and removes those that are beyond the worker's limits."""

from __future__ import annotations

import asyncio
import logging
import os
from pathlib import Path
from typing import Final

from peercron.clock import Clock
from peercron.core.model.policies import KEEP_AS_NODE
from peercron.execution.constants import OUTPUT_FILES_MAX
from peercron.execution.interfaces import Executor
from peercron.execution.outputs.retention import prune, remove_expired
from peercron.execution.process_attempts import file_stem
from peercron.formats.wire.worker_messages import OUTPUT_PIECE_BYTES_MAX, OutputPiece, ReadOutput
from peercron.system.config.worker_settings import WorkerSettings

log = logging.getLogger(__name__)

#: How often old outputs are removed.
REMOVE_EVERY_S: Final = 600.0
#: Maximum number of requests that wait. The voter sends one at a time, and gives up after a few seconds.
READS_MAX: Final = 4


async def read_piece(executor: Executor, request: ReadOutput) -> OutputPiece:
    try:
        if (path := executor.log_path(request.run_id, request.token)) is not None:
            return await asyncio.to_thread(_read, path, request)
    except OSError as error:
        log.info("output_not_read", extra={"run": request.run_id, "reason": str(error)})
    return OutputPiece(request.number, b"", None)


def _read(path: Path, request: ReadOutput) -> OutputPiece:
    with path.open("rb") as file:
        file.seek(request.offset)
        data = file.read(min(request.bytes_max, OUTPUT_PIECE_BYTES_MAX))
        return OutputPiece(request.number, data, os.fstat(file.fileno()).st_size)


async def keep_removing(folder: Path, settings: WorkerSettings, executor: Executor, clock: Clock) -> None:
    """Apply --keep-output and --output-max until the task is cancelled. Outputs of running attempts stay."""
    while True:
        await asyncio.sleep(REMOVE_EVERY_S)
        if not os.path.isdir(folder):  # noqa: ASYNC240 - a worker without outputs needs no thread
            continue
        live = {f"{file_stem(*key)}.log" for key in executor.running}
        try:
            await asyncio.to_thread(_remove_old, folder, settings, live, clock.wall_ms())
        except OSError as error:
            log.warning("outputs_not_removed", extra={"reason": str(error)})


def _remove_old(folder: Path, settings: WorkerSettings, live: set[str], now_ms: int) -> None:
    remove_expired(folder, keep=live, now_ms=now_ms, keep_ms=settings.keep_output_ms, limits_of=lambda _: KEEP_AS_NODE)
    prune(folder, keep=live, files_max=OUTPUT_FILES_MAX, bytes_max=settings.output_bytes_max)
