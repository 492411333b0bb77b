"""Runs job classes in class processes, and keeps a few of them ready that have already imported the classes.

The guardian starts a class process in the same way as the command of a job. A class process that is assigned an attempt
gets the attempt's timeout and lease, and exits when the attempt ends, unless it is reused (`reused_processes`). If no
class process is ready, the attempt waits until a new class process has imported its class.

The node of an application keeps no class process ready all the time. It asks for a spare one around slots and runs.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import logging
import os
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from typing import Any, Final, NamedTuple, cast

from peercron.core.model.jobs import Definition
from peercron.core.model.task_kinds import ClassTask
from peercron.execution.constants import (
    CLASS_PROCESS_MODULES_MAX,
    CLASS_PROCESS_PAUSE_S_MAX,
    CLASS_PROCESS_PAUSE_S_MIN,
    CLASS_PROCESSES_WAITING,
    IMPORT_BYTES_MAX,
    IMPORT_PAUSE_S,
    IMPORT_S_MAX,
    PROCESSES_MAX,
)
from peercron.execution.guardian.protocol import Launch
from peercron.execution.interfaces import AttemptSpec, ExecutionConfig, ImportedModule
from peercron.execution.job_classes.reused_processes import ReusedProcesses
from peercron.execution.job_classes.work import work_of
from peercron.execution.memory_folder import folder_with_room
from peercron.system.text.error_lines import find_error_line

log = logging.getLogger(__name__)

#: A class process gets the module search path of the node, because its own working directory and PYTHONPATH
#: may differ. Do not rename `class_process.main`. A node of the last release may keep running while its files are
#: upgraded, and its class processes then import that name from the new files.
_PROGRAM = (
    "import json, sys; sys.path[:] = json.loads(sys.argv[1]);"
    " from peercron.execution.class_process import main; main(json.loads(sys.argv[2]))"
)
#: Put before _PROGRAM if the class process must import its modules in the directory of the application.
_CHANGE_DIRECTORY = "import os, sys; os.chdir(sys.argv[3]); "
_GRACE_S = 10.0
#: Python jobs get these variables of the node even without --import-env. They only locate code and hold no secrets.
ALWAYS_IMPORTED: Final = ("DJANGO_SETTINGS_MODULE", "PYTHONPATH")


class Interpreter(NamedTuple):
    """How class processes start."""

    python: str
    search_path: list[str]
    environment: dict[str, str]
    #: Empty: the home directory.
    directory: str = ""
    #: When the application loaded its code. A class process that was started for another value may have older code.
    loaded_s: float = 0.0
    #: True: the application runs jobs in its own processes by default. So no job relies on a fresh process by default.
    in_process: bool = False


def has_own_process_keys(spec: AttemptSpec | Definition, task: ClassTask) -> bool:
    """Return whether the job's definition has variables, a directory or limits that need a fresh process."""
    return bool(task.env or task.env_file or task.cwd or task.memory_max_bytes or spec.processes_max)


def _search_path() -> list[str]:
    """Return the entries of `sys.path` as absolute paths, and the working directory.

    `python -m peercron` has the working directory in `sys.path`, but the installed script `peercron` does not. Adding
    it here lets class processes import modules from that directory, however the node was started.
    """
    try:
        cwd = os.getcwd()
    except OSError:  # the working directory was removed
        return [entry for entry in sys.path if os.path.isabs(entry)]
    return list(dict.fromkeys([*(os.path.abspath(entry) for entry in sys.path), cwd]))


def import_environment(patterns: Iterable[str], node: Mapping[str, str]) -> dict[str, str]:
    """Return the variables of the node whose names match a pattern, and those in ALWAYS_IMPORTED.

    Variables that begin with PEERCRON_ hold settings and secrets of the node. So wildcards never match them: such a
    variable is included only if `patterns` has its exact name.

    >>> import_environment(["SHOP_*", "*_URL"], {"SHOP_ID": "7", "PEERCRON_URL": "x", "HOME": "/", "PYTHONPATH": "/a"})
    {'SHOP_ID': '7', 'PYTHONPATH': '/a'}
    """
    patterns = {*patterns, *ALWAYS_IMPORTED}
    return {
        name: value
        for name, value in node.items()
        if name in patterns
        or (not name.startswith("PEERCRON_") and any(fnmatchcase(name, pattern) for pattern in patterns))
    }


class ClassProcessPool:
    """The class processes of a node. `send` sends a message to the guardian, and returns False if there is none."""

    def __init__(self, config: ExecutionConfig, send: Callable[[Any], bool]) -> None:
        self._folder, self._send = config.data_dir, send
        self._interpreter = Interpreter(
            sys.executable, _search_path(), import_environment(config.import_env, os.environ)
        )
        #: How many class processes wait while no spare one is asked for.
        self._waiting_min = CLASS_PROCESSES_WAITING if config.attached is None else 0
        #: Ends the spare class process. None: none is asked for.
        self._spare_timer: asyncio.TimerHandle | None = None
        self._is_closed = False
        self._ca = str(config.ca.resolve()) if config.ca else ""
        #: Modules that waiting class processes import, the most recently used one last.
        self._modules = list(config.modules)
        self._numbers = itertools.count(1)
        #: Keys of the waiting class processes, the oldest first.
        self._waiting: dict[str, None] = {}
        self._scans: dict[str, asyncio.Future[dict[str, Any]]] = {}
        self._new_guardian = asyncio.Event()
        self._pause_s = CLASS_PROCESS_PAUSE_S_MIN
        self._pause_timer: asyncio.TimerHandle | None = None
        self.reused = ReusedProcesses(self._end)

    def assign(self, launch: Launch, spec: AttemptSpec, task: ClassTask, now_ms: int) -> dict[str, Any]:
        """Return the message that starts an attempt in a waiting class process, or in a new one if none waits."""
        self._remember_module(task.target.partition(":")[0])
        if self._may_reuse(spec, task):
            # Only a process that has waited is reused: its modules have not seen the variables of a run.
            class_process = self.reused.take(task.target) or self._take_waiting() or self._start_waiting()
            self.reused.expect(launch["key"], task.target)
            launch = launch | {"reuse": True}
        else:
            class_process = self._take_waiting()
        work = work_of(spec, task, ca=self._ca, now_ms=now_ms)
        work |= {"grace_s": spec.kill_grace_ms / 1_000, "tracks_failures": True}
        if spec.success_codes:
            work["success_codes"] = list(spec.success_codes)
        own = {name for name, *_ in launch["env"]}  # the variables that the job sets itself
        variables = {name: value for name, value in self._interpreter.environment.items() if name not in own}
        launch = launch | {"variables": variables | launch["variables"]}
        return {
            "do": "assign",
            "worker": class_process,
            "launch": launch | _program(self._interpreter, json.dumps(work)),
        }

    def _may_reuse(self, spec: AttemptSpec, task: ClassTask) -> bool:
        """Return whether the job would run in the application if it had no timeout. Its process checks the code too."""
        return self._interpreter.in_process and bool(spec.timeout_ms) and not has_own_process_keys(spec, task)

    def _take_waiting(self) -> str:
        """Return the key of the class process that has waited longest, or ""."""
        if key := next(iter(self._waiting), ""):
            del self._waiting[key]
            self._pause_s = CLASS_PROCESS_PAUSE_S_MIN
        return key

    def _start_waiting(self) -> str:
        """Start a class process without an attempt. Returns its key, or "" if there is no guardian."""
        key = f"worker-{next(self._numbers)}"
        launch = _class_process_launch(self._interpreter, key, "", self._modules)
        return key if self._send({"do": "warm", "launch": launch}) else ""

    def _end(self, key: str, reason: str) -> None:
        self._send({"do": "stop", "key": key, "reason": reason})

    def refill(self) -> None:
        """Start class processes until enough are waiting."""
        wanted = self._waiting_min or int(self._spare_timer is not None)
        while self._modules and self._pause_timer is None and len(self._waiting) < wanted:
            if not (key := self._start_waiting()):
                return
            self._waiting[key] = None

    def use(self, interpreter: Interpreter) -> None:
        """Start further class processes in this way, and end the waiting ones that were started in another."""
        if interpreter != self._interpreter:
            self._interpreter = interpreter
            self.end_waiting()

    def keep_spare(self, module: str, seconds: float) -> None:
        """Keep one class process waiting for at least this long. A new one imports `module` too."""
        if self._is_closed:
            return
        self._remember_module(module)
        loop = asyncio.get_running_loop()
        until = loop.time() + seconds
        if self._spare_timer is not None:
            until = max(until, self._spare_timer.when())
            self._spare_timer.cancel()
        self._spare_timer = loop.call_at(until, self._end_spare)
        self.refill()

    def _end_spare(self) -> None:
        self._spare_timer = None
        self._end_unused("no job needs it")

    async def scan(self, modules: Sequence[str], interpreter: Interpreter | None = None) -> list[ImportedModule]:
        """Import the modules in a new process, and return what each defines, or why it failed.

        Waits until the node has a lease.
        """
        result: dict[str, Any] = {"outcome": "lost"}
        while modules and result["outcome"] == "lost":
            result = await self._try_scan(modules, interpreter or self._interpreter)
        if result["outcome"] == "succeeded":
            return [ImportedModule(**each) for each in result["modules"]]
        if len(modules) == 1:
            return [ImportedModule(modules[0], None, result["reason"], result["output_tail"].strip())]
        # One module made the importing process exit or time out. Import each module separately to find out which.
        return [found for module in modules for found in await self.scan([module], interpreter)]

    async def _try_scan(self, modules: Sequence[str], interpreter: Interpreter) -> dict[str, Any]:
        """Import the modules in one process, and return its result.

        If the process succeeded, the result has the fields of each `ImportedModule` under the key "modules".
        """
        key = f"import-{next(self._numbers)}"
        path = folder_with_room(self._folder.resolve(), IMPORT_BYTES_MAX) / f"{key}.json"
        work = json.dumps({"scan": list(modules), "into": str(path), "sources": True})
        ended = self._scans[key] = asyncio.get_running_loop().create_future()
        try:
            launch = _class_process_launch(interpreter, key, work, timeout_s=IMPORT_S_MAX)
            result: dict[str, Any] = {"outcome": "lost"}
            if self._send({"do": "assign", "worker": "", "launch": launch}):
                result = await ended
            if result["outcome"] == "lost":
                # The node probably has no guardian or no lease right now. After this pause, `scan` tries again.
                self._new_guardian.clear()
                with suppress(TimeoutError):
                    await asyncio.wait_for(self._new_guardian.wait(), IMPORT_PAUSE_S)
            elif result["outcome"] == "succeeded":
                result = result | {"modules": json.loads(await asyncio.to_thread(path.read_bytes))}
            return result
        finally:
            self._scans.pop(key, None)
            await asyncio.to_thread(path.unlink, missing_ok=True)

    def handle_message(self, message: dict[str, Any]) -> bool:
        """Handle a guardian message about a class process or an import. Returns False for one about an attempt."""
        key = message["key"]
        if key in self._scans and message["is"] == "ended" and not self._scans[key].done():
            self._scans[key].set_result(message)
        if not key.startswith("worker-"):
            return str(key).startswith("import-")
        if message["is"] == "waits":
            self.reused.on_return(key, attempt=message["after"])
        elif message["is"] == "ended" and key in self._waiting:
            del self._waiting[key]
            self._on_class_process_died(message)
        elif message["is"] == "ended":
            self.reused.on_exit(key)
            if message.get("is_exit_cut"):  # its runs have ended long ago, so none of them can fail
                log.warning("worker_exit_cut", extra={"reason": message["reason"], "output": message["output_tail"]})
        return True

    def end_waiting(self, reason: str = "its modules are imported again") -> None:
        """End the class processes that wait. `refill` then starts others, which import the modules again."""
        self.reused.end_all(reason)
        self._end_unused(reason)

    def _end_unused(self, reason: str) -> None:
        for key in self._waiting:
            self._end(key, reason)
        self._waiting.clear()
        self._pause_s = CLASS_PROCESS_PAUSE_S_MIN
        if self._pause_timer is not None:
            self._pause_timer.cancel()
            self._pause_timer = None

    def on_guardian_ready(self) -> None:
        """Start the class processes and imports that have waited for a guardian."""
        self._new_guardian.set()
        self.refill()

    def on_guardian_dead(self) -> None:
        """Forget the waiting class processes, and mark running imports as lost. Both end with the guardian."""
        self._waiting.clear()
        self.reused.clear()
        for scan in self._scans.values():
            if not scan.done():
                scan.set_result({"outcome": "lost"})

    def close(self) -> None:
        self._modules.clear()
        self._is_closed = True
        self.reused.clear()
        for timer in (self._pause_timer, self._spare_timer):
            if timer is not None:
                timer.cancel()

    def _on_class_process_died(self, message: dict[str, Any]) -> None:
        """Delay the next class process. This one probably died while importing a module, as the next one would."""
        if self._pause_timer is not None or not self._modules:
            return
        tail = find_error_line(message["output_tail"]).text
        log.warning("worker_died", extra={"reason": message["reason"], "output": tail, "pause_s": self._pause_s})
        self._pause_timer = asyncio.get_running_loop().call_later(self._pause_s, self._end_pause)
        self._pause_s = min(2 * self._pause_s, CLASS_PROCESS_PAUSE_S_MAX)

    def _end_pause(self) -> None:
        self._pause_timer = None
        self.refill()

    def _remember_module(self, module: str) -> None:
        if module in self._modules:
            self._modules.remove(module)
        self._modules.append(module)
        del self._modules[:-CLASS_PROCESS_MODULES_MAX]


def _program(interpreter: Interpreter, work: str, modules: Iterable[str] = ()) -> dict[str, Any]:
    """Return the fields that a launch needs to start a class process."""
    program = _CHANGE_DIRECTORY + _PROGRAM if interpreter.directory else _PROGRAM
    arguments = [json.dumps(interpreter.search_path), json.dumps(list(modules)), *filter(None, [interpreter.directory])]
    argv = [interpreter.python, "-X", "utf8", "-c", program, *arguments]
    return {"argv": argv, "worker": True, "work": work}


def _class_process_launch(
    interpreter: Interpreter, key: str, work: str, modules: Iterable[str] = (), timeout_s: float = 0
) -> Launch:
    """Return the launch of a class process that belongs to no attempt. It may outlive the lease of the node."""
    launch = Launch(
        key=key,
        argv=[],
        shell="",
        env=[],
        cwd="",
        user="",
        variables=interpreter.environment,
        timeout_s=timeout_s,
        grace_s=_GRACE_S,
        worker=True,
        work="",
        keep=True,
        until=[],
        held=False,
        processes=PROCESSES_MAX,
    )
    return cast("Launch", launch | _program(interpreter, work, modules))
