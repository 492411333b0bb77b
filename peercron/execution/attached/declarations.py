"""The facts that an attached process declares about itself, and how they tell an old deployment from a new one."""

from __future__ import annotations

from typing import Final, TypedDict

#: Servers and service managers give each process of one deployment another value of these variables.
_OF_ONE_PROCESS: Final = frozenset(
    {
        "APP_WORKER_ID",
        "NODE_APP_INSTANCE",
        "SUPERVISOR_PROCESS_NAME",
        "PORT",
        "pm_id",
        "INVOCATION_ID",
        "JOURNAL_STREAM",
        "SYSTEMD_EXEC_PID",
        "MEMORY_PRESSURE_WATCH",
        "_",
        "OLDPWD",
        "SHLVL",
    }
)


class InProcessJob(TypedDict):
    """A job that a process runs itself."""

    #: True: the job sets `in_process = True`, so no other key gives it a process of its own.
    insists: bool
    #: True: its function runs in a thread, which cannot be stopped.
    is_plain: bool


class Declaration(TypedDict):
    #: The interpreter, `sys.path` and the working directory.
    python: str
    path: list[str]
    directory: str
    environment: dict[str, str]
    #: Import name of each module of `Node(jobs=…)` -> its real path, or "" if the process has not imported it.
    modules: dict[str, str]
    #: True: the process has imported its modules, and jobs run in its directory.
    in_process: bool
    #: The jobs that it runs itself, by "module:Class".
    jobs: dict[str, InProcessJob]
    #: When the process, or the parent that forked it, loaded the jobs. In seconds of CLOCK_MONOTONIC.
    loaded_s: float
    #: When the file of one of its modules was last changed, on the same clock.
    changed_s: float


def is_outdated(old: Declaration, newest: Declaration) -> bool:
    """Return whether a process has other code or another environment than the newest one."""
    if old is newest:
        return False
    has_old_code = old["loaded_s"] < min(newest["changed_s"], newest["loaded_s"])
    return has_old_code or _deployment(old) != _deployment(newest)


def _deployment(declaration: Declaration) -> tuple[object, ...]:
    environment = {name: value for name, value in declaration["environment"].items() if name not in _OF_ONE_PROCESS}
    return declaration["python"], declaration["path"], declaration["directory"], declaration["modules"], environment
