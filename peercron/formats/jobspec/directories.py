"""Finds the TOML files of a directory."""

from __future__ import annotations

import os
from collections.abc import Callable, Container
from typing import Final

from peercron.errors import ConfigError, Problem

#: Maximum number of files and folders of any kind below one directory. It ends the search of a wrong path, such as /.
ENTRIES_MAX: Final = 200_000


def toml_files(directory: str, skip: Callable[[str], None], named: Container[str] = ()) -> list[str]:
    """Return the paths of the *.toml files in a directory and below it, in the same order on every machine.

    Hidden files, hidden folders and installed packages are left out. So are links to folders, which may lead anywhere;
    `skip` gets a message for each, unless its real path is in `named`, which the caller reads anyway.
    Raises ConfigError if a folder cannot be read, because its jobs would be pruned.
    """
    found, folders, entries_left = list[str](), [directory], ENTRIES_MAX
    while folders:
        folder = folders.pop()
        try:
            with os.scandir(folder) as listing:
                entries = sorted(listing, key=lambda entry: entry.name)
        except OSError as error:
            raise ConfigError([Problem(folder, f"cannot be read: {error.strerror}")]) from None
        if (entries_left := entries_left - len(entries)) < 0:
            raise ConfigError([Problem(directory, f"must have at most {ENTRIES_MAX:,} files and folders")])
        for entry in entries:
            path = entry.name if folder == os.curdir else entry.path
            if entry.name.startswith("."):
                continue
            if not os.path.isdir(path):
                found += [path] if entry.name.lower().endswith(".toml") else []
            elif entry.is_symlink():
                if os.path.realpath(path) not in named:
                    skip(f"{path}: is a link to a folder")
            elif not _has_packages(path):
                folders.append(path)
    return sorted(found)


def _has_packages(folder: str) -> bool:
    """Return whether a folder is a virtual environment or a node_modules. Packages may bring examples of job files."""
    return os.path.basename(folder) == "node_modules" or os.path.exists(os.path.join(folder, "pyvenv.cfg"))
