"""Measures how long a cluster takes to run many jobs that are due at the same instant.

    python -m benchmarks.throughput.job_burst [--jobs 3000] [--kind http|command]

Every job runs once. HTTP jobs call a server in this process, which counts the calls. Command jobs run `true`. The time
is measured from the instant at which the jobs are due to the end of the last run. The result also says how many
attempts were lost, how many HTTP calls were made twice, how often the leader changed, and how much processor time a run
took. This time includes the work of the three nodes.

Every node receives the log commands of each run, writes them to disk and applies them in Python. So the cores that the
nodes share limit the burst.
"""

from __future__ import annotations

import argparse
import asyncio
import re
import time
from collections import Counter
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from typing import Any, Final

from benchmarks.support.cluster import (
    BenchmarkFailed,
    Node,
    Peercron,
    start_nodes,
    stop_nodes,
    temporary_folder,
    wait_until_ready,
)
from benchmarks.support.http_client import Connection, call_api, encode_request
from benchmarks.support.report import hand_over
from benchmarks.throughput.command_start_latency import cpu_seconds

#: Number of jobs that one request creates.
CREATED_AT_ONCE: Final = 500
#: All jobs must exist before they are due, so this time is allowed for the creation of each job. Half of it is usually
#: enough.
CREATE_S_PER_JOB: Final = 0.002
#: The processor time counts from this long before the instant, so that it includes the first runs.
AHEAD_S: Final = 0.2
POLL_S: Final = 0.25
TIMEOUT_S: Final = 120.0
ATTEMPTS = re.compile(r'^peercron_attempts_finished_total\{outcome="(\w+)"\} (\S+)', re.MULTILINE)
RUNS_ALIVE = re.compile(r"^peercron_runs_alive (\S+)", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Burst:
    jobs: int
    seconds: float
    #: Processor time for each run: until the last run has ended, and until some time after that.
    cpu_ms: float
    later_cpu_ms: float
    lost: int
    twice: int
    elections: int


class CallCounter:
    """A small HTTP server that counts the calls by path."""

    def __init__(self) -> None:
        self.calls: Counter[str] = Counter()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while request := await reader.readuntil(b"\r\n\r\n"):
                self.calls[request.split(b" ", 2)[1].decode()] += 1
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
        except (asyncio.IncompleteReadError, ConnectionError):
            pass
        finally:
            writer.close()


async def create_jobs(node: Node, jobs: int, kind: str, port: int, at: datetime, *, prints: bool = False) -> None:
    command = ["echo", "done"] if prints else ["true"]
    for first in range(0, jobs, CREATED_AT_ONCE):
        names = range(first, min(jobs, first + CREATED_AT_ONCE))
        tasks = {
            f"job-{n}": {"http": {"url": f"http://127.0.0.1:{port}/{n}"}} if kind == "http" else {"command": command}
            for n in names
        }
        keys = {"at": at.isoformat(), "owner": f"batch-{first}"}  # the owners tell equal tasks apart
        document = {"jobs": {name: task | keys for name, task in tasks.items()}}
        status, body = await call_api(node.http, "POST", "/v1/apply", document, timeout=30.0)
        if status != 200:
            raise BenchmarkFailed(f"cannot create the jobs: {status} {body}")


async def read_metrics(node: Node) -> str:
    async with asyncio.timeout(5):
        connection = await Connection.open(node.http)
        try:
            return (await connection.call(encode_request("GET", "/metrics")))[1].decode()
        finally:
            connection.close()


async def attempts_when_done(node: Node, jobs: int) -> dict[str, int]:
    """Wait until `jobs` attempts have succeeded and no run is left. Return the number of attempts for each outcome."""
    deadline, attempts = time.monotonic() + TIMEOUT_S, {}
    while time.monotonic() < deadline:
        await asyncio.sleep(POLL_S)
        try:
            # The metrics cost the node ten times as much as its status, which would count as work of the runs.
            if any(member["running"] for member in (await _status(node)).get("members", ())):
                continue
            text = await read_metrics(node)
        except (OSError, TimeoutError):
            continue
        attempts = {outcome: int(float(count)) for outcome, count in ATTEMPTS.findall(text)}
        alive = RUNS_ALIVE.search(text)
        if attempts.get("succeeded", 0) >= jobs and alive is not None and float(alive[1]) == 0:
            return attempts
    raise BenchmarkFailed(f"the jobs have not ended after {TIMEOUT_S:g} s; attempts: {attempts}")


def instant_for(jobs: int) -> float:
    """Return a time, in seconds since 1970, by which this machine can have created so many jobs."""
    return time.time() + 2 + jobs * CREATE_S_PER_JOB


async def burst(
    cluster: Peercron, jobs: int, kind: str, due_s: float, *, prints: bool = False, after_s: float = 0
) -> Burst:
    """Create the jobs in a new cluster, and wait until `after_s` after the end of their runs."""
    counter, leader = CallCounter(), await wait_until_ready(cluster)
    server = await asyncio.start_server(counter.serve, "127.0.0.1", 0, backlog=4_096)
    try:
        port, term = server.sockets[0].getsockname()[1], (await _status(leader))["term"]
        await create_jobs(leader, jobs, kind, port, datetime.fromtimestamp(due_s, UTC), prints=prints)
        if time.time() > due_s - AHEAD_S:
            raise BenchmarkFailed("creating the jobs took too long")
        await asyncio.sleep(due_s - AHEAD_S - time.time())
        roots = [node.process.pid for node in cluster.nodes if node.process]
        before_s = cpu_seconds(roots)
        attempts = await attempts_when_done(leader, jobs)
        seconds, cpu_s = time.time() - due_s, cpu_seconds(roots) - before_s
        await asyncio.sleep(after_s)
        return Burst(
            jobs=jobs,
            seconds=seconds,
            cpu_ms=cpu_s / jobs * 1e3,
            later_cpu_ms=(cpu_seconds(roots) - before_s) / jobs * 1e3,
            lost=attempts.get("lost", 0),
            twice=sum(count > 1 for count in counter.calls.values()),
            elections=(await _status(leader))["term"] - term,
        )
    finally:
        server.close()


async def _status(node: Node) -> dict[str, Any]:
    return dict((await call_api(node.http, "GET", "/v1/status?consistency=stale", timeout=30.0))[1])


async def measure(jobs: int, kind: str) -> Burst:
    with temporary_folder() as folder:
        cluster = Peercron(folder)
        try:
            await start_nodes(cluster)
            return await burst(cluster, jobs, kind, instant_for(jobs))
        finally:
            await stop_nodes(cluster)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--jobs", type=int, default=3_000)
    parser.add_argument("--kind", choices=("http", "command"), default="http")
    parser.add_argument("--trials", type=int, default=1, help="number of bursts, each with new nodes (1)")
    options, figures = parser.parse_args(), []
    for _ in range(options.trials):
        found = asyncio.run(measure(options.jobs, options.kind))
        figures.append(asdict(found))
        print(
            f"{found.jobs} {options.kind} jobs: {found.seconds:.1f} s, {found.cpu_ms:.1f} ms of processor time per run;"
            f" {found.lost} lost attempts, {found.twice} calls made twice, {found.elections} changes of the leader"
        )
    hand_over(figures)


if __name__ == "__main__":
    main()
