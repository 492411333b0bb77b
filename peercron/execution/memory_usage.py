"""Reads from /proc how much memory the processes of an attempt use."""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import Final

from peercron.execution.host_processes import Process

#: The sum of these fields of /proc/PID/status is an upper bound for the memory of a process.
_MOST: Final = (b"VmRSS:", b"VmSwap:")
#: The sum of these fields of /proc/PID/smaps_rollup is the exact memory of a process.
_EXACT: Final = (b"Pss_Anon:", b"Pss_Shmem:", b"SwapPss:")
#: The sum of these fields of /proc/PID/status is used if smaps_rollup cannot be read.
_FALLBACK: Final = (b"RssAnon:", b"RssShmem:", b"VmSwap:")


def exceed(processes: Iterable[Process], limit: int) -> bool:
    """Tell whether the processes together use more memory than `limit` bytes.

    Memory that several of them share counts once. Mapped programs and files do not count, because the kernel can drop
    them at any time.

    Reading the exact size of a process is slow, and can block if the process hangs. So this function first adds up
    upper bounds, which the kernel always knows. It reads the exact sizes only if that sum exceeds the limit.
    """
    pids = [process.pid for process in processes]
    if sum(_read(pid, "status", _MOST) or 0 for pid in pids) <= limit:
        return False
    return sum(_used(pid) for pid in pids) > limit


def _used(pid: int) -> int:
    """Return how many bytes of memory the process uses, with shared memory divided among the processes that share it.

    If smaps_rollup cannot be read, shared memory is counted in full.
    """
    exact = _read(pid, "smaps_rollup", _EXACT)
    return (_read(pid, "status", _FALLBACK) or 0) if exact is None else exact


def _read(pid: int, name: str, fields: tuple[bytes, ...]) -> int | None:
    """Return the sum of these fields in bytes, or None if the file cannot be read or lacks one of them."""
    try:
        descriptor = os.open(f"/proc/{pid}/{name}", os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        return None
    try:
        lines = os.read(descriptor, 16_384).splitlines()
    except OSError:
        return None
    finally:
        os.close(descriptor)
    sizes = [int(line.split()[1]) for line in lines if line.startswith(fields)]
    return sum(sizes) * 1_024 if len(sizes) == len(fields) else None
