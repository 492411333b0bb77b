"""Gives running jobs of different ages a trouble for some seconds, and prints how much of their work was thrown away.

    python -m benchmarks.faults.work_thrown_away                           # about seven minutes
    python -m benchmarks.faults.work_thrown_away --beside OLD/bin/python   # also with the release in that environment

Each trouble has its own cluster of three nodes with default settings, and all clusters run at the same time. The runs
are on one follower, and any node may take them. Each attempt writes the time into a file four times a second. If the
first attempt of a run has stopped after the trouble, all the time that it had worked counts as thrown away.

Each cell is one trial, and 0 means that the run went on. A restart is SIGUSR2. The time that a node takes to start adds
to the seconds of a restart or kill. The runs have a `lost_after` of 30 s. A run that outlasts it and is then ended has
worked on meanwhile, so it loses more than it would have lost at once.
"""

from __future__ import annotations

import argparse
import asyncio
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from benchmarks.support.cluster import (
    BenchmarkFailed,
    Node,
    Peercron,
    start_nodes,
    stop_nodes,
    temporary_folder,
    wait_until,
    wait_until_ready,
)
from benchmarks.support.http_client import call_api
from benchmarks.support.report import markdown_table

NODE: Final = Path(__file__).with_name("node_with_slow_disk.py")
#: How long the benchmark waits after a trouble, so that an attempt that was told to stop is dead.
SETTLE_S: Final = 4.0
#: An attempt that has written nothing for this time has stopped.
SILENT_S: Final = 2.0
#: How long a cluster may take to be whole again after a trouble.
START_S: Final = 90.0
#: The clusters have their troubles this far apart. Nodes that start at the same time would prolong each other's outage.
APART_S: Final = 5.0


@dataclass(frozen=True, slots=True)
class Scene:
    """A cluster, its leader, and the follower that has the runs."""

    cluster: Peercron
    leader: Node
    host: Node
    #: The signal that a service manager sends for a restart.
    restart_signal: signal.Signals

    @property
    def others(self) -> list[Node]:
        return [node for node in self.cluster.nodes if node is not self.host]

    async def ask(self, method: str, path: str, body: object = None) -> None:
        status, answer = await call_api(self.leader.http, method, path, body, timeout=15.0)
        if status >= 300:
            raise BenchmarkFailed(f"{method} {path}: {answer}")


async def _pause(nodes: Sequence[Node], seconds: float) -> None:
    for node in nodes:
        node.signal(signal.SIGSTOP)
    await asyncio.sleep(seconds)
    for node in nodes:
        node.signal(signal.SIGCONT)


async def _take_down(nodes: Sequence[Node], number: signal.Signals, seconds: float) -> None:
    """End the nodes with the signal, and start them again that many seconds after their end."""
    for node in nodes:
        node.signal(number)
    for node in nodes:
        await node.wait_until_ended()
    await asyncio.sleep(seconds)
    for node in nodes:
        node.spawn()


async def _slow_sync(scene: Scene, node: Node, seconds: float) -> None:
    order = _order_file(scene.cluster, node)
    order.with_suffix(".new").write_text(str(seconds))
    order.with_suffix(".new").rename(order)
    writing = asyncio.ensure_future(scene.ask("PUT", "/v1/state/bench/k", 1))
    await wait_until(lambda: not order.exists(), 10.0, f"a sync of {node.name}")
    await asyncio.gather(writing, asyncio.sleep(seconds), return_exceptions=True)  # the write may time out


def _order_file(cluster: Peercron, node: Node) -> Path:
    return cluster.folder / f"{node.name}.slow"


TROUBLES: Final[dict[str, Callable[[Scene, float], Awaitable[None]]]] = {
    "its node stalls": lambda scene, seconds: _pause([scene.host], seconds),
    "the other two are silent": lambda scene, seconds: _pause(scene.others, seconds),
    "the other two restart": lambda scene, seconds: _take_down(scene.others, scene.restart_signal, seconds),
    "slow sync on its node": lambda scene, seconds: _slow_sync(scene, scene.host, seconds),
    "slow sync on the leader": lambda scene, seconds: _slow_sync(scene, scene.leader, seconds),
    "its node restarts": lambda scene, seconds: _take_down([scene.host], scene.restart_signal, seconds),
    "its node is killed": lambda scene, seconds: _take_down([scene.host], signal.SIGKILL, seconds),
}


async def _start_runs(scene: Scene, names: dict[float, str]) -> None:
    """Start a run for each age on the host, and return when they have these ages."""
    for node in scene.others:
        await scene.ask("POST", f"/v1/members/{node.name}:drain")
    due_s = time.monotonic() + max(names)
    for age_s, name in sorted(names.items(), reverse=True):
        file = f"{shlex.quote(str(scene.cluster.folder / name))}.$PEERCRON_ATTEMPT"
        await scene.ask("PUT", f"/v1/jobs/{name}", {"shell": f"while date +%s.%N >> {file}; do sleep 0.25; done"})
        await asyncio.sleep(due_s - age_s - time.monotonic())
        await scene.ask("POST", f"/v1/jobs/{name}:run", {})
    await asyncio.sleep(due_s - 1.0 - time.monotonic())
    for node in scene.others:
        await scene.ask("POST", f"/v1/members/{node.name}:undrain")
    await asyncio.sleep(due_s - time.monotonic())


def _thrown_away_s(file: Path, began: float) -> float | None:
    """Return how long the first attempt had worked if it has stopped, or else 0. None: it had stopped before."""
    times = [float(line) for line in file.read_text().split()] if file.exists() else []
    if not times or times[-1] < began - SILENT_S:
        return None
    return times[-1] - times[0] if time.time() - times[-1] > SILENT_S else 0.0


async def _measure(
    python: str, trouble: str, folder: Path, options: argparse.Namespace, starting: asyncio.Lock
) -> list[list[float | None]]:
    """Return the seconds that were thrown away: for each duration, one figure for each age."""
    version = subprocess.check_output([python, "-P", "-m", "peercron", "version"], text=True).split()[1]  # noqa: ASYNC221
    restart_signal = signal.SIGTERM if version.startswith(("0.2.", "0.3.")) else signal.SIGUSR2
    cluster, found = Peercron(folder), []
    folder.mkdir()  # noqa: ASYNC240 - nothing else runs yet
    for node in cluster.nodes:
        node.command[:3] = [python, "-P", str(NODE), str(_order_file(cluster, node))]
    try:
        async with starting:
            await start_nodes(cluster)
        async with starting:  # the lock is fair, so this waits until all clusters have started
            await asyncio.sleep(APART_S)
        for trial, seconds in enumerate(options.seconds):
            leader = await wait_until_ready(cluster, START_S)
            scene = Scene(cluster, leader, next(node for node in cluster.nodes if node is not leader), restart_signal)
            names = {age_s: f"trial{trial}-{place}" for place, age_s in enumerate(options.ages)}
            await _start_runs(scene, names)
            began = time.time()
            await TROUBLES[trouble](scene, seconds)
            await wait_until_ready(cluster, START_S)
            await asyncio.sleep(SETTLE_S)
            found.append([_thrown_away_s(folder / f"{name}.1", began) for name in names.values()])
            for name in names.values():
                await scene.ask("DELETE", f"/v1/jobs/{name}")
    finally:
        await stop_nodes(cluster)
    return found


async def _run(options: argparse.Namespace, folder: Path) -> None:
    pythons = {"this release": sys.executable} | ({"beside": options.beside} if options.beside else {})
    cases, starting = [(trouble, label) for trouble in options.only for label in pythons], asyncio.Lock()
    async with asyncio.TaskGroup() as group:
        tasks = [
            group.create_task(_measure(pythons[label], trouble, folder / str(place), options, starting))
            for place, (trouble, label) in enumerate(cases)
        ]
    rows = [
        [f"{trouble}, {label}", *(" / ".join("?" if s is None else f"{s:.0f}" for s in each) for each in task.result())]
        for (trouble, label), task in zip(cases, tasks, strict=True)
    ]
    print(f"Seconds of work thrown away, of runs that were {' / '.join(f'{age:g}' for age in options.ages)} s old:\n")
    print(markdown_table([["trouble", *(f"for {seconds:g} s" for seconds in options.seconds)], *rows]))
    if any("?" in cell for row in rows for cell in row):
        print("\n?: the attempt had stopped before the trouble; the machine is too busy")


def _numbers(text: str) -> list[float]:
    return [float(each) for each in text.split(",")]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=_numbers, default="1,3,10,30", help="durations of each trouble (1,3,10,30)")
    parser.add_argument("--ages", type=_numbers, default="3,15,60", help="ages of the runs in seconds (3,15,60)")
    parser.add_argument("--beside", metavar="PYTHON", help="the interpreter of an environment with another release")
    parser.add_argument("--only", nargs="+", choices=TROUBLES, default=list(TROUBLES), help="only these troubles")
    options = parser.parse_args()
    with temporary_folder() as folder:
        asyncio.run(_run(options, folder))


if __name__ == "__main__":
    main()
