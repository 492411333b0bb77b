"""The Unix socket of the node of a host. Only the node's own user and root may use it. Linux only."""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from peercron.client.node_directory import SOCKET

#: The longest message in either direction.
LINE_BYTES_MAX: Final = 8 << 20
#: So many processes can connect before the node has started to accept them.
BACKLOG: Final = 1_024
_CREDENTIALS: Final = struct.Struct("iII")


def listen(folder: Path) -> socket.socket:
    """Return a new listening socket. The caller must hold the start lock."""
    listener = socket.socket(socket.AF_UNIX)
    try:
        with _addresses(folder) as (path, abstract):
            with suppress(FileNotFoundError):
                os.unlink(path)
            try:
                listener.bind(path)
            except OSError:  # the file system has no sockets, like some folders that a virtual machine shares
                listener.bind(abstract)
            else:
                with suppress(OSError):  # the node checks the user of each connection anyway
                    os.chmod(path, 0o600)
        listener.listen(BACKLOG)
    except OSError:
        listener.close()
        raise
    return listener


def connect(folder: Path) -> socket.socket | None:
    """Return a non-blocking connection, or None if no node listens. Raises PermissionError if it is another user's."""
    with _addresses(folder) as addresses:
        for address in addresses:
            connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
            try:
                connection.connect(address)
            except OSError as error:
                connection.close()
                if isinstance(error, PermissionError):
                    raise
                continue
            # Anybody can listen at an abstract address, and a process tells its node its whole environment.
            if address == addresses[0] or peer_of(connection)[1] in (os.geteuid(), 0):
                return connection
            connection.close()
    return None


def peer_of(connection: socket.socket) -> tuple[int, int]:
    """Return the process id and the user id of the other end."""
    pid, uid, _ = _CREDENTIALS.unpack(connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size))
    return pid, uid


@contextmanager
def _addresses(folder: Path) -> Iterator[tuple[str, str]]:
    """Yield the path of the socket and its abstract address. The path is short, since the kernel allows 107 bytes."""
    descriptor = os.open(folder, os.O_PATH | os.O_DIRECTORY)
    try:
        found = os.fstat(descriptor)
        yield f"/proc/self/fd/{descriptor}/{SOCKET}", f"\0peercron/node/{found.st_dev}/{found.st_ino}"
    finally:
        os.close(descriptor)
