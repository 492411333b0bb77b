"""Makes a killed node close its connections before it frees its memory.

When a process is killed, the kernel first frees its memory, which takes about 0.1 ms per MB, and then closes its files.
Until then the other members see open connections to a node that no longer exists.

This module reverses the order. It adds a thread that shares the process's memory but not its file descriptors. The
thread has the lowest priority, so it ends last. The kernel closes the files when the other threads have ended, and
frees the memory when this thread ends.
"""

from __future__ import annotations

import os
import signal
import threading
from typing import Final

from peercron.system.linux import close_all_but, unshare_files

THREAD_NAME: Final = "frees-memory"
LOWEST_PRIORITY: Final = 19


def free_memory_last() -> None:
    """Make the kernel close this process's files before it frees the memory, in case the process is killed.

    Starts an idle thread that shares the memory but not the files, and that ends last.

    Some containers forbid the system call `unshare`. There the thread ends at once and has no effect.
    """
    threading.Thread(target=_outlive_the_others, name=THREAD_NAME, daemon=True).start()


def _outlive_the_others() -> None:
    # Block all signals in this thread, so that other threads receive them. Python's signal handler wakes the event loop
    # by writing to a file descriptor, and this thread is about to close its copies of all descriptors.
    signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    if not unshare_files():
        return
    close_all_but()
    os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), LOWEST_PRIORITY)
    threading.Event().wait()
