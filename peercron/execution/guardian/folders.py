"""Each guardian has a folder with its lock, its attempt records, and its socket while it waits for a node.

A guardian's folder is the data directory itself, where all releases look for it. If an earlier guardian still uses that
one, it is `guardians/1` in the data directory, or the next free number.
"""

from __future__ import annotations

import contextlib
import itertools
import os
from collections.abc import Container, Iterator
from pathlib import Path
from typing import Final

from peercron.system.host.file_status import is_dir

SOCKET_NAME: Final = "guardian.socket"
_FURTHER: Final = "guardians"


def guardian_folders(data_dir: Path) -> list[Path]:
    """Return the folders that guardians may be using."""
    return [data_dir, *sorted(path for path in data_dir.glob(f"{_FURTHER}/*") if is_dir(path))]


def free_folder(data_dir: Path, used: Container[Path]) -> Path:
    """Return the first folder that is not in `used`. Creates it if it is missing, and raises OSError if that fails."""
    folders = itertools.chain([data_dir], (data_dir / _FURTHER / str(n) for n in itertools.count(1)))
    folder = next(folder for folder in folders if folder not in used)
    for path in (folder.parent, folder, folder / "attempts") if folder != data_dir else ():
        path.mkdir(mode=0o700, exist_ok=True)
    return folder


@contextlib.contextmanager
def socket_address(folder: str | Path) -> Iterator[str]:
    """Yield a short path to the socket in a folder. The whole path may exceed the 107 bytes of an address."""
    descriptor = os.open(folder, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield f"/proc/self/fd/{descriptor}/{SOCKET_NAME}"
    finally:
        os.close(descriptor)
