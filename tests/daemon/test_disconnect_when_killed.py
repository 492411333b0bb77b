"""Tests of the thread that makes a killed node close its connections before its memory is freed.

This thread has no open files, and ends last. The kernel closes the connections when the other threads have ended, and
frees the memory when this thread has ended too.
"""

from __future__ import annotations

import os
import signal
import threading
from pathlib import Path

import pytest

from peercron.daemon.run import THREAD_NAME, free_memory_last
from tests.polling import until


async def test_the_thread_has_no_files_and_takes_no_signals() -> None:
    free_memory_last()
    thread = next(thread for thread in threading.enumerate() if thread.name == THREAD_NAME)
    task = Path(f"/proc/self/task/{thread.native_id}")
    await until(lambda: not thread.is_alive() or not os.listdir(task / "fd"))
    if not thread.is_alive():
        pytest.skip("this container forbids unshare")
    status = dict(line.split(":\t", 1) for line in (task / "status").read_text().splitlines())
    blocked = int(status["SigBlk"], 16)
    assert all(blocked >> (number - 1) & 1 for number in (signal.SIGTERM, signal.SIGINT, signal.SIGCHLD))
    assert os.listdir("/proc/self/fd")  # the other threads keep their files
