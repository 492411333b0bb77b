"""Lets a real nginx judge the rate of a pool, also while the leader is killed and a node stalls.

    python -m benchmarks.faults.rate_at_nginx

Three nodes make 1,000 HTTP runs in a pool with the rate 14/s. nginx has `limit_req` with that rate and
`burst=14 nodelay`. All figures come from its access log. The exit code is 1 unless each trial ends as it must:

    control   a pool without a rate, and 200 runs: nginx refuses some
    healthy   nginx refuses none, and the runs reach nine tenths of the rate
    faults    nginx refuses none; a follower and the leader each stall for less and for more than a lease,
              and the leader is killed twice

Each run takes one item of a queue. The share of the rate leaves out the first 14 requests, which do not wait.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import shutil
import signal
import subprocess
import sys
from bisect import bisect_left
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from benchmarks.job_failover import call
from benchmarks.support.cluster import (
    START_S,
    BenchmarkFailed,
    Node,
    Peercron,
    free_ports,
    start_nodes,
    stop_nodes,
    temporary_folder,
    wait_until,
    wait_until_ready,
)
from benchmarks.support.report import markdown_table
from peercron.system.config.timeouts import PROFILES

TRIALS: Final = ("control", "healthy", "faults")
PER_SECOND: Final = 14
SHARE_MIN: Final = 0.9
CONTROL_RUNS: Final = 200
#: The size of the pool. It is so large that only the rate holds runs back.
PLACES: Final = 100
TIMEOUT_S: Final = 180.0
QUEUE: Final = "/v1/queues/default/calls"
LEASE_S: Final = PROFILES["lan"].lease_ms / 1000
#: Each as (signal, whether it hits the leader, seconds until the node goes on or is started again).
FAULTS: Final = (
    (signal.SIGSTOP, False, LEASE_S / 2),
    (signal.SIGKILL, True, LEASE_S),
    (signal.SIGSTOP, True, LEASE_S / 2),
    (signal.SIGSTOP, False, LEASE_S * 5),
    (signal.SIGKILL, True, LEASE_S),
    (signal.SIGSTOP, True, LEASE_S * 5),
)
# `return 200` would answer before `limit_req` is asked.
NGINX_CONF: Final = """
daemon off;
master_process off;
pid nginx.pid;
events {{}}
http {{
    client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
    log_format calls '$msec $status $http_peercron_node $http_peercron_item_id';
    access_log access.log calls;
    limit_req_zone $server_port zone=api:1m rate={rate}r/s;
    limit_req_status 429;
    server {{
        listen 127.0.0.1:{port};
        location / {{ limit_req zone=api burst={rate} nodelay; empty_gif; }}
    }}
}}
"""


@dataclass(frozen=True)
class Request:
    at_ms: int
    status: int
    node: str
    item: str


@dataclass(frozen=True)
class Trial:
    name: str
    runs: int
    requests: list[Request]

    @property
    def refused(self) -> int:
        return sum(each.status == 429 for each in self.requests)

    @property
    def served_runs(self) -> int:
        return len({each.item for each in self.requests if each.status == 200})

    @property
    def seconds(self) -> float:
        return (self.requests[-1].at_ms - self.requests[0].at_ms) / 1000

    @property
    def share(self) -> float:
        """The share of the rate that was reached. The first 14 requests have not waited, so they do not count."""
        return (len(self.requests) - PER_SECOND) / self.seconds / PER_SECOND

    @property
    def has_passed(self) -> bool:
        if self.name == "control":
            return self.refused > 0
        return not self.refused and self.served_runs == self.runs and (self.name == "faults" or self.share >= SHARE_MIN)

    def figures(self) -> dict[str, object]:
        times_ms = [each.at_ms for each in self.requests]
        return {
            "trial": self.name,
            "runs served": f"{self.served_runs} of {self.runs}",
            "nodes": len({each.node for each in self.requests}),
            "requests": len(self.requests),
            "refused": self.refused,
            "most in 1 s": max(bisect_left(times_ms, at_ms + 1_000) - n for n, at_ms in enumerate(times_ms)),
            "seconds": f"{self.seconds:.1f}",
            "of the rate": f"{self.share:.1%}",
            "verdict": "passed" if self.has_passed else "FAILED",
        }


def requests_in(folder: Path) -> list[Request]:
    rows = [line.split() for line in (folder / "access.log").read_text().split("\n")[:-1]]
    return [Request(round(float(at_s) * 1000), int(status), node, item) for at_s, status, node, item in rows]


@asynccontextmanager
async def nginx(program: str, folder: Path) -> AsyncIterator[str]:
    """Run nginx with all its files in the folder. Yields its URL."""
    (port,) = free_ports(1)
    (folder / "nginx.conf").write_text(NGINX_CONF.format(rate=PER_SECOND, port=port))
    arguments = ("-p", str(folder), "-c", "nginx.conf", "-e", "error.log", "-g", "error_log error.log;")
    process = await asyncio.create_subprocess_exec(program, *arguments, stdin=subprocess.DEVNULL)
    try:
        await wait_until((folder / "nginx.pid").exists, START_S, "nginx to listen")
        yield f"http://127.0.0.1:{port}/"
    finally:
        if process.returncode is None:
            process.terminate()
        await process.wait()


async def begin_runs(leader: Node, url: str, runs: int, rate: str) -> None:
    """Fill a queue, and then add the job that makes one run for each item."""
    await call(leader, "PUT", "/v1/pools/api", {"size": PLACES, "rate": rate})
    for number in range(runs):
        await call(leader, "POST", f"{QUEUE}/items", {"payload": number})
    job = {"queue": "calls", "pool": "api", "concurrency": {"per_node": PLACES}}
    await call(leader, "PUT", "/v1/jobs/call", job | {"http": {"url": url, "method": "GET", "proxy": False}})


async def wait_for_runs(folder: Path, count: int) -> None:
    def have_called() -> bool:
        return len({each.item for each in requests_in(folder)}) >= count

    await wait_until(have_called, TIMEOUT_S + count / PER_SECOND, f"the requests of {count} runs", every=0.25)


async def cause_faults(cluster: Peercron, runs: int) -> None:
    """Spread the faults evenly over the runs. Each comes at a random point of the rate's period."""
    for number, (fault, hits_leader, seconds) in enumerate(FAULTS, start=1):
        await wait_for_runs(cluster.folder, runs * number // (len(FAULTS) + 2))
        await asyncio.sleep(random.random())
        leader = await wait_until_ready(cluster)
        victim = leader if hits_leader else random.choice([node for node in cluster.nodes if node is not leader])
        victim.signal(fault)
        role, made = "leader" if hits_leader else "follower", len(requests_in(cluster.folder))
        if made >= runs:
            raise BenchmarkFailed("the runs have ended before the last fault; raise --runs")
        print(f"after {made} requests: {fault.name} for the {role} {victim.name}, {seconds:g} s", flush=True)
        await asyncio.sleep(seconds)
        if fault is signal.SIGSTOP:
            victim.signal(signal.SIGCONT)
        else:
            await victim.wait_until_ended()
            victim.spawn()


async def trial(name: str, runs: int, program: str, folder: Path) -> Trial:
    async with nginx(program, folder) as url:
        cluster = Peercron(folder)
        try:
            await begin_runs(await start_nodes(cluster), url, runs, "none" if name == "control" else f"{PER_SECOND}/s")
            if name == "faults":
                await cause_faults(cluster, runs)
            await wait_for_runs(folder, runs)
        finally:
            await stop_nodes(cluster)
    return Trial(name, runs, requests_in(folder))


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=1_000, help="runs of each trial with a rate (1000)")
    parser.add_argument("--trials", nargs="+", choices=TRIALS, default=TRIALS)
    parser.add_argument("--nginx", default=shutil.which("nginx") or "/usr/sbin/nginx", help="path of the program")
    parser.add_argument("--keep", action="store_true", help="keep the logs")
    options = parser.parse_args(arguments)
    if shutil.which(options.nginx) is None:
        parser.error(f"there is no program {options.nginx}; install nginx, or name it with --nginx")
    if options.runs <= PER_SECOND:
        parser.error(f"--runs must be more than {PER_SECOND}")
    trials = []
    for name in options.trials:
        with temporary_folder(options.keep) as folder:
            print(f"trial {name}, in {folder}", flush=True)
            runs = CONTROL_RUNS if name == "control" else options.runs
            trials.append(asyncio.run(trial(name, runs, options.nginx, folder)))
    rows = [each.figures() for each in trials]
    print(markdown_table([list(rows[0]), *([str(cell) for cell in row.values()] for row in rows)]))
    return 0 if all(each.has_passed for each in trials) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
