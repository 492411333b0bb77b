"""Runs the node of a host as a worker: `Node(role="worker")`. The voters run elsewhere, without the application."""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import socket
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from peercron.client.blocking_connection import Connection
from peercron.client.launcher.node_spec import NodeSpec
from peercron.client.node_directory import NodeRecord, write_record
from peercron.core.names import DEFAULT_NAMESPACE
from peercron.daemon.run_worker import run_until_stopped
from peercron.daemon.signals import SignalHandlers, Signals
from peercron.embedded.host_node.connections import Connections
from peercron.embedded.host_node.environment import follow_environment
from peercron.embedded.host_node.forwarded_log import forward_job_lines, forward_log
from peercron.embedded.host_node.placement import DEFAULTS
from peercron.embedded.settings import settings_of
from peercron.errors import ConfigError, PeercronError, Problem, Refused
from peercron.execution.attached.processes import AttachedProcesses
from peercron.execution.interfaces import Executor, ImportedModule
from peercron.execution.supervisor import application_of
from peercron.formats.api import routes
from peercron.formats.api.caller_headers import OWN_HEADER
from peercron.formats.api.code_header import CODE_HEADER, encode_code
from peercron.formats.api.credentials import with_pin
from peercron.system.background_tasks import start_task
from peercron.system.config.worker_settings import WorkerSettings, load_worker
from peercron.system.host.atomic_files import make_folders
from peercron.system.late_imports import keep_copy
from peercron.worker.injected_dependencies import WorkerDependencies
from peercron.worker.worker import Worker

#: Timeout of one request that defines jobs, and the pause before it is repeated.
IMPORT_S, PAUSE_S = 10.0, 1.0
#: Pause between two tries to take over the jobs that another group of workers has.
TAKE_OVER_S: Final = 10.0

log = logging.getLogger(__name__)


async def _report_skipped(
    skipped: list[dict[str, str]],
    module: str,
    executor: Executor,
    *,
    may_move: bool,
    imported: list[str],
    namespace: str,
    problems: list[str],
) -> list[str]:
    """Return the keys of the skipped jobs that have moved to the module. Without any, add the others to `problems`."""
    if not skipped:
        return []
    from peercron.node.python_jobs.jobs_from_modules import (
        compare_modules,  # imported here, because most workers never need it
    )

    owners = {each["job"]: each["module"] for each in skipped if each.get("module")}
    rivals = await compare_modules(
        executor, module, owners, is_one_program=True, imported=imported, namespace=namespace
    )
    if may_move and rivals.moved:
        return rivals.moved
    for each in skipped:
        if each["job"] in rivals.clashes:
            log.error("import_refused", extra={"owner": module, "reason": rivals.clashes[each["job"]]})
            problems.append(rivals.clashes[each["job"]])
        elif each["job"] not in rivals.outdated:
            log.warning("import_skipped", extra={"job": each["job"], "reason": each["reason"]})
            if "group" not in each:  # otherwise the job runs in that group, until `_take_over` gets it
                problems.append(f"{each['job']}: {each['reason']}")
    return []


def _with_checked_pools(modules: list[ImportedModule]) -> list[ImportedModule]:
    """Refuse the jobs that disagree about a pool. A voter sees only one module at a time."""
    tables = (table for each in modules if each.document for table in each.document["jobs"])
    if not any(isinstance(table.get("pool"), dict) for table in tables):
        return modules
    from peercron.node.python_jobs.pools_from_modules import (
        without_contradictions,  # imported here, because few workers need it
    )

    return without_contradictions(modules)


def _targets_of(tables: list[dict[str, Any]], namespace: str) -> dict[str, str]:
    return ImportedModule("", {"jobs": tables}).targets(namespace)


def _check(table: dict[str, Any], defined: dict[str, str], namespace: str) -> None:
    """Raise ConfigError if the import has refused this job, or if one of the `defined` jobs has its name."""
    (key,) = _targets_of([table], namespace)
    clash = (
        f"{defined[key]} is the job {key} too, and only that one runs: give one another name" if key in defined else ""
    )
    if reason := table.get("refused") or clash:
        raise ConfigError([Problem("", reason)])


def _log_refusal(module: str, prefix: str, error: Exception) -> list[str]:
    """Return the reason in a list. It is empty if the token may define no jobs, which a jobs.toml then does."""
    advice = "the token needs --namespace; or define the jobs in a jobs.toml"
    hint = {"advice": advice} if isinstance(error, Refused) and error.code == "forbidden" else {}
    reason = "; ".join(line.removeprefix("jobs[0].") for line in str(error).splitlines())
    log.error("import_refused", extra={"owner": module, "reason": prefix + reason} | hint)
    return [] if hint else [prefix + reason]


class HostWorker:
    """The worker of the application whose data directory is `folder`. `flags` are options of `peercron worker`."""

    def __init__(self, folder: Path, spec: NodeSpec, received: Signals, flags: dict[str, Any]) -> None:
        self._folder, self._received, self._attached = folder, received, AttachedProcesses()
        self._connections = Connections(spec, received, self._attached)
        follow_environment(self._attached)
        own = {"ephemeral": spec["leaves"], "data_dir": str(folder / "worker"), "import_env": ("*",)}
        written = settings_of(spec["options"], is_worker=True)
        own |= {key: value for key, value in DEFAULTS.items() if not flags[key] and key not in written}
        self._settings: WorkerSettings = replace(load_worker(flags | own, os.environ), has_parent=True)
        self._dependencies = WorkerDependencies(self._settings, attached=self._attached)
        #: Key -> "module:Class" of the jobs that the last import has defined. None: an import is going on.
        self._targets: dict[str, str] | None = {}
        #: The modules of the last import.
        self._imported: list[str] = []
        #: Its requests whose jobs were skipped, because the module has defined them for another group.
        self._waiting: list[dict[str, Any]] = []
        #: Why it has left out jobs.
        self._problems: list[str] = []
        #: The header with the versions of these modules.
        self._code: dict[str, str] = {}
        #: Its requests that have changed nothing, because other workers have newer code.
        self._outdated: list[dict[str, Any]] = []
        #: The namespace of the jobs that name none, as the last response to an import has told.
        self._namespace = DEFAULT_NAMESPACE

    async def run(self, listener: socket.socket, signals: SignalHandlers) -> int:
        settings, connections = self._settings, self._connections
        signals.handlers[signal.SIGTERM] = signals.handlers[signal.SIGINT] = connections.terminate
        forward_log(connections.log, settings.name, settings.log_format, settings.log_level)
        forward_job_lines(connections, settings)
        make_folders(settings.data_dir, mode=0o700)
        ca_file = str(settings.cacert.absolute()) if settings.cacert else ""
        record = write_record(self._folder, NodeRecord(urls=settings.addresses, ca_file=ca_file), serves=True)
        await connections.start(listener)
        connections.announce("", list(settings.addresses), serves=True)
        try:
            return await run_until_stopped(self._dependencies, self._received, self._serve)
        finally:
            connections.stop_listening()
            os.close(record)
            await asyncio.sleep(0)  # sends the last lines of the log

    async def _serve(self, worker: Worker) -> None:
        """Define the jobs whenever a process brings a newer version of a module. Runs until the worker stops."""
        application = application_of(worker.supervisor)
        assert application is not None, "the worker has attached processes"
        application.attempts.imported_target = lambda key: (
            None if self._targets is None or application.modules.has_news() else self._targets.get(key, "")
        )
        copying = start_task(keep_copy(self._folder))
        try:
            await worker.ready.wait()
            while True:
                while application.modules.has_news():
                    await self._import(worker)
                self._connections.announce(worker.settings.name, list(worker.settings.addresses), serves=True)
                application.processes.confirm_import()
                try:
                    async with asyncio.timeout(TAKE_OVER_S if self._waiting or self._outdated else None):
                        await application.processes.changed()
                except TimeoutError:
                    self._waiting = [body for body in self._waiting if not await self._take_over(body)]
                    if self._outdated and await self._is_newest(self._outdated[0]):
                        await self._import(worker)
        finally:
            copying.cancel()
            self._connections.stop_listening()

    async def _take_over(self, body: dict[str, Any]) -> bool:
        """Repeat a request of the last import, and return whether the other group has given up its jobs."""
        with suppress(PeercronError):
            sent = body | {"is_repeated": True}
            request = partial(self._connection().request, headers=self._code)
            response = await asyncio.to_thread(request, *routes.IMPORT_WORKER_JOBS, sent)
            return "outdated" not in response.json and not any("group" in each for each in response.json["skipped"])
        return False

    async def _is_newest(self, body: dict[str, Any]) -> bool:
        """Repeat a request of the last import, and return whether the newer code has gone."""
        with suppress(PeercronError):
            request = partial(self._connection().request, headers=self._code)
            return "outdated" not in (await asyncio.to_thread(request, *routes.IMPORT_WORKER_JOBS, body)).json
        return False

    async def _import(self, worker: Worker) -> None:
        executor, self._targets, self._waiting, self._outdated = worker.supervisor, None, [], []
        targets: dict[str, str] = {}
        self._problems, self._attached.refusals = [], {}
        scanned = await executor.scan(renew_class_processes=False)
        modules = _with_checked_pools(scanned)
        self._code = {CODE_HEADER: encode_code(worker.id, {each.module: each.digest for each in scanned})}
        self._imported = [each.module for each in modules]
        for index, found in enumerate(modules, 1):
            targets |= await self._define(found, executor, [key for each in modules[index:] for key in each.targets()])
        self._targets, worker.import_problem = targets, "; ".join(self._problems)

    async def _define(self, found: ImportedModule, executor: Executor, kept: list[str]) -> dict[str, str]:
        """Define the jobs of a module, and return their targets. Later modules may take over the jobs in `kept`."""
        if found.document is None:
            more = {"traceback": found.traceback} if found.traceback else {}
            log.error("import_failed", extra={"module_name": found.module, "reason": found.problem} | more)
            self._problems.append(f"{found.module}: {found.problem}")
            return {}
        for module, reason in found.document.get("failed", {}).items():  # the request could not spare its jobs
            log.error("import_failed", extra={"module_name": found.module, "reason": f"{module}: {reason}"})
            self._problems.append(f"{module}: {reason}")
            return {}
        tables = found.document["jobs"]
        try:
            return await self._send(found, tables, executor, kept)
        except (ConfigError, Refused) as error:
            if error.code == "forbidden" or not tables:
                self._problems += _log_refusal(found.module, "", error)
                return {}
        return await self._define_each(found, executor, kept)

    async def _define_each(self, found: ImportedModule, executor: Executor, kept: list[str]) -> dict[str, str]:
        """Define each job with a request of its own. A job that is refused keeps its earlier version."""
        targets: dict[str, str] = {}
        waiting, kept = (found.document or {})["jobs"], [*kept, *found.targets()]
        while True:
            refused: list[tuple[dict[str, Any], Exception]] = []
            for table in waiting:
                try:
                    _check(table, targets, self._namespace)
                    targets |= await self._send(found, [table], executor, kept)
                except (ConfigError, Refused) as error:
                    refused.append((table, error))
            if len(refused) in (0, len(waiting)):
                break
            waiting = [table for table, _ in refused]  # a job may need one that comes after it
        for table, why in refused:
            reasons = _log_refusal(found.module, f"{table['class'].rpartition(':')[2]}: ", why)
            self._problems += reasons
            self._attached.refusals.setdefault(found.module, []).extend(reasons)
        return targets

    async def _send(
        self, found: ImportedModule, tables: list[dict[str, Any]], executor: Executor, kept: list[str]
    ) -> dict[str, str]:
        """Make these the jobs of a module, and return their targets. Raises ConfigError or Refused."""
        module, logged, known = found.module, "", (found.document or {}).get("parameters", {})
        parameters = {table["class"]: known[table["class"]] for table in tables if table["class"] in known}
        body: dict[str, Any] = {"module": module, "jobs": tables}
        body |= {key: value for key, value in (("kept", kept), ("parameters", parameters)) if value}
        while True:
            try:
                request = partial(self._connection().request, headers=self._code, again=True)
                response = await asyncio.to_thread(request, *routes.IMPORT_WORKER_JOBS, body)
            except (ConfigError, Refused):
                raise
            except PeercronError as error:
                if (reason := "; ".join(str(error).splitlines())) != logged:
                    logged = reason
                    log.warning("import_waits", extra={"owner": module, "reason": reason})
                await asyncio.sleep(PAUSE_S)
                continue
            answer, self._namespace = response.json, response.headers.get(OWN_HEADER.lower(), DEFAULT_NAMESPACE)
            if reason := answer.get("outdated"):
                log.warning("import_outdated", extra={"module_name": module, "reason": reason})
                self._outdated.append(body)
                return {}
            skipped, may_move = answer["skipped"], "moved" not in body
            if not (
                moved := await _report_skipped(
                    skipped,
                    module,
                    executor,
                    may_move=may_move,
                    imported=self._imported,
                    namespace=self._namespace,
                    problems=self._problems,
                )
            ):
                self._waiting += [body] * any("group" in each for each in skipped)
                keys = {each["job"] for each in skipped}
                return {key: target for key, target in _targets_of(tables, self._namespace).items() if key not in keys}
            body["moved"] = moved

    def _connection(self) -> Connection:
        settings = self._settings
        token = with_pin(settings.read_token(), self._dependencies.authorities.pin)  # the secret may have been changed
        return Connection(settings.addresses, IMPORT_S, token, str(settings.cacert or "") or None)
