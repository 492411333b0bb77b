"""Measures what the output of jobs costs, in this checkout beside another one.

    git worktree add ../release d806c43c    # release 0.4.0
    python -m benchmarks.throughput.job_output ../release

writing    A job writes lines with `cat` as fast as its node takes them, without secrets and with ten. The job measures
           the time itself. Goals: 100 MB/s, and 30 MB/s with the secrets. Release 0.4.0 drops all but 1 MiB.
silent     Runs of `true`, a few at a time: the processor time of the node and of all its processes for each run.
           Goal: at most 5 % more than in release 0.4.0.

Each checkout has one node. Both nodes run all the time, and the trials alternate between them.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import random
import shlex
import sys
from collections import defaultdict
from contextlib import AsyncExitStack
from pathlib import Path
from statistics import median
from typing import Any, Final

from benchmarks.support.cluster import (
    THIS_CHECKOUT,
    BenchmarkFailed,
    Node,
    Peercron,
    start_nodes,
    stop_nodes,
    temporary_folder,
)
from benchmarks.support.http_client import call_api
from benchmarks.support.process_usage import cpu_s, ended_children_cpu_s, with_descendants
from benchmarks.support.report import markdown_table

SECRETS: Final = 10
#: The job writes a file of about this size again and again. Each secret stands in it once.
SAMPLE_BYTES: Final = 10_000_000
SILENT_JOBS: Final = 4
RUN_S_MAX: Final = 300.0
#: After this time a node has written its history, and its idle shepherds have exited.
SETTLE_S: Final = 3.0

#: Title of a row -> its samples. The table shows their median.
Samples = defaultdict[str, list[float]]


def write_sample(folder: Path) -> dict[str, dict[str, str]]:
    """Write the lines that the job prints, and the secrets. Return the references to these."""
    rng, lines, references = random.Random(1), list[str](), {}
    while len(lines) < SAMPLE_BYTES // 100:
        line = f"2026-03-01 02:00:00 INFO row {len(lines)} of table orders was copied, id={rng.randbytes(16).hex()}"
        lines.append(f"{line:99}\n")
    for number in range(SECRETS):
        secret = "".join(
            rng.choices("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789+/$", k=12 + 4 * number)
        )
        (path := folder / f"secret-{number}").write_text(secret)
        references[f"SECRET_{number}"] = {"file": str(path)}
        lines[-1 - number] = f"login with {secret}\n"
    (folder / "sample").write_text("".join(lines))
    return references


async def call(node: Node, method: str, path: str, payload: object = None) -> Any:
    status, body = await call_api(node.http, method, path, payload, timeout=30.0)
    if status >= 300:
        raise BenchmarkFailed(f"{method} {path}: {status} {body}")
    return body


async def run_job(node: Node, name: str, poll_s: float) -> Any:
    """Run a job, wait for its success, and return the run."""
    run = await call(node, "POST", f"/v1/jobs/{name}:run", {})
    async with asyncio.timeout(RUN_S_MAX):
        while run["finished_at"] is None:
            await asyncio.sleep(poll_s)
            run = await call(node, "GET", f"/v1/runs/{run['id']}")
    if run["state"] != "succeeded":
        raise BenchmarkFailed(f"the job {name} has not succeeded: {run}")
    return run


async def measure_writing(node: Node, name: str, size: int) -> float:
    """Return the MB/s of a job that ends with the instants of its start and its end, in ns."""
    tail = (await run_job(node, name, poll_s=0.2))["output_tail"]
    if tail.count("login with ***") != (SECRETS if name == "masked" else 0):
        raise BenchmarkFailed(f"the output of the job {name} has the wrong masks: {tail}")
    start_ns, end_ns = map(int, tail.split()[-2:])
    return size / 1e6 / ((end_ns - start_ns) / 1e9)


def tree_cpu_s(node: Node) -> float:
    assert node.process is not None
    return sum(cpu_s(pid) + ended_children_cpu_s(pid) for pid in with_descendants(node.process.pid))


async def measure_silence(node: Node, runs: int, samples: Samples) -> None:
    async def repeat(name: str) -> None:
        for _ in range(runs // SILENT_JOBS):
            await run_job(node, name, poll_s=0.05)

    before_s = tree_cpu_s(node)
    await asyncio.gather(*(repeat(f"silent-{n}") for n in range(SILENT_JOBS)))
    await asyncio.sleep(SETTLE_S)
    used_ms = 1e3 * (tree_cpu_s(node) - before_s)
    samples["a run without output, ms of processor time"].append(used_ms / (runs // SILENT_JOBS * SILENT_JOBS))


async def measure(folder: Path, options: argparse.Namespace) -> list[Samples]:
    references, sample = write_sample(folder), folder / "sample"
    repeats = max(1, options.mb * 1_000_000 // SAMPLE_BYTES)
    shell = f"t=$(date +%s%N); cat {shlex.join([str(sample)] * repeats)}; echo $t $(date +%s%N)"
    jobs: dict[str, Any] = {"plain": {"shell": shell}, "masked": {"shell": shell, "env": references}}
    jobs |= {f"silent-{n}": {"command": ["true"]} for n in range(SILENT_JOBS)}
    async with AsyncExitStack() as stack:
        sides: list[tuple[Node, Samples]] = []
        for checkout in (options.checkout.resolve(), THIS_CHECKOUT):
            (own := folder / f"node-{len(sides)}").mkdir()
            cluster = Peercron(own, size=1, checkout=checkout)
            stack.push_async_callback(stop_nodes, cluster)
            sides.append((node := await start_nodes(cluster), Samples(list)))
            await call(node, "POST", "/v1/apply", {"jobs": jobs})
            await measure_silence(node, 10 * SILENT_JOBS, Samples(list))  # the first runs import code
        turns = [side for trial in range(options.trials) for side in sides[:: -1 if trial % 2 else 1]]
        for node, samples in turns:
            await measure_silence(node, options.runs, samples)
        for name, title in (("plain", "writing, MB/s"), ("masked", f"writing with {SECRETS} secrets, MB/s")):
            for node, samples in turns:
                samples[title].append(await measure_writing(node, name, repeats * sample.stat().st_size))
    return [samples for _, samples in sides]


def _cell(values: list[float]) -> str:
    return f"{median(values):,.2f} ({min(values):,.2f} to {max(values):,.2f})"


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("checkout", type=Path, help="the folder with the other checkout, release 0.4.0 or later")
    parser.add_argument("--mb", type=int, default=300, metavar="N", help="size of the output of a trial (300)")
    parser.add_argument("--runs", type=int, default=400, metavar="N", help="runs without output in a trial (400)")
    parser.add_argument("--trials", type=int, default=5, metavar="N", help="number of trials of each kind (5)")
    options, load = parser.parse_args(arguments), os.getloadavg()[0]
    if not (options.checkout / "peercron" / "__main__.py").is_file():  # Python would take the installed code instead
        parser.error(f"{options.checkout} is no checkout of peercron")
    if options.runs < SILENT_JOBS or options.trials < 1:
        parser.error(f"--runs must be at least {SILENT_JOBS}, and --trials at least 1")
    with temporary_folder() as folder:
        other, this = asyncio.run(measure(folder, options))
    rows = [
        [title, _cell(values), _cell(this[title]), f"{median(this[title]) / median(values):.2f}"]
        for title, values in other.items()
    ]
    print(markdown_table([["median (range)", options.checkout.name, "this checkout", "ratio"], *rows]))
    print(f"\nLoad average before the run: {load:.1f}, on {os.cpu_count()} cores.")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
