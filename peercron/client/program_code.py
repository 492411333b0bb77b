"""Says where the code of this program is. By that, an application's node knows its own scripts from those of others.

A script without an address and without a data directory asks the default port, which any application may have taken.
"""

from __future__ import annotations

import json
import os
import socket
import sys
from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache
from importlib.util import find_spec
from pathlib import PurePath
from typing import Final, TypedDict

from peercron.client.release_folders import in_active_release

#: The header of a request whose address is a guess. It has the `ProgramCode` as JSON.
HEADER: Final = "Peercron-Program"
#: A node refuses a header of 8 KiB.
HEADER_BYTES_MAX: Final = 4_096
#: Each application has these packages, so they tell nothing.
_COMMON: Final = frozenset({"peercron", "django", "django_tasks"})
_INSTALLED: Final = frozenset({"site-packages", "dist-packages"})

#: The modules of this process that define jobs.
_with_jobs: dict[str, None] = {}


class ProgramCode(TypedDict):
    #: The host and its root directory. Paths can be compared only within one, and so not across containers.
    root: str
    #: Top-level package or module -> its real path.
    packages: dict[str, str]


def note_jobs_in(module: str) -> None:
    """Count the package of a loaded module as code of this program."""
    _with_jobs[module] = None


def program_code(modules: Iterable[str] = ()) -> ProgramCode:
    """Return the packages of these modules, of this program's jobs, and of its Django project. Imports nothing."""
    return _code_of((*modules, *_with_jobs, *_django_modules()))


def guess_headers() -> dict[str, str]:
    """Return the header for a request to a guessed address, or none if this program has no code that tells."""
    code = program_code()
    # Two applications may share an environment, and the scripts of one may have another.
    own = {name: path for name, path in code["packages"].items() if _INSTALLED.isdisjoint(PurePath(path).parts)}
    packages = list((own or code["packages"]).items())
    while len(text := json.dumps(ProgramCode(root=code["root"], packages=dict(packages)))) > HEADER_BYTES_MAX:
        packages.pop()
    return {HEADER: text} if packages else {}


def _django_modules() -> list[str]:
    if (apps := getattr(sys.modules.get("django.apps"), "apps", None)) is None:
        return []
    return [os.environ.get("DJANGO_SETTINGS_MODULE", ""), *(each.name for each in list(apps.app_configs.values()))]


@lru_cache(maxsize=1)
def _code_of(modules: tuple[str, ...]) -> ProgramCode:
    places = dict(filter(None, map(_package_of, modules)))
    packages = {name: in_active_release(path) for name, path in places.items() if name not in _COMMON}
    root = os.stat(os.sep)
    return ProgramCode(root=f"{socket.gethostname()}:{root.st_dev}:{root.st_ino}", packages=packages)


def _package_of(module: str) -> tuple[str, str] | None:
    """Return the name and the path of the module's top-level package, or None if it has no file."""
    if module in ("__main__", "__mp_main__") and (main := sys.modules.get(module)) is not None:
        if main.__spec__ is None:
            return (PurePath(file).stem, file) if (file := getattr(main, "__file__", None)) else None
        module = main.__spec__.name
    name = module.partition(".")[0]
    with suppress(ImportError, ValueError, OSError):
        if (spec := find_spec(name)) and (path := next(iter(spec.submodule_search_locations or ()), spec.origin)):
            return name, path
    return None
