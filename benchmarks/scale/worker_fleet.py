"""Starts the real and the simulated workers of a benchmark, gives them work, and asks them what they have done."""

from __future__ import annotations

import asyncio
import json
import re
import shlex
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote

from benchmarks.support.cluster import THIS_CHECKOUT, BenchmarkFailed, Node, stop_nodes, wait_until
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
        checkout = cluster.checkout or THIS_CHECKOUT
        for number in range(REAL_WORKERS):
            folder = cluster.folder / f"real-{number}"
            command = [sys.executable, "-m", "peercron", "worker", f"--addr={urls}", f"--cacert={cluster.cacert}"]
            command += [f"--token-file={token_file}", f"--data-dir={folder}", f"--name={folder.name}"]
            self._real.append(Node(folder.name, ("", 0), command, folder.with_suffix(".log"), checkout=checkout))
            self._real[-1].spawn()
        for part in range(SIMULATING_PROCESSES):
            first, end = (simulated * at // SIMULATING_PROCESSES for at in (part, part + 1))
            arguments = map(str, (first, end - first, urls, cluster.cacert, token_file))
            pipe, module = asyncio.subprocess.PIPE, "benchmarks.scale.simulated_workers"
            self._simulating.append(
                await asyncio.create_subprocess_exec(
                    sys.executable, "-m", module, *arguments, stdin=pipe, stdout=pipe, cwd=checkout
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

    async def add_job(self, name: str, then: str) -> None:
        """Add a job that runs on every worker. A real worker runs the shell command `then`."""
        shell = f"echo >> {shlex.quote(str(self.starts))}; {then}"
        flags = (f"--workers={GROUP}", "--mode=parallel", "--timeout=1h", f"--shell={shell}")
        await self._cluster.command("job", "add", name, *flags)

    async def start_everywhere(self, job: str) -> tuple[str, float]:
        """Run the job. Return the id of the run, and the seconds until every worker had started its attempt.

        Returns only when every voter has applied all reports of these starts. The cluster must have no other work.
        """
        cluster, number = self._cluster, (await self.counts())["started"] + self.size
        voters = [node for node in cluster.nodes if node.alive]
        # Each grant and each report of a start takes one index. Polling the shards would cost more than their start.
        index = max([(await cluster.status(node))["index"] for node in voters]) + 2 * self.size

        async def have_started() -> bool:
            return (await self.counts())["started"] >= number

        async def are_recorded() -> bool:
            return all([(await cluster.status(node)).get("index", 0) >= index for node in voters])

        began_s, run = time.monotonic(), await cluster.call("POST", f"/v1/jobs/{job}:run", {})
        await wait_until(have_started, TIMEOUT_S, f"{self.size} attempts to start", every=0.05)
        started_s = time.monotonic() - began_s
        await wait_until(are_recorded, TIMEOUT_S, f"{self.size} reports of a start", every=0.05)
        return str(run["id"]), started_s

    async def run(self, run_id: str) -> Any:
        return await self._cluster.call("GET", f"/v1/runs/{quote(run_id, safe='')}")

    async def shard_states(self, run_id: str) -> dict[str, int]:
        return dict((await self.run(run_id))["shard_summary"]["states"])

    async def cancel(self, run_id: str) -> None:
        await self._cluster.call("POST", f"/v1/runs/{quote(run_id, safe='')}:cancel", {})
        await self.wait_for_shards(run_id, "cancelled", "lost")

    async def wait_for_shards(self, run_id: str, *expected: str) -> None:
        """Wait for the end of the run. Raises BenchmarkFailed if a shard has another outcome than these."""

        async def has_ended() -> bool:
            return (await self.run(run_id))["state"] not in ("queued", "running")

        await wait_until(has_ended, TIMEOUT_S, f"the end of {run_id}", every=0.25)
        states = await self.shard_states(run_id)
        if sum(states.get(state, 0) for state in expected) != self.size:
            raise BenchmarkFailed(f"the shards of {run_id} have ended as {states}")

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


@asynccontextmanager
async def cluster_and_fleet(
    folder: Path, size: int, checkout: Path | None = None
) -> AsyncIterator[tuple[TlsCluster, Fleet]]:
    """Start three voters, and yield them with a fleet that is not started yet. For `checkout`, see `TlsCluster`."""
    async with AsyncExitStack() as stack:
        cluster = TlsCluster(folder, checkout)
        await stack.enter_async_context(cluster.session)
        stack.push_async_callback(stop_nodes, cluster)
        await cluster.start()
        fleet = Fleet(cluster, size)
        stack.push_async_callback(fleet.stop)
        yield cluster, fleet
