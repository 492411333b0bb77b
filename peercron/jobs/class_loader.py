"""Finds job classes in the user's modules. This runs the modules' code, so a node never does it in its own process.

The definition of a job names its class as "module:Class". `document` returns the jobs of a module as the content of a
jobs.toml with the owner "import:MODULE", and with the further keys that `node.python_jobs.module_documents` describes.
"""

from __future__ import annotations

import importlib
from collections.abc import Callable
from types import ModuleType
from typing import Any

from peercron.core.limits import NAME_LENGTH_MAX, PARAMS_MAX
from peercron.core.names import IMPORT_OWNER
from peercron.errors import ConfigError, Problem
from peercron.jobs import registry
from peercron.jobs.class_keys import job_keys as job_keys
from peercron.jobs.definition_checks import same_name
from peercron.jobs.django_setup import set_up_django
from peercron.jobs.job_class import Job, describe_error, name_of
from peercron.jobs.package_modules import import_parts, loaded_parts
from peercron.jobs.tracebacks import format_traceback

#: When a module cannot be imported, at most this many characters from the end of the traceback are kept.
TRACEBACK_CHARS_MAX = 4_000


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
    import_user_module(module)
    if (kind := registry.find(module, name)) is None:
        raise JobClassNotFound(f"module {module} on this node has no class {name}")
    if not (isinstance(kind, type) and issubclass(kind, Job)):
        raise TypeError(f"{target} does not inherit from peercron.Job")
    return kind


def document(module: str) -> dict[str, Any]:
    """Import a module or a package, and return its jobs as the content of a jobs.toml."""
    registry.cover([module])
    imported = import_user_module(module)
    return document_of(imported, module, failed=import_parts(imported))


def document_of(
    module: ModuleType,
    name: str,
    *,
    failed: dict[str, str] | None = None,
    runs_here: Callable[[type[Job]], bool] = lambda _: False,
) -> dict[str, Any]:
    """Return the jobs of a loaded module that other processes import as `name`.

    `failed` has the modules of a package that cannot be imported, each with the reason.
    `runs_here` returns whether this process runs a job, so that no other has to find it.
    """
    tables, parameters = [], dict[str, list[str]]()
    for kind in job_classes(module):
        try:
            tables.append(job_table(kind, runs_here=runs_here(kind)))
            parameters |= {registry.target_of(kind): names} if (names := parameters_of(kind)) else {}
        except ConfigError as error:
            table = {"name": str(name_of(kind)), "class": registry.target_of(kind)}
            if getattr(kind, "namespace", None):
                table["namespace"] = registry.key_of(kind).partition("/")[0]
            tables.append(table | {"refused": "; ".join(each.message for each in error.problems)})
    outside = {registry.key_of(kind): registry.target_of(kind) for kind in uncovered_jobs()}
    further = {"failed": failed, "parameters": parameters, "outside": outside}
    head = {"version": 1, "owner": f"{IMPORT_OWNER}{name}", "jobs": tables}
    return head | {key: value for key, value in further.items() if value}


def source_checksums(module: ModuleType) -> list[int]:
    """Return the checksums of the files that define the jobs of a loaded module."""
    return sorted({kind._source_checksum for kind in job_classes(module)})  # noqa: SLF001 - hidden from users only


def parameters_of(kind: type[Job]) -> list[str]:
    """Return the parameters of a job's function that params fill. A class has none."""
    names = vars(kind)["_parameters"].declared() if "_keywords" in vars(kind) else ()
    return [name for name in names if len(name) <= NAME_LENGTH_MAX][:PARAMS_MAX]


def import_problem(error: BaseException) -> dict[str, str]:
    """Return why the jobs of a module cannot be listed, under the key "problem". Some errors add a "traceback"."""
    if isinstance(error, JobClassNotFound):  # the message says everything
        return {"problem": str(error)}
    if isinstance(error, ConfigError):
        return {"problem": "; ".join(map(str, error.problems))}
    return {"problem": describe_error(error), "traceback": format_traceback(error)[-TRACEBACK_CHARS_MAX:]}


def job_classes(module: ModuleType) -> list[type[Job]]:
    """Return the jobs that a module defines, in order. A package also has those of its loaded modules."""
    found: list[type[Job]] = []
    for each in (module, *loaded_parts(module)):
        kinds = [kind for kind in list(vars(each).values()) if issubclass(type(kind), type) and issubclass(kind, Job)]
        found += [kind for kind in kinds if _is_defined_in(kind, each)] + registry.jobs_at_home(each.__name__)
    return [kind for kind in dict.fromkeys(found) if not _is_abstract(kind)]


def _is_defined_in(kind: type[Job], module: ModuleType) -> bool:
    is_replaced = registry.is_registered(kind) and not registry.is_current(kind) and not registry.is_attribute(kind)
    return registry.is_within(registry.home_of(kind), module.__name__) and not is_replaced


def _is_abstract(kind: type[Job]) -> bool:
    return bool(vars(kind).get("abstract", kind is Job))


def job_table(kind: type[Job], *, runs_here: bool = False) -> dict[str, Any]:
    """Return the job of a class as a table of jobs.toml. Raises ConfigError with all problems."""
    target, home = registry.target_of(kind), registry.home_of(kind)
    problems = []
    if (named := registry.find(home, registry.name_at_home(kind))) is not kind:
        advice = "define it at the top level of its module"
        why = "another class has this name: rename one of them" if isinstance(named, type) else ""
        problems.append(Problem(target, why or f"cannot be imported by this name: {advice}"))
    elif not runs_here:
        problems += unreachable(kind)
    if kind._has_replaced:  # noqa: SLF001 - hidden from users only
        problems.append(same_name(registry.path_of(kind), kind))
    try:
        table = job_keys(kind)
    except ConfigError as error:
        problems += error.problems
    if problems:
        raise ConfigError(problems)
    return table | {"class": target}


def unreachable(kind: type[Job]) -> list[Problem]:
    """Return the problem of a job that needs a process of its own, if that process would not have it."""
    if registry.is_made_by_import(kind, registry.home_of(kind)):
        return []
    why = "a process of its own cannot find it, because importing its module does not define it"
    advice = "define it at the top level, name the module whose import makes it, or give it in_process=True"
    return [Problem(registry.path_of(kind), f"{why}: {advice}")]


def uncovered_jobs() -> list[type[Job]]:
    """Return the decorated functions of this process in whose modules nobody has looked for jobs."""
    kinds = [kind for kind in registry.all_jobs() if not _is_abstract(kind)]
    return [kind for kind in kinds if not registry.is_covered(registry.home_of(kind))]
