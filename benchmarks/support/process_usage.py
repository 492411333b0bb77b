"""Reads the processor time and the memory of other processes from /proc."""

from __future__ import annotations

import asyncio
import os
import time
from pathlib import Path


def cpu_s(pid: int) -> float:
    """Return the processor time of all threads of a process."""
    return time.clock_gettime(~pid << 3 | 2)  # the id that clock_getcpuclockid returns on Linux


async def core_percents(pids: list[int], seconds: float) -> list[float]:
    """Wait, and return the percentage of a core that each process has used meanwhile."""
    began_s, before = time.monotonic(), list(map(cpu_s, pids))
    await asyncio.sleep(seconds)
    return [100 * (cpu_s(pid) - old) / (time.monotonic() - began_s) for pid, old in zip(pids, before, strict=True)]


def ended_children_cpu_s(pid: int) -> float:
    """Return the processor time of the children that a process has waited for."""
    fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
    return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")


def memory_mib(pid: int, kind: str) -> float:
    """Return "Rss", "Anonymous", or "Pss", which divides each shared page among the processes that have it."""
    lines = Path(f"/proc/{pid}/smaps_rollup").read_text(encoding="ascii").splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(f"{kind}:")) / 1024


def with_descendants(pid: int) -> list[int]:
    files = Path(f"/proc/{pid}/task").glob("*/children")
    children = [int(child) for file in files for child in file.read_text(encoding="ascii").split()]
    return [pid, *(each for child in children for each in with_descendants(child))]


def wake_ups(pid: int) -> int:
    """Return how often the threads of a process have gone to sleep, and so were woken again."""
    lines = (line for file in Path(f"/proc/{pid}/task").glob("*/status") for line in file.read_bytes().splitlines())
    return sum(int(line.split()[1]) for line in lines if line.startswith(b"voluntary_ctxt_switches"))
