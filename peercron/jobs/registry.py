"""Remembers each decorated function, so that a job is found even if its module has no name for it.

A function or a loop may make the job, and another object may hide it. Such a job belongs to a module, its home, and
gets a name there that is the same in each process.
"""

from __future__ import annotations

import ast
import re
import sys
import zlib
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from operator import attrgetter
from pathlib import Path
from types import FrameType
from typing import Final

from peercron.errors import ConfigError, Problem
from peercron.jobs.job_class import Job, name_of
from peercron.jobs.outer_decorators import SKIPS_DECORATOR

#: The names of the main module. The second is its name in a process that `multiprocessing` has spawned.
MAIN_NAMES: Final = ("__main__", "__mp_main__")
#: The modules and packages whose jobs this process was asked for, in that order, by their `import_name`.
COVERED: Final[dict[str, None]] = {}
#: Called in the thread that has made a job with a new name. An exception refuses the job.
LISTENERS: Final[list[Callable[[type[Job]], None]]] = []


@dataclass(slots=True)
class _Origin:
    """Where a job was made."""

    #: The module whose top-level code has applied the decorator, or else the module of the function.
    module: str
    #: The modules that were being imported, each with the line that it had reached.
    importers: dict[str, int]
    #: See `_alias`.
    alias: str


#: Module -> its `__spec__`, which a reload replaces, and the jobs that may belong to it by their aliases.
_tables: dict[str, tuple[object, dict[str, type[Job]]]] = {}


def register(kind: type[Job], caller: FrameType | None = None) -> None:
    """Remember a job. `caller` is the frame that has made it."""
    caller = caller_of(caller)
    origin, frame = _Origin(kind.__module__, {}, _alias(kind)), caller
    while frame is not None:
        name = frame.f_globals.get("__name__", "")
        if frame.f_code.co_name == "<module>" and name in sys.modules:
            origin.importers.setdefault(name, frame.f_lineno)
            origin.module = name if frame is caller else origin.module
        frame = frame.f_back
    is_new = origin.alias not in _table(origin.module)
    setattr(kind, "_job_origin", origin)  # noqa: B010 - not for users
    for module in {origin.module, *origin.importers}:
        _table(module)[origin.alias] = kind
    for listener in list(LISTENERS) if is_new else ():
        listener(kind)


def caller_of(frame: FrameType | None) -> FrameType | None:
    """Return the innermost frame outside this package."""
    while frame is not None and frame.f_globals.get("__package__") == __package__:
        frame = frame.f_back
    return frame


def _table(module: str) -> dict[str, type[Job]]:
    module = "__main__" if module in MAIN_NAMES else module
    spec = getattr(sys.modules.get(module), "__spec__", None)
    if _tables.setdefault(module, (spec, {}))[0] is not spec:
        _tables[module] = (spec, {})
    return _tables[module][1]


def _origin(kind: type[Job]) -> _Origin | None:
    return vars(kind).get("_job_origin")


def _alias(kind: type[Job]) -> str:
    """Return an identifier that differs for the jobs that one `def` makes under different names."""
    checksum = zlib.crc32(f"{import_name(kind.__module__)}:{key_of(kind)}".encode(errors="replace"))
    return f"{re.sub('[^A-Za-z0-9]', '_', kind.__name__)}_{checksum:08x}"


def key_of(kind: type[Job]) -> str:
    """Return "namespace/name" of a job."""
    return f"{getattr(kind, 'namespace', None) or 'default'}/{name_of(kind)}"


def path_of(kind: type[Job]) -> str:
    """Return "module:name" of the function or class, for messages."""
    return f"{import_name(kind.__module__)}:{kind.__qualname__}"


def is_registered(kind: type[Job]) -> bool:
    return _origin(kind) is not None


def all_jobs() -> list[type[Job]]:
    """Return the registered jobs of all modules, except those that a later one has replaced."""
    found = dict.fromkeys(kind for module in list(_tables) for kind in list(_table(module).values()))
    return [kind for kind in found if is_current(kind)]


def is_current(kind: type[Job]) -> bool:
    """Return whether a job is registered, and neither a reload nor a later definition has replaced it."""
    return (origin := _origin(kind)) is not None and _table(origin.module).get(origin.alias) is kind


def jobs_at_home(module: str) -> list[type[Job]]:
    """Return the registered jobs whose home is the loaded module with this `__name__`, in order."""
    kinds = list(_table(module).values()) if module in _tables or module in MAIN_NAMES else []
    return [kind for kind in kinds if is_current(kind) and import_name(home_of(kind)) == import_name(module)]


def find(module: str, name: str) -> object:
    """Return the job with this name in the loaded module with this `__name__`, or else its attribute, or None."""
    attribute = None
    with suppress(KeyError, AttributeError):
        attribute = attrgetter(name)(sys.modules[module])
    if isinstance(attribute, type) and issubclass(attribute, Job):
        return attribute
    table = _table(module)
    if name in table:
        return table[name]
    hidden = [kind for kind in list(table.values()) if kind.__qualname__ == name and kind.__module__ == module]
    return hidden[0] if len(hidden) == 1 else attribute


def is_attribute(kind: type[Job]) -> bool:
    """Return whether the job's own module has it under its own name."""
    with suppress(KeyError, AttributeError):
        return attrgetter(kind.__qualname__)(sys.modules[kind.__module__]) is kind
    return False


def home_of(kind: type[Job]) -> str:
    """Return `__name__` of the module that a job belongs to.

    For a job that a function makes, this is preferably a covered module whose import calls that function.
    """
    if (origin := _origin(kind)) is None or is_attribute(kind):
        return kind.__module__
    if is_made_by_import(kind, origin.module):
        return origin.module
    covered = [each for name in list(COVERED) for each in origin.importers if is_within(import_name(each), name)]
    fallback = origin.module if is_covered(origin.module) or not covered else covered[0]
    return next((each for each in covered if is_made_by_import(kind, each)), fallback)


def name_at_home(kind: type[Job]) -> str:
    """Return the name by which `find` returns a job from its home."""
    if (origin := _origin(kind)) is None:
        return kind.__qualname__
    name, module = kind.__qualname__, kind.__module__
    is_plain = name.isascii() and "<" not in name and home_of(kind) == module
    # A loop leaves its last job in the module, and that may be another job in the next version.
    has_namesake = any(
        each.__qualname__ == name and each.__module__ == module and key_of(each) != key_of(kind)
        for each in list(_table(module).values())
    )
    return name if is_plain and not has_namesake else origin.alias


def target_of(kind: type[Job]) -> str:
    """Return "module:name", by which other processes find a job."""
    return f"{import_name(home_of(kind))}:{name_at_home(kind)}"


def is_made_by_import(kind: type[Job], module: str) -> bool:
    """Return whether a process that only imports this module has the job. True if that is not known."""
    if (origin := _origin(kind)) is None or (module not in MAIN_NAMES and is_attribute(kind)):
        return True
    return any(
        is_within(module, name) and not (name in MAIN_NAMES and _is_under_main_guard(line))
        for name, line in origin.importers.items()
    )


def _is_under_main_guard(line: int) -> bool:
    return any(line in lines for lines in _main_guards(getattr(sys.modules["__main__"], "__file__", None) or ""))


@cache
def _main_guards(file: str) -> list[range]:
    """Return the lines of each block like `if __name__ == "__main__":` in a file."""
    with suppress(OSError, SyntaxError, ValueError):
        tests = [each for each in ast.parse(Path(file).read_bytes()).body if isinstance(each, ast.If)]
        guards = [each for each in tests if "__name__ == '__main__'" in ast.unparse(each.test)]
        return [range(each.lineno, (each.body[-1].end_lineno or 0) + 1) for each in guards]
    return []


def import_name(module: str) -> str:
    """Return the name by which other processes import a module. Only that of a main module differs."""
    if module in MAIN_NAMES and (main := sys.modules.get(module)) is not None:
        return main.__spec__.name if main.__spec__ else Path(getattr(main, "__file__", None) or module).stem
    return module


def is_within(module: str, package: str) -> bool:
    """Return whether a module is this package, or a part of it."""
    return f"{module}.".startswith(f"{package}.")


def cover(modules: Iterable[str]) -> None:
    """Note that this process was asked for the jobs of these modules."""
    COVERED.update(dict.fromkeys(map(import_name, modules)))


def is_covered(module: str) -> bool:
    return any(is_within(import_name(module), each) for each in list(COVERED))


def unwrapped(job: object) -> object:
    """Return the object itself. Raises ConfigError if it is the wrapper of a job, as `functools.wraps` makes one."""
    found = job
    for _ in range(sys.getrecursionlimit()):
        if found is not job and isinstance(found, type) and issubclass(found, Job):
            raise ConfigError([Problem(path_of(found), SKIPS_DECORATOR)])
        if (found := getattr(found, "__wrapped__", None)) is None:
            break
    return job
