"""Finds the jobs in the modules that attached processes declare, without importing them in the node."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from peercron.execution.attached import messages
from peercron.execution.attached.declarations import Declaration
from peercron.execution.attached.messages import Message
from peercron.execution.attached.part_limits import with_part_limits
from peercron.execution.attached.processes import AttachedProcess, AttachedProcesses
from peercron.execution.constants import IMPORT_S_MAX
from peercron.execution.interfaces import ExecutionConfig, ImportedModule
from peercron.execution.job_classes.process_pool import ClassProcessPool, Interpreter, import_environment
from peercron.formats.jobspec.schema import JOB_KEYS

#: With this socket, the application reports its state to systemd. A job must not report for it.
_NOTIFY_VARIABLE: Final = "NOTIFY_SOCKET"


class DeclaredModules:
    """Knows the newest version of each module. It never returns to an older one, so definitions do not flip."""

    def __init__(self, config: ExecutionConfig, processes: AttachedProcesses, pool: ClassProcessPool) -> None:
        self._config, self._processes, self._pool = config, processes, pool
        #: Module -> (`loaded_s` of the process that supplied it, its jobs).
        self._scanned: dict[str, tuple[float, ImportedModule]] = {}
        #: The modules that the last scan has returned.
        self._returned: set[str] = set()
        #: The declaration by which class processes start.
        self._used: Declaration | None = None
        self._answers: dict[AttachedProcess, asyncio.Future[list[ImportedModule] | None]] = {}
        processes.on_message.append(self._handle_message)
        processes.on_change.append(self._handle_change)

    def use_newest(self, module: str = "") -> None:
        """Let the next class processes start like the newest process that declares the module."""
        if (process := self._processes.newest(module)) is not None and process.declaration is not self._used:
            self._used = process.declaration
            self._pool.use(self._interpreter(process.declaration))

    def has_news(self) -> bool:
        """Return whether a process has a newer version of a module than the last scan, or a module has come or gone.

        After the rollback of a rename, the jobs must return to the module of the processes that are still there.
        """
        if self._processes.serving and self._returned != self._scanned.keys() & self._modules():
            return True
        return any(self._is_new(module) for module in self._modules())

    def notice_rollback(self, key: str, target: str) -> None:
        """Ask for another import if a run names a module that has left, and a remaining module has its job.

        The import that followed the end of the module's process may have come before the files were restored.
        """
        if self._processes.declares(target):
            return
        gone = {module for module in self._scanned if target.startswith((f"{module}:", f"{module}."))}
        # A worker's jobs that name no namespace are in the namespace of the worker's token, so take it from the key.
        namespace = key.partition("/")[0]
        if gone and any(key in self._scanned[module][1].targets(namespace) for module in self._returned - gone):
            self._returned |= gone
            self._processes.notify()

    def job_keys(self) -> list[str]:
        """Return "namespace/name" of the jobs that the scans have found."""
        return [key for _, found in self._scanned.values() for key in found.targets()]

    async def scan(self, *, again: bool) -> list[ImportedModule]:
        """Return the jobs of all declared modules. Only new versions are imported, unless `again` is true."""
        due = [module for module in self._modules() if again or self._is_new(module)]
        while due and (process := self._processes.newest(due[0])) is not None:
            modules = [module for module in due if self._processes.newest(module) is process]
            if (found := await self._scan(process, modules)) is not None:
                for each in found:
                    self._store(each, process.declaration)
                due = [module for module in due if module not in modules]
        self._returned = self._scanned.keys() & self._modules()
        return [self._scanned[module][1] for module in self._modules() if module in self._returned]

    async def look_up(self, modules: Sequence[str]) -> list[ImportedModule]:
        """Import any modules in a class process that starts like the newest process. Empty: none is attached."""
        process = self._processes.newest()
        return await self._pool.scan(modules, self._interpreter(process.declaration)) if process is not None else []

    def _store(self, found: ImportedModule, declaration: Declaration) -> None:
        before_s = self._scanned[found.module][0] if found.module in self._scanned else declaration["loaded_s"]
        self._scanned[found.module] = max(before_s, declaration["loaded_s"]), with_part_limits(found)

    def _modules(self) -> list[str]:
        return list(dict.fromkeys((*self._processes.modules, *self._config.modules)))

    def _is_new(self, module: str) -> bool:
        if (process := self._processes.newest(module)) is None:
            return False
        return module not in self._scanned or process.declaration["loaded_s"] > self._scanned[module][0]

    async def _scan(self, process: AttachedProcess, modules: Sequence[str]) -> list[ImportedModule] | None:
        """Ask the process if it has imported the modules, or else a class process. None: the process is gone."""
        declaration = process.declaration
        if not declaration["in_process"] or not declaration["modules"].keys() >= set(modules):
            return await self._pool.scan(modules, self._interpreter(declaration))
        answer: asyncio.Future[list[ImportedModule] | None] = asyncio.get_running_loop().create_future()
        self._answers[process] = answer
        process.send(messages.Describe(modules=list(modules), keys=list(JOB_KEYS), parameters=True, sources=True))
        try:
            with suppress(TimeoutError):  # the caller then asks the process that is the newest by now
                return await asyncio.wait_for(answer, IMPORT_S_MAX)
            return None
        finally:
            del self._answers[process]

    def _interpreter(self, declaration: Declaration) -> Interpreter:
        environment = import_environment(("*", *self._config.import_env), declaration["environment"])
        environment.pop(_NOTIFY_VARIABLE, None)
        environment["PYTHONPATH"] = os.pathsep.join(declaration["path"])
        return Interpreter(
            declaration["python"],
            list(dict.fromkeys(filter(None, [*declaration["path"], declaration["directory"]]))),
            environment,
            directory=declaration["directory"] if declaration["in_process"] else "",
            loaded_s=declaration["loaded_s"],
            in_process=declaration["in_process"],
        )

    def _handle_message(self, process: AttachedProcess, message: Message) -> None:
        if isinstance(message, messages.Described) and (answer := self._answers.get(process)) and not answer.done():
            answer.set_result([ImportedModule(**each) for each in message.modules])

    def _handle_change(self) -> None:
        for process, answer in self._answers.items():
            if not process.is_connected and not answer.done():
                answer.set_result(None)
