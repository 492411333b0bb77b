"""Measures the time from the start of a node to its first job, beside another checkout.

    git worktree add ../peercron-0.4.0 COMMIT
    python -m benchmarks.applications.first_job ../peercron-0.4.0            # about a minute

Each trial starts `peercron node` with an empty data directory and one job that is due at once. The processor time is
that of the node and its children. On a busy machine, only that figure means something.
"""

from __future__ import annotations

import argparse
import os
import statistics
import subprocess
import sys
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import Final, NamedTuple

from benchmarks.applications.footprint import PATIENCE_S, wait_until
from benchmarks.support.cluster import BenchmarkFailed, free_peers, free_ports, temporary_folder
from benchmarks.support.process_usage import cpu_s, ended_children_cpu_s, with_descendants
from benchmarks.support.report import markdown_table

THIS_CHECKOUT: Final = Path(__file__).resolve().parents[2]
#: The job's shell leaves a file and then waits, so that no process ends while it is measured.
JOB: Final = """
[[jobs]]
name = "first"
at = "{at}"
shell = "echo > '{folder}/ran'; while [ ! -e '{folder}/measured' ]; do sleep 0.1; done"
"""


class Start(NamedTuple):
    wall_s: float
    cpu_s: float


def trial(checkout: Path, folder: Path) -> Start:
    at = datetime.fromtimestamp(int(time.time()), UTC).isoformat()
    (folder / "jobs.toml").write_text(JOB.format(at=at, folder=folder), encoding="utf-8")
    (peer,) = free_peers(1)
    command = [sys.executable, "-P", "-m", "peercron", "node", "--peers", peer, "--self", peer]
    command += ["--http", f"127.0.0.1:{free_ports(1)[0]}", "--data-dir", "data", "--seed", "jobs.toml"]
    environ = os.environ | {"PYTHONPATH": str(checkout)}
    began_s = time.monotonic()
    with (folder / "log").open("wb") as log:
        node = subprocess.Popen(command, cwd=folder, env=environ, stdout=log, stderr=log)
    try:
        wait_until(lambda: (folder / "ran").exists() or node.poll() is not None, "the first job")
        wall_s = time.monotonic() - began_s
        if node.returncode is not None:
            raise BenchmarkFailed(f"the node has ended: {(folder / 'log').read_text(encoding='utf-8')}")
        return Start(wall_s, sum(map(used_s, with_descendants(node.pid))))
    finally:
        (folder / "measured").touch()
        node.terminate()
        node.wait(PATIENCE_S)


def used_s(pid: int) -> float:
    try:
        return cpu_s(pid) + ended_children_cpu_s(pid)
    except OSError:  # a `sleep` of the job has ended
        return 0.0


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("other", type=Path, help="folder of the other checkout")
    parser.add_argument("--trials", type=int, default=7, help="the table has the medians of this many trials")
    options = parser.parse_args()
    if not (options.other / "peercron" / "__init__.py").is_file():
        parser.error(f"{options.other} is not a checkout of peercron")
    checkouts = {"other": options.other.resolve(), "this": THIS_CHECKOUT}
    found: dict[str, list[Start]] = {name: [] for name in checkouts}
    for _ in range(1 + options.trials):  # in turns, so that the load of the machine affects both alike
        for name, checkout in checkouts.items():
            with temporary_folder() as folder:
                found[name].append(trial(checkout, folder))
    # The first trial writes the bytecode.
    other, this = (Start(*map(statistics.median, zip(*each[1:], strict=True))) for each in found.values())
    rows = {"other": other, "this": this, "this / other": Start(this.wall_s / other.wall_s, this.cpu_s / other.cpu_s)}
    table = [[name, *(f"{figure:.2f}" for figure in start)] for name, start in rows.items()]
    print(markdown_table([["checkout", "s to the first job", "CPU s"], *table]))


if __name__ == "__main__":
    main()
