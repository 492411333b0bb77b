"""Hosts on one machine. A host is a network namespace with its processes, which can be paused or slowed down."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from benchmarks.support.busy_cores import busy_cores
from benchmarks.support.cluster import BenchmarkFailed
from tests.e2e import netns
from tests.e2e.small_disks import SmallDisk

CGROUPS: Final = Path("/sys/fs/cgroup")
PERIOD_US: Final = 100_000
#: Processes fork while they are listed. So a listing is repeated until it has no new one, but at most this often.
LISTINGS_MAX: Final = 100


@contextmanager
def cgroup(name: str, *, cores: float | None = None) -> Iterator[Path]:
    """Create a cgroup, optionally with a limit on processor time. Yield its file of processes."""
    is_v1 = (CGROUPS / "cpu" / "cpu.cfs_quota_us").exists()
    folder = (CGROUPS / "cpu" if is_v1 else CGROUPS) / f"peercron-bench-{os.getpid()}-{name}"
    quota = folder / ("cpu.cfs_quota_us" if is_v1 else "cpu.max")
    folder.mkdir()
    try:
        if not quota.exists():
            raise BenchmarkFailed(f"cannot limit processor time: {folder} has no controller `cpu`; enable it")
        if cores is not None:
            quota.write_text(str(round(cores * PERIOD_US)))
        yield folder / "cgroup.procs"
    finally:
        for _ in range(LISTINGS_MAX):
            with suppress(OSError):  # a killed process has not ended yet
                folder.rmdir()
                break
            time.sleep(0.1)


@contextmanager
def busy_loops(count: int, group: Path) -> Iterator[None]:
    with busy_cores(count) as pids:
        for pid in pids:
            group.write_text(str(pid))
        yield


@dataclass(frozen=True, slots=True)
class Machine:
    """The things that all hosts share."""

    cron: str
    python: str
    #: The code that `python` runs. None: the installed release.
    checkout: Path | None
    #: The compiled `preload.c`.
    library: Path
    #: The cgroup of all hosts. In it each process competes with each busy loop, whatever its session.
    group: Path


@dataclass(slots=True)
class Host:
    name: str
    link: netns.Host
    folder: Path
    machine: Machine
    #: Has the working directory, the home and the temporary files. The log and the records are not on it.
    disk: SmallDisk
    processes: list[subprocess.Popen[bytes]] = field(default_factory=list)

    def spawn(self, *command: str | Path) -> None:
        """Start a process, whose output goes to the file `log` of this host."""
        home = str(self.disk.path)
        environ = {"PATH": os.environ["PATH"], "HOME": home, "TMPDIR": home, "LD_PRELOAD": str(self.machine.library)}
        environ["SLOW_SYNC_FILE"] = str(self.folder / "sync-ms")
        if self.machine.checkout:
            environ["PYTHONPATH"] = str(self.machine.checkout)
        enter = ["sh", "-c", 'echo $$ > "$0" && exec "$@"', self.machine.group]
        whole = [*enter, *netns.namespace_command(self.link.namespace), *command]
        with (self.folder / "log").open("ab") as log:
            self.processes.append(
                subprocess.Popen(whole, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=home, env=environ)
            )

    def check(self) -> None:
        if any(process.poll() is not None for process in self.processes):
            raise BenchmarkFailed(f"a process has ended by itself; see {self.folder / 'log'}")

    def signal(self, number: signal.Signals) -> None:
        self._for_each_process(lambda pid: os.kill(pid, number))

    @contextmanager
    def paused(self) -> Iterator[None]:
        self.signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.signal(signal.SIGCONT)

    @contextmanager
    def slow_syncs(self, seconds: float) -> Iterator[None]:
        (self.folder / "sync-ms").write_text(str(round(seconds * 1000)))
        try:
            yield
        finally:
            (self.folder / "sync-ms").unlink()

    @contextmanager
    def limited(self, *, cores: float, loops: int) -> Iterator[None]:
        """Let all processes of this host share a quota with some busy loops."""
        with cgroup(self.link.namespace, cores=cores) as group, busy_loops(loops, group):
            self._for_each_process(lambda pid: group.write_text(str(pid)))
            try:
                yield
            finally:
                self._for_each_process(lambda pid: self.machine.group.write_text(str(pid)))

    def _for_each_process(self, act: Callable[[int], object]) -> None:
        done = {os.getpid()}
        for _ in range(LISTINGS_MAX):
            listed = subprocess.check_output(["ip", "netns", "pids", self.link.namespace])
            if not (new := set(map(int, listed.split())) - done):
                return
            for pid in sorted(new):
                with suppress(ProcessLookupError):
                    act(pid)
            done |= new
