"""Removes outputs, and copies of outputs, that exceed the retention limits of the node or of their job."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from peercron.clock import Clock
from peercron.core.model.policies import KEEP_AS_NODE, Keep
from peercron.execution.constants import OUTPUT_FILES_MAX
from peercron.execution.outputs.retention import prune, remove_expired
from peercron.node.port import NodePort
from peercron.outputs.search.kept_outputs import attempt_of
from peercron.system.host.retention_clock import RetentionClock

#: How often old outputs are removed.
REMOVE_EVERY_S: Final = 600.0


class OutputRetention:
    """Removes outputs that are over a limit: the node's own outputs, and the copies that it keeps for other nodes."""

    def __init__(self, node: NodePort, clock: Clock, copies: Path, may_be_unsent: Callable[[str], bool]) -> None:
        self._node, self._clock, self._may_be_unsent = node, clock, may_be_unsent
        self._folders = (node.settings.data_dir / "output", copies)
        self._age = RetentionClock(node.settings.data_dir / "output-time", clock.wall_ms(), clock.monotonic())

    async def remove_old(self) -> None:
        for folder in self._folders:
            with suppress(FileNotFoundError):  # there was no output yet
                await asyncio.to_thread(self._remove_from, folder)

    def _remove_from(self, folder: Path) -> None:
        settings = self._node.settings
        names = os.listdir(folder)
        live = set(filter(self._is_live, names))
        needed = live.union(filter(self._may_be_unsent, names))
        now_ms, keep_ms = self._age.now_ms(self._clock.wall_ms(), self._clock.monotonic()), settings.keep_output_ms
        remove_expired(folder, keep=needed, now_ms=now_ms, keep_ms=keep_ms, limits_of=self._limits_of)
        prune(folder, keep=live, files_max=OUTPUT_FILES_MAX, bytes_max=settings.output_bytes_max)

    def _is_live(self, name: str) -> bool:
        token, run_id = attempt_of(name)
        return self._node.runs_here(run_id, token)

    def _limits_of(self, uid: str) -> Keep:
        job = self._node.state.jobs.get(uid)
        return KEEP_AS_NODE if job is None else job.definition.keep
