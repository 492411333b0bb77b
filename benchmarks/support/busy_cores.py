"""Keeps all processor cores busy with other processes of normal priority while a benchmark runs.

    python -m benchmarks.support.busy_cores python -m benchmarks.throughput.job_burst --jobs 10000

The exit status is that of the command.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

#: A program that computes until its parent has exited.
PROGRAM = """
import os
parent = os.getppid()
while os.getppid() == parent:
    for _ in range(1_000_000):
        pass
"""


@contextmanager
def busy_cores(count: int | None = None) -> Iterator[list[int]]:
    """Keep `count` cores busy until the block ends. The default is all cores. Yields the process ids."""
    command = [sys.executable, "-c", PROGRAM]
    if count is None:
        count = os.cpu_count() or 1
    processes = [subprocess.Popen(command, stdin=subprocess.DEVNULL) for _ in range(count)]
    try:
        yield [process.pid for process in processes]
    finally:
        for process in processes:
            process.kill()
        for process in processes:
            process.wait()


def main(command: list[str]) -> int:
    if not command or command[0] in ("-h", "--help"):
        print(__doc__)
        return 0 if command else 2
    with busy_cores():
        return subprocess.run(command, check=False).returncode


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
