"""Records in the folder attempts/: which processes belong to an attempt.

An attempt's processes may live on if the processes that supervise them (shepherd and guardian) are killed. The node
uses the records to find and kill such leftovers before it starts a new guardian.

A record is written before the command runs. It is not synced to disk, because a power failure that loses the record
also ends the processes. If the disk takes no record, the command runs without one: it may be the job that makes room.
"""

from __future__ import annotations

import errno
import json
import os
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from peercron.execution.host_processes import Process, find_process

#: Every command has this variable with a random value. Child processes inherit the variable, unless the command removes
#: it. So the node can find processes that outlived their shepherd.
MARK_VARIABLE = "PEERCRON_MARK"


class AttemptRecord(NamedTuple):
    """The processes of an attempt, each as (pid, start time). A pair identifies a process only until the next boot."""

    mark: str
    boot: str
    shepherd: tuple[int, int]
    command: tuple[int, int]
    grace_s: float
    #: Without this key, a node of 0.7.0 cannot vouch for the live output.
    has_writer_status: bool = True


def boot_id() -> str:
    """Return the id of the host's current boot. Pids of an earlier boot mean nothing any more."""
    return Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()


def identity_of(process: Process | None) -> tuple[int, int]:
    """Return pid and start time of a process. If it has exited, return (0, 0), which matches no process."""
    return (process.pid, process.start) if process else (0, 0)


def find_by_identity(identity: tuple[int, int]) -> Process | None:
    """Return the process with this pid and start time, or None if it has exited."""
    process = find_process(identity[0])
    return process if process and process.start == identity[1] else None


def write_record(path: str, record: AttemptRecord) -> None:
    """Write a record. Raises OSError if it cannot be written completely.

    An existing record is overwritten in place, never truncated, because an incomplete record would mean that the
    command never ran. So the new record must be at least as long as the old one.
    """
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        data = json.dumps(record._asdict()).encode()
        if os.write(descriptor, data) != len(data):
            raise OSError(errno.ENOSPC, "the attempt record was only partly written")
    finally:
        os.close(descriptor)


def read_record(path: Path) -> AttemptRecord | None:
    """Return a record, or None if it is incomplete (the command never ran) or missing (the attempt has ended)."""
    try:
        found = json.loads(path.read_bytes())
        shepherd, command = ((int(pid), int(start)) for pid, start in (found["shepherd"], found["command"]))
        mark, boot, grace_s = str(found["mark"]), str(found["boot"]), float(found["grace_s"])
        return AttemptRecord(mark, boot, shepherd, command, grace_s)
    except (FileNotFoundError, ValueError, KeyError, TypeError):
        return None


def write_lock_holder(lock: int) -> None:
    """Write this process's identity into the lock file, so that a restarted node can kill this process if it hangs."""
    own = find_process(os.getpid())
    assert own is not None
    with suppress(OSError):  # the disk may be read-only; on a full one, the old content still has its room
        os.ftruncate(lock, os.pwrite(lock, f"{own.pid} {own.start} {boot_id()}\n".encode(), 0))
