"""Follows a task into another module, without taking a function of the same name for it.

A waiting task carries its namesakes: the other modules that had a function of its name when it was enqueued. None of
them is its new place. This module reads source files, and imports none of the project's modules.
"""

from __future__ import annotations

import os
import re
import sys
import sysconfig
from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import lru_cache
from importlib.util import find_spec
from itertools import islice
from pathlib import Path
from typing import Final

from django.apps import apps

#: A package with more modules is not searched to its end, so no task in it is followed.
MODULES_MAX: Final = 20_000
_FUNCTION: Final = re.compile(rb"^(?:async\s+)?def\s+(\w+)", re.MULTILINE)


def namesakes(path: str) -> list[str] | None:
    """Return the other modules of the project with a function of this task's name. None: they are not known."""
    module, _, name = path.rpartition(".")
    found = _modules_with(name, module)
    return sorted(found - {module}) if found is not None and module in found else None


def new_path(path: str, earlier: Collection[str]) -> str | None:
    """Return where a task has moved, or None if that is not certain. `earlier`: its namesakes when it was enqueued.

    It is certain if the function has left one module and entered one: in the whole project, or else in its package.
    """
    module, _, name = path.rpartition(".")
    now, before = _modules_with(name, module) or set(), {module, *earlier}
    for prefix in ("", f"{module.rpartition('.')[0]}."):
        left, entered = ([each for each in some if each.startswith(prefix)] for some in (before - now, now - before))
        if left == [module] and len(entered) == 1:
            return f"{entered[0]}.{name}"
    return None


def _modules_with(name: str, module: str) -> set[str] | None:
    indexes = [_functions_in(folder, package) for folder, package in _folders(module.partition(".")[0])]
    return None if None in indexes else {each for index in indexes if index for each in index.get(name, ())}


def _folders(own: str) -> set[tuple[str, str]]:
    """Return the folders of a task's top-level package and of the project's own apps, each with its package."""
    libraries = sysconfig.get_path("purelib")
    configs = apps.get_app_configs() if apps.apps_ready else ()
    folders = {(app.path, app.name) for app in configs if not app.path.startswith(libraries)}
    with suppress(ImportError, ValueError):
        if (spec := find_spec(own)) is not None and spec.submodule_search_locations is not None:
            return folders | {(folder, own) for folder in spec.submodule_search_locations}
    # The task is, or was, in a top-level module. Its new place may be any module beside it.
    python = (sys.base_prefix + os.sep + sys.platlibdir, libraries)
    return folders | {(entry, "") for entry in map(os.path.abspath, sys.path) if not entry.startswith(python)}


@lru_cache(maxsize=1_024)
def _functions_in(folder: str, package: str) -> dict[str, list[str]] | None:
    """Return the modules in a folder by the names of their top-level functions. None: there are too many modules."""
    index: dict[str, list[str]] = {}
    files = list(islice(_files(folder, is_package=bool(package)), MODULES_MAX + 1))
    if len(files) > MODULES_MAX:
        return None
    for file in files:
        parts = [package, *file.relative_to(folder).with_suffix("").parts]
        module = ".".join(filter(None, parts)).removesuffix(".__init__")
        with suppress(OSError):
            for name in _FUNCTION.findall(file.read_bytes()):
                index.setdefault(name.decode(), []).append(module)
    return index


def _files(folder: str, *, is_package: bool) -> Iterator[Path]:
    for parent, folders, names in os.walk(folder):
        folders[:] = [name for name in folders if is_package and name.isidentifier() and name != "node_modules"]
        yield from (Path(parent, name) for name in names if name.endswith(".py") and name[:-3].isidentifier())
