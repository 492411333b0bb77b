"""Makes this process the scheduler for development, now or when the process that schedules has ended."""

from __future__ import annotations

import asyncio
import logging
import os
import threading
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from typing import Any, Final

from peercron.client import development_directory
from peercron.client.application import Application
from peercron.client.development_directory import SCHEDULING, try_lock
from peercron.client.node_directory import NodeRecord
from peercron.client.own_cluster import STARTED
from peercron.embedded.in_process_jobs import ApplicationJobs
from peercron.errors import ConfigError, Problem
from peercron.execution.attached.processes import AttachedProcesses
from peercron.system.host.systems import system_name

#: Pause between two tries for the lock.
POLL_S: Final = 0.2
#: How long the scheduler may take to stop.
STOP_S: Final = 10.0

log = logging.getLogger("peercron.development")


class DevelopmentAttachment:
    """Takes the place of `Attachment` on macOS and Windows. Use it in the event loop that is to run the jobs.

    The scheduler has a thread of its own, so a job or a request handler may block that loop with `enqueue_sync`.
    """

    def __init__(
        self, application: Application, jobs: ApplicationJobs, on_node: Callable[[str, list[str]], None]
    ) -> None:
        self._application, self._folder, self._jobs, self._on_node = application, application.folder, jobs, on_node
        self._loop = asyncio.get_running_loop()
        #: Completes when this process knows whether it schedules, and when the thread has ended.
        self._decided: asyncio.Future[None] = self._loop.create_future()
        self._ended = asyncio.Event()
        self._own_loop, self._stopping = asyncio.new_event_loop(), asyncio.Event()
        self._thread = threading.Thread(target=self._serve, name="peercron scheduler", daemon=True)

    async def start(self) -> None:
        """Return without waiting for the scheduler. Raises ConfigError if the data directory cannot be used."""
        self._application.is_attached, self._application.has_failed = True, False
        STARTED.add(self._application)
        self._thread.start()
        await self._decided

    async def close(self) -> None:
        if self._thread.is_alive():
            _call_in(self._own_loop, self._stopping.set)
            with suppress(TimeoutError):
                await asyncio.wait_for(self._ended.wait(), STOP_S)
        self._jobs.disconnected()

    def _decide(self, error: Exception | None = None) -> None:
        if self._decided.done():
            if error is not None:
                log.error("no job runs in this process, because its scheduler has failed: %s", error, exc_info=error)
        elif isinstance(error, OSError):
            advice = "give a folder that this user can write to"
            problem = Problem("data_dir", f"cannot use {self._folder}: {error.strerror or error}; {advice}")
            self._decided.set_exception(ConfigError([problem]))
        elif error is not None:
            self._decided.set_exception(error)
        else:
            self._decided.set_result(None)

    # The methods below run in the scheduler's thread.

    def _serve(self) -> None:
        try:
            with asyncio.Runner(loop_factory=lambda: self._own_loop) as runner:
                runner.run(self._run())
        except Exception as error:  # noqa: BLE001 - the application's loop raises or logs it
            self._application.has_failed = True
            _call_in(self._loop, self._decide, error)
        finally:
            _call_in(self._loop, self._ended.set)

    async def _run(self) -> None:
        has_waited = False
        while (lock := try_lock(self._folder, SCHEDULING)) is None:
            if not has_waited:
                has_waited = True
                log.warning(
                    "another process schedules for %s, and runs the calls of this one; on %s this process runs no job"
                    " until that one has ended",
                    self._folder,
                    system_name(),
                )
                _call_in(self._loop, self._decide)
            record, serves = development_directory.read_record(self._folder)
            if record is not None and serves:
                self._announce(record)
            with suppress(TimeoutError):
                await asyncio.wait_for(self._stopping.wait(), POLL_S)
                return
        with closing(lock):
            log.warning(
                "on %s peercron is a scheduler for development: %sschedules, calls and results are not kept when this"
                " process ends, all jobs run in it, and none is killed; production needs Linux",
                system_name(),
                "this process takes over with an empty state; " if has_waited else "",
            )
            _call_in(self._loop, self._decide)
            await self._schedule()

    async def _schedule(self) -> None:
        from peercron.embedded.development.scheduler import running_node  # only one process needs a node's modules

        processes = AttachedProcesses()
        async with running_node(self._folder, processes) as record:
            process = processes.attach(os.getpid(), partial(_call_in, self._loop, self._jobs.receive))
            _call_in(self._loop, self._jobs.connected, partial(_call_in, self._own_loop, process.receive))
            self._announce(record)
            await self._stopping.wait()

    def _announce(self, record: NodeRecord) -> None:
        _call_in(self._loop, self._on_node, record.address, list(record.urls))


def _call_in(loop: asyncio.AbstractEventLoop, function: Callable[..., object], *args: Any) -> None:
    with suppress(RuntimeError):  # the loop is closed
        loop.call_soon_threadsafe(function, *args)
