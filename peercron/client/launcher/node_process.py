"""Starts the node of a host, unless another process has done so. `cli.host_node` is the program that it starts."""

from __future__ import annotations

import errno
import json
import logging
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from peercron.client.launcher import node_socket
from peercron.client.launcher.node_spec import INSTALLED_IN, OWN_VARIABLES, NodeSpec
from peercron.client.node_directory import START_LOCK, STDERR, try_lock
from peercron.clock import SystemClock
from peercron.system.host.atomic_files import make_folders

PROGRAM: Final = "peercron.cli.host_node"
#: A node must not inherit these variables of systemd. Otherwise it would report its own shutdown, and systemd would end
#: the whole application.
SYSTEMD_VARIABLES: Final = frozenset({"NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC", "LISTEN_PID", "LISTEN_FDS"})
#: Initial and maximum time between two starts of a node that fails. The time doubles with each start.
RESTART_S, RESTART_S_MAX = 1.0, 30.0
#: The lock file has the time and the pause in its first bytes, and the settings of that start after them. Earlier
#: releases read only the first part. A node that refuses its settings writes the reason behind this record.
TIMES_BYTES, RECORD_BYTES_MAX = 100, 1_024
#: So much of the end of a failed node's standard error is logged.
STDERR_BYTES_MAX: Final = 8_192

log = logging.getLogger("peercron.embedded.node_process")  # applications configure their log by this name

#: Descriptors that a forked child must not keep: it would hold the lock, or make its dead parent look attached.
_private: set[int] = set()
#: The nodes that this process has started, and has not seen end.
_children: list[subprocess.Popen[bytes]] = []


@contextmanager
def closed_in_children(descriptor: int) -> Iterator[None]:
    _private.add(descriptor)
    try:
        yield
    finally:
        _private.discard(descriptor)


def _after_fork() -> None:
    # The numbers stay in use, because inherited objects may close them later.
    for descriptor in _private:
        with suppress(OSError), open(os.devnull, "rb") as nothing:
            os.dup2(nothing.fileno(), descriptor, inheritable=False)
    _private.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)


class NodeStarter:
    """Starts nodes for one process of the application whose data directory is `folder`."""

    def __init__(self, folder: Path, spec: NodeSpec) -> None:
        self._folder, self._spec = folder, spec
        self._child: subprocess.Popen[bytes] | None = None

    def prepare_folder(self) -> None:
        """Create the data directory. Raises OSError if this process cannot write into it."""
        try:
            make_folders(self._folder)
            if not os.access(self._folder, os.W_OK):
                raise PermissionError(errno.EACCES, os.strerror(errno.EACCES))
        except OSError as error:
            advice = "let the user of this process write there, or give another folder as data_dir"
            text = f"cannot keep the data of the node in {self._folder}: {error.strerror}; {advice}"
            raise OSError(error.errno, text) from error

    def try_start(self) -> bool:
        """Start a node, unless one runs or the pause after a failed one is not over. Raises OSError.

        The node inherits the lock and the listening socket. So processes can connect as soon as this returns.
        """
        self.prepare_folder()
        lock = try_lock(self._folder / START_LOCK)
        if lock is None:
            return False
        try:
            with closed_in_children(lock):
                self._log_last_words()
                if not self._record_start(lock):
                    return False
                with node_socket.listen(self._folder) as listener, closed_in_children(listener.fileno()):
                    self._spawn(lock, listener.fileno())
        finally:
            os.close(lock)
        return True

    @property
    def has_live_node(self) -> bool:
        """Whether the last node that this process has started has not ended yet."""
        return self._child is not None and self._child.poll() is None

    def exit_status(self) -> int | None:
        """Return, once, the exit status of the last node that this process has started. None: it has not ended."""
        _children[:] = [child for child in _children if child.poll() is None]
        if self._child is None or (status := self._child.returncode) is None:
            return None
        self._child = None
        return status

    def take_refusal(self) -> str:
        """Return why a node has refused these settings since this process asked, or "". No later start logs it."""
        identity = self._spec["identity"]
        with suppress(OSError, ValueError):
            digest, at_s, reason = json.loads((self._folder / START_LOCK).read_bytes()[RECORD_BYTES_MAX:])
            if digest == identity["digest"] and identity["began_s"] <= at_s <= SystemClock().monotonic():
                os.truncate(self._folder / STDERR, 0)
                return str(reason)
        return ""

    def _log_last_words(self) -> None:
        """Log what the last node wrote when it failed. No process was connected to it any more by then."""
        with suppress(FileNotFoundError), open(self._folder / STDERR, "r+b") as file:
            file.seek(max(0, file.seek(0, os.SEEK_END) - STDERR_BYTES_MAX))
            if text := file.read().decode(errors="replace").strip():
                log.error("the node in %s has ended, and wrote: %s", self._folder, text)
            file.truncate(0)

    def _record_start(self, lock: int) -> bool:
        """Note this start in the lock file, which a node empties when it ends normally. False: it is too early.

        The pause is shared, so that 32 processes do not start a failing node 32 times. A new process does not wait,
        because it may bring the remedy. So may a process with other settings, which waits only half of the pause.
        """
        now_s, identity = SystemClock().monotonic(), self._spec["identity"]
        record, settings = os.pread(lock, RECORD_BYTES_MAX, 0), f"{identity['version']} {identity['digest']}\n".encode()
        try:
            last_s, pause_s = map(float, record[:TIMES_BYTES].split())
        except ValueError:
            last_s = pause_s = 0.0
        if not identity["began_s"] < last_s <= now_s or now_s > last_s + pause_s + RESTART_S_MAX:
            pause_s = 0.0
        elif now_s < last_s + (pause_s if record.startswith(settings, TIMES_BYTES) else pause_s / 2):
            return False
        times = f"{now_s:20.6f} {min(2 * pause_s, RESTART_S_MAX) or RESTART_S:5.1f}\n".encode()
        with suppress(OSError):  # if the disk is full, the node says so
            os.pwrite(lock, times.ljust(TIMES_BYTES) + settings, 0)
        return True

    def _spawn(self, lock: int, listener: int) -> None:
        environ = {name: value for name, value in os.environ.items() if name not in OWN_VARIABLES | SYSTEMD_VARIABLES}
        environ["PYTHONPATH"] = os.pathsep.join(dict.fromkeys([*filter(_has_libraries, sys.path), INSTALLED_IN]))
        words = (str(self._folder), str(lock), str(listener), json.dumps(self._spec))
        stderr = os.open(self._folder / STDERR, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
        try:
            self._child = subprocess.Popen(
                (interpreter(), "-P", "-m", PROGRAM, *words),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=stderr,
                env=environ,
                pass_fds=(lock, listener),
                start_new_session=True,  # Ctrl-C and a closed terminal must reach only the application
            )
        finally:
            os.close(stderr)
        _children.append(self._child)


def leave_refusal(lock: int, spec: NodeSpec, reason: str) -> None:
    """In a node, leave the reason for `take_refusal`. It outlasts the start of a node with other settings."""
    with suppress(OSError):
        os.ftruncate(lock, RECORD_BYTES_MAX)
        refusal = json.dumps([spec["identity"]["digest"], SystemClock().monotonic(), reason])
        os.pwrite(lock, refusal.encode(), RECORD_BYTES_MAX)


def interpreter() -> str:
    """Return the path of this program's Python. In a server that embeds Python, `sys.executable` may be the server."""
    if not os.path.basename(sys.executable).startswith(("python", "pypy")):
        name = f"python{sys.version_info.major}.{sys.version_info.minor}"
        for prefix in (sys.prefix, sys.base_prefix):
            if os.access(path := os.path.join(prefix, "bin", name), os.X_OK):
                return path
    return sys.executable


def _has_libraries(entry: str) -> bool:
    """Return whether the node may need this entry of `sys.path`. The application's own folders are left out."""
    path = Path(entry)
    if not path.is_absolute():
        return False
    is_python = any(path.is_relative_to(Path(prefix, sys.platlibdir)) for prefix in (sys.prefix, sys.base_prefix))
    return is_python or entry == INSTALLED_IN or (os.path.isdir(path) and any(path.glob("*.dist-info")))
