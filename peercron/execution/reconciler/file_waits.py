"""Keeps an attempt of a job with `on.file` from starting while the next upload is writing that file."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from itertools import count
from typing import Final, Protocol

from peercron.core.model.health_checks import FileProbe
from peercron.execution.probes.schedule import Target
from peercron.execution.probes.settling_files import probes_to_settle
from peercron.execution.reconciler.interfaces import Key
from peercron.system.background_tasks import start_task

LOOK_EVERY_MS: Final = 500
#: An attempt waits this much longer than a file needs to settle. Then it fails, because unstarted attempts take the
#: node's room for other jobs. The new file gets a run of its own.
UPLOAD_MS_MAX: Final = 60_000


class WatchedFiles(Protocol):
    """The files that start jobs on this node."""

    def file_of_job(self, job_uid: str) -> Target | None:
        """Return the target of the job's `on.file`, or None if this node watches no file for the job."""

    async def is_calm(self, probed: Target) -> bool:
        """Look at the file now. Returns whether it is absent or has stopped changing."""


class FileWaits:
    """The attempts that wait for their files. `on_end` is called when a wait is over."""

    def __init__(self, files: WatchedFiles, on_end: Callable[[Key], None]) -> None:
        self._files, self._on_end = files, on_end
        self._tasks: dict[Key, asyncio.Task[None]] = {}
        #: Attempts whose wait is over -> why they must fail, or "".
        self._problems: dict[Key, str] = {}

    def holds(self, key: Key) -> bool:
        """Return whether the attempt must not start yet. The first call begins its wait."""
        if key not in self._tasks and self._target_of(key) is not None:
            self._tasks[key] = start_task(self._wait(key))
        return key in self._tasks and key not in self._problems

    def problem(self, key: Key) -> str:
        """Return why the attempt must fail without a start, or ""."""
        return self._problems.get(key, "")

    def keep(self, keys: Collection[Key]) -> None:
        """Forget all other attempts. If one of them is to start later, it looks at its file again."""
        for key in [each for each in self._tasks if each not in keys]:
            self._tasks.pop(key).cancel()
            self._problems.pop(key, None)

    def _target_of(self, key: Key) -> Target | None:
        return self._files.file_of_job(key[0].partition("/")[0])

    async def _wait(self, key: Key) -> None:
        problem = ""
        for waited_ms in count(0, LOOK_EVERY_MS):
            if (probed := self._target_of(key)) is None or await self._files.is_calm(probed):
                break
            check = probed.check
            if waited_ms >= probes_to_settle(check) * check.interval_ms + UPLOAD_MS_MAX:
                assert isinstance(check.probe, FileProbe), "only a file settles"
                problem = (
                    f"{check.probe.path} has been overwritten, and is still changing after {waited_ms // 1_000} s; "
                    "the new file gets its own run; send the former one again if it is needed"
                )
                break
            await asyncio.sleep(LOOK_EVERY_MS / 1_000)
        self._problems[key] = problem
        self._on_end(key)
