"""Starts the processes of an application in a folder of their own, finds all of them, and ends them."""

from __future__ import annotations

import argparse
import compileall
import ctypes
import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from benchmarks.support.cluster import THIS_CHECKOUT, BenchmarkFailed, temporary_folder
from benchmarks.support.process_usage import with_descendants

#: Timeout of a start and of an end, and the pause between two checks.
PATIENCE_S, POLL_S = 120.0, 0.02
_PR_SET_CHILD_SUBREAPER: Final = 36


def adopt_orphans() -> None:
    if ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0):
        raise BenchmarkFailed("cannot adopt the orphans of the application, so they would not be counted")


def processes() -> list[int]:
    """Return the ids of all processes of the application. Its orphans are children of this process."""
    with suppress(OSError):  # a process has ended meanwhile
        return with_descendants(os.getpid())[1:]
    return processes()


def wait_until(condition: Callable[[], object], subject: str) -> None:
    until_s = time.monotonic() + PATIENCE_S
    while not condition():
        if time.monotonic() > until_s:
            raise BenchmarkFailed(f"waited {PATIENCE_S:.0f} s for {subject}")
        time.sleep(POLL_S)


def _reap() -> bool:
    """Collect the children that have ended. Return True if none is left."""
    try:
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    except ChildProcessError:
        return True
    return False


def release_folder(text: str) -> Path:
    """Read an argument that names a checkout or an unpacked wheel, and give that its bytecode."""
    package = Path(text, "peercron").resolve()
    if not (package / "__main__.py").is_file():  # Python would take the installed code instead
        raise argparse.ArgumentTypeError(f"{text} is no checkout of peercron")
    compileall.compile_dir(package, quiet=2)
    return package.parent


class Programs:
    """The processes of one system. They run in `folder`, and write their output to a log there.

    They have the package `peercron` of `checkout`, and always the benchmarks of this one.
    """

    def __init__(self, folder: Path, checkout: Path = THIS_CHECKOUT) -> None:
        (own := folder / "path").mkdir()
        (own / "benchmarks").symlink_to(THIS_CHECKOUT / "benchmarks")
        self.environ = os.environ | {"PYTHONPATH": f"{own}{os.pathsep}{checkout}"}
        self.folder, self.log = folder, folder / "log"
        self.started: dict[str, subprocess.Popen[str]] = {}

    def start(self, name: str, *command: str) -> subprocess.Popen[str]:
        with self.log.open("ab") as log:
            self.started[name] = subprocess.Popen(
                command,
                cwd=self.folder,
                env=self.environ,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE if name == "caller" else log,
                stderr=log,
                text=True,
            )
        return self.started[name]

    def end(self) -> None:
        for pid in processes():  # a node would wait 15 s for a new process of its application
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        for process in self.started.values():
            process.communicate()
        wait_until(_reap, "the end of all processes")


@contextmanager
def programs_of(checkout: Path = THIS_CHECKOUT) -> Iterator[Programs]:
    """Yield `Programs` in a new folder, and end them. A BenchmarkFailed gets their log."""
    with temporary_folder() as folder:
        programs = Programs(folder, checkout)
        try:
            yield programs
        except BenchmarkFailed as error:
            raise BenchmarkFailed(f"{error}:\n{programs.log.read_text(encoding='utf-8')}") from None
        finally:
            programs.end()
