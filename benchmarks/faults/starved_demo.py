"""Runs `peercron demo` beside busy loops, and counts its lost attempts.

    python -m benchmarks.faults.starved_demo --beside OLD/bin/python    # first with the release in that environment

The loops begin when the demo has created its jobs, and go on until it has checked its ledger. The exit status is
that of this checkout's demo.

The counts come from the metric `peercron_attempts_finished_total`.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import re
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Final

from benchmarks.support.busy_cores import busy_cores
from benchmarks.support.cluster import THIS_CHECKOUT, BenchmarkFailed, temporary_folder, wait_until
from benchmarks.support.http_client import Connection, encode_request
from benchmarks.support.report import markdown_table

#: Time limit for the demo's start, for its metrics, and for its end.
TIMEOUT_S: Final = 180.0
ATTEMPTS: Final = re.compile(r'^peercron_attempts_finished_total\{[^}]*outcome="(\w+)"[^}]*\} (\S+)', re.MULTILINE)


async def _ended_attempts(ports: list[int]) -> Counter[str]:
    """Return outcome -> number of attempts, from the metrics of the cluster."""
    found: Counter[str] = Counter()

    async def ask(port: int) -> None:
        with suppress(OSError), closing(await Connection.open(("127.0.0.1", port))) as connection:
            _, body = await asyncio.wait_for(connection.call(encode_request("GET", "/metrics", b"")), 30.0)
            for outcome, count in ATTEMPTS.findall(body.decode()):
                found[outcome] = max(found[outcome], int(float(count)))

    async def has_counts() -> bool:
        await asyncio.gather(*map(ask, ports))
        return bool(found)

    await wait_until(has_counts, TIMEOUT_S, "the metrics of a leader", every=0.5)
    return found


def _measure(python: str, pythonpath: str, output: Path, options: argparse.Namespace) -> tuple[Counter[str], int]:
    """Return the attempts by outcome, and the exit status of the demo."""
    with ExitStack() as stack:
        stack.enter_context(busy_cores(options.loops if options.from_start else 0))
        file, environ = stack.enter_context(output.open("wb")), os.environ | {"PYTHONPATH": pythonpath}
        command = [python, "-m", "peercron", "demo"]
        demo = stack.enter_context(subprocess.Popen(command, stdout=file, stderr=file, cwd=output.parent, env=environ))
        stack.callback(demo.kill)

        def has_begun() -> bool:
            if demo.poll() is not None:
                raise BenchmarkFailed(f"the demo has ended at its start; see {output}")
            return "end with Ctrl-C" in output.read_text()

        asyncio.run(wait_until(has_begun, TIMEOUT_S, "the demo to start", every=0.2))
        stack.enter_context(busy_cores(0 if options.from_start else options.loops))
        with suppress(subprocess.TimeoutExpired):
            raise BenchmarkFailed(f"the demo has ended early, with status {demo.wait(options.seconds)}; see {output}")
        ports = re.findall(r"http http://127\.0\.0\.1:(\d+)", output.read_text())
        attempts = asyncio.run(_ended_attempts(list(map(int, ports))))
        demo.terminate()
        if status := demo.wait(TIMEOUT_S):
            print(*output.read_text().splitlines()[-8:], sep="\n", file=sys.stderr)
        return attempts, status


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--beside", type=Path, metavar="PYTHON", help="the interpreter of another release")
    parser.add_argument("--loops", type=int, default=60, metavar="N", help="number of busy loops (60)")
    parser.add_argument("--seconds", type=float, default=60, help="how long the demo runs its jobs (60)")
    parser.add_argument("--from-start", action="store_true", help="begin the loops before the demo")
    options = parser.parse_args()
    releases = [("beside", str(options.beside.absolute()), "")] if options.beside else []
    rows = [["release", "lost attempts", "succeeded attempts", "the demo"]]
    with temporary_folder() as folder:
        for label, python, pythonpath in [*releases, ("this checkout", sys.executable, str(THIS_CHECKOUT))]:
            attempts, status = _measure(python, pythonpath, folder / f"demo-{len(rows)}.log", options)
            rows.append([label, str(attempts["lost"]), str(attempts["succeeded"]), "failed" if status else "passed"])
    print(markdown_table(rows))
    return status


if __name__ == "__main__":
    sys.exit(main())
