"""The modules with an application's jobs: loads them, and describes them and this process to the node."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from types import ModuleType
from typing import Any

from peercron.client.launcher.node_process import interpreter
from peercron.clock import SystemClock
from peercron.errors import ConfigError, Problem
from peercron.execution.attached.declarations import Declaration, InProcessJob
from peercron.jobs import class_loader, registry
from peercron.jobs.definition_checks import same_name
from peercron.jobs.job_class import Job, is_coroutine, runs_in_application
from peercron.jobs.package_modules import import_parts, loaded_parts
from peercron.jobs.registry import MAIN_NAMES

#: A module may start its node before it has defined all its jobs. Its import gets this long to finish.
IMPORT_WAIT_S, POLL_S = 3.0, 0.01
#: Jobs that are defined late make a process newer only by this. It must not overtake one with newer code.
LATE_STEP_S = 1e-6


class JobModules:
    """The modules of `Node(jobs=…)`.

    Args:
        modules: their names in this process.
        main: the name by which other processes import this program's main module, or "" if they cannot.
        in_process: import the modules here, and run their jobs here unless they need a process of their own.
        runs_all: also run those here, because the system has no class processes.

    Raises:
        ConfigError: a job of a module that is loaded already cannot run as it is written.
    """

    def __init__(self, modules: Sequence[str], *, main: str, in_process: bool, runs_all: bool = False) -> None:
        self._main, self._in_process, self._runs_all = main, in_process, runs_all
        self._names = list(dict.fromkeys(main if name in MAIN_NAMES else name for name in modules))
        self._has_jobs_in_main = any(name in MAIN_NAMES for name in modules)
        #: Module -> why it cannot be imported, as `class_loader.import_problem` returns it.
        self._problems: dict[str, dict[str, str]] = {}
        self._created_s, self._environment = SystemClock().monotonic(), dict(os.environ)
        #: Package -> its modules that cannot be imported, each with the reason.
        self._failed: dict[str, dict[str, str]] = {}
        self._declaration: Declaration | None = None
        #: The registered jobs that the last `load` has seen. None: a `load` is due or going on.
        self._seen: set[type[Job]] | None = None
        self._targets: set[str] = set()
        registry.cover(self._names)
        self._check_loaded()

    def _check_loaded(self) -> None:
        """Raise ConfigError for the jobs of the loaded modules. The node refuses those that come later."""
        loaded = [module for name in self._names if (module := self._module(name)) is not None]
        problems, first = list[Problem](), dict[str, type[Job]]()
        for kind in dict.fromkeys(kind for module in loaded for kind in class_loader.job_classes(module)):
            rival = first.setdefault(registry.key_of(kind), kind)
            if registry.target_of(rival) != registry.target_of(kind):
                problems.append(same_name(registry.path_of(rival), kind))
            try:
                class_loader.job_table(kind, runs_here=self._runs_here(kind))
            except ConfigError as error:
                problems += error.problems
        if problems:
            raise ConfigError(problems)

    def check_late_job(self, kind: type[Job]) -> None:
        """Raise ConfigError for a new job that could not run. The node may never hear of it, and so not refuse it."""
        is_ours = any(registry.is_within(registry.import_name(registry.home_of(kind)), name) for name in self._names)
        if is_ours and not self._runs_here(kind) and (problems := class_loader.unreachable(kind)):
            raise ConfigError(problems)

    @property
    def is_loading(self) -> bool:
        return self._seen is None

    def is_newer_than(self, loaded_s: float) -> bool:
        """Return whether this process has, or is about to have, a declaration that is newer than this one."""
        if (seen := self._seen) is None or not seen.issuperset(registry.all_jobs()):
            return True
        return self._declaration is not None and self._declaration["loaded_s"] > loaded_s

    def take_late_jobs(self) -> bool:
        """Return whether a job has been defined since the last `load`. If so, the caller must load again."""
        if self._seen is None or self._seen.issuperset(registry.all_jobs()):
            return False
        self._seen = None
        return True

    def load(self) -> Declaration:
        """Import the modules if jobs run here, and return the declaration. It blocks, so call it in a thread."""
        seen: set[type[Job]] = set()
        try:
            for name in self._names:
                self._load(name)
            seen.update(registry.all_jobs())
            loaded = {name: module for name in self._names if (module := self._module(name)) is not None}
            kinds = [kind for module in loaded.values() for kind in class_loader.job_classes(module)]
            self._declaration = self._declare(loaded, kinds)
        finally:
            self._seen = seen
        return self._declaration

    def _declare(self, loaded: dict[str, ModuleType], kinds: list[type[Job]]) -> Declaration:
        jobs = {
            registry.target_of(kind): InProcessJob(insists=kind.in_process is True, is_plain=not is_coroutine(kind.run))
            for kind in kinds
            if self._runs_here(kind)
        }
        before, self._targets = self._targets, set(map(registry.target_of, kinds))
        if (first := self._declaration) is not None:
            return {**first, "jobs": jobs, "loaded_s": first["loaded_s"] + LATE_STEP_S * (before != self._targets)}
        directory = ""
        with suppress(OSError):  # the directory was removed
            directory = os.getcwd()
        return Declaration(
            python=interpreter(),
            path=[os.path.normpath(os.path.join(directory, entry)) for entry in sys.path],
            directory=directory,
            environment=self._environment,
            modules={name: _real_path(loaded.get(name)) for name in self._names},
            in_process=self._in_process,
            jobs=jobs,
            loaded_s=max((kind._defined_s for kind in kinds), default=self._created_s),  # noqa: SLF001
            changed_s=SystemClock().monotonic() - (SystemClock().wall_ms() / 1_000 - _last_change()),
        )

    def describe(self, name: str, *, sources: bool = False) -> dict[str, Any]:
        """Return the fields of `execution.interfaces.ImportedModule`."""
        if name in self._problems:
            return {"module": name, **self._problems[name]}
        try:
            module = self._module(name) or class_loader.import_user_module(name)
            failed = self._failed.get(name)
            document = class_loader.document_of(module, name, failed=failed, runs_here=self._runs_here)
        except Exception as error:  # noqa: BLE001 - an attribute of a job may be code of the application
            return {"module": name, **class_loader.import_problem(error)}
        more = {"sources": class_loader.source_checksums(module)} if sources else {}
        return {"module": name, "document": document, **more}

    def find(self, target: str) -> type[Job] | None:
        """Return the job with the name "module:Class", if this process has imported it and may run it."""
        module, _, name = target.partition(":")
        loaded = self._module(module)
        kind = registry.find(loaded.__name__, name) if loaded is not None else None
        return kind if isinstance(kind, type) and issubclass(kind, Job) and self._runs_here(kind) else None

    def _runs_here(self, kind: type[Job]) -> bool:
        return self._runs_all or runs_in_application(kind, by_default=self._in_process)

    def _load(self, name: str) -> None:
        if self._module(name) is None and self._in_process:
            try:
                class_loader.import_user_module(name)
            except (Exception, SystemExit) as error:  # noqa: BLE001 - whatever the module raised is why it failed
                self._problems[name] = class_loader.import_problem(error)
        if (module := self._module(name)) is None:
            return
        for _ in range(round(IMPORT_WAIT_S / POLL_S)):
            if not any(getattr(each.__spec__, "_initializing", False) for each in (module, *loaded_parts(module))):
                break
            time.sleep(POLL_S)  # noqa: TID251 - this thread has no event loop
        if self._in_process and name not in self._failed:
            self._failed[name] = import_parts(module)

    def _module(self, name: str) -> ModuleType | None:
        """Return a module if it is loaded. The main module may be loaded twice; the copy with the jobs counts."""
        is_main = name == self._main and (self._has_jobs_in_main or name not in sys.modules)
        return sys.modules.get("__main__" if is_main else name)


def _real_path(module: ModuleType | None) -> str:
    path = getattr(module, "__file__", None)
    return os.path.realpath(path) if path else ""


def _last_change() -> float:
    """Return the Unix time at which the file of a loaded module was last written or replaced."""
    newest = 0.0
    for module in list(sys.modules.values()):
        # Plain attribute access would make a lazy module load itself.
        with suppress(AttributeError, KeyError, TypeError, ValueError, OSError):
            newest = max(newest, os.stat(object.__getattribute__(module, "__dict__")["__file__"]).st_ctime)
    return newest
