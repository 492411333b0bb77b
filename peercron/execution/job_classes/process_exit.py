"""Ends a class process as Python does: it waits for threads, calls the exit handlers, and writes out open files.

The outcome of the run is fixed before that. The shepherd kills a process whose exit takes too long, and adds a note.
"""

from __future__ import annotations

import atexit
import gc
import io
import logging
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

#: Threads get the job's `kill_grace` to end, and at least this long. A process that has waited for a run gives them
#: only this long: they are from its imports, and the exit handlers need the rest of its time.
THREADS_S_MIN: Final = 1.0
AT_A_STOP: Final = "at the timeout or a stop"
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
        if note := self.files.flush():
            self._send(note=note)

    def exit(self, code: int, threads_s: float) -> NoReturn:
        """Exit as Python does, but wait for threads only this long, or until TERM."""
        self._has_begun, is_over = True, threading.Event()
        self.term.has_come = False
        self.term.catch(is_over.set, interrupts=True)
        gc.unfreeze()
        atexit.register(self._calls_handlers.acquire)
        with suppress(RuntimeError):  # no further thread can start; the shepherd still limits the exit
            arguments = (code, is_over, max(threads_s, THREADS_S_MIN))
            threading.Thread(target=self._limit_threads, args=arguments, name="peercron exit", daemon=True).start()
        sys.exit(code & 0xFF)

    def note_threads(self, when: str) -> None:
        """Send a note if there are threads for which Python would wait."""
        if names := [each.name for each in _awaited_threads()]:
            advice = "join them before the job returns, or make them daemons"
            self._send(note=f"threads were ended {when}: {listed(names)}; {advice}")

    def exit_without_threads(self, code: int) -> NoReturn:
        """Call the exit handlers, and exit. The other threads end in the middle of their work."""
        self._has_begun = True
        atexit._run_exitfuncs()  # noqa: SLF001 - Python's own exit would first wait for the threads
        exit_at_once(code)

    def _limit_threads(self, code: int, is_over: threading.Event, threads_s: float) -> None:
        when = self._wait_for_threads(is_over, threads_s)
        if _awaited_threads() and self._calls_handlers.acquire(blocking=False):
            self.note_threads(when)
            self.exit_without_threads(code)

    def _wait_for_threads(self, is_over: threading.Event, threads_s: float) -> str:
        """Return when the remaining threads must end, with the words for the note."""
        until_s = now() + threads_s
        while (left_s := until_s - now()) > 0:
            if is_over.wait(min(left_s, THREADS_S_MIN)):
                return AT_A_STOP
            # Python first lets the pools of `concurrent.futures` finish. Only then does its main thread count as ended.
            if not threading.main_thread().is_alive() and _threads_of_imports.issuperset(_awaited_threads()):
                return "that an import had started"
        return f"{threads_s:g} s after the job (kill_grace)"

    def _after_handlers(self) -> None:
        if self._has_begun:
            self.flush_files()
            if note := self.files.close_compressed():
                self._send(note=note)
            if threading.current_thread() is threading.main_thread():
                signal.signal(signal.SIGTERM, signal.SIG_IGN)  # Python drops its handlers before it closes the files


def remember_threads_of_imports() -> None:
    """Call this before a run. No earlier run has left a thread, or the process would have been replaced."""
    _threads_of_imports.update(_awaited_threads())


def _awaited_threads() -> list[threading.Thread]:
    return [each for each in threading.enumerate() if not each.daemon and each is not threading.main_thread()]


def listed(names: list[str]) -> str:
    """Return the first names, for a note."""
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
        """Write out all buffers. Returns a note about a file that has refused that, or ""."""
        _flush_log_handlers()
        self.search()
        note = ""
        for file in list(self._files):
            note = _write_out(file, file.flush) or note
        return note

    def close_compressed(self) -> str:
        """Give compressed files their end, after a `flush`. Returns a note as that does.

        Python's exit may close the file below such a one first.
        """
        if not self._files:
            return ""
        gc.unfreeze()
        objects, note = gc.get_objects(), ""
        for module, name in _COMPRESSED.items():
            kind = getattr(sys.modules.get(module), name, ())
            for file in [each for each in objects if issubclass(type(each), kind)]:
                note = _write_out(file, file.close) or note
        return note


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
