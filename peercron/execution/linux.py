"""Linux system calls, most of which Python's standard library does not have.

Some of the functions are best-effort: they raise no error if the kernel refuses the call.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import signal
import sys

PR_SET_PDEATHSIG = 1
PR_SET_NAME = 15
PR_SET_CHILD_SUBREAPER = 36
MCL_CURRENT = 1
CLONE_FILES = 0x400

# The scheduler for development imports this module on other systems, but calls nothing of it.
if sys.platform == "linux":
    _libc = ctypes.CDLL(None, use_errno=True)


def become_subreaper() -> None:
    """Let this process, and not init, adopt its orphaned descendants. Forked children do not inherit this setting.
    Raises OSError.
    """
    if _libc.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), "cannot become a child subreaper")


def die_with_parent(signum: int | None = None) -> None:
    """Let the kernel send a signal to this process when its parent dies. The default is SIGKILL.

    Switching to another user clears this setting, so call this function after the switch.
    """
    _libc.prctl(PR_SET_PDEATHSIG, int(signal.SIGKILL if signum is None else signum), 0, 0, 0)


def set_name(name: str) -> None:
    """Set the name that `ps -o comm` and `top` show (at most 15 bytes)."""
    _libc.prctl(PR_SET_NAME, ctypes.c_char_p(name.encode()), 0, 0, 0)


def lock_memory() -> None:
    """Keep this process's memory, including its code, in RAM. Does nothing if this process lacks the privilege.

    The guardian must be able to kill in time even while the disk that holds its code hangs.
    """
    _libc.mlockall(MCL_CURRENT)


def unshare_files() -> bool:
    """Give the calling thread its own copy of the table of open files. Returns whether the kernel allows it."""
    return int(_libc.unshare(CLONE_FILES)) == 0


def set_oom_score(score: str) -> str | None:
    """Set oom_score_adj: how early the kernel kills this process when memory runs out.

    Returns the old value, or None if nothing changed. Lowering the value needs a privilege, except to undo an increase.
    """
    try:
        descriptor = os.open("/proc/self/oom_score_adj", os.O_RDWR | os.O_CLOEXEC)
    except OSError:
        return None
    try:
        old = os.read(descriptor, 16).decode().strip()
        os.pwrite(descriptor, score.encode(), 0)
    except OSError:
        return None
    else:
        return old
    finally:
        os.close(descriptor)


def file_in_memory(content: bytes) -> int:
    """Create an anonymous in-memory file that holds `content`, and return its descriptor.

    The file is meant as a command's standard input. The command can reopen it as /dev/stdin, even if it runs as another
    user.
    """
    descriptor = os.memfd_create("peercron-input")
    with open(descriptor, "wb", closefd=False) as file:
        file.write(content)
    os.lseek(descriptor, 0, os.SEEK_SET)
    return descriptor


def close_all_but(*kept: int) -> None:
    """Close all descriptors except `kept`. If this thread has its own table of open files, only that table is affected.

    A shepherd must not keep the guardian's sockets open, or their peers would not notice that the guardian has died.
    """
    for descriptor in map(int, os.listdir("/proc/thread-self/fd")):
        if descriptor not in kept:
            with contextlib.suppress(OSError):  # `listdir` also lists its own descriptor, which is closed by now
                os.close(descriptor)
