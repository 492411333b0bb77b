"""Writes files so that a reader sees the old content or the new, and never a part. The guardian imports this module."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import takewhile
from pathlib import Path
from typing import BinaryIO, Final

#: Only the owner can read the file.
PRIVATE: Final = 0o600


@contextmanager
def atomic_file(
    path: Path, *, mode: int = PRIVATE, durable: bool = False, shared_folder: bool = False, overwrite: bool = True
) -> Iterator[BinaryIO]:
    """Open a temporary file, which gets the name `path` when the block ends. After an error, it is removed.

    Args:
        path: the name of the complete file.
        mode: the permissions of the file, from its first byte on. The umask applies.
        durable: sync the file before it gets its name, and the folder after that. It then survives a power failure.
        shared_folder: other processes may write there too, so the temporary file must be new. Otherwise it has a fixed
            name, so that the next write replaces what a crash has left.
        overwrite: replace a file that exists. Otherwise raise FileExistsError, and leave that file as it is.

    Raises:
        OSError: the file cannot be written.
    """
    temporary = path.with_name(f".{path.name}.{os.urandom(4).hex()}.new" if shared_folder else f"{path.name}.new")
    file = open(temporary, "xb" if shared_folder else "wb", opener=lambda name, flags: os.open(name, flags, mode))  # noqa: SIM115 - a file that we could not create must not be removed
    try:
        with file:
            yield file
            if durable:
                file.flush()
                os.fsync(file.fileno())
        if overwrite:
            os.replace(temporary, path)
        else:
            os.link(temporary, path)
    except BaseException:
        with suppress(OSError):
            temporary.unlink()
        raise
    if not overwrite:
        temporary.unlink()
    if durable:
        sync_folder(path.parent)


def write_atomically(path: Path, data: bytes, *, mode: int = PRIVATE, durable: bool = False) -> None:
    """Replace the content of a file in a folder of this process; see `atomic_file`. Raises OSError."""
    with atomic_file(path, mode=mode, durable=durable) as file:
        file.write(data)


def overwrite_text(path: Path, text: bytes) -> None:
    """Write into the blocks that a small file has already, durably. This works on a full disk, but is not atomic.

    Spaces follow a text that is shorter than the old one. Raises OSError.
    """
    with open(path, "r+b") as file:
        file.write(text.ljust(os.fstat(file.fileno()).st_size))
        file.flush()
        os.fsync(file.fileno())


def make_folders(folder: Path, *, mode: int = 0o777) -> None:
    """Create a folder with its missing parents, so that they survive a power failure. Raises OSError.

    Only the folder itself gets `mode`. The umask applies.
    """
    missing = list(takewhile(lambda each: not os.path.lexists(each), (folder, *folder.parents)))
    folder.mkdir(mode=mode, parents=True, exist_ok=True)
    for each in missing:
        sync_folder(each.parent)


def sync_folder(folder: Path) -> None:
    """Make the names in a folder survive a power failure. Raises OSError."""
    if not hasattr(os, "O_DIRECTORY"):  # Windows cannot open a folder
        return
    try:
        descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    except PermissionError:  # the process may write the folder, but not list it
        return
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno != errno.EINVAL:  # some network shares cannot sync a folder
            raise
    finally:
        os.close(descriptor)
