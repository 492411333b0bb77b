"""Watches a worker's disk, clock, mail, imports and background tasks, and reports their faults to its voter."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from peercron.clock import Clock
from peercron.core.limits import REASON_LENGTH_MAX
from peercron.core.model.workers import FaultKind
from peercron.formats.wire.worker_messages import ClusterTime, HostReport
from peercron.system.host.atomic_files import write_atomically
from peercron.system.host.disk_space import disk_space
from peercron.system.host.full_disk_errors import free_space
from peercron.system.text.decoding import without_surrogates
from peercron.units import span
from peercron.worker.session import WorkerSession

log = logging.getLogger(__name__)

#: How often the worker examines its host, and after how many checks it repeats a report that has not changed.
CHECK_EVERY_S: Final = 10.0
REPEAT_EVERY: Final = 6
#: A clock is a fault beyond this difference from the cluster's time, and until it is back within half of it.
CLOCK_OFF_MS_MAX: Final = 5_000


def disk_fault(folder: Path, *, tries_writing: bool) -> str:
    """Return why a folder takes no files, or "". Only a write shows a used-up quota or a broken disk."""
    folder = folder.absolute()  # the text is read on other hosts
    try:
        disk = disk_space(folder)
        if disk.is_read_only:
            return f"the disk of {folder} is read-only"
        if disk.is_full:
            return f"the disk of {folder} is full ({free_space(folder)})"
        if tries_writing:
            write_atomically(folder / "write-test", b"\n")
            (folder / "write-test").unlink()
    except OSError as error:
        return f"{folder} cannot be written: {error.strerror}"
    return ""


class HostFaults:
    """The faults of one worker. Call `run` as a task. Each of `probes` returns the cause of its fault, or ""."""

    def __init__(self, session: WorkerSession, clock: Clock, probes: Mapping[FaultKind, Callable[[], str]]) -> None:
        self._session, self._clock = session, clock
        self._probes = probes
        self._clock_fault = self._dead_task = ""
        #: Kind -> its cause when the fault began. A text that followed the free space would fill the cluster's log.
        self._faults: dict[FaultKind, str] = {}
        #: The number of the last report, and when it was sent, in monotonic seconds.
        self._number, self._sent_s = 0, 0.0

    def task_died(self, name: str, error: BaseException) -> None:
        self._dead_task = self._dead_task or f"the background task {name} has died of {type(error).__name__}"

    def time_received(self, message: ClusterTime) -> None:
        """Compare the clocks. The voter has read its time at some moment of the round trip, so a delay is no fault."""
        if message.number != self._number:
            return
        ahead_ms = self._clock.wall_ms() - message.wall_ms
        least_ahead_ms = ahead_ms - round((self._clock.monotonic() - self._sent_s) * 1000)
        off_ms, way = max((least_ahead_ms, "ahead of"), (-ahead_ms, "behind"))
        is_off = off_ms > CLOCK_OFF_MS_MAX // (2 if self._clock_fault else 1)
        self._clock_fault = f"the clock is {span(off_ms)} {way} the cluster's" if is_off else ""

    async def run(self) -> None:
        told, checks = None, 0
        while True:
            await asyncio.sleep(CHECK_EVERY_S)
            self._check()
            checks, news = checks + 1, (self._session.connections, self._faults)
            if not self._session.problem and (news != told or checks >= REPEAT_EVERY or self._clock_fault):
                told, checks = news, 0
                self._number, self._sent_s = self._number + 1, self._clock.monotonic()
                faults = tuple((kind.value, cause) for kind, cause in self._faults.items())
                self._session.send(HostReport(self._number, faults))

    def _check(self) -> None:
        before, self._faults = self._faults, {}
        found = {kind: probe() for kind, probe in self._probes.items()}
        for kind, cause in (found | {FaultKind.CLOCK: self._clock_fault, FaultKind.TASK: self._dead_task}).items():
            if cause:
                self._faults[kind] = before.get(kind) or without_surrogates(cause[:REASON_LENGTH_MAX])
                if kind not in before:
                    log.warning("host_fault", extra={"kind": kind.value, "reason": cause})
            elif kind in before:
                log.info("host_fault_ended", extra={"kind": kind.value})
