"""A peercron node whose next sync can be made slow: python -P node_with_slow_disk.py FILE ARGUMENTS…

If FILE exists, the next `fdatasync` deletes it, and takes as many seconds as it says. This program imports nothing of
the benchmarks, so that it can run with another release.
"""

from __future__ import annotations

import os
import runpy
import sys
import time
from pathlib import Path


def main() -> None:
    order, fdatasync = Path(sys.argv.pop(1)), os.fdatasync

    def slow_fdatasync(fd: int) -> None:
        if order.exists():
            seconds = float(order.read_text())
            order.unlink()
            time.sleep(seconds)
        fdatasync(fd)

    os.fdatasync = slow_fdatasync  # type: ignore[assignment]
    runpy.run_module("peercron", run_name="__main__")


if __name__ == "__main__":
    main()
