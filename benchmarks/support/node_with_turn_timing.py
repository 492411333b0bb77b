"""A peercron node that records the long turns of its event loop.

    python benchmarks/support/node_with_turn_timing.py FILE …

A turn runs all callbacks that are ready, so many short callbacks can make a long turn. Each turn longer than LONG_MS
becomes a JSON line. `cpu_ms` is the processor time of the thread. The rest of `wall_ms` was spent waiting for a core.
The timing has a cost of its own, so the signal TOGGLE turns it off, and on again.
"""

from __future__ import annotations

import json
import selectors
import signal
import sys
import threading
import time
from typing import IO

LONG_MS = 1.0
TOGGLE = signal.SIGVTALRM


def watch_turns(out: IO[str]) -> None:
    """From now on, write each long turn of the main thread's loop to `out`. A turn lies between two selects."""
    select = selectors.DefaultSelector.select
    began: tuple[float, float] | None = None

    def timed(selector: selectors.DefaultSelector, timeout: float | None = None) -> object:
        nonlocal began
        if threading.current_thread() is not threading.main_thread():
            return select(selector, timeout)
        turn = began  # the signal may clear `began` at any point
        if turn is not None and (wall_ms := (time.perf_counter() - turn[0]) * 1e3) > LONG_MS:
            cpu_ms = (time.thread_time() - turn[1]) * 1e3
            out.write(json.dumps({"at_s": time.monotonic(), "wall_ms": wall_ms, "cpu_ms": cpu_ms}) + "\n")
        ready = select(selector, timeout)
        began = time.perf_counter(), time.thread_time()
        return ready

    def toggle(*_: object) -> None:
        nonlocal began
        began, chosen = None, select if selectors.DefaultSelector.select is not select else timed
        selectors.DefaultSelector.select = chosen  # type: ignore[assignment,method-assign]

    toggle()
    signal.signal(TOGGLE, toggle)


def main() -> None:
    from peercron.cli import main as peercron

    watch_turns(open(sys.argv.pop(1), "a", buffering=1, encoding="utf-8"))  # noqa: SIM115 - open until the process ends
    peercron()


if __name__ == "__main__":
    main()
