"""Measures the time from a slot to the start of its command, and the processor time that each start costs.

    python -m benchmarks.throughput.command_start_latency [--rate 9] [--seconds 20] [--rounds 3] [--busy] [--peer PATH]

Every second, `--rate` jobs start at the same instant. Each writes the time at which it started. Peercron runs as a
cluster of three nodes. If cronstable (PyPI) is installed, or `--peer` gives the path of its program, the same jobs also
run in a single cronstable process. Rounds with peercron and with cronstable alternate. cronstable runs without its
cluster mode, and writes nothing to disk.

With `--busy`, all processors are also busy with other processes of the same priority.

The processor time is that of all nodes and of the commands themselves, divided by the number of starts. It includes
what idle nodes use. The column "in children" shows the part that the child processes of the nodes used: the commands,
and the guardians that start and watch them. The last row shows the processor time of such a command without
a scheduler.

Few jobs share a log entry here, so each run costs more than in a burst.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import shutil
import time
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any, Final

from benchmarks.support.busy_cores import busy_cores
from benchmarks.support.cluster import (
    BenchmarkFailed,
    Node,
    Peercron,
    start_nodes,
    stop_nodes,
    temporary_folder,
    wait_until,
)
from benchmarks.support.http_client import call_api
from benchmarks.support.report import hand_over, markdown_table, percentile

#: The jobs run for about this long before the first slot that counts, so that the scheduler has filled its caches.
WARM_UP_S: Final = 3.0
#: A slot counts as missing if its command has not started within this time after the end of a round.
LATE_S: Final = 3.0
#: Number of commands that are started without a scheduler, to measure what one command costs.
ALONE: Final = 100


@dataclass(slots=True)
class Figures:
    """The measurements of one scheduler, over all rounds."""

    lateness_ms: list[float] = field(default_factory=list)
    missing: int = 0
    cpu_s: float = 0.0
    #: The part of `cpu_s` that the child processes of the nodes used.
    children_s: float = 0.0
    seconds: float = 0.0

    def row(self, name: str) -> list[str]:
        starts = len(self.lateness_ms)
        late = [f"{percentile(self.lateness_ms, percent):.0f}" for percent in (50, 99)] if starts else ["", ""]
        per_start = [f"{seconds / max(1, starts) * 1e3:.1f}" for seconds in (self.cpu_s, self.children_s)]
        cpu = [*per_start, f"{self.cpu_s / self.seconds * 100:.1f}"]
        return [name, str(starts), str(self.missing), *late, *cpu]


def command(file: Path) -> str:
    """Return a shell command that appends the time of its start to the file, in nanoseconds."""
    return f"exec date +%s%N >> {file}"


def processes_of(pid: int) -> list[int]:
    """Return a process and all of its descendants."""
    found, waiting = [], [pid]
    while waiting:
        found.append(pid := waiting.pop())
        try:
            for task in Path(f"/proc/{pid}/task").iterdir():
                waiting += map(int, (task / "children").read_text(encoding="ascii").split())
        except OSError:
            continue
    return found


def cpu_seconds(roots: Sequence[int], *, alone: bool = False) -> float:
    """Return the processor time of these processes and of all their descendants, even ended ones.

    `alone`: leave the descendants out.
    """
    ticks = 0
    for pid in roots if alone else (pid for root in roots for pid in processes_of(root)):
        try:
            fields = Path(f"/proc/{pid}/stat").read_text(encoding="utf-8").rpartition(")")[2].split()
        except OSError:
            continue
        ticks += sum(map(int, fields[11 : 13 if alone else 15]))
    return ticks / os.sysconf("SC_CLK_TCK")


def lateness_ms(starts_ns: Sequence[int], first_s: int, last_s: int) -> tuple[list[float], int]:
    """Return how late each slot of a job started, and how many slots never started. The job has one slot per second.

    Each start counts for the latest slot before it that has no start yet.

    >>> lateness_ms([5_020_000_000, 7_010_000_000, 7_030_000_000], 5, 8)
    ([20.0, 10.0, 1030.0], 1)
    """
    free, late = set(range(first_s, last_s + 1)), []
    for start in sorted(starts_ns):
        slot = max((slot for slot in free if slot * 10**9 <= start), default=None)
        if slot is not None:
            free.remove(slot)
            late.append((start - slot * 10**9) / 1e6)
    return late, len(free)


async def observe(figures: Figures, files: Sequence[Path], roots: Sequence[int], seconds: int) -> None:
    """Wait for the warm-up and the next full second, measure for `seconds`, and add the results to `figures`."""
    await asyncio.sleep(WARM_UP_S - time.time() % 1)
    first_s = int(time.time()) + 1
    await asyncio.sleep(first_s - 0.1 - time.time())
    cpu_s, roots_s, began_s = cpu_seconds(roots), cpu_seconds(roots, alone=True), time.monotonic()
    await asyncio.sleep(seconds)
    cpu_s, roots_s = cpu_seconds(roots) - cpu_s, cpu_seconds(roots, alone=True) - roots_s
    figures.cpu_s += cpu_s
    figures.children_s += cpu_s - roots_s
    figures.seconds += time.monotonic() - began_s
    await asyncio.sleep(LATE_S)
    last_s = first_s + seconds - 1
    for file in files:
        starts = [int(line) for line in file.read_text().split()] if file.exists() else []
        counted = [start for start in starts if start >= first_s * 10**9]
        late, missing = lateness_ms(counted, first_s, last_s)
        figures.lateness_ms += late
        figures.missing += missing


async def measure_peercron(figures: Figures, rate: int, seconds: int, busy: int, checkout: Path | None = None) -> None:
    with temporary_folder() as folder:
        files = [folder / f"job-{n}" for n in range(rate)]
        cluster = Peercron(folder, checkout=checkout)
        try:
            leader = await start_nodes(cluster)
            job: dict[str, Any] = {"every": "1s", "overlap": "allow", "cwd": "/"}
            jobs = {file.name: job | {"shell": command(file)} for file in files}
            status, body = await call_api(leader.http, "POST", "/v1/apply", {"jobs": jobs}, timeout=30.0)
            if status != 200:
                raise BenchmarkFailed(f"cannot create the jobs: {status} {body}")
            with busy_cores(busy):
                await observe(figures, files, [node.process.pid for node in cluster.nodes if node.process], seconds)
        finally:
            await stop_nodes(cluster)


async def measure_cronstable(program: str, figures: Figures, rate: int, seconds: int, busy: int) -> None:
    with temporary_folder() as folder:
        files = [folder / f"job-{n}" for n in range(rate)]
        job = '  - name: {}\n    command: {}\n    schedule: "* * * * * * *"\n'
        jobs = [job.format(file.name, command(file)) for file in files]
        (folder / "jobs.yaml").write_text("".join(["jobs:\n", *jobs]))
        arguments = [program, "-c", str(folder / "jobs.yaml"), "-l", "ERROR"]
        node = Node("cronstable", ("", 0), arguments, folder / "log")
        node.spawn()
        try:
            await wait_until(files[0].exists, 20, "cronstable to start a command")
            assert node.process is not None
            with busy_cores(busy):
                await observe(figures, files, [node.process.pid], seconds)
        finally:
            if node.process is not None:
                node.process.terminate()
                await node.wait_until_ended()


def measure_alone(figures: Figures) -> None:
    """Start the command of the jobs many times without a scheduler, and add the processor time to `figures`."""
    began = os.times()
    with temporary_folder() as folder:
        for _ in range(ALONE):
            os.waitpid(os.posix_spawn("/bin/sh", ["sh", "-c", command(folder / "job")], os.environ), 0)
    ended = os.times()
    figures.cpu_s += ended.children_user + ended.children_system - began.children_user - began.children_system


async def measure(options: argparse.Namespace) -> str:
    peer = options.peer or shutil.which("cronstable")
    peercron, cronstable, alone = Figures(), Figures(), Figures()
    busy = (os.cpu_count() or 1) if options.busy else 0
    for _ in range(options.rounds):
        await measure_peercron(peercron, options.rate, options.seconds, busy)
        if peer:
            await measure_cronstable(peer, cronstable, options.rate, options.seconds, busy)
        with busy_cores(busy):
            measure_alone(alone)
    hand_over({"rate": options.rate, "peercron": asdict(peercron), "cronstable": asdict(cronstable)})
    title = f"{options.rate} commands a second{', busy' if options.busy else ''}"
    head = [title, "starts", "missing", "p50 ms", "p99 ms", "CPU ms per start", "in children", "% of a core"]
    rows = [head, peercron.row("peercron, 3 nodes")]
    if peer:
        rows.append(cronstable.row("cronstable, 1 process"))
    rows.append(["the command alone", *[""] * 5, f"{alone.cpu_s / ALONE / options.rounds * 1e3:.1f}", ""])
    return markdown_table(rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rate", type=int, default=9, help="commands a second")
    parser.add_argument("--seconds", type=int, default=20, help="length of a round")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--busy", action="store_true", help="keep all processors busy with other processes")
    parser.add_argument("--peer", help="program of cronstable, if it is not in PATH")
    print(asyncio.run(measure(parser.parse_args())))


if __name__ == "__main__":
    main()
