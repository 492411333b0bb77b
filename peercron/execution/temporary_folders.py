"""Creates and finds the folders for the files of attempts. A job must start even if one disk is full or read-only."""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

from peercron.system.shell.scripts import FOLDER_IN_MEMORY

#: Every user can reach these; the node's own TMPDIR may be private.
PARENTS: Final = ("/tmp", "/var/tmp", FOLDER_IN_MEMORY)  # noqa: S108 - the folders in them have random names


def create_folder(parents: Sequence[str], prefix: str, fill: Callable[[str], None]) -> str:
    """Return a new folder in the first parent in which `fill` can write its files. Else raises the first OSError."""
    errors = []
    for parent in parents:
        try:
            folder = tempfile.mkdtemp(prefix=prefix, dir=parent)
            try:
                fill(folder)
            except BaseException:
                shutil.rmtree(folder, ignore_errors=True)
                raise
        except OSError as error:
            errors.append(error)
        else:
            return folder
    raise errors[0]


def find_folders(parents: Sequence[str], *prefixes: str) -> list[tuple[str, os.stat_result]]:
    """Return path and status of the folders whose names have one of the prefixes. Links to folders are left out."""
    found = []
    for parent in {os.path.realpath(each): each for each in reversed(parents)}.values():  # one may link to the other
        with suppress(OSError), os.scandir(parent) as entries:
            for entry in entries:
                if entry.name.startswith(prefixes) and entry.is_dir(follow_symlinks=False):
                    with suppress(FileNotFoundError):  # its attempt has just ended
                        found.append((entry.path, entry.stat(follow_symlinks=False)))
    return found
