"""Repeats the probes of this node at their intervals and keeps the verdict of each."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import replace
from typing import Protocol

from peercron.core.model.health_checks import Check, CheckProgress, CommandProbe, Probe, after_result
from peercron.core.model.watched_files import FileIdentity
from peercron.execution.probes.file_identity import after_removal, with_version
from peercron.execution.probes.limits import PROBES_AT_ONCE_MAX
from peercron.execution.probes.settling_files import Settling
from peercron.execution.probes.single_probe import Prober, Result
from peercron.first_use import dataclass
from peercron.system.background_tasks import start_task


@dataclass(frozen=True, slots=True)
class Target:
    """A health check that this node runs, together with the host to probe."""

    check: Check
    #: The host of the checked node if its peers run the check (see `Check.by_peers`). Otherwise empty.
    host: str
    #: True: the probe of a file passes only when the file has stopped changing.
    settles: bool = False


def target(check: Check, host: str, *, settles: bool = False) -> Target:
    """Return the target of a check. Jobs with the same check get equal targets, so one probe serves all of them."""
    return Target(replace(check, name="", observers=0), host if check.by_peers else "", settles)


class ProberProtocol(Protocol):
    """The methods of `Prober` that the schedule needs."""

    async def look(self, probe: Probe, host: str, timeout_s: float) -> Result: ...
    async def close(self) -> None: ...


class ProbeSchedule:
    """Repeats the probes that this node runs.

    Args:
        on_change: called when a target gets its first verdict, or when its verdict changes.
        prober: runs the probes. Default: a `Prober`.
        sleep: waits for some seconds.
        hide_secrets: masks the output of a command, before it becomes the detail of a verdict.
    """

    def __init__(
        self,
        on_change: Callable[[], None],
        prober: ProberProtocol | None = None,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
        hide_secrets: Callable[[Target, str], Awaitable[str]] | None = None,
    ) -> None:
        self._on_change, self._prober, self._sleep = on_change, prober or Prober(), sleep
        self._hide_secrets = hide_secrets
        self._tasks: dict[Target, asyncio.Task[None]] = {}
        self._standings: dict[Target, tuple[CheckProgress, str]] = {}
        #: The watched files as they were at the last change of their verdict, and when they were last found.
        self._files: dict[Target, FileIdentity | None] = {}
        self._last_found: dict[Target, FileIdentity | None] = {}
        self._settling: dict[Target, Settling] = {}
        self._slots = asyncio.Semaphore(PROBES_AT_ONCE_MAX)

    def keep(self, wanted: Iterable[Target]) -> None:
        """Probe exactly these targets from now on. Targets that are already probed keep their verdict."""
        targets = dict.fromkeys(wanted)
        for gone in self._tasks.keys() - targets.keys():
            self._tasks.pop(gone).cancel()
            for table in (self._standings, self._files, self._last_found, self._settling):
                table.pop(gone, None)
        for new in targets.keys() - self._tasks.keys():
            self._tasks[new] = start_task(self._watch(new))

    def standing(self, probed: Target) -> tuple[CheckProgress, str]:
        """Return the verdict on a target, and the detail of the result that last changed the verdict."""
        return self._standings.get(probed, (CheckProgress(), ""))

    def file_of(self, probed: Target) -> FileIdentity | None:
        """Return the identity of the file whose coming or going has last changed the verdict, if it is known."""
        return self._files.get(probed)

    def files_settled(self, probed: Target) -> int:
        """Return how many files have stopped changing at the target's path. `on_change` is called for each."""
        return self._settling[probed].count if probed in self._settling else 0

    async def is_calm(self, probed: Target) -> bool:
        """Look at a watched file now, because it may have changed since its last probe.

        Returns whether it is absent or has stopped changing.
        """
        content = (await self._look(probed)).content
        return content is None or (probed in self._settling and self._settling[probed].has_settled(content))

    async def close(self) -> None:
        """Stop all probes."""
        self.keep(())
        await self._prober.close()

    async def _look(self, probed: Target) -> Result:
        async with self._slots:
            return await self._prober.look(probed.check.probe, probed.host, probed.check.timeout_ms / 1_000)

    async def _watch(self, probed: Target) -> None:
        check, loop = probed.check, asyncio.get_running_loop()
        while True:
            started_s = loop.time()
            result = await self._look(probed)
            await (self._record_file if probed.settles else self._record)(probed, result)
            await self._sleep(max(0.0, check.interval_ms / 1_000 - (loop.time() - started_s)))

    async def _record_file(self, probed: Target, result: Result) -> None:
        """Record a result for a file that counts only when it has stopped changing. Until then the verdict stays."""
        settling = self._settling.setdefault(probed, Settling(probed.check))
        count, (before, detail) = settling.count, self.standing(probed)
        if settling.note(result.content) and result.content is not None:
            self._standings[probed] = (CheckProgress(well=True), result.detail)
            self._files[probed] = with_version(result.file, result.content)
            if not before.well or settling.count != count:
                self._on_change()
        elif not result.well:
            await self._record(probed, result)
        elif before.well is None and settling.has_changed:  # it is not the file that was there at first
            await self._record(probed, Result(False, "the file is still being written"))
        else:
            self._standings[probed] = (CheckProgress(before.well), detail)

    async def _record(self, probed: Target, result: Result) -> None:
        before, detail = self.standing(probed)
        after = after_result(before, probed.check, well=result.well)
        changed = after.well is not before.well
        if changed:
            detail = result.detail
            if self._hide_secrets is not None and isinstance(probed.check.probe, CommandProbe):
                detail = await self._hide_secrets(probed, detail)
        self._standings[probed] = (after, detail)
        if result.well:
            self._last_found[probed] = result.file
        if changed:
            last_found = None if result.well else self._last_found.get(probed)
            self._files[probed] = after_removal(result.file, last_found)
            self._on_change()
