"""Reads the host's process table, and signals processes without hitting another process that has reused the pid.

This module reads only the files `stat`, `children` and `comm` in /proc/PID. Reading them never blocks, whereas reading
`environ` or `cmdline` can block if the process hangs.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from peercron.execution.constants import SWEEP_ROUNDS_MAX
from peercron.system import linux

_DEAD = (b"Z", b"X", b"x")


class Process(NamedTuple):
    """A row of the process table. `pid` and `start` (clock ticks since boot) together identify one process."""

    pid: int
    parent: int
    start: int
    alive: bool


def find_process(pid: int) -> Process | None:
    """Return the process with this pid, or None. A zombie is returned with `alive` False."""
    return _parse_stat(pid, _read_stat(pid))


def is_running(process: Process) -> bool:
    found = find_process(process.pid)
    return found is not None and found.start == process.start and found.alive


def catches(process: Process, signum: int) -> bool:
    """Return whether the process has a handler for the signal."""
    fields = _fields_of(_read_stat(process.pid))
    return len(fields) > 31 and bool(int(fields[31]) >> (signum - 1) & 1)


def _read_stat(pid: int) -> bytes:
    try:
        descriptor = os.open(f"/proc/{pid}/stat", os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        return b""
    try:
        return os.read(descriptor, 4096)
    except OSError:  # the process ended between open and read
        return b""
    finally:
        os.close(descriptor)


def _fields_of(line: bytes) -> list[bytes]:
    # The command's name is in parentheses, and may itself contain parentheses and spaces.
    return line[line.rfind(b")") + 2 :].split()


def _parse_stat(pid: int, line: bytes) -> Process | None:
    fields = _fields_of(line)
    if len(fields) < 20:
        return None
    # If only the first thread of a process has ended, the process looks like a zombie but is alive.
    alive = fields[0] not in _DEAD or int(fields[17]) > 1
    return Process(pid, parent=int(fields[1]), start=int(fields[19]), alive=alive)


def name_of(process: Process) -> str:
    """Return the name that `ps -o comm` shows, or "?" if the process has exited."""
    try:
        with open(f"/proc/{process.pid}/comm", "rb") as file:
            return file.read().decode(errors="replace").rstrip("\n")
    except OSError:
        return "?"


def session_of(pid: int) -> int:
    """Return the id of a process's session, also of a zombie. 0: the process is gone."""
    try:
        return os.getsid(pid)
    except OSError:
        return 0


def exited_child() -> int:
    """Return the pid of a child that has exited, without reaping it, or 0. Raises ChildProcessError without a child."""
    found = os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    return found.si_pid if found else 0


def oom_kill_count() -> int:
    """Return how many processes the kernel has killed for lack of memory since the boot. 0: it does not say."""
    try:
        with open("/proc/vmstat", "rb") as file:
            return int(file.read().partition(b"\noom_kill ")[2].partition(b"\n")[0])
    except (OSError, ValueError):
        return 0


def process_table() -> dict[int, Process]:
    """Return all processes of the host that this process may see, by pid."""
    found = (find_process(int(name)) for name in os.listdir("/proc") if name.isdigit())
    return {process.pid: process for process in found if process is not None}


def task_count() -> int | None:
    """Return the host's number of processes and threads, or None if the kernel does not report it.

    The kernel counts them anyway, so this is much cheaper than `process_table`.
    """
    try:
        with open("/proc/loadavg", "rb") as file:
            return int(file.read().split()[3].partition(b"/")[2])
    except (OSError, ValueError, IndexError):
        return None


def descendants_in(processes: dict[int, Process], root: int) -> list[Process]:
    """Return the living descendants of a process in a process table, without the process itself."""
    children: dict[int, list[Process]] = {}
    for process in processes.values():
        children.setdefault(process.parent, []).append(process)
    return [process for process in _walk(root, children) if process.alive]


def _walk(root: int, children: dict[int, list[Process]]) -> Iterator[Process]:
    waiting = [root]
    # Processes start and end while the table is read, so it may contain a cycle. `children.pop` visits the children of
    # each process only once, which prevents an endless loop.
    while waiting:
        for child in children.pop(waiting.pop(), ()):
            yield child
            waiting.append(child.pid)


def descendants(root: int) -> list[Process]:
    """Return the living descendants of a process.

    Most kernels list the children of each process. On other kernels, this reads the whole process table.

    The result may lack a child whose sibling exits at the same moment. So a caller that must signal all descendants has
    to call this function repeatedly.
    """
    if not _HAS_CHILDREN_FILES:
        return descendants_in(process_table(), root)
    found: dict[int, Process] = {}
    waiting = [root]
    while waiting:
        for pid in _children(waiting.pop()):
            process = None if pid in found else find_process(pid)
            if process is not None:
                found[pid] = process
                waiting.append(pid)
    return [process for process in found.values() if process.alive]


#: Whether /proc lists the children of each thread. Kernels without CONFIG_PROC_CHILDREN do not list them.
_HAS_CHILDREN_FILES = os.path.exists(f"/proc/self/task/{os.getpid()}/children")


def _children(pid: int) -> list[int]:
    """Return the pids of a process's children. The kernel lists them by thread."""
    pids: list[int] = []
    try:
        for thread in os.listdir(f"/proc/{pid}/task"):
            with open(f"/proc/{pid}/task/{thread}/children", "rb") as children:
                pids.extend(map(int, children.read().split()))
    except OSError:  # the process or one of its threads has ended
        pass
    return pids


def children_of(pid: int) -> list[int]:
    """Return the pids of a process's children, also of those that have exited and are not reaped yet."""
    if _HAS_CHILDREN_FILES:
        return _children(pid)
    return [process.pid for process in process_table().values() if process.parent == pid]


def child_exit_pipe() -> int:
    """Return a descriptor that becomes readable when a child of this process exits. Replaces the SIGCHLD handler."""
    read_end, write_end = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    signal.set_wakeup_fd(write_end, warn_on_full_buffer=False)
    return read_end


def send_signal(process: Process, signum: int) -> bool:
    """Send a signal to exactly this process. Returns False if it has exited or may not be signalled."""
    try:
        descriptor = linux.pidfd_open(process.pid)
    except ProcessLookupError:
        return False
    except OSError:  # old kernels and sandboxes have no pidfd; a short race between check and signal remains
        return _still_exists(process) and _try_signal(os.kill, process.pid, signum)
    try:
        # Check only after `pidfd_open`. From then on the signal cannot hit another process, even if the pid is reused.
        return _still_exists(process) and _try_signal(linux.pidfd_send_signal, descriptor, signum)
    finally:
        os.close(descriptor)


def _still_exists(process: Process) -> bool:
    found = find_process(process.pid)
    return found is not None and found.start == process.start


def _try_signal(send: Callable[[int, int], None], target: int, signum: int) -> bool:
    try:
        send(target, signum)
    except OSError:
        return False
    return True


def send_signal_to_all(processes: Iterable[Process], signum: int) -> None:
    """Send a signal to each process. Unless it is KILL, also send SIGCONT so that a stopped process can handle it."""
    for process in processes:
        if send_signal(process, signum) and signum != signal.SIGKILL:
            send_signal(process, signal.SIGCONT)


def kill_descendants(root: int) -> None:
    """Send KILL to all descendants of a process.

    Processes may be forked meanwhile. So this function searches again until it finds no new descendants, but at most
    SWEEP_ROUNDS_MAX times.
    """
    killed: set[tuple[int, int]] = set()
    for _ in range(SWEEP_ROUNDS_MAX):
        fresh = [process for process in descendants(root) if (process.pid, process.start) not in killed]
        if not fresh:
            return
        send_signal_to_all(fresh, signal.SIGKILL)
        killed |= {(process.pid, process.start) for process in fresh}
