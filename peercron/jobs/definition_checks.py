"""Refuses a job at the line that defines it: for its keys, or because another job has its name."""

from __future__ import annotations

import inspect
from types import CodeType, FrameType
from typing import Any, Final

from peercron.errors import ConfigError, Problem
from peercron.jobs.class_keys import key_problems
from peercron.jobs.job_class import Job
from peercron.jobs.registry import MAIN_NAMES, caller_of, key_of, path_of

#: False in the processes that a node starts. There, an exception would stop all stored jobs of the module. The node
#: refuses each job alone instead, when it reads its table.
RAISES = True
#: A running function has its jobs under this name among its local variables, because a frame takes no weak reference.
_IN_LOCALS: Final = ".peercron"

#: Module -> the code and the globals of its latest execution, and the jobs that it has made, by key.
_executions: dict[str, tuple[CodeType, dict[str, Any], dict[str, type[Job]]]] = {}


def check_definition(kind: type[Job]) -> None:
    """Raise ConfigError if the job that is being defined could not run as it is written."""
    problems = key_problems(kind)
    caller = caller_of(inspect.currentframe())
    # A function may give its class a name later.
    if caller is not None and ("_keywords" in vars(kind) or "<locals>" not in kind.__qualname__):
        of_module = _jobs_of_import(caller)
        earlier = _jobs_of_function(caller) if of_module is None else of_module
        if (rival := earlier.get(key_of(kind))) and not _is_same_job(rival, kind):
            # A test may define its job again. So a function's job is refused only when a node gets it.
            problems += [same_name(path_of(rival), kind)] * (of_module is not None)
            kind._has_replaced = path_of(rival) == path_of(kind)  # noqa: SLF001 - hidden from users only
        earlier[key_of(kind)] = kind
    if problems and RAISES:
        raise ConfigError(problems)


def _is_same_job(first: type[Job], second: type[Job]) -> bool:
    """Return whether both were made from one function, with the same keywords."""
    names = [("_function", *vars(each).get("_keywords", ())) for each in (first, second)]
    values = [
        {name: getattr(each, name, each) for name in own} for each, own in zip((first, second), names, strict=True)
    ]
    return values[0] == values[1]


def same_name(rival: str, kind: type[Job]) -> Problem:
    """Return the problem of a job whose name the job "module:name" has too."""
    why = f"{'an earlier one' if rival == path_of(kind) else rival} is the job {key_of(kind).removeprefix('default/')}"
    advice = "give each its own name, as in name=…; a decorator below peercron's needs functools.wraps"
    return Problem(path_of(kind), f"{why} too, and only one could run; {advice}")


def _jobs_of_import(caller: FrameType) -> dict[str, type[Job]] | None:
    """Return the jobs of the module whose top-level code has led to this frame. A reload begins without any.

    Returns None if there is no such module, or if it is a program whose library has called back, such as a test runner.
    """
    frame: FrameType | None = caller
    is_own_code = True
    while frame is not None and frame.f_code.co_name != "<module>":
        frame = frame.f_back
        is_own_code = is_own_code and frame is not None and frame.f_globals is caller.f_globals
    if frame is None:
        return None
    name, spec = frame.f_globals.get("__name__", ""), frame.f_globals.get("__spec__")
    if not is_own_code and (name in MAIN_NAMES or not getattr(spec, "_initializing", False)):
        return None
    known = _executions.get(name)
    if known is None or known[0] is not frame.f_code or known[1] is not frame.f_globals:
        known = _executions[name] = frame.f_code, frame.f_globals, {}
    return known[2]


def _jobs_of_function(caller: FrameType) -> dict[str, type[Job]]:
    """Return the jobs that this call of a function has defined."""
    is_function = caller.f_code.co_flags & inspect.CO_OPTIMIZED
    found: dict[str, type[Job]] = caller.f_locals.setdefault(_IN_LOCALS, {}) if is_function else {}
    return found
