"""Makes sure that no process of an earlier guardian is alive, unless the node has adopted that guardian.

The guardian runs each attempt under a child process, a shepherd. The guardian and all shepherds share one file lock. A
shepherd exits only when its attempt's processes are dead, so a free lock normally means that nothing is left.

If a shepherd was killed, its attempt's processes may live on without holding the lock. This module finds them through
the attempt records.

Processes that a job keeps in the background are left alone. Their shepherd has released the lock.
"""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from peercron.errors import DataDirError
from peercron.execution.attempt_records import MARK_VARIABLE, AttemptRecord, boot_id, find_by_identity, read_record
from peercron.execution.constants import LEFTOVER_GRACE_S_MAX, LEFTOVER_KILL_S, SWEEP_S_MIN
from peercron.execution.guardian.folders import LOCK_NAME, guardian_folders
from peercron.execution.host_processes import Process, descendants_in, process_table, send_signal_to_all
from peercron.execution.lease import now
from peercron.execution.termination import KillBackoff
from peercron.system.host.locked_directory import open_lock
from peercron.system.service_steps import JOIN_ANEW, advised


def refuse_copy(data_dir: Path) -> None:
    """Raise DataDirError if this is a copy of a directory that is in use on this host. Changes nothing.

    The records of such a copy name the processes of the original, so a node would kill these as leftovers.
    """
    for folder in guardian_folders(data_dir):
        if (guardian := lock_holder(folder)) and (original := _other_folder(guardian, folder / LOCK_NAME)):
            raise DataDirError(
                advised(
                    f"{data_dir} is a copy of {original}, which process {guardian.pid} uses on this host; "
                    "give a further node an empty --data-dir, or stop the original first",
                    JOIN_ANEW,
                )
            )


def _other_folder(guardian: Process, own_lock: Path) -> str:
    """Return the folder whose lock the guardian holds. Empty: it holds `own_lock`, or it or its folder is gone."""
    try:
        links = list(Path(f"/proc/{guardian.pid}/fd").iterdir())
    except PermissionError:
        return "a directory of another user" if guardian.alive and not is_locked(own_lock.parent) else ""
    except OSError:
        return ""
    for link in links:
        with suppress(OSError):
            # The name of a deleted file has a suffix here, as after `mv` to another disk.
            if (lock := link.readlink()).name == LOCK_NAME and not link.samefile(own_lock):
                return str(lock.parent)
    return ""


def claim_guardian_lock(folder: Path, wait_s: float | None = None) -> int:
    """Wait for the end of all processes of the guardian in a folder, and kill those that do not end in time.

    `wait_s` is the time that they get. None: as `self_ending_s` says.

    Returns the descriptor of the lock file, which is locked. This function blocks, so call it in a thread. Raises
    DataDirError if a process cannot be killed.
    """
    lock = open_lock(folder / LOCK_NAME)
    try:
        if not take_lock(lock, self_ending_s(folder) if wait_s is None else wait_s):
            _kill_lock_holder(folder)
            kill_recorded(folder / "attempts")
            if not take_lock(lock, LEFTOVER_KILL_S):
                raise DataDirError(f"{folder}: a process of an earlier start holds {LOCK_NAME} and cannot be killed")
        kill_recorded(folder / "attempts")
    except BaseException:
        os.close(lock)
        raise
    return lock


def take_lock(lock: int, timeout_s: float) -> bool:
    """Lock an open file. Returns False if another process still holds the lock after the timeout."""
    import fcntl  # not on Windows

    deadline = now() + timeout_s
    while True:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            if now() >= deadline:
                return False
            _sleep(SWEEP_S_MIN)
        else:
            return True


def _sleep(seconds: float) -> None:
    threading.Event().wait(seconds)


def is_locked(folder: Path) -> bool:
    """Return whether the guardian in a folder, or one of its shepherds, is alive."""
    lock = open_lock(folder / LOCK_NAME)
    try:
        return not take_lock(lock, 0.0)
    finally:
        os.close(lock)


def self_ending_s(folder: Path) -> float:
    """Return how long the attempts of an earlier guardian may take to end by themselves."""
    return _grace_s(folder) + LEFTOVER_KILL_S


def _grace_s(folder: Path) -> float:
    graces = [record.grace_s for record in _read_records(folder / "attempts").values() if record]
    return min(max(graces, default=0.0), LEFTOVER_GRACE_S_MAX)


def _kill_lock_holder(folder: Path) -> None:
    if holder := lock_holder(folder):
        send_signal_to_all([holder], signal.SIGKILL)


def lock_holder(folder: Path) -> Process | None:
    """Return the guardian named in the lock file, if its pid still belongs to the same process."""
    try:
        pid, start, boot = (folder / LOCK_NAME).read_bytes().decode().split()
        holder = find_by_identity((int(pid), int(start)))
    except (OSError, ValueError):
        return None
    return holder if boot == boot_id() else None


def kill_recorded(folder: Path) -> None:
    """Kill all processes that the records in a folder describe, then remove the records.

    Raises DataDirError if a process is still alive after LEFTOVER_KILL_S.
    """
    records = _read_records(folder)
    deadline, backoff = now() + LEFTOVER_KILL_S, KillBackoff()
    while left := _recorded_processes(records.values()):
        send_signal_to_all(left, signal.SIGKILL)
        if now() > deadline:
            pids = ", ".join(str(process.pid) for process in left)
            raise DataDirError(f"{folder}: processes of an earlier start cannot be killed: {pids}")
        backoff.tried(now())
        _sleep(backoff.retry_at - now())
    for path in records:
        with suppress(OSError):  # the disk may be read-only; a record of dead processes does no harm
            path.unlink()


def _read_records(folder: Path) -> dict[Path, AttemptRecord | None]:
    return {path: read_record(path) for path in folder.glob("*.json")}


def _recorded_processes(records: Iterable[AttemptRecord | None]) -> list[Process]:
    """Return the living processes of these attempts.

    These are the recorded processes, all processes whose environment has the PEERCRON_MARK of one of the attempts, and
    the descendants of both.
    """
    boot = boot_id()
    current = [record for record in records if record and record.boot == boot]
    if not current:
        return []
    processes = process_table()
    marks = {f"{MARK_VARIABLE}={record.mark}".encode() for record in current}
    recorded = [
        process for record in current for process in map(find_by_identity, (record.command, record.shepherd)) if process
    ]
    marked = [process for process in processes.values() if not marks.isdisjoint(_environment(process.pid))]
    roots = {process.pid: process for process in (*recorded, *marked)}
    below = {process.pid: process for root in roots for process in descendants_in(processes, root)}
    return [process for process in (roots | below).values() if process.alive]


def _environment(pid: int) -> list[bytes]:
    try:
        return Path(f"/proc/{pid}/environ").read_bytes().split(b"\0")
    except OSError:  # the process has exited, or belongs to another user
        return []
