"""Creates groups of processes whose memory the kernel limits (cgroup v2), if this node may create groups.

The node may do so if systemd has delegated the node's own group (`Delegate=`). A group can have limits only if
its parent group holds no processes. So the first guardian moves all processes of the node's group into a new subgroup.
Without delegation, the guardian leaves the processes where they are. Moving them could disturb the manager of a
container, which puts further processes into the same group.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from typing import Final

_MOUNT: Final = "/sys/fs/cgroup"
_NODE: Final = "peercron-node"
_RUN: Final = "peercron-run-"
#: The guardian moves all processes of the node's group into the subgroup _NODE. Processes may fork meanwhile, so it
#: repeats this until none is left, but at most this many times.
_MOVES_MAX: Final = 10


def prepare_parent() -> str:
    """Return the folder in which this node may create groups, or an empty text if it may not."""
    try:
        folder = os.path.normpath(f"{_MOUNT}/{_own_group()}")
        if os.path.basename(folder) == _NODE:  # an earlier guardian has prepared this group
            _remove_old_groups(os.path.dirname(folder))
            return os.path.dirname(folder)
        if "memory" not in _read(f"{folder}/cgroup.controllers").split() or not _is_delegated(folder):
            return ""
        _move_processes(folder, f"{folder}/{_NODE}")
        _write(f"{folder}/cgroup.subtree_control", "+memory")
    except OSError:
        return ""
    return folder


@contextlib.contextmanager
def own_group_kept() -> Iterator[None]:
    """Bring this process back into its group if the block has moved it. Raises OSError if that fails."""
    try:
        before = _own_group()
    except OSError:
        before = ""
    yield
    if before and _own_group() != before:
        _write(f"{_MOUNT}{before}/cgroup.procs", str(os.getpid()))


def _remove_old_groups(parent: str) -> None:
    """Remove the groups of earlier attempts, except those that still have processes."""
    for name in os.listdir(parent):
        if name.startswith(_RUN):
            with contextlib.suppress(OSError):
                os.rmdir(f"{parent}/{name}")


def _own_group() -> str:
    """Return the path of this process's group, relative to _MOUNT. Raises OSError if the host has only cgroup v1."""
    for line in _read("/proc/self/cgroup").splitlines():
        if line.startswith("0::"):
            return line[3:]
    raise FileNotFoundError("no cgroup v2")


def _is_delegated(folder: str) -> bool:
    """Tell whether systemd lets the unit manage the groups in this folder."""
    for name in ("user.delegate", "trusted.delegate"):
        with contextlib.suppress(OSError):
            if os.getxattr(folder, name) == b"1":
                return True
    # Before version 251, systemd marks the group only for root. But it gives a delegated group to the service's user.
    return folder.endswith(".service") and os.stat(folder).st_uid == os.geteuid() != os.stat(f"{folder}/..").st_uid


def _move_processes(source: str, target: str) -> None:
    os.makedirs(target, exist_ok=True)
    for _ in range(_MOVES_MAX):
        pids = _read(f"{source}/cgroup.procs").split()
        if not pids:
            return
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                _write(f"{target}/cgroup.procs", pid)


def _read(path: str) -> str:
    with open(path, encoding="ascii") as file:
        return file.read()


def _write(path: str, text: str) -> None:
    descriptor = os.open(path, os.O_WRONLY | os.O_CLOEXEC)
    try:
        os.write(descriptor, text.encode())
    finally:
        os.close(descriptor)


class MemoryGroup:
    """A group for a process and all its future descendants. Together they can use at most `limit` bytes of memory: the
    kernel kills all of them if they need more.

    Raises OSError if the group cannot be created.
    """

    def __init__(self, parent: str, limit: int, pid: int) -> None:
        self._folder = f"{parent}/{_RUN}{os.getpid()}"
        os.mkdir(self._folder)
        try:
            _write(f"{self._folder}/memory.max", str(limit))
            _write(f"{self._folder}/memory.oom.group", "1")
            with contextlib.suppress(FileNotFoundError):  # some hosts have no swap accounting
                _write(f"{self._folder}/memory.swap.max", "0")
            _write(f"{self._folder}/cgroup.procs", str(pid))
        except OSError:
            self.remove()
            raise

    def was_exceeded(self) -> bool:
        """Tell whether the kernel has killed the processes because they needed too much memory."""
        try:
            events = dict(line.split() for line in _read(f"{self._folder}/memory.events").splitlines())
        except OSError:
            return False
        return int(events.get("oom_kill", 0)) > 0

    def lift(self) -> None:
        """Remove the memory limit, so that it does not apply to processes that keep running after the attempt."""
        with contextlib.suppress(OSError):
            _write(f"{self._folder}/memory.max", "max")
            _write(f"{self._folder}/memory.swap.max", "max")

    def remove(self) -> None:
        """Remove the group, unless it still has processes."""
        with contextlib.suppress(OSError):
            os.rmdir(self._folder)
