"""Says where the code of this program is. By that, an application's node knows its own scripts from those of others.

A script without an address and without a data directory asks the default port, which any application may have taken.
"""

from __future__ import annotations

import json
import os
import socket
import sys
import zlib
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import lru_cache
from importlib.util import find_spec
from itertools import islice
from pathlib import PurePath
from typing import Final, NotRequired, TypedDict

from peercron.client.release_folders import in_active_release

#: The header of a request whose address is a guess. It has the `ProgramCode` as JSON.
HEADER: Final = "Peercron-Program"
#: A node refuses a header of 8 KiB.
HEADER_BYTES_MAX: Final = 4_096
#: Each application has these packages, so they tell nothing.
_COMMON: Final = frozenset({"peercron", "django", "django_tasks"})
_INSTALLED: Final = frozenset({"site-packages", "dist-packages"})
#: A sample has so many lines, out of the first bytes of the first files of a package.
SAMPLE_LINES, SAMPLE_BYTES, SAMPLE_FILES = 24, 32_768, 32
#: Lines that begin like this, or are shorter than this, are alike in most applications.
_TRIVIAL, _LINE_BYTES_MIN = (b"import ", b"from ", b"@", b"#"), 10

#: The modules of this process that define jobs.
_with_jobs: dict[str, None] = {}


class ProgramCode(TypedDict):
    #: The host and its root directory. Paths can be compared only within one, and so not across containers.
    root: str
    #: Top-level package or module -> its real path.
    packages: dict[str, str]
    #: Package -> 16 bits of the checksums of some of its lines. Two copies of a package have most of them in common.
    samples: NotRequired[dict[str, list[int]]]


def note_jobs_in(module: str) -> None:
    """Count the package of a loaded module as code of this program."""
    _with_jobs[module] = None


def program_code(modules: Iterable[str] = ()) -> ProgramCode:
    """Return the packages of these modules, of this program's jobs, and of its Django project. Imports nothing."""
    return _code_of((*modules, *_with_jobs, *_django_modules()))


def guess_headers() -> dict[str, str]:
    """Return the header for a request to a guessed address, or none if this program has no code that tells."""
    code = program_code()
    packages = _telling(code["packages"])
    samples = dict(code.get("samples", {}))
    while (
        len(text := json.dumps(ProgramCode(root=code["root"], packages=packages, samples=samples))) > HEADER_BYTES_MAX
    ):
        samples.pop(packages.popitem()[0], None)
    return {HEADER: text} if packages else {}


def _telling(packages: dict[str, str]) -> dict[str, str]:
    """Return the packages of the project, or else the installed ones.

    Two applications may share an environment, and the scripts of one may have another.
    """
    return {name: path for name, path in packages.items() if _INSTALLED.isdisjoint(PurePath(path).parts)} or {
        **packages
    }


def _django_modules() -> list[str]:
    if (apps := getattr(sys.modules.get("django.apps"), "apps", None)) is None:
        return []
    return [os.environ.get("DJANGO_SETTINGS_MODULE", ""), *(each.name for each in list(apps.app_configs.values()))]


@lru_cache(maxsize=1)
def _code_of(modules: tuple[str, ...]) -> ProgramCode:
    places = dict(filter(None, map(_package_of, modules)))
    packages = {name: in_active_release(path) for name, path in places.items() if name not in _COMMON}
    root = os.stat(os.sep)
    samples = {name: _sample_of(places[name]) for name in _telling(packages)}
    return ProgramCode(root=f"{socket.gethostname()}:{root.st_dev}:{root.st_ino}", packages=packages, samples=samples)


@lru_cache(maxsize=64)
def _sample_of(path: str) -> list[int]:
    """Return the sample of a module or package. It takes the smallest checksums, so each copy picks the same lines."""
    text = b""
    for file in islice(_sources_in(path), SAMPLE_FILES):
        with suppress(OSError), open(file, "rb") as source:
            text += source.read(SAMPLE_BYTES - len(text))
    lines = map(bytes.strip, text.splitlines())
    checksums = {zlib.crc32(line) for line in lines if len(line) >= _LINE_BYTES_MIN and not line.startswith(_TRIVIAL)}
    return [each & 0xFFFF for each in sorted(checksums)[:SAMPLE_LINES]]


def _sources_in(path: str) -> Iterator[str]:
    if os.path.isfile(path):
        yield path
    for parent, folders, files in islice(os.walk(path), SAMPLE_FILES):
        folders[:] = sorted(name for name in folders if name.isidentifier() and name != "__pycache__")
        yield from (os.path.join(parent, name) for name in sorted(files) if name.endswith(".py"))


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
