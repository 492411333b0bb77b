"""Measures how long a cluster takes to run many jobs that are due at the same instant.

    python -m benchmarks.throughput.job_burst [--jobs 3000] [--kind http|command]

Every job runs once. HTTP jobs call a server in this process, which counts the calls. Command jobs run `true`. The time
is measured from the instant at which the jobs are due to the end of the last run. The result also says how many
attempts were lost, how many HTTP calls were made twice, how often the leader changed, and how much processor time a run
took. This time includes the work of the three nodes.
"""

from __future__ import annotations

import argparse
import asyncio
import re
import time
from collections import Counter
from datetime import UTC, datetime
from typing import Final

from benchmarks.support.cluster import (
    BenchmarkFailed,
    Node,
    Peercron,
    free_ports,
    start_nodes,
    stop_nodes,
    temporary_folder,
)
from benchmarks.support.http_client import Connection, call_api, encode_request
from benchmarks.throughput.command_start_latency import cpu_seconds

#: Number of jobs that one request creates.
CREATED_AT_ONCE: Final = 500
#: All jobs must exist before they are due, so this time is allowed for the creation of each job. Half of it is usually
#: enough.
CREATE_S_PER_JOB: Final = 0.002
POLL_S: Final = 0.25
TIMEOUT_S: Final = 120.0
ATTEMPTS = re.compile(r'^peercron_attempts_finished_total\{outcome="(\w+)"\} (\S+)', re.MULTILINE)
RUNS_ALIVE = re.compile(r"^peercron_runs_alive (\S+)", re.MULTILINE)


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
        document = {"jobs": {name: task | {"at": at.isoformat()} for name, task in tasks.items()}}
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
    deadline = time.monotonic() + TIMEOUT_S
    while time.monotonic() < deadline:
        await asyncio.sleep(POLL_S)
        try:
            text = await read_metrics(node)
        except (OSError, TimeoutError):
            continue
        attempts = {outcome: int(float(count)) for outcome, count in ATTEMPTS.findall(text)}
        alive = RUNS_ALIVE.search(text)
        if attempts.get("succeeded", 0) >= jobs and alive is not None and float(alive[1]) == 0:
            return attempts
    raise BenchmarkFailed(f"the jobs have not ended after {TIMEOUT_S:g} s; attempts: {attempts}")


async def measure(jobs: int, kind: str) -> str:
    counter, (port,) = CallCounter(), free_ports(1)
    server = await asyncio.start_server(counter.serve, "127.0.0.1", port, backlog=4_096)
    with temporary_folder() as folder:
        cluster = Peercron(folder)
        leader = await start_nodes(cluster)
        try:
            term = (await cluster.status(leader))["term"]
            due_s = time.time() + 2 + jobs * CREATE_S_PER_JOB
            await create_jobs(leader, jobs, kind, port, datetime.fromtimestamp(due_s, UTC))
            if time.time() > due_s:
                raise BenchmarkFailed("creating the jobs took too long")
            await asyncio.sleep(due_s - time.time())
            roots = [node.process.pid for node in cluster.nodes if node.process]
            cpu_s = cpu_seconds(roots)
            attempts = await attempts_when_done(cluster.nodes[0], jobs)
            seconds, cpu_s = time.time() - due_s, cpu_seconds(roots) - cpu_s
            changes = (await cluster.status(cluster.nodes[0]))["term"] - term
        finally:
            await stop_nodes(cluster)
            server.close()
    twice = sum(count > 1 for count in counter.calls.values())
    return (
        f"{jobs} {kind} jobs: {seconds:.1f} s, {cpu_s / jobs * 1e3:.1f} ms of processor time per run;"
        f" {attempts.get('lost', 0)} lost attempts, {twice} calls made twice, {changes} changes of the leader"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--jobs", type=int, default=3_000)
    parser.add_argument("--kind", choices=("http", "command"), default="http")
    options = parser.parse_args()
    print(asyncio.run(measure(options.jobs, options.kind)))


if __name__ == "__main__":
    main()
