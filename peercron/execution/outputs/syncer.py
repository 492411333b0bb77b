"""Gives the outputs of ended attempts their checksums, and syncs them, so that they outlive a power cut."""

from __future__ import annotations

import asyncio
import logging
import math
import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from peercron.alerts.daemon_threads import in_daemon_thread
from peercron.execution.outputs.checksums import add_checksums, lacks_checksum
from peercron.system.background_tasks import Tasks
from peercron.system.host.atomic_files import sync_folder

log = logging.getLogger(__name__)

#: The outputs that end within this time are synced together.
BATCH_S: Final = 0.5
#: A node that stops waits this long for the last batch. A disk that hangs must not keep it from ending.
CLOSE_S: Final = 3.0
#: Errors are logged at most once in this time. On a full disk, each batch has them.
WARN_EVERY_S: Final = 60.0


class OutputSyncer:
    """Syncs the outputs in a folder, in batches. An output has the name of its first file."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        #: The outputs of this start that are not synced yet.
        self._unsynced: set[str] = set()
        #: Those of them that have ended -> whether they were interrupted.
        self._ended: dict[str, bool] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._tasks, self._turn = Tasks(), asyncio.Lock()
        self._is_closed = False
        #: When errors were last logged, in the time of the event loop.
        self._warned_s = -math.inf

    def start(self) -> None:
        """Mark the outputs that an earlier start has not synced. First `add` each adopted attempt."""
        self._tasks.start(self._mark_interrupted())

    def add(self, name: str) -> None:
        """Note an attempt that starts."""
        self._unsynced.add(name)

    def end(self, name: str, *, was_interrupted: bool = False) -> None:
        """Sync an output soon. `was_interrupted`: the host may have lost power while it was written."""
        self._ended[name] = was_interrupted
        if self._timer is None and not self._is_closed:
            self._timer = asyncio.get_running_loop().call_later(BATCH_S, lambda: self._tasks.start(self._sync()))

    async def close(self) -> None:
        """Sync what has ended, for at most CLOSE_S, and stop."""
        self._is_closed = True
        if self._timer is not None:
            self._timer.cancel()
        if self._ended:
            self._tasks.start(self._sync())
        try:
            await self._tasks.wait(CLOSE_S)
            if not all(task.done() for task in self._tasks):
                log.warning("outputs_not_synced", extra={"reason": f"the disk has not answered within {CLOSE_S:g} s"})
        finally:
            await self._tasks.close()

    async def _sync(self) -> None:
        async with self._turn:
            self._timer, batch, self._ended = None, self._ended, {}
            if not batch:
                return
            try:
                self._warn(await in_daemon_thread(sync_outputs, self._folder, batch))
            except OSError:  # no thread is free, so they go into the next batch
                for name, was_interrupted in batch.items():
                    self.end(name, was_interrupted=was_interrupted)
            else:
                self._unsynced.difference_update(batch)

    async def _mark_interrupted(self) -> None:
        # This needs no lock (`_turn`): an output that was written since this node started is either in `_unsynced`, or
        # already has its checksums and keeps them.
        found = await asyncio.to_thread(self._without_checksums)
        if batch := dict.fromkeys(found - self._unsynced, True):
            self._warn(await asyncio.to_thread(sync_outputs, self._folder, batch))

    def _warn(self, errors: list[OSError]) -> None:
        if errors and (now_s := asyncio.get_running_loop().time()) - self._warned_s >= WARN_EVERY_S:
            self._warned_s = now_s
            log.warning("outputs_not_synced", extra={"reason": str(errors[0]), "errors": len(errors)})

    def _without_checksums(self) -> set[str]:
        found = set()
        with suppress(OSError):  # there was no output yet
            for name in os.listdir(self._folder):
                with suppress(OSError):
                    if name.endswith(".log") and not self._is_closed and lacks_checksum(self._folder / name):
                        found.add(name)
        return found


def sync_outputs(folder: Path, batch: Mapping[str, bool]) -> list[OSError]:
    """Add checksums to outputs, sync them, and return the errors. `batch`: name -> whether it was interrupted."""
    files: list[str] = []
    errors: list[OSError] = []
    for name, was_interrupted in batch.items():
        try:
            files += add_checksums(f"{folder}{os.sep}{name}", was_interrupted=was_interrupted)
        except FileNotFoundError:
            pass  # the attempt has written nothing
        except OSError as error:
            errors.append(error)
    if files:
        errors += sync_files(folder, files)
    return errors


def sync_files(folder: Path, files: Iterable[str | Path]) -> list[OSError]:
    """Sync files and their folder, and return the errors. A file that no longer exists is skipped."""
    errors, files = [], list(files)
    # On Linux, this advice starts to write a file. Then one commit of the file system's journal serves all files.
    steps = (_start_writing, os.fsync) if hasattr(os, "posix_fadvise") else (os.fsync,)
    for step in steps:
        for path in files:
            try:
                descriptor = os.open(path, os.O_WRONLY)
                try:
                    step(descriptor)
                finally:
                    os.close(descriptor)
            except FileNotFoundError:
                pass
            except OSError as error:
                errors.append(error)
    try:
        sync_folder(folder)
        sync_folder(folder.parent)
    except OSError as error:
        errors.append(error)
    return errors


def _start_writing(descriptor: int) -> None:
    os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
