"""A worker's dependencies on its machine: clock, randomness, disk, network, processes. A simulator replaces them."""

from __future__ import annotations

import fcntl
import os
import random
import secrets
import shutil
import tempfile
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from peercron.clock import Clock, SystemClock
from peercron.errors import DataDirError
from peercron.execution.attached.processes import AttachedProcesses
from peercron.execution.constants import RUNNING_MAX, RUNNING_MAX_MAX
from peercron.execution.guardian_client import unit as guardian_unit
from peercron.execution.interfaces import AttemptResult, ExecutionConfig, Executor
from peercron.execution.leftover_processes import refuse_copy
from peercron.execution.probes.schedule import ProberProtocol
from peercron.execution.probes.single_probe import Prober
from peercron.execution.supervisor import Supervisor
from peercron.system.config.worker_settings import WorkerSettings
from peercron.system.host.file_status import exists
from peercron.system.host.locked_directory import LockedDirectory
from peercron.system.service_steps import SEE_DATA_DIR, advised
from peercron.system.telemetry.job_log import JOB_LOG
from peercron.worker import identity
from peercron.worker.authorities import WorkerAuthorities
from peercron.worker.connections import Connector
from peercron.worker.host_faults import disk_fault
from peercron.worker.websockets import WebSocketConnector

OnStarted = Callable[[str, int, int], None]
OnFinished = Callable[[AttemptResult], None]

_EPHEMERAL_PREFIX: Final = "peercron-ephemeral-"


class TemporaryDirectory(LockedDirectory):
    """A new directory in `parent`, which `close` deletes. Those that killed workers have left there are deleted too."""

    def __init__(self, parent: Path) -> None:
        try:
            parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            for other in parent.glob(f"{_EPHEMERAL_PREFIX}*"):
                _delete_if_abandoned(other)
            path = tempfile.mkdtemp(prefix=_EPHEMERAL_PREFIX, dir=parent)
        except OSError as error:
            reason = f"{parent} cannot be used: {error.strerror}; give another --data-dir"
            raise DataDirError(advised(reason, SEE_DATA_DIR)) from error
        super().__init__(Path(path))

    def close(self) -> None:
        shutil.rmtree(self.path, ignore_errors=True)
        super().close()


class WorkerDependencies:
    """The real dependencies of a worker on this machine. `rng` chooses waits and the order of voters.

    `attached` has the processes of the worker's application, if it is part of one.
    """

    def __init__(
        self,
        settings: WorkerSettings,
        *,
        clock: Clock | None = None,
        rng: random.Random | None = None,
        attached: AttachedProcesses | None = None,
    ) -> None:
        self.settings, self._attached = settings, attached
        self.clock: Final = clock or SystemClock()
        self.rng: Final = rng or random.Random()
        self.authorities: Final = WorkerAuthorities()

    def data_dir(self) -> LockedDirectory:
        """Open and lock the data directory. Raises DataDirError if it cannot be used."""
        if self.settings.ephemeral:
            return TemporaryDirectory(self.settings.data_dir)
        refuse_copy(self.settings.data_dir)
        return LockedDirectory(self.settings.data_dir)

    def disk_fault(self, data_dir: Path, *, tries_writing: bool) -> str:
        """Return why the data directory takes no files, or ""."""
        return disk_fault(data_dir, tries_writing=tries_writing)

    def random_hex(self, size: int) -> str:
        """Return this many bytes that nobody can guess, as text."""
        return secrets.token_hex(size)

    def connector(self) -> Connector:
        return WebSocketConnector(self.settings, self.authorities)

    def prober(self) -> ProberProtocol:
        """Return the object that runs the probes of health checks."""
        return Prober()

    def executor(self, data_dir: Path, on_started: OnStarted, on_finished: OnFinished) -> Executor:
        """Return the supervisor, which runs this worker's attempts."""
        settings = self.settings
        config = ExecutionConfig(
            data_dir,
            settings.name,
            modules=settings.imports,
            import_env=settings.import_env,
            ca=settings.cacert,
            running_max=min(settings.runs_max + RUNNING_MAX, RUNNING_MAX_MAX),
            output_bytes_max=settings.output_bytes_max,
            guardian_socket=settings.guardian_socket,
            guardian_outlives_node=not settings.has_parent and not settings.ephemeral,
            proxy=settings.proxy,
            attached=self._attached,
            job_log=JOB_LOG.log,
        )
        return Supervisor(guardian_unit.checked(config), self.clock, on_started, on_finished)


def _delete_if_abandoned(path: Path) -> None:
    with suppress(OSError):
        # A worker writes its identity only after it has taken the lock. Other users may have directories here too.
        if path.lstat().st_uid == os.geteuid() and exists(path / identity.FILE):
            with (path / "lock").open("rb") as lock:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                shutil.rmtree(path)
