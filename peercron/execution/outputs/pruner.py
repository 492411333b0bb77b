"""Decides when an executor prunes its outputs: after many attempts, and as soon as long outputs have grown much."""

from __future__ import annotations

import asyncio
import logging
import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from peercron.core.limits import OUTPUT_SEGMENT_BYTES
from peercron.execution.constants import OUTPUT_FILES_MAX, OUTPUT_PRUNE_EVERY
from peercron.execution.outputs.retention import prune
from peercron.execution.outputs.segments import parse_name, segment_path
from peercron.system.background_tasks import Tasks

log = logging.getLogger(__name__)

#: How often the growth of outputs is measured, while attempts run.
MEASURE_EVERY_S: Final = 1.0
#: Outputs are pruned when they have grown by this part of their limit.
GROWTH_SHARE_MAX: Final = 1 / 16


class OutputPruner:
    """Keeps the outputs in a folder within `bytes_max` and OUTPUT_FILES_MAX. One thread at a time uses the disk."""

    def __init__(self, folder: Path, bytes_max: int) -> None:
        self._folder, self._bytes_max = folder, bytes_max
        self._live: set[str] = set()
        #: Name -> number of the newest segment at the last measurement. An ended output is measured once more.
        self._newest: dict[str, int] = {}
        #: Since the last pruning: the attempts that have ended, and the bytes of the segments that were filled.
        self._ended = self._grown_bytes = 0
        self._timer: asyncio.TimerHandle | None = None
        self._tasks = Tasks()
        self._is_stopped = False

    def add(self, name: str) -> None:
        """Watch the output of an attempt that starts. `name` is that of its first file."""
        self._live.add(name)
        self._newest.setdefault(name, 0)
        self._measure_later()

    def end(self, name: str) -> None:
        self._live.discard(name)
        self._ended += 1
        if self._ended >= OUTPUT_PRUNE_EVERY:
            self.prune_soon()

    def prune_soon(self) -> None:
        """Start to prune, unless the thread is busy. Then the next measurement or the next end starts it."""
        if not self._tasks:
            self._tasks.start(self._prune())

    def stop(self) -> None:
        """Stop measuring."""
        self._is_stopped = True
        if self._timer is not None:
            self._timer.cancel()

    async def close(self) -> None:
        """Stop measuring, and wait for the thread."""
        self.stop()
        await self._tasks.wait()

    def _measure_later(self) -> None:
        if self._timer is None and self._newest and not self._is_stopped:
            self._timer = asyncio.get_running_loop().call_later(MEASURE_EVERY_S, self._start_measuring)

    def _start_measuring(self) -> None:
        self._timer = None
        if not self._tasks:
            self._tasks.start(self._measure(self._newest.keys() - self._live))
        self._measure_later()

    async def _measure(self, ended: set[str]) -> None:
        grown = await asyncio.to_thread(_grown, self._folder, dict(self._newest))
        self._grown_bytes += OUTPUT_SEGMENT_BYTES * sum(number - self._newest[name] for name, number in grown.items())
        self._newest = {name: number for name, number in (self._newest | grown).items() if name not in ended}
        if self._grown_bytes >= self._bytes_max * GROWTH_SHARE_MAX or self._ended >= OUTPUT_PRUNE_EVERY:
            await self._prune()

    async def _prune(self) -> None:
        self._ended = self._grown_bytes = 0
        try:
            await asyncio.to_thread(
                prune, self._folder, keep=frozenset(self._live), files_max=OUTPUT_FILES_MAX, bytes_max=self._bytes_max
            )
        except FileNotFoundError:
            pass  # there was no output yet
        except OSError as error:  # on Windows, a client may be reading a file; the next try removes it
            log.warning("outputs_not_removed", extra={"reason": str(error)})


def _grown(folder: Path, newest: dict[str, int]) -> dict[str, int]:
    """Return the newest segment of each output that has filled the given one. Only then is the folder listed."""
    filled = {name: number for name, number in newest.items() if _is_filled(os.path.join(folder, name), number)}
    with suppress(OSError):
        for name, number, _ in filter(None, map(parse_name, os.listdir(folder) if filled else ())):
            if name in filled:
                filled[name] = max(filled[name], number)
    return filled


def _is_filled(path: str, number: int) -> bool:
    try:
        return os.stat(segment_path(path, number)).st_size >= OUTPUT_SEGMENT_BYTES
    except OSError:
        return number > 0  # its writer has removed it; a first segment is missing if the attempt has written nothing
