"""With a DeathSignal, the kernel kills a process group when the last write end of a pipe closes."""

from __future__ import annotations

import fcntl
import mmap
import os
import signal
import subprocess
import sys
from typing import Any

import pytest

from peercron.execution import death_signal
from peercron.execution.death_signal import DeathSignal
from peercron.execution.posix_spawn import Spawner


def start_sleep() -> int:
    return Spawner(()).spawn("/bin/sleep", ["sleep", "60"], {}, (0, 1, 2))


@pytest.mark.processes
def test_this_kernel_supports_death_signals() -> None:
    # Check this in a new process with one thread. The process of the tests has several threads, and any of them may get
    # the signal.
    program = "from peercron.execution.death_signal import is_supported; print(is_supported())"
    assert (
        subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout == "True\n"
    )


def test_the_protected_group_is_killed_when_the_write_end_closes() -> None:
    first, second, pipe = start_sleep(), start_sleep(), DeathSignal()
    pipe.protect(first)
    pipe.protect(second)
    pipe.close_write_end()
    assert os.waitpid(second, 0)[1] == signal.SIGKILL
    assert os.waitpid(first, os.WNOHANG) == (0, 0), "only the last group gets the signal"
    os.kill(first, signal.SIGKILL)
    os.waitpid(first, 0)
    pipe.close()


def test_a_group_that_is_released_stays_alive() -> None:
    pid, pipe = start_sleep(), DeathSignal()
    pipe.protect(pid)
    pipe.protect(0)
    pipe.close_write_end()
    os.kill(pid, signal.SIGTERM)
    assert os.waitpid(pid, 0)[1] == signal.SIGTERM
    pipe.close()


def test_a_kernel_that_refuses_the_settings_does_not_support_death_signals(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> int:
        raise OSError("not supported")

    open_files, blocked = os.listdir("/proc/self/fd"), signal.pthread_sigmask(signal.SIG_BLOCK, ())
    monkeypatch.setattr(fcntl, "fcntl", refuse)
    assert not death_signal.is_supported()
    assert (os.listdir("/proc/self/fd"), signal.pthread_sigmask(signal.SIG_BLOCK, ())) == (open_files, blocked)


@pytest.mark.parametrize("sent", [False, True])
def test_a_kernel_must_really_send_the_signal(monkeypatch: pytest.MonkeyPatch, *, sent: bool) -> None:
    """Some sandboxes accept the calls of `fcntl`, but never send the signal."""
    received: Any = object() if sent else None
    close, open_files, events = DeathSignal.close, os.listdir("/proc/self/fd"), []

    def wait(signals: set[int], timeout_s: float) -> Any:
        events.append((signals, timeout_s, os.listdir("/proc/self/fd") == open_files))
        return received

    def close_all(pipe: DeathSignal) -> None:
        events.append("the write end is open" if pipe.write_end >= 0 else "the write end is closed")
        close(pipe)

    monkeypatch.setattr(DeathSignal, "protect", lambda _, group: events.append(group))
    monkeypatch.setattr(DeathSignal, "close", close_all)
    monkeypatch.setattr(signal, "sigtimedwait", wait)
    assert death_signal.is_supported() is sent
    # The kernel sends the signal only if the read end is still open when the write end closes.
    assert events == [os.getpgrp(), "the write end is closed", ({signal.SIGURG}, 0, True)]


def test_a_pipe_takes_as_little_memory_as_possible() -> None:
    """A node has many such pipes, and the kernel limits the total size of all pipes of a user."""
    pipe = DeathSignal()
    assert fcntl.fcntl(pipe.write_end, fcntl.F_GETPIPE_SZ) == mmap.PAGESIZE
    pipe.close()
