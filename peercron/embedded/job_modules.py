"""The modules with an application's jobs: loads them, and describes them and this process to the node."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from operator import attrgetter
from types import ModuleType
from typing import Any, Final

from peercron.client.launcher.node_process import interpreter
from peercron.clock import SystemClock
from peercron.execution.attached.declarations import Declaration, InProcessJob
from peercron.jobs import class_loader
from peercron.jobs.job_class import Job, is_coroutine, runs_in_application

#: The names of the main module. The second is its name in a process that `multiprocessing` has spawned.
MAIN_NAMES: Final = ("__main__", "__mp_main__")
#: A module may start its node before it has defined all its jobs. Its import gets this long to finish.
IMPORT_WAIT_S, POLL_S = 3.0, 0.01


class JobModules:
    """The modules of `Node(jobs=…)`.

    Args:
        modules: their names in this process.
        main: the name by which other processes import this program's main module, or "" if they cannot.
        in_process: import the modules here, and run their jobs here unless they need a process of their own.
        runs_all: also run those here, because the system has no class processes.
    """

    def __init__(self, modules: Sequence[str], *, main: str, in_process: bool, runs_all: bool = False) -> None:
        self._main, self._in_process, self._runs_all = main, in_process, runs_all
        self._names = list(dict.fromkeys(main if name in MAIN_NAMES else name for name in modules))
        self._has_jobs_in_main = any(name in MAIN_NAMES for name in modules)
        #: Module -> why it cannot be imported, as `class_loader.import_problem` returns it.
        self._problems: dict[str, dict[str, str]] = {}
        self._created_s, self._environment = SystemClock().monotonic(), dict(os.environ)

    def load(self) -> Declaration:
        """Import the modules if jobs run here, and return the declaration. It blocks, so call it in a thread."""
        for name in self._names:
            self._load(name)
        loaded = {name: module for name in self._names if (module := self._module(name)) is not None}
        kinds = [kind for module in loaded.values() for kind in class_loader.job_classes(module)]
        jobs = {
            self._target(kind): InProcessJob(insists=kind.in_process is True, is_plain=not is_coroutine(kind.run))
            for kind in kinds
            if self._runs_here(kind)
        }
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

    def describe(self, name: str, keys: Sequence[str]) -> dict[str, Any]:
        """Return the fields of `execution.interfaces.ImportedModule`. `keys` are the keys of a job in jobs.toml."""
        if name in self._problems:
            return {"module": name, **self._problems[name]}
        try:
            module = self._module(name) or class_loader.import_user_module(name)
            document = class_loader.document_of(module, name, keys)
        except Exception as error:  # noqa: BLE001 - an attribute of a job may be code of the application
            return {"module": name, **class_loader.import_problem(error)}
        return {"module": name, "document": document}

    def find(self, target: str) -> type[Job] | None:
        """Return the job with the name "module:Class", if this process has imported it and may run it."""
        module, _, name = target.partition(":")
        try:
            kind = attrgetter(name)(self._module(module))
        except AttributeError:
            return None
        is_job = isinstance(kind, type) and issubclass(kind, Job)
        return kind if is_job and self._runs_here(kind) else None

    def _runs_here(self, kind: type[Job]) -> bool:
        return self._runs_all or runs_in_application(kind, by_default=self._in_process)

    def _load(self, name: str) -> None:
        if (module := self._module(name)) is not None:
            for _ in range(round(IMPORT_WAIT_S / POLL_S)):
                if not getattr(module.__spec__, "_initializing", False):
                    break
                time.sleep(POLL_S)  # noqa: TID251 - this thread has no event loop
        elif self._in_process:
            try:
                class_loader.import_user_module(name)
            except (Exception, SystemExit) as error:  # noqa: BLE001 - whatever the module raised is why it failed
                self._problems[name] = class_loader.import_problem(error)

    def _module(self, name: str) -> ModuleType | None:
        """Return a module if it is loaded. The main module may be loaded twice; the copy with the jobs counts."""
        is_main = name == self._main and (self._has_jobs_in_main or name not in sys.modules)
        return sys.modules.get("__main__" if is_main else name)

    def _target(self, kind: type[Job]) -> str:
        return f"{self._main if kind.__module__ in MAIN_NAMES else kind.__module__}:{kind.__qualname__}"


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
