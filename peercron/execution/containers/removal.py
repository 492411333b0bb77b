"""Removes containers by their records in the folder attempts/.

A record exists from before the creation of a container until the engine has confirmed that the container is gone.
"""

from __future__ import annotations

import contextlib
import json
import os
import select
import shutil
import signal
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple

from peercron.execution import host_processes, reasons
from peercron.execution.constants import (
    CREATION_SETTLE_S,
    REMOVAL_LATER_PAUSE_S,
    REMOVAL_LATER_TRIES,
    REMOVAL_PAUSE_S,
    REMOVAL_S_MAX,
)
from peercron.execution.containers.engine import Engine, EngineError, after, error_in
from peercron.execution.memory_folder import find_memory_folder
from peercron.system import linux
from peercron.system.host.atomic_files import write_atomically

SUFFIX: Final = ".container"
#: The stages of a container. Only in the stage STARTED can it be running.
CREATING, CREATED, STARTED, EXITED = "creating", "created", "started", "exited"


class ContainerRecord(NamedTuple):
    name: str
    engine: Engine
    stage: str


def record_path(records: str, key: str) -> str:
    return f"{records}/{key}{SUFFIX}"


def client_folder(path: str) -> str:
    """Return the working directory of the client that starts the container of a record. It ends with the record."""
    return f"{path}.cwd"


def write_record(path: str, record: ContainerRecord) -> None:
    """Replace the record in one step. Raises OSError."""
    write_atomically(Path(path), json.dumps(record).encode())


def remove_recorded(path: str, within_s: float = REMOVAL_S_MAX) -> str:
    """Remove the container of a record, and then the record. Returns "", or a text for users if the container stays."""
    if (memory := find_memory_folder(Path(path).parent)) and os.path.exists(spare := memory / Path(path).name):
        path = str(spare)  # the disk was full at the start
    try:
        name, engine, stage = json.loads(Path(path).read_bytes())
    except FileNotFoundError:
        return ""
    except ValueError:  # cut short by a power failure, which has also ended the container
        forget_record(path)
        return ""
    problem = remove(ContainerRecord(name, Engine(*engine), stage), within_s)
    if not problem:
        forget_record(path)
    return problem


def forget_record(path: str) -> None:
    shutil.rmtree(client_folder(path), ignore_errors=True)
    with contextlib.suppress(OSError):
        os.unlink(path)


def remove(record: ContainerRecord, within_s: float = REMOVAL_S_MAX) -> str:
    """Kill and remove a container. Returns "" when the engine no longer lists it, or else a text for users."""
    is_late, has_settled, error = after(within_s), after(min(CREATION_SETTLE_S, within_s / 2)), "no answer in time"
    # A daemon may finish a creation after its client was killed.
    may_appear = record.stage == CREATING
    while not is_late():
        try:
            may_appear = may_appear and not has_settled() and not _is_listed(record, is_late)
            refusal = _kill_and_remove(record, is_late)
            if _is_listed(record, is_late):
                error = refusal or "the engine still lists it"
            elif not may_appear:
                return ""
        except EngineError as failure:
            error = error if is_late() else str(failure)
        _sleep(REMOVAL_PAUSE_S)
    return reasons.container_stays(record.name, record.engine.name, error_in(error), may_run=record.stage == STARTED)


def _sleep(seconds: float) -> None:
    select.select([], [], [], seconds)


def _kill_and_remove(record: ContainerRecord, is_late: Callable[[], bool]) -> str:
    """Return the engine's error, if any. Only its list of containers tells whether the error matters."""
    if record.stage == STARTED:  # this takes effect sooner than `rm --force` of podman
        with contextlib.suppress(EngineError):
            record.engine.call(["kill", record.name], is_late)
    try:
        record.engine.call(["rm", "--force", "--volumes", record.name], is_late)
    except EngineError as error:
        return str(error)
    return ""


def _is_listed(record: ContainerRecord, is_late: Callable[[], bool]) -> bool:
    return bool(record.engine.call(["ps", "--all", "--quiet", f"--filter=name={record.name}"], is_late))


def kill_contained(root: int) -> None:
    """Kill the descendants of a process that run in a container. This needs no engine, but finds only podman's."""
    own = _namespace_depth(os.getpid())
    contained = [process for process in host_processes.descendants(root) if _namespace_depth(process.pid) > own]
    host_processes.send_signal_to_all(contained, signal.SIGKILL)


def _namespace_depth(pid: int) -> int:
    """Return the number of pid namespaces in which a process has a pid. 0: it has exited."""
    try:
        with open(f"/proc/{pid}/status", "rb") as file:
            return next((len(line.split()) - 1 for line in file if line.startswith(b"NSpid:")), 0)
    except OSError:
        return 0


class Remover:
    """A forked child that removes the container of a record, so that its parent need not wait. Raises OSError.

    With `later`, the child tries again and again after a removal has failed. The parent must reap it.
    """

    def __init__(self, path: str, *, later: bool = False) -> None:
        self._answer = linux.file_in_memory(b"")
        try:
            self.pid = os.fork()
        except OSError:
            os.close(self._answer)
            raise
        if self.pid == 0:
            try:
                signal.set_wakeup_fd(-1)
                linux.close_all_but(0, 1, 2, self._answer)
                linux.set_name("peercron-rm")
                os.write(self._answer, json.dumps(_remove_later(path) if later else remove_recorded(path)).encode())
            finally:
                os._exit(0)

    def take_answer(self) -> str | None:
        """Return the result of `remove_recorded`, or None if the child has not got that far. Call this only once."""
        with open(self._answer, "rb") as file:
            file.seek(0)
            data = file.read()
        return str(json.loads(data)) if data else None


def _remove_later(path: str) -> str:
    problem = ""
    for _ in range(REMOVAL_LATER_TRIES):
        _sleep(REMOVAL_LATER_PAUSE_S)
        if not (problem := remove_recorded(path)):
            break
    return problem


def keep_trying(path: str) -> int:
    """Go on removing a container in the background. Returns the pid of the child that does it, or 0."""
    try:
        remover = Remover(path, later=True)
    except OSError:  # the record stays for the next start of the node
        return 0
    remover.take_answer()
    return remover.pid
