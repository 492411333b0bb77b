"""Runs one worker as a process: signals, systemd, exit codes, and graceful shutdown."""

from __future__ import annotations

import asyncio
import logging
import os
import sys
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

from peercron.daemon.logged_steps import log_service_steps
from peercron.daemon.signals import Signals
from peercron.daemon.systemd import SystemdReporter
from peercron.errors import ConfigError, DataDirError, DataDirInUse, DataDirNotMounted, PeercronError, Refused
from peercron.execution.cpu_time_slice import SHORT_NS, set_time_slice
from peercron.execution.http_calls import http_client  # noqa: F401 - an upgrade may replace it before the first HTTP job
from peercron.system.config.own_service import own_steps, require_own_disk
from peercron.system.config.worker_settings import TOKEN_VARIABLE, WorkerSettings
from peercron.system.host.open_files_limit import raise_soft_limit
from peercron.system.text.control_characters import printable
from peercron.worker.injected_dependencies import WorkerDependencies
from peercron.worker.worker import Worker

Duty = Callable[[Worker], Coroutine[Any, Any, None]]

log = logging.getLogger(__name__)


class _WorkerReporter(SystemdReporter):
    """Tells systemd about a worker. It counts as started as soon as its guardian runs, even without its cluster."""

    worker: Worker | None = None

    def _is_ready(self) -> bool:
        return self.worker is not None

    def _restart_ends_runs(self) -> bool:
        return self.worker is not None and self.worker.supervisor.ends_with_node()

    def _status(self) -> str:
        if self.worker is None:
            return "is starting"
        session = self.worker.session
        return f"worker {self.worker.settings.name}, {' '.join(session.problem.split()) or f'voter {session.url}'}"


async def run_worker(settings: WorkerSettings) -> int:
    """Run one worker until SIGTERM, SIGINT or SIGUSR2, and return the exit code.

    0: the worker stopped normally.
    1: a service manager should start it again. The disk is full, the guardian did not start, a newer release wrote the
    data directory, its disk is not mounted yet, or another process still runs with that directory or a copy of it.
    2: it should not. The settings or the data directory cannot be used, or the cluster refuses the worker.
    """
    received = Signals.unset()
    signals = received.handle()
    try:
        return await run_until_stopped(
            WorkerDependencies(settings), received, partial(_reload_modules, received.reloading)
        )
    finally:
        signals.ignore()


async def run_until_stopped(dependencies: WorkerDependencies, received: Signals, duty: Duty) -> int:
    """Like `run_worker`, for a caller that handles the signals already. `duty` runs until the worker begins to stop."""
    # The guardian inherits this environment, and a job can refer to any of its variables.
    for name in (TOKEN_VARIABLE, "PEERCRON_TOKEN_FILE"):
        os.environ.pop(name, None)
    settings, reporter = dependencies.settings, _WorkerReporter()
    log_service_steps()
    raise_soft_limit()
    set_time_slice(SHORT_NS)
    reporter.start()
    try:
        require_own_disk(settings.data_dir)
        worker = Worker(settings, dependencies)
        await worker.start()
        reporter.worker = worker
        await _run(worker, received, reporter, duty)
    except (PeercronError, OSError) as error:
        return _exit(error)
    finally:
        reporter.stop()
    return 0 if worker.error is None else _exit(worker.error)


async def _run(worker: Worker, received: Signals, reporter: SystemdReporter, duty: Duty) -> None:
    log.info("worker_started", extra={"id": worker.id})
    serving = asyncio.create_task(duty(worker))
    ends = [asyncio.create_task(event.wait()) for event in (received.stopping, worker.ended)]
    await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
    for task in (serving, *ends):
        task.cancel()
    worker.hurry = received.hurrying
    reporter.stop(worker.settings.stop_wait_ms / 1000)
    log.info("worker_stopping")
    await worker.stop(restart=received.restarting.is_set())


async def _reload_modules(reloading: asyncio.Event, worker: Worker) -> None:
    while worker.settings.imports:
        await reloading.wait()
        reloading.clear()
        await worker.import_modules(again=True)


def _exit(error: PeercronError | OSError) -> int:
    """Print the error for the user and return the exit code."""
    sys.stderr.writelines(f"peercron: {printable(line)}\n" for line in (*str(error).splitlines(), *own_steps(error)))
    can_pass = isinstance(error, OSError | DataDirInUse | DataDirNotMounted)
    return 2 if isinstance(error, ConfigError | DataDirError | Refused) and not can_pass else 1
