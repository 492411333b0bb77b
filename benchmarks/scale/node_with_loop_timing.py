"""A peercron node that records the slow callbacks of its event loop.

    python -m benchmarks.scale.node_with_loop_timing FILE …

It writes a JSON line for each callback of the loop and each garbage collection that takes longer than SLOW_MS. For a
callback, `cpu_ms` is the processor time of the thread. The rest of `wall_ms` was spent waiting, for example because the
machine was busy. For a garbage collection, `cpu_ms` is always 0.
"""

from __future__ import annotations

import asyncio
import gc
import json
import sys
import time
from typing import IO, Any

SLOW_MS = 5.0


def watch_loop(out: IO[str]) -> None:
    """From now on, write each slow callback of the asyncio loops of this process to `out`."""
    run = asyncio.Handle._run  # noqa: SLF001 - all loops call their callbacks through this method
    clock, cpu_clock = time.perf_counter, time.thread_time

    def timed(handle: asyncio.Handle) -> None:
        callback, began, cpu = getattr(handle, "_callback", None), clock(), cpu_clock()
        run(handle)
        wall_ms = (clock() - began) * 1e3
        if wall_ms > SLOW_MS:
            _write(out, wall_ms, (cpu_clock() - cpu) * 1e3, _name(callback))

    asyncio.Handle._run = timed  # type: ignore[assignment,method-assign]  # noqa: SLF001


def watch_garbage_collector(out: IO[str]) -> None:
    """From now on, write each slow garbage collection to `out`."""
    began = [0.0]

    def on_collection(phase: str, info: dict[str, int]) -> None:
        now = time.perf_counter()
        if phase == "start":
            began[0] = now
        elif (now - began[0]) * 1e3 > SLOW_MS:
            _write(out, (now - began[0]) * 1e3, 0.0, f"garbage collection of generation {info['generation']}")

    gc.callbacks.append(on_collection)


def _write(out: IO[str], wall_ms: float, cpu_ms: float, what: str) -> None:
    line = {"at_ns": time.monotonic_ns(), "wall_ms": round(wall_ms, 2), "cpu_ms": round(cpu_ms, 2), "what": what}
    out.write(json.dumps(line) + "\n")


def _name(callback: Any) -> str:
    owner = getattr(callback, "__self__", None)
    if isinstance(owner, asyncio.Task):
        return str(getattr(owner.get_coro(), "__qualname__", owner))
    return str(getattr(callback, "__qualname__", callback))


def main() -> None:
    from peercron.cli import main as peercron

    out = open(sys.argv.pop(1), "a", buffering=1, encoding="utf-8")  # noqa: SIM115 - stays open until the process ends
    watch_loop(out)
    watch_garbage_collector(out)
    peercron()


if __name__ == "__main__":
    main()
