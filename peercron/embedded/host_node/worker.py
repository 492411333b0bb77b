"""Runs the node of a host as a worker: `Node(role="worker")`. The voters run elsewhere, without the application."""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import socket
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from peercron.client.blocking_connection import Connection
from peercron.client.node_directory import NodeRecord, write_record
from peercron.daemon.run_worker import run_until_stopped
from peercron.daemon.signals import SignalHandlers, Signals
from peercron.embedded.host_node.connections import Connections
from peercron.embedded.host_node.environment import follow_environment
from peercron.embedded.host_node.forwarded_log import forward_log
from peercron.embedded.node_spec import NodeSpec
from peercron.errors import ConfigError, PeercronError, Refused
from peercron.execution.attached.processes import AttachedProcesses
from peercron.execution.interfaces import ImportedModule
from peercron.execution.supervisor import application_of
from peercron.system.config.worker_settings import WorkerSettings, load_worker
from peercron.worker.injected_dependencies import WorkerDependencies
from peercron.worker.worker import Worker

IMPORT_PATH: Final = "/v1/workers:import"
#: Timeout of one request that defines jobs, and the pause before it is repeated.
IMPORT_S, PAUSE_S = 10.0, 1.0

log = logging.getLogger(__name__)


class HostWorker:
    """The worker of the application whose data directory is `folder`. `flags` are options of `peercron worker`."""

    def __init__(self, folder: Path, spec: NodeSpec, received: Signals, flags: dict[str, Any]) -> None:
        self._folder, self._received, self._attached = folder, received, AttachedProcesses()
        self._connections = Connections(spec, received, self._attached)
        follow_environment(self._attached)
        own = {"ephemeral": spec["leaves"], "data_dir": str(folder / "worker"), "import_env": ("*",)}
        is_loud = flags["log_level"] or os.environ.get("PEERCRON_LOG_LEVEL")
        flags = flags | own | ({} if is_loud else {"log_level": "warning"})
        self._settings: WorkerSettings = replace(load_worker(flags, os.environ), has_parent=True)

    async def run(self, listener: socket.socket, signals: SignalHandlers) -> int:
        settings, connections = self._settings, self._connections
        signals.handlers[signal.SIGTERM] = signals.handlers[signal.SIGINT] = connections.terminate
        forward_log(connections.log, settings.name, settings.log_format, settings.log_level)
        settings.data_dir.mkdir(mode=0o700, exist_ok=True)
        ca_file = str(settings.cacert.absolute()) if settings.cacert else ""
        record = write_record(self._folder, NodeRecord(urls=settings.addresses, ca_file=ca_file), serves=True)
        await connections.start(listener)
        connections.announce("", list(settings.addresses), serves=True)
        try:
            dependencies = WorkerDependencies(settings, attached=self._attached)
            return await run_until_stopped(dependencies, self._received, self._serve)
        finally:
            connections.stop_listening()
            os.close(record)
            await asyncio.sleep(0)  # sends the last lines of the log

    async def _serve(self, worker: Worker) -> None:
        """Define the jobs whenever a process brings a newer version of a module. Runs until the worker stops."""
        application = application_of(worker.supervisor)
        assert application is not None, "the worker has attached processes"
        try:
            await worker.ready.wait()
            while True:
                while application.modules.has_news():
                    for found in await worker.supervisor.scan(renew_class_processes=False):
                        await self._define(found)
                self._connections.announce(worker.settings.name, list(worker.settings.addresses), serves=True)
                await application.processes.changed()
        finally:
            self._connections.stop_listening()

    async def _define(self, found: ImportedModule) -> None:
        if found.document is None:
            more = {"traceback": found.traceback} if found.traceback else {}
            log.error("import_failed", extra={"module_name": found.module, "reason": found.problem} | more)
            return
        body, logged = {"module": found.module, "jobs": found.document["jobs"]}, ""
        while True:
            try:
                answer = await asyncio.to_thread(
                    partial(self._connection().request, again=True), "POST", IMPORT_PATH, body
                )
            except PeercronError as error:
                reason = "; ".join(str(error).splitlines())
                if isinstance(error, ConfigError | Refused):
                    advice = "the token needs --namespace; or define the jobs in a jobs.toml"
                    hint = {"advice": advice} if isinstance(error, Refused) and error.code == "forbidden" else {}
                    log.error("import_refused", extra={"owner": found.module, "reason": reason} | hint)  # noqa: TRY400
                    return
                if reason != logged:
                    logged = reason
                    log.warning("import_waits", extra={"owner": found.module, "reason": reason})
                await asyncio.sleep(PAUSE_S)
            else:
                for skipped in answer.json["skipped"]:
                    log.warning("import_skipped", extra=skipped)
                return

    def _connection(self) -> Connection:
        settings = self._settings
        return Connection(settings.addresses, IMPORT_S, settings.read_token(), str(settings.cacert or "") or None)
