"""The files in an application's data directory through which its processes find the node of their host.

    node.sock    the node listens here for the processes of the application, and for their requests
    node.start   locked by the process that starts the node, and then by the node until it ends
    node.json    the `NodeRecord`; locked for as long as its URLs may be used
    node.stderr  the node's standard error

The kernel releases a lock however its process ends.
"""

from __future__ import annotations

import json
import os
import socket
import sys
from contextlib import ExitStack
from dataclasses import asdict, dataclass, fields
from pathlib import Path
from typing import Final, Literal

from peercron.system.host.atomic_files import atomic_file, overwrite_text
from peercron.system.host.full_disk_errors import is_no_room

DEFAULT_FOLDER: Final = "peercron-data"
SOCKET, START_LOCK, RECORD, STDERR = "node.sock", "node.start", "node.json", "node.stderr"
#: The folder of the scheduler for development; see `development_directory`.
DEVELOPMENT: Final = "development"

#: Who reserves a port: the node of an application, or the demo. Commands may use a port of the demo without being told.
Holder = Literal["application", "demo"]


@dataclass(frozen=True, slots=True)
class NodeRecord:
    """The addresses and files of the node that runs now, or that ran last."""

    #: Where other members reach the node. Empty: this host has no address of `peers` yet.
    address: str = ""
    #: HTTP addresses of the cluster, that of this node first.
    urls: tuple[str, ...] = ()
    #: The argument `peers` with which the node was started. Empty: the node has chosen its ports.
    peers: tuple[str, ...] = ()
    #: The name of the node's own data directory, if the cluster is that of one host.
    directory: str = ""
    cluster: str = ""
    #: The file with the secret that signs root credentials. Empty: the secret is in PEERCRON_SECRET.
    secret_file: str = ""
    ca_file: str = ""
    #: The pin of the authority of `--tls auto`, or "".
    pin: str = ""
    #: The version of the requests that the socket serves; see `launcher.request_frames`. 0: it serves none.
    socket_protocol: int = 0


def read_record(folder: Path) -> tuple[NodeRecord | None, bool]:
    """Return the record, or None if there is no readable one, and whether its URLs may be used now."""
    try:
        with open(folder / RECORD, "rb") as file:
            found = json.load(file)
            known = {each.name: found[each.name] for each in fields(NodeRecord) if each.name in found}
            known |= {name: tuple(known.get(name, ())) for name in ("urls", "peers")}
            return NodeRecord(**known), _is_held(file.fileno())
    except (OSError, ValueError, TypeError):
        return None, False


def write_record(folder: Path, record: NodeRecord, *, serves: bool, earlier: int | None = None) -> int:
    """Replace the record durably. If `serves`, its URLs count as usable until the returned descriptor is closed.

    `earlier` is the descriptor of this process's last record, which the caller closes afterwards.
    """
    path, text = folder / RECORD, json.dumps(asdict(record), indent=1).encode()
    try:
        return _replace_record(path, text, serves=serves)
    except OSError as error:
        if not is_no_room(error) or not os.path.lexists(path):
            raise
    return _overwrite_record(path, text, serves=serves, earlier=earlier)


def _overwrite_record(path: Path, text: bytes, *, serves: bool, earlier: int | None) -> int:
    """Write the record on a full disk. It is not locked meanwhile, so no reader uses the URLs of a torn one."""
    import fcntl

    if earlier is not None:
        fcntl.flock(earlier, fcntl.LOCK_UN)
    overwrite_text(path, text)
    with open(path, "r+b") as file:
        if serves:
            fcntl.flock(file, fcntl.LOCK_EX)
        return os.dup(file.fileno())


def _replace_record(path: Path, text: bytes, *, serves: bool) -> int:
    import fcntl

    with ExitStack() as undo:
        with atomic_file(path, mode=0o644, durable=True) as file:
            file.write(text)
            descriptor = os.dup(file.fileno())
            undo.callback(os.close, descriptor)
            if serves:  # before the file has its name, so that no reader finds it unlocked
                fcntl.flock(descriptor, fcntl.LOCK_EX)
        undo.pop_all()
    return descriptor


def try_lock(path: Path) -> int | None:
    """Lock the file and return its descriptor, or None if the file is already locked.

    Raises OSError if the file cannot be opened, or if its file system has no locks.
    """
    import fcntl

    descriptor = os.open(path, os.O_CREAT | os.O_RDWR, 0o600)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        os.close(descriptor)
        if isinstance(error, BlockingIOError | PermissionError):  # PermissionError: on SMB file systems
            return None
        raise
    return descriptor


def is_starting(folder: Path) -> bool:
    """Return whether a node runs, or is about to."""
    return is_locked(folder / START_LOCK)


def is_locked(path: Path) -> bool:
    """Return whether a process holds the lock of the file. False if this user cannot read it."""
    try:
        with open(path, "rb") as file:
            return _is_held(file.fileno())
    except OSError:
        return False


def _is_held(descriptor: int) -> bool:
    if sys.platform != "linux":
        return False
    import fcntl

    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except (BlockingIOError, PermissionError):
        return True
    fcntl.flock(descriptor, fcntl.LOCK_UN)  # closing is not enough if another thread has just forked
    return False


def reserve_port(port: int, host: str, holder: Holder = "application") -> socket.socket | None:
    """Mark a port on loopback as that of a node, until the returned socket is closed.

    Returns None if another node has reserved it. A node needs a second to start. Without a reservation, two nodes that
    start together would choose the same port. The mark is an abstract socket, which belongs to the network namespace,
    as the port does.
    """
    mark = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    try:
        mark.bind(_mark_of(port, host, holder))
    except OSError:
        mark.close()
        return None
    # Each sets its own mark first, so two holders that start together cannot both miss the other's.
    if is_reserved(port, host, "demo" if holder == "application" else "application"):
        mark.close()
        return None
    return mark


def is_reserved(port: int, host: str, holder: Holder = "application") -> bool:
    """Return whether a holder of this kind has reserved this port."""
    if sys.platform != "linux":
        return False
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as probe:
        return probe.connect_ex(_mark_of(port, host, holder)) == 0


def _mark_of(port: int, host: str, holder: Holder) -> str:
    kind = "port" if holder == "application" else holder
    return f"\0peercron/{kind}/{'127.0.0.1' if host.endswith('localhost') else host}/{port}"
