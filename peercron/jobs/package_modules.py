"""Finds the modules of a package that may define jobs.

A package also has scripts, servers and tests, which must not run. So a module is imported only if its name or its
source text suggests a job.
"""

from __future__ import annotations

import importlib
import os
import re
import sys
from collections.abc import Iterator, Sequence
from itertools import chain, islice
from pathlib import Path
from types import ModuleType
from typing import Final

from peercron.jobs.job_class import describe_error
from peercron.jobs.registry import import_name

#: At most this many files of a package are read.
FILES_MAX: Final = 20_000
_JOB_MODULES: Final = frozenset({"jobs", "tasks"})
_LEFT_OUT: Final = re.compile(r"tests?|conftest|migrations|node_modules|__main__|__pycache__")
_TEST_NAME: Final = re.compile(r"test_\w*|\w*_test")
_TEST_SOURCE: Final = re.compile(rb"\bdef test|\b(?:pytest|unittest|TestCase)\b")
#: In a text that mentions peercron: a use or an import of one of its decorators, or of its base class.
_JOB_SOURCE: Final = re.compile(
    rb"[@.](?:job|cron|every|once)\b|^[ \t]*class \w+\([^)]*Job\b"
    rb"|^[ \t]*from peercron[\w.]* import [(\s\w,]*?\b(?:Job|job|cron|every|once)\b",
    re.MULTILINE,
)
#: The names that a module defines at its top level, and those that it uses as a decorator or as a base class.
_DEFINED: Final = re.compile(rb"^(?:(?:def|class) (\w+)|(\w+) *(?::[^=\n]*)?= )", re.MULTILINE)
_USED: Final = re.compile(rb"^[ \t]*(?:@(?:\w+\.)*(\w+)|class \w+\(([^)]*)\))", re.MULTILINE)


def import_parts(package: ModuleType) -> dict[str, str]:
    """Import the modules of a package that may define jobs. Returns the reason for each that cannot be imported."""
    failed, files = {}, list(islice(_files(package), FILES_MAX + 1))
    if len(files) > FILES_MAX:
        failed[package.__name__] = f"it has more than {FILES_MAX} files: name its modules with jobs instead"
    for parts in _with_jobs(package.__name__, files[:FILES_MAX]):
        name = ".".join([package.__name__, *parts])
        if name not in sys.modules and name != import_name("__main__"):
            try:
                importlib.import_module(name)
            except (Exception, SystemExit) as error:  # noqa: BLE001 - whatever the module raised is why it failed
                failed[name] = describe_error(error)
    return failed


def _with_jobs(package: str, files: Sequence[tuple[tuple[str, ...], Path]]) -> list[tuple[str, ...]]:
    """Return the modules that use peercron's decorators or `Job`, also through own decorators and base classes."""
    own_import = re.compile(rb"^[ \t]*(?:from \.|(?:from|import) %s\b)" % package.split(".")[0].encode(), re.MULTILINE)
    defined: dict[tuple[str, ...], set[bytes]] = {}
    users: dict[bytes, list[tuple[str, ...]]] = {}
    found: dict[tuple[str, ...], None] = {}
    for parts, file in files:
        try:
            text = file.read_bytes()
        except OSError:
            found[parts] = None  # the import then says what is wrong
            continue
        if parts and _TEST_NAME.fullmatch(parts[-1]) and _TEST_SOURCE.search(text):
            continue
        defined[parts] = {first or second for first, second in _DEFINED.findall(text)}
        if not _JOB_MODULES.isdisjoint(parts[-1:]) or (b"peercron" in text and _JOB_SOURCE.search(text)):
            found[parts] = None
        elif own_import.search(text):
            for name in re.findall(rb"\w+", b" ".join(chain(*_USED.findall(text)))):
                users.setdefault(name, []).append(parts)
    for parts in (queue := list(found)):
        for user in chain(*[users.pop(name, ()) for name in defined.get(parts, ())]):
            if user not in found:
                found[user] = None
                queue.append(user)
    return sorted(found)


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
