"""Finds job classes in the user's modules. This runs the modules' code, so a node never does it in its own process.

The definition of a job names its class as "module:Class". `document` returns the jobs of a module as the content of a
jobs.toml with the owner "import:MODULE".
"""

from __future__ import annotations

import importlib
import inspect
import re
import sys
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import date, datetime, timedelta
from operator import attrgetter
from types import ModuleType
from typing import Any

from peercron.errors import ConfigError, Problem
from peercron.jobs.django_setup import set_up_django
from peercron.jobs.job_class import Job, describe_error, name_of
from peercron.jobs.tracebacks import format_traceback
from peercron.system.serialization.json_conversion import definition_json

#: Keys of jobs.toml that are not copied from the attributes of a class. This module sets some of them itself.
NOT_ATTRIBUTES = frozenset(
    {"command", "shell", "http", "tcp", "class", "container", "application", "owner", "name", "background"}
    | {"pause", "done", "script", "script_file", "moved_from"}
)
#: The default of `timeout` for jobs that run in the process of an application.
IN_PROCESS_TIMEOUT = "1m"
#: When a module cannot be imported, at most this many characters from the end of the traceback are kept.
TRACEBACK_CHARS_MAX = 4_000
_OVERLAPS = ("forbid", "allow", "queue_one", "queue_all", "replace")
_YEAR = re.compile(r"\d{4}")
#: Keys of jobs.toml that were added after the first release. An older job class may use an attribute of the same name
#: for something else. So such an attribute is read as a job setting only if its value passes the test in this table.
LATER_KEYS: dict[str, Callable[[Any], bool]] = {
    "description": lambda value: isinstance(value, str),
    "tags": lambda value: isinstance(value, str | list | tuple),
    "flow": lambda value: (
        not {"overlap", "within"}.isdisjoint(value) if isinstance(value, dict) else value in _OVERLAPS
    ),
    "notify": lambda value: isinstance(value, str | list | tuple | dict),
    "expect": lambda value: isinstance(value, dict) and not {"start", "end", "success"}.isdisjoint(value),
    "ping": lambda value: (
        not {"file", "env", "credential"}.isdisjoint(value)
        if isinstance(value, dict)
        else isinstance(value, str) and value.startswith(("http://", "https://"))
    ),
    "declared_params": lambda value: isinstance(value, dict) and all(isinstance(each, dict) for each in value.values()),
    "ping_reference": lambda _: False,
    "ping_also": lambda value: isinstance(value, list | tuple) and all(each in ("start", "fail") for each in value),
    "keep": lambda value: (
        isinstance(value, dict) and not {"history", "output", "output_max", "attempt_output_max"}.isdisjoint(value)
    ),
    "mailto": lambda value: isinstance(value, str),
    "mailfrom": lambda value: isinstance(value, str),
    # An older class may have the path of a file that it reads itself.
    "env_file": lambda value: isinstance(value, dict) and not {"file", "env", "credential"}.isdisjoint(value),
    # An older class may have a time of day.
    "not_before": lambda value: isinstance(value, str | date) and bool(_YEAR.search(str(value))),
    "not_after": lambda value: isinstance(value, str | date) and bool(_YEAR.search(str(value))),
    "exit_codes": lambda value: isinstance(value, dict) and not {"success", "retry", "no_retry"}.isdisjoint(value),
    "lost_after": lambda value: isinstance(value, str | timedelta),
    "keep_result": lambda value: isinstance(value, str | timedelta),
    "shards": lambda value: type(value) is int,
    "workers": lambda value: (
        (isinstance(value, str) and not value.isdecimal())
        or (isinstance(value, list | tuple) and all(isinstance(each, str) for each in value))
    ),
    "max_failures": lambda value: type(value) is int or (isinstance(value, str) and value.endswith("%")),
}


class JobClassNotFound(Exception):
    """This node does not have the module or the class. Another node may have it."""


def import_user_module(module: str) -> ModuleType:
    """Import a module. Raises JobClassNotFound if it does not exist. Errors in the module's own code propagate.

    In a Django project, the apps are loaded first, so that the module can import models.
    """
    try:
        set_up_django()
        return importlib.import_module(module)
    except ModuleNotFoundError as error:
        if error.name is not None and (module == error.name or module.startswith(f"{error.name}.")):
            package = "" if error.name == module else f" (there is no package {error.name})"
            raise JobClassNotFound(f"this node has no Python module {module}{package}") from None
        raise


def load(target: str) -> type[Job]:
    """Return the class with the name "module:Class".

    Raises:
        JobClassNotFound: this node does not have the module or the class.
        TypeError: the class does not inherit from Job.
    """
    module, _, name = target.partition(":")
    imported = import_user_module(module)
    try:
        kind = attrgetter(name)(imported)
    except AttributeError:
        raise JobClassNotFound(f"module {module} on this node has no class {name}") from None
    if not (isinstance(kind, type) and issubclass(kind, Job)):
        raise TypeError(f"{target} does not inherit from peercron.Job")
    return kind


def document(module: str) -> dict[str, Any]:
    """Return the jobs of a module as the content of a jobs.toml. Raises ConfigError with all problems."""
    return document_of(import_user_module(module), module)


def document_of(module: ModuleType, name: str, keys: Iterable[str] = ()) -> dict[str, Any]:
    """Like `document`, for a loaded module that other processes import as `name`. For `keys`, see `job_keys`."""
    tables: list[dict[str, Any]] = []
    problems: list[Problem] = []
    for kind in job_classes(module):
        try:
            table = job_table(kind, keys)
            tables.append(table | {"class": name + table["class"].removeprefix(module.__name__)})
        except ConfigError as error:
            problems += error.problems
    if problems:
        raise ConfigError(problems)
    return {"version": 1, "owner": f"import:{name}", "jobs": tables}


def import_problem(error: BaseException) -> dict[str, str]:
    """Return why the jobs of a module cannot be listed, under the key "problem". Some errors add a "traceback"."""
    if isinstance(error, JobClassNotFound):  # the message says everything
        return {"problem": str(error)}
    if isinstance(error, ConfigError):
        return {"problem": "; ".join(map(str, error.problems))}
    return {"problem": describe_error(error), "traceback": format_traceback(error)[-TRACEBACK_CHARS_MAX:]}


def job_classes(module: ModuleType) -> list[type[Job]]:
    """Return the job classes that a module defines, in order.

    For a package, these include classes that it imports from its own modules.
    """
    prefix = f"{module.__name__}."
    found = [kind for kind in vars(module).values() if isinstance(kind, type) and issubclass(kind, Job)]
    return [
        kind
        for kind in dict.fromkeys(found)
        if not vars(kind).get("abstract", kind is Job) and f"{kind.__module__}.".startswith(prefix)
    ]


def job_table(kind: type[Job], keys: Iterable[str] = ()) -> dict[str, Any]:
    """Return the job of a class as a table of jobs.toml. Raises ConfigError with all problems."""
    target = f"{kind.__module__}:{kind.__qualname__}"
    problems = []
    try:
        if _named(target) is not kind:
            problems.append(Problem(target, "another class has this name: rename one of them"))
    except (JobClassNotFound, TypeError):
        problems.append(Problem(target, "cannot be imported by this name: define it at the top level of its module"))
    try:
        table = job_keys(kind, keys)
    except ConfigError as error:
        problems += error.problems
    if problems:
        raise ConfigError(problems)
    return table | {"class": target}


def _named(target: str) -> object:
    """Like `load`, but never waits for an import that another thread has begun."""
    module, _, name = target.partition(":")
    with suppress(KeyError, AttributeError):
        return attrgetter(name)(sys.modules[module])
    return load(target)


def job_keys(kind: type[Job], keys: Iterable[str] = ()) -> dict[str, Any]:
    """Return the attributes of a class that are keys of jobs.toml. Raises ConfigError with all problems.

    An application gets the `keys` from its node, which saves it the memory of their declarations.
    """
    if not keys:  # imported here, because attempts do not need it, and start faster without it
        from peercron.formats.jobspec.schema import JOB_KEYS

        keys = JOB_KEYS
    known = [key for key in keys if key not in NOT_ATTRIBUTES]
    path = f"{kind.__module__}:{kind.__qualname__}"
    problems = [Problem(path, f"unknown key {name}{hint}") for name, hint in _misspelt_keys(kind, known)]
    if kind.run is Job.run:
        problems.append(Problem(path, "has no run(self, ctx)"))
    if problems:
        raise ConfigError(problems)
    given = {key: value for key in known if (value := getattr(kind, key, None)) is not None}
    values = {key: value for key, value in given.items() if key not in LATER_KEYS or LATER_KEYS[key](value)}
    if values.get("mode") != "parallel":  # in other modes, attributes of these names are the class's own
        values.pop("max_failures", None)
        values.pop("shards", None)
    if kind.in_process is True:
        values.setdefault("timeout", IN_PROCESS_TIMEOUT)
    found: dict[str, Any] = {"name": name_of(kind)}
    for key, value in values.items():
        try:
            found |= definition_json({key: value})
        except (TypeError, ValueError) as error:
            problems.append(Problem(path, f"{key}: {error}"))
    if problems:
        raise ConfigError(problems)
    return found


def _misspelt_keys(kind: type[Job], known: list[str]) -> list[tuple[str, str]]:
    """Return the attributes that look like misspelt keys of jobs.toml, each with a hint that names the right key.

    Without this check, a typo would be silently ignored.

    The check ignores LATER_KEYS, so that classes written before those keys existed still load. For example, an
    attribute `slow` or `pages` would otherwise count as a typo of `flow` or `tags`.
    """
    from peercron.system.config.fields import nearest

    early = [key for key in known if key not in LATER_KEYS]
    own = [name for each in kind.__mro__ if each not in (Job, object) for name in vars(each)]
    values = [name for name in own if not name.startswith("_") and _is_value(inspect.getattr_static(kind, name))]
    return [
        (name, hint)
        for name in dict.fromkeys(values)
        if name not in known and name not in ("name", "abstract", "in_process") and (hint := nearest(name, early))
    ]


def _is_value(attribute: Any) -> bool:
    return isinstance(attribute, str | int | float | bool | dict | list | tuple | timedelta | datetime)
