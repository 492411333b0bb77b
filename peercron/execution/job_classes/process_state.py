"""The state of a class process that a run must not pass on to the next one.

Context variables, the environment and the working directory are restored. After any other change, the process is not
used again. The globals of modules stay, as they do in the application's process.
"""

from __future__ import annotations

import contextvars
import copy
import ctypes
import os
import resource
import signal
import sys
import threading
import time
from contextlib import suppress
from typing import Final

from peercron.execution.constants import REUSED_GROWTH_BYTES_MAX

#: A thread that was told to end gets this long. POLL_S is the pause between two looks.
ENDING_THREADS_S, POLL_S = 0.1, 0.002
#: The threads with which Sentry sends its events start with the first event. They do no work of a run.
SENDER_THREADS: Final = ("sentry-sdk.", "sentry.")
#: The kernel cannot reset the peak memory of a process's ended children. So a later run may be charged this much.
PEAK_ERROR_BYTES_MAX: Final = 8 * 1024 * 1024

_SIGNALS: Final = tuple(signal.Signals)
_LIMITS: Final = tuple({value for name, value in vars(resource).items() if name.startswith("RLIMIT_")})
_TIMERS: Final = (signal.ITIMER_REAL, signal.ITIMER_VIRTUAL, signal.ITIMER_PROF)

_libc = ctypes.CDLL(None)


class ProcessState:
    """The state of a class process after its imports, and before its first run. Raises OSError."""

    def __init__(self) -> None:
        self._environ, self._directory = dict(os.environb), os.getcwd()
        self._settings, self._threads, self._resident_bytes = _settings(), _threads(), _memory_bytes(b"VmRSS:")
        self._context = contextvars.copy_context()
        self._cpu_before_ms = 0.0
        _reset_peak()

    def begin_run(self) -> contextvars.Context:
        """Start to count the usage of a run, and return its context: the variables as the imports have set them.

        Their values are copies, because Sentry and `decimal` change theirs in place.
        """
        self._cpu_before_ms, context = _cpu_ms(), contextvars.Context()
        for variable, value in self._context.items():
            is_copied = isinstance(value, dict | list | set) or hasattr(type(value), "__copy__")
            context.run(variable.set, copy.copy(value) if is_copied else value)
        return context

    def usage(self) -> dict[str, float]:
        """Return what the run has used, together with the children that it has waited for."""
        return {"cpu_ms": _cpu_ms() - self._cpu_before_ms, "peak_bytes": _peak_bytes()}

    def restore(self, ended_thread: int | None = None) -> bool:
        """Undo a run, and write out its output. Returns False if the process must not serve another run.

        `ended_thread` is the native id of a thread that was joined. The kernel may list it for another moment.
        """
        try:
            if _has_children() or not self._have_threads_ended(ended_thread) or _settings() != self._settings:
                return False
            sys.stdout.flush()
            sys.stderr.flush()
            _libc.fflush(None)
            os.chdir(self._directory)
            self._restore_variables()
            return not _has_children() and self._has_freed_memory()  # a thread may have forked before its end
        except (OSError, ValueError):  # for example, the run has closed a stream
            return False

    def _have_threads_ended(self, ended_thread: int | None) -> bool:
        for _ in range(round(ENDING_THREADS_S / POLL_S)):
            senders = {each.native_id for each in threading.enumerate() if each.name.startswith(SENDER_THREADS)}
            if _threads() <= {*self._threads, *senders, ended_thread}:
                return True
            time.sleep(POLL_S)  # noqa: TID251 - the event loop of the run is closed
        return False

    def _restore_variables(self) -> None:
        found = dict(os.environb)
        for name in found.keys() - self._environ.keys():
            del os.environb[name]
        os.environb.update(self._environ.items() - found.items())
        time.tzset()

    def _has_freed_memory(self) -> bool:
        resident = _memory_bytes(b"VmRSS:")
        if resident > self._resident_bytes + REUSED_GROWTH_BYTES_MAX:
            return False
        _reset_peak()
        return _peak_bytes() <= resident + PEAK_ERROR_BYTES_MAX


def _settings() -> tuple[object, ...]:
    """Return the settings of this process that a run can change."""
    os.umask(umask := os.umask(0o077))
    return (
        umask,
        (os.getresuid(), os.getresgid(), os.getgroups()),
        os.getpriority(os.PRIO_PROCESS, os.getpid()),
        [resource.getrlimit(limit) for limit in _LIMITS],
        # The event loop of a run sets the handler of TERM, and then the default.
        [signal.getsignal(signum) for signum in _SIGNALS if signum != signal.SIGTERM],
        [signal.getitimer(timer)[0] > 0 for timer in _TIMERS],
        [(status.st_dev, status.st_ino) for status in map(os.fstat, range(3))],
        (sys.stdin, sys.stdout, sys.stderr),
    )


def _threads() -> set[int]:
    """Return the native ids of all threads, also of those that Python does not know."""
    return set(map(int, os.listdir("/proc/self/task")))


def _has_children() -> bool:
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return False
    return True


def _cpu_ms() -> float:
    usages = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    return sum(usage.ru_utime + usage.ru_stime for usage in usages) * 1_000


def _peak_bytes() -> int:
    """Return the highest peak of this process and its ended children. Its own `ru_maxrss` may be that of its parent."""
    return max(_memory_bytes(b"VmHWM:"), resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss * 1_024)


def _reset_peak() -> None:
    with suppress(OSError), open("/proc/self/clear_refs", "wb", buffering=0) as file:  # some sandboxes lack the file
        file.write(b"5")


def _memory_bytes(field: bytes) -> int:
    """Return a size from this process's status, or 0 if the kernel does not have it."""
    with open("/proc/self/status", "rb", buffering=0) as file:
        words = file.readall().partition(field)[2].split(maxsplit=1)
    return int(words[0]) * 1_024 if words else 0
