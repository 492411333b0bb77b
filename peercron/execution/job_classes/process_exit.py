"""Ends a class process as Python does: it waits for threads, calls the exit handlers, and writes out open files.

The threads of a job that has succeeded are part of its run. The shepherd limits the time of the rest of the exit.
"""

from __future__ import annotations

import atexit
import gc
import io
import logging
import math
import os
import signal
import stat
import sys
import threading
import weakref
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, NoReturn

from peercron.execution.constants import PROCESS_NAMES_MAX
from peercron.execution.lease import now
from peercron.jobs.tracebacks import format_traceback

#: The threads of a failed job get its `kill_grace` to end, and at least this long. A process that has waited for a run
#: gives them only this long: they are from its imports, and the exit handlers need the rest of its time.
THREADS_S_MIN: Final = 1.0
#: The exit code of a run that TERM has ended.
CANCELLED: Final = 128 + signal.SIGTERM
#: The threads that modules have started during their import. These usually never end, so the exit does not wait for
#: them. A wait would delay each run, also the runs of other modules.
_threads_of_imports: set[threading.Thread] = set()


class ProcessExit:
    """The exit of this process. Create it before the imports of the jobs. `send` sends a message to the shepherd."""

    def __init__(self, send: Callable[..., None]) -> None:
        self._send = send
        self.term, self.files = TermSignal(), OpenFiles()
        #: Belongs to the thread that calls the exit handlers.
        self._calls_handlers = threading.RLock()
        self._has_begun = False
        atexit.register(self._after_handlers)

    def flush_files(self) -> None:
        if failure := self.files.flush():
            self._send(failed=failure)

    def exit(self, code: int, threads_s: float) -> NoReturn:
        """Exit as Python does, but wait for threads only this long, or until TERM. Then report the end of the job."""
        self._has_begun, is_over = True, threading.Event()
        self.term.has_come = False
        self.term.catch(is_over.set, interrupts=True)
        gc.unfreeze()
        atexit.register(self._before_handlers, code)
        try:
            arguments = (code, is_over, max(threads_s, THREADS_S_MIN))
            threading.Thread(target=self._limit_threads, args=arguments, name="peercron exit", daemon=True).start()
        except RuntimeError:  # no further thread can start, so the shepherd must limit the exit
            self._send(ended=code & 0xFF)
        sys.exit(code & 0xFF)

    def exit_without_threads(self, code: int) -> NoReturn:
        """Call the exit handlers, and exit. The other threads end in the middle of their work."""
        self._has_begun = True
        self._send(ended=code & 0xFF)
        atexit._run_exitfuncs()  # noqa: SLF001 - Python's own exit would first wait for the threads
        exit_at_once(code)

    def _before_handlers(self, code: int) -> None:
        self._calls_handlers.acquire()
        self._send(ended=code & 0xFF)

    def _limit_threads(self, code: int, is_over: threading.Event, threads_s: float) -> None:
        self._wait_for_threads(is_over, threads_s)
        if _awaited_threads() and self._calls_handlers.acquire(blocking=False):
            is_cut = is_over.is_set() and threads_s == math.inf and _has_work_in_threads()
            self.exit_without_threads(CANCELLED if is_cut else code)

    def _wait_for_threads(self, is_over: threading.Event, threads_s: float) -> None:
        until_s, is_told = now() + threads_s, threads_s < math.inf
        while (left_s := until_s - now()) > 0 and not is_over.wait(min(left_s, THREADS_S_MIN)):
            if not _has_work_in_threads():
                return
            if not is_told:
                names, is_told = listed([each.name for each in _awaited_threads()]), True
                with suppress(OSError, ValueError):  # the job has closed the stream
                    sys.stderr.write(f"the run waits for its threads: {names}; make an endless one a daemon\n")

    def _after_handlers(self) -> None:
        if self._has_begun:
            self.flush_files()
            if failure := self.files.close_compressed():
                self._send(failed=failure)
            if threading.current_thread() is threading.main_thread():
                signal.signal(signal.SIGTERM, signal.SIG_IGN)  # Python drops its handlers before it closes the files


def has_threads_of_job() -> bool:
    """Return whether the job has left a thread for which Python would wait."""
    return not _threads_of_imports.issuperset(_awaited_threads())


def _has_work_in_threads() -> bool:
    # Python's exit first lets the pools of `concurrent.futures` finish. Only then does its main thread count as ended.
    return threading.main_thread().is_alive() or has_threads_of_job()


def remember_threads_of_imports() -> None:
    """Call this before a run. No earlier run has left a thread, or the process would have been replaced."""
    _threads_of_imports.update(_awaited_threads())


def _awaited_threads() -> list[threading.Thread]:
    return [each for each in threading.enumerate() if not each.daemon and each is not threading.main_thread()]


def listed(names: list[str]) -> str:
    """Return the first names, for a message."""
    different = list(dict.fromkeys(names))
    return ", ".join(name[:40] for name in different[:PROCESS_NAMES_MAX]) + ", …" * (len(different) > PROCESS_NAMES_MAX)


def exit_code_of(stop: SystemExit) -> int:
    """Return the exit code for `sys.exit`, and write its text."""
    if stop.code is None or isinstance(stop.code, int):
        return stop.code or 0
    sys.stderr.write(f"{stop.code}\n")
    return 1


def exit_if_forked(pid: int, error: BaseException | None) -> None:
    """End a child that the job has forked in the process `pid`, when it leaves the job's function."""
    if os.getpid() == pid:
        return
    code = 0 if error is None else 1
    with suppress(Exception):  # the streams may be closed
        if isinstance(error, SystemExit):
            code = exit_code_of(error)
        elif error is not None:
            sys.stderr.write(format_traceback(error))
        gc.unfreeze()
        OpenFiles().flush()
    exit_at_once(code)


def exit_at_once(code: int) -> NoReturn:
    """Write out the standard streams, and exit."""
    for stream in (sys.stdout, sys.stderr):
        with suppress(Exception):  # the job has closed or replaced the stream
            stream.flush()
    os._exit(code & 0xFF)


# TERM in a class process that has begun a run. Before that, TERM kills the process.

#: The signals that a forking thread had blocked before its fork.
_masks: dict[int, set[int | signal.Signals]] = {}


class TermSignal:
    """Remembers TERM, so that the process can end as Python does. Only for the main thread."""

    def __init__(self) -> None:
        self.has_come = False
        self._action: Callable[[], object] | None = None

    def catch(self, action: Callable[[], object] | None = None, *, interrupts: bool = False) -> None:
        """Call `action` once at TERM, or now if it has come. `interrupts`: TERM also ends a blocking system call."""
        self._action = action
        signal.signal(signal.SIGTERM, self._handle)
        signal.siginterrupt(signal.SIGTERM, interrupts)
        if self.has_come:
            self._handle()

    def repeat(self, action: Callable[[], object]) -> None:
        """Let another TERM call `action` in the main thread. Works in any thread."""
        self._action = action
        signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGTERM)

    def _handle(self, *_: object) -> None:
        self.has_come = True
        action, self._action = self._action, None
        if action is not None:
            action()


def keep_term_from_children() -> None:
    """Let TERM kill a forked child, as `multiprocessing` expects. It would reach the parent's event loop instead."""
    os.register_at_fork(before=_block, after_in_parent=_unblock, after_in_child=_reset)


def _block() -> None:
    _masks[threading.get_ident()] = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])


def _unblock() -> None:
    signal.pthread_sigmask(signal.SIG_SETMASK, _masks.pop(threading.get_ident(), ()))


def _reset() -> None:
    signal.set_wakeup_fd(-1)
    if isinstance(getattr(signal.getsignal(signal.SIGTERM), "__self__", None), TermSignal):
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
    _unblock()


# Writes out what the open files and log handlers of a class process have buffered.

_BUFFERED: Final = (io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom)
#: Module -> its class of files that are unreadable until they are closed.
_COMPRESSED: Final = {"zipfile": "ZipFile", "gzip": "GzipFile", "bz2": "BZ2File", "lzma": "LZMAFile"}


class OpenFiles:
    """Python has no list of its files. So this searches all objects, but only after the descriptors have changed."""

    def __init__(self) -> None:
        self._files: weakref.WeakSet[Any] = weakref.WeakSet()
        self._count, self._descriptors = 0, set[tuple[str, int]]()

    def search(self) -> None:
        """Find the files that were opened since the last search. It does not see objects after `gc.freeze`."""
        descriptors, known = _descriptors(), list(filter(_takes_writes, self._files))
        if descriptors and (descriptors != self._descriptors or len(known) != self._count):
            found = [each for each in gc.get_objects() if issubclass(type(each), _BUFFERED)]
            self._files = weakref.WeakSet(filter(_takes_writes, (*known, *found)))
            self._count, self._descriptors = len(self._files), descriptors

    def flush(self) -> str:
        """Write out all buffers. Returns the reason if a file has refused that, or ""."""
        _flush_log_handlers()
        self.search()
        failure = ""
        for file in list(self._files):
            failure = _write_out(file, file.flush) or failure
        return failure

    def close_compressed(self) -> str:
        """Give compressed files their end, after a `flush`. Returns a reason as that does.

        Python's exit may close the file below such a one first.
        """
        if not self._files:
            return ""
        gc.unfreeze()
        objects, failure = gc.get_objects(), ""
        for module, name in _COMPRESSED.items():
            kind = getattr(sys.modules.get(module), name, ())
            for file in [each for each in objects if issubclass(type(each), kind)]:
                failure = _write_out(file, file.close) or failure
        return failure


def _write_out(file: Any, write: Callable[[], object]) -> str:
    try:
        with suppress(ValueError, AttributeError):  # another thread has closed it, or it was never opened
            write()
    except OSError as error:
        name = getattr(file, "name", "a file")
        return f"the last writes to {name} are lost ({error.strerror}); close the file before the job returns"
    return ""


def _descriptors() -> set[tuple[str, int]]:
    """Return the number and the inode of each open file or pipe, except the standard streams."""
    found = set()
    with suppress(OSError):  # no descriptor is free
        for number in os.listdir("/proc/self/fd"):
            with suppress(OSError):  # that of the listing itself
                status = os.fstat(int(number))
                if int(number) > 2 and stat.S_IFMT(status.st_mode) in (stat.S_IFREG, stat.S_IFIFO, stat.S_IFCHR):
                    found.add((number, status.st_ino))
    return found


def _takes_writes(file: Any) -> bool:
    try:
        return not file.closed and file.writable() and file.fileno() > 2
    except Exception:  # noqa: BLE001 - it is detached, in memory, or wraps an object of the job
        return False


def _flush_log_handlers() -> None:
    if (handlers := sys.modules.get("logging.handlers")) is None:
        return
    for logger in (logging.root, *logging.root.manager.loggerDict.values()):
        for handler in getattr(logger, "handlers", ()):
            if isinstance(handler, handlers.MemoryHandler) and handler.flushOnClose:
                with suppress(OSError, ValueError):  # as in `logging.shutdown`
                    handler.flush()
