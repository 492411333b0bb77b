"""Measures how busy the host's node keeps the event loops of three attached processes, and whether the node goes on
leading while all of them block their loops.

    python -m benchmarks.applications.embedded_node            # about two minutes
"""

from __future__ import annotations

import argparse
import asyncio
import json
import selectors
import signal
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import peercron
from benchmarks.support.cluster import BenchmarkFailed, free_peers, temporary_folder
from peercron.client import Connection
from peercron.errors import PeercronError

APPLICATIONS = 3
START_S = 90.0
STOP_S = 30.0


class TimedSelector(selectors.DefaultSelector):
    """Measures how long the event loop works between two waits."""

    def __init__(self) -> None:
        super().__init__()
        self.reset()

    def reset(self) -> None:
        self.longest_s = self.longest_cpu_s = 0.0
        self._since_s, self._since_cpu_s = time.monotonic(), time.thread_time()

    def select(self, timeout: float | None = None) -> Any:
        self.longest_s = max(self.longest_s, time.monotonic() - self._since_s)
        self.longest_cpu_s = max(self.longest_cpu_s, time.thread_time() - self._since_cpu_s)
        events = super().select(timeout)
        self._since_s, self._since_cpu_s = time.monotonic(), time.thread_time()
        return events


async def run_application(selector: TimedSelector, peers: str, folder: Path, idle_s: float) -> None:
    """Attach to the node in an idle event loop, and print how busy the node keeps the loop. Then wait for SIGTERM."""
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    async with peercron.Node(peers, in_process=True, data_dir=folder, enabled=True) as node:
        await node.ready(START_S)
        await asyncio.sleep(5)  # until the connections that `ready` has opened are idle
        selector.reset()
        began_s, began_cpu_s = time.monotonic(), time.thread_time()
        await asyncio.sleep(idle_s)
        cpu_s, wall_s = time.thread_time() - began_cpu_s, time.monotonic() - began_s
        report = {
            "cpu_percent": 100 * cpu_s / wall_s,
            "longest_ms": 1_000 * selector.longest_s,
            "longest_cpu_ms": 1_000 * selector.longest_cpu_s,
        }
        print(json.dumps(report), flush=True)
        await stopping.wait()


def leader_and_term(cluster: Connection) -> tuple[str, int]:
    """Return the address of the leader, and the term."""
    deadline_s = time.monotonic() + START_S
    while time.monotonic() < deadline_s:
        try:
            status = cluster.request("GET", "/v1/status").json
        except PeercronError:
            continue
        leaders = [member["address"] for member in status["members"] if member["state"] == "leader"]
        if leaders:
            return leaders[0], status["term"]
    raise BenchmarkFailed("the cluster has no leader")


def measure(folder: Path, idle_s: float, blocked_s: float) -> None:
    (peer,) = free_peers(1)
    command = [
        sys.executable,
        "-m",
        "benchmarks.applications.embedded_node",
        "--idle",
        str(idle_s),
        "--blocked",
        str(blocked_s),
    ]
    command += ["--application", peer, str(folder)]
    with ExitStack() as stack:
        running = []
        for _ in range(APPLICATIONS):
            application = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
            stack.callback(application.terminate)
            running.append(application)
        for application in running:
            assert application.stdout is not None
            report = json.loads(application.stdout.readline())
            print(
                f"idle for {idle_s:g} s: the event loop used {report['cpu_percent']:.3f} % of a core; its longest turn"
                f" took {report['longest_ms']:.2f} ms, including {report['longest_cpu_ms']:.2f} ms of processor time"
            )
        cluster = Connection([f"http://127.0.0.1:{int(peer.rpartition(':')[2]) + 1_000}"], 5.0)
        before = leader_and_term(cluster)
        for application in running:
            application.send_signal(signal.SIGUSR1)
        time.sleep(blocked_s - 1)
        after = leader_and_term(cluster)
        print(
            f"all processes blocked for {blocked_s:g} s: leader and term were {before} before,"
            f" and {after} one second before the end"
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--idle", type=float, default=30.0, help="seconds for which the idle event loop is measured")
    parser.add_argument("--blocked", type=float, default=30.0, help="seconds for which an application is blocked")
    parser.add_argument("--application", nargs=2, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.application is None:
        with temporary_folder() as folder:
            measure(folder, options.idle, options.blocked)
        return
    peers, folder = options.application
    signal.signal(signal.SIGUSR1, lambda *_: time.sleep(options.blocked))  # blocks the event loop
    selector = TimedSelector()
    with asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(selector)) as runner:
        runner.run(run_application(selector, peers, Path(folder), options.idle))


if __name__ == "__main__":
    main()
