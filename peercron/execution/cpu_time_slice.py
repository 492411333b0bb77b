"""Sets the time slice of this process: how long it may run before the kernel switches to another process.

On a busy machine, a process with short time slices gets a processor sooner when it wakes. Its share of the processors
stays the same. Several processes take part in the start of a command, so short slices make commands start sooner. See
sched_setattr(2). Linux before 6.12 ignores the length.
"""

from __future__ import annotations

import ctypes
import os
import struct
from typing import Final

SHORT_NS: Final = 100_000
#: Asks for time slices of the kernel's default length.
DEFAULT_NS: Final = 0

#: Number of the system call sched_setattr for 64-bit processes, or None if this machine's architecture is not listed.
#: The number is needed because glibc before 2.41 has no wrapper for this call.
_SCHED_SETATTR: Final = {"x86_64": 314, "aarch64": 274, "riscv64": 274}.get(os.uname().machine)
_KEEP_POLICY: Final = 0x08
#: The kernel's struct sched_attr: size, policy, flags, nice, priority, runtime, deadline, period.
_ATTRIBUTES: Final = struct.Struct("IIQiIQQQ")

_libc = ctypes.CDLL(None)


def set_time_slice(length_ns: int) -> None:
    """Ask for time slices of this length, also for new child processes. The kernel may ignore this."""
    if _SCHED_SETATTR is None or ctypes.sizeof(ctypes.c_void_p) != 8:
        return
    nice = os.getpriority(os.PRIO_PROCESS, 0)
    attributes = _ATTRIBUTES.pack(_ATTRIBUTES.size, 0, _KEEP_POLICY, nice, 0, length_ns, 0, 0)
    _libc.syscall(_SCHED_SETATTR, 0, attributes, 0)
