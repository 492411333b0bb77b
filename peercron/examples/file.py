"""A file that refuses writes with a stale fencing token. A second file beside it stores the largest token."""

from __future__ import annotations

import fcntl
import os
from pathlib import Path

from peercron.errors import LeaseLost


def replace(path: Path, content: bytes, token: int) -> None:
    """Replace the content of a file completely, or not at all. Raises LeaseLost if the token is stale.

    >>> with client.lock("reports/today") as lock:                              # doctest: +SKIP
    ...     replace(Path("/srv/today.html"), content, lock.token)

    The token keeps out programs that no longer hold the lock. The flock keeps other programs from writing between the
    check of the token and the write. So on a network file system, flock must work between hosts.
    """
    with _token_file(path).open("ab") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        largest = int(_token_file(path).read_bytes() or b"0")
        if token < largest:
            raise LeaseLost(f"stale fencing token {token} for {path}: token {largest} was used already")
        if token > largest:
            _store_token(_token_file(path), token)
        new_file = path.with_name(f"{path.name}.new")
        with new_file.open("wb") as file:
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        new_file.replace(path)
        _sync_folder(path.parent)


def _token_file(path: Path) -> Path:
    return path.with_name(f"{path.name}.fence")


def _store_token(path: Path, token: int) -> None:
    """Store the token. Call this before the content is written, so that older tokens are refused from then on.

    The new token overwrites the old one in place. This is safe: the few bytes are written in one step. The new token is
    larger, so it has at least as many digits, and no digit of the old one remains.
    """
    with path.open("r+b") as file:
        file.write(b"%d" % token)
        file.flush()
        os.fsync(file.fileno())


def _sync_folder(folder: Path) -> None:
    """Make the new name survive a power failure."""
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
