"""Finds the modules of a package that may define jobs.

A package also has scripts, servers and tests, which must not run. So a module is imported only if its name or its
source text suggests a job.
"""

from __future__ import annotations

import importlib
import os
import re
import sys
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path
from types import ModuleType
from typing import Final

from peercron.jobs.job_class import describe_error
from peercron.jobs.registry import import_name

#: At most this many files of a package are read.
FILES_MAX: Final = 20_000
_JOB_NAMES: Final = frozenset({"jobs", "tasks"})
_LEFT_OUT: Final = re.compile(r"tests?|test_\w*|\w*_test|conftest|migrations|node_modules|__main__|__pycache__")
#: A decorator or a base class that is named like peercron's, or another use of peercron's decorators.
_JOB_SOURCE: Final = re.compile(
    rb"^[ \t]*@[\w.]*(?:job|cron|every|once|task)\b|^[ \t]*class \w+\([^)]*Job\b"
    rb"|\bpeercron\.(?:job|cron|every|once)\b"
    rb"|^[ \t]*from peercron[\w.]* import [(\s\w,]*?\b(?:Job|job|cron|every|once)\b",
    re.MULTILINE,
)


def import_parts(package: ModuleType) -> dict[str, str]:
    """Import the modules of a package that may define jobs. Returns the reason for each that cannot be imported."""
    failed, files = {}, list(islice(_files(package), FILES_MAX + 1))
    if len(files) > FILES_MAX:
        failed[package.__name__] = f"it has more than {FILES_MAX} files: name its modules with jobs instead"
    for parts, file in files[:FILES_MAX]:
        name = ".".join([package.__name__, *parts])
        if name not in sys.modules and name != import_name("__main__") and _may_have_jobs(parts, file):
            try:
                importlib.import_module(name)
            except (Exception, SystemExit) as error:  # noqa: BLE001 - whatever the module raised is why it failed
                failed[name] = describe_error(error)
    return failed


def loaded_parts(package: ModuleType) -> list[ModuleType]:
    """Return the loaded modules of a package, ordered by name. `python -m` may have made one the main module."""
    if "__path__" not in vars(package):
        return []
    loaded = {import_name("__main__"): sys.modules["__main__"]} | dict(sys.modules)
    names = sorted(name for name in loaded if name.startswith(f"{package.__name__}."))
    return [loaded[name] for name in names if type(loaded[name]) is ModuleType]  # a lazy module has another type


def _files(package: ModuleType) -> Iterator[tuple[tuple[str, ...], Path]]:
    """Yield the source files of a package, each with the parts of its module's name below the package."""
    for root in vars(package).get("__path__", ()):
        for parent, folders, names in os.walk(root):
            folders[:] = sorted(filter(_is_searched, folders))
            for stem in sorted(name.removesuffix(".py") for name in names if name.endswith(".py")):
                if _is_searched(stem):
                    parts = Path(parent).relative_to(root).parts
                    yield parts if stem == "__init__" else (*parts, stem), Path(parent, f"{stem}.py")


def _is_searched(name: str) -> bool:
    return name.isidentifier() and not _LEFT_OUT.fullmatch(name)


def _may_have_jobs(parts: tuple[str, ...], file: Path) -> bool:
    with suppress(OSError):
        return not _JOB_NAMES.isdisjoint(parts) or _JOB_SOURCE.search(file.read_bytes()) is not None
    return True  # the import then says what is wrong
