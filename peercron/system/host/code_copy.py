"""A copy of installed packages in a file without a name, from which a process imports once the originals are gone.

The copy lies on a disk, and the kernel deletes it with the process.
"""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Iterable, Iterator
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryFile
from typing import Final

#: Folders that a node does not need late. Without bytecode the copy is much smaller.
_LEFT_OUT: Final = frozenset({"__pycache__", "cli", "contrib", "apscheduler", "testing"})


class CodeCopy:
    """Copies these top-level packages to the file system of `scratch`. Raises OSError."""

    def __init__(self, packages: Iterable[str], scratch: Path) -> None:
        self._roots = {name: root for name in packages if (root := _root_of(name))}
        with TemporaryFile(dir=scratch) as file:
            #: The relative path and the size of each file, in the order of the copy.
            self._entries = [
                (name + path.removeprefix(root), _append(path, file.fileno()))
                for name, root in self._roots.items()
                for path in _files_in(root)
            ]
            self._descriptor = os.dup(file.fileno())

    def close(self) -> None:
        os.close(self._descriptor)

    def unpack(self, folder: Path) -> None:
        """Write the packages into this folder, and let all further imports take them from there. Raises OSError."""
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(mode=0o700)
        offset = 0
        for name, size in self._entries:
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_bytes(os.pread(self._descriptor, size, offset))
            offset += size
        sys.path.insert(0, str(folder))
        for name, module in list(sys.modules.items()):
            if name.partition(".")[0] in self._roots and "__path__" in vars(module):
                module.__path__ = [str(folder.joinpath(*name.split(".")))]


def _append(path: str, target: int) -> int:
    source, size = os.open(path, os.O_RDONLY), 0
    try:
        while sent := os.sendfile(target, source, None, 1 << 30):
            size += sent
    finally:
        os.close(source)
    return size


def _root_of(package: str) -> str:
    """Return the folder of a package, or "" if there is none, as in a zip file."""
    spec = find_spec(package)
    return next(filter(os.path.isdir, (spec and spec.submodule_search_locations) or ()), "")


def _files_in(folder: str) -> Iterator[str]:
    for entry in list(os.scandir(folder)):
        if entry.is_file() and not entry.name.endswith((".c", ".pyx")):
            yield entry.path
        elif entry.is_dir(follow_symlinks=False) and entry.name not in _LEFT_OUT:
            yield from _files_in(entry.path)
