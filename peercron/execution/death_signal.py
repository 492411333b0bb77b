"""Lets the kernel kill a command when its shepherd dies, even if the guardian hangs.

Only the shepherd holds the write end of a pipe. When the shepherd dies, that end closes, and the kernel sends the
signal to the command (F_SETOWN and F_SETSIG in fcntl(2)).

PR_SET_PDEATHSIG would have the same effect, but a process can only set it for itself. So the shepherd would have to run
Python code in a forked child, which is much slower than posix_spawn.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import signal
from collections.abc import Collection


class DeathSignal:
    """A pipe whose read end sends a signal to a process group when the last write end closes.

    The guardian keeps the read end open until the shepherd has exited. Without the read end, the kernel sends nothing.
    """

    def __init__(self, signum: int = signal.SIGKILL) -> None:
        """Open the pipe.

        Raises OSError if the kernel cannot send a signal when a pipe closes, or if too many files are open.
        """
        self.read_end, self.write_end = os.pipe2(os.O_CLOEXEC)
        try:
            # Use the smallest size, because the kernel limits the total size of all pipes of a user.
            fcntl.fcntl(self.read_end, fcntl.F_SETPIPE_SZ, 1)
            fcntl.fcntl(self.read_end, fcntl.F_SETSIG, signum)
            fcntl.fcntl(self.read_end, fcntl.F_SETFL, os.O_ASYNC)
        except OSError:
            self.close()
            raise

    def protect(self, group: int) -> None:
        """Set the process group that gets the signal. With 0, no signal is sent.

        The kernel remembers the group itself, not its number. So a later group with the same number gets no signal.
        """
        fcntl.fcntl(self.read_end, fcntl.F_SETOWN, -group)

    def close_write_end(self) -> None:
        os.close(self.write_end)
        self.write_end = -1

    def close(self) -> None:
        os.close(self.read_end)
        if self.write_end >= 0:
            self.close_write_end()


class GroupDeathSignals:
    """Lets the kernel kill whole process groups when this process dies, even if no other process of peercron is left.

    Each group has a pipe of which only this process holds both ends. The end that closes last sends the signal.
    """

    def __init__(self) -> None:
        self._pipes: dict[int, DeathSignal] = {}

    def protect(self, groups: Collection[int]) -> None:
        """Replace the groups that get the signal. Leaves out those for which the kernel has no pipe."""
        for group in self._pipes.keys() - groups:
            pipe = self._pipes.pop(group)
            for end in (pipe.read_end, pipe.write_end):
                fcntl.fcntl(end, fcntl.F_SETOWN, 0)
            pipe.close()
        for group in groups:
            with contextlib.suppress(OSError):
                if group not in self._pipes:
                    pipe = self._pipes[group] = DeathSignal()
                    fcntl.fcntl(pipe.write_end, fcntl.F_SETSIG, signal.SIGKILL)
                    fcntl.fcntl(pipe.write_end, fcntl.F_SETFL, os.O_ASYNC)
                for end in (self._pipes[group].read_end, self._pipes[group].write_end):
                    fcntl.fcntl(end, fcntl.F_SETOWN, -group)


def is_supported() -> bool:
    """Tell whether the kernel can send a signal when a pipe closes. Some sandboxes cannot.

    The test sends this process a signal that has no effect.
    """
    harmless = {signal.SIGURG}
    blocked = signal.pthread_sigmask(signal.SIG_BLOCK, harmless)
    try:
        death_signal = DeathSignal(signal.SIGURG)
        death_signal.protect(os.getpgrp())
        death_signal.close_write_end()
        death_signal.close()
        return signal.sigtimedwait(harmless, 0) is not None
    except OSError:
        return False
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, blocked)
