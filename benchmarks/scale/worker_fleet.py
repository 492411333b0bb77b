"""Starts the real and the simulated workers of `benchmarks.scale.workers`, and asks them what they have done."""

from __future__ import annotations

import asyncio
import json
import re
import sys
from collections import Counter
from pathlib import Path

from benchmarks.support.cluster import BenchmarkFailed, Node, wait_until
from benchmarks.support.process_usage import with_descendants
from benchmarks.support.tls_cluster import TIMEOUT_S, TlsCluster

GROUP = "web"
REAL_WORKERS = 5
SIMULATING_PROCESSES = 4


class Fleet:
    """`size` workers of one group. The caller ends them with `stop`."""

    def __init__(self, cluster: TlsCluster, size: int) -> None:
        self._cluster, self.size = cluster, size
        self._real: list[Node] = []
        self._simulating: list[asyncio.subprocess.Process] = []
        #: A real worker's attempt appends a byte to this file when it starts.
        self.starts = cluster.folder / "starts"
        self.starts.touch()

    async def start(self) -> None:
        """Start the processes. The real workers join at once, and the simulated ones with `spread_evenly`."""
        cluster, token_file = self._cluster, self._cluster.folder / "worker.token"
        await cluster.command("token", "create", GROUP, "--scope=worker", f"--group={GROUP}", f"--out={token_file}")
        urls, simulated = ",".join(cluster.urls), self.size - REAL_WORKERS
        for number in range(REAL_WORKERS):
            folder = cluster.folder / f"real-{number}"
            command = [sys.executable, "-m", "peercron", "worker", f"--addr={urls}", f"--cacert={cluster.cacert}"]
            command += [f"--token-file={token_file}", f"--data-dir={folder}", f"--name={folder.name}"]
            self._real.append(Node(folder.name, ("", 0), command, folder.with_suffix(".log")))
            self._real[-1].spawn()
        for part in range(SIMULATING_PROCESSES):
            first, end = (simulated * at // SIMULATING_PROCESSES for at in (part, part + 1))
            arguments = map(str, (first, end - first, urls, cluster.cacert, token_file))
            pipe, module = asyncio.subprocess.PIPE, "benchmarks.scale.simulated_workers"
            self._simulating.append(
                await asyncio.create_subprocess_exec(
                    sys.executable, "-m", module, *arguments, stdin=pipe, stdout=pipe, cwd=Path(__file__).parents[2]
                )
            )
        await self.wait_until_served(cluster.urls, REAL_WORKERS)

    async def spread_evenly(self) -> None:
        """Give each voter a third of the simulated workers."""
        await self._ask("go_home")

    async def counts(self) -> Counter[str]:
        """Return `Crowd.counts` for all workers. Only simulated ones count "ended" and "connections"."""
        counts = await self._ask("counts")
        counts["started"] += self.starts.stat().st_size
        for worker in self._real:
            counts.update(re.findall(r"worker_connected.*?(https://[\d.:]+)", worker.log.read_text("utf-8"))[-1:])
        return counts

    async def wait_until_served(self, urls: list[str], number: int) -> None:
        async def are_served() -> bool:
            counts = await self.counts()
            return sum(counts[url] for url in urls) == number

        await wait_until(are_served, TIMEOUT_S, f"{number} workers to connect", every=0.1)

    async def wait_until_started(self, number: int) -> None:
        async def have_started() -> bool:
            return (await self.counts())["started"] >= number

        await wait_until(have_started, TIMEOUT_S, f"{number} attempts to start", every=0.1)

    def real_processes(self) -> list[list[int]]:
        """Return the process ids of each real worker: its own, and its guardian's."""
        return [with_descendants(worker.process.pid) for worker in self._real if worker.process is not None]

    async def stop(self) -> None:
        for process in self._simulating:
            if process.returncode is None:
                process.kill()
            await process.wait()
        for worker in self._real:
            if worker.process is not None:
                worker.process.terminate()
        for worker in self._real:
            await worker.wait_until_ended(TIMEOUT_S)

    async def _ask(self, line: str) -> Counter[str]:
        async def ask(process: asyncio.subprocess.Process) -> Counter[str]:
            assert process.stdin is not None
            assert process.stdout is not None
            process.stdin.write(f"{line}\n".encode())
            if not (answer := await asyncio.wait_for(process.stdout.readline(), TIMEOUT_S)):
                raise BenchmarkFailed("a process with simulated workers has ended")
            return Counter(json.loads(answer))

        return sum(await asyncio.gather(*map(ask, self._simulating)), Counter())
