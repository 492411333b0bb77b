"""Ports of 127.0.0.1 that only this test process uses.

A port is unused between its choice and the start of its server, and while a killed node is restarted. Meanwhile neither
a parallel test nor an outgoing connection may take it. So these ports lie below the range from which the kernel chooses
ports.
"""

from __future__ import annotations

import fcntl
import functools
import os
import random
import socket
import tempfile
from collections import deque
from pathlib import Path
from typing import IO

#: Browsers refuse the port 10080.
PORTS = range(10_100, 20_000)
#: No test needs this many ports. All tests together need more than PORTS has, so the oldest ones are released.
RESERVED_MAX = 200
TRIES = 100
#: The ports that this process has reserved, oldest first.
_reserved: deque[int] = deque()


@functools.cache
def _locked_file() -> IO[bytes]:
    """Return the file whose byte N is locked by the process that uses port N. Closing the file would end all locks."""
    return (Path(tempfile.gettempdir()) / f"peercron-test-ports-{os.getuid()}").open("ab")


def free_port() -> int:
    """Reserve a free port, until this process has reserved RESERVED_MAX newer ones."""
    if len(_reserved) == RESERVED_MAX:
        fcntl.lockf(_locked_file(), fcntl.LOCK_UN, 1, _reserved.popleft())
    for port in random.Random().sample(PORTS, TRIES):
        if port not in _reserved and _reserve(port):
            _reserved.append(port)
            return port
    raise AssertionError(f"none of {TRIES} random ports is free")


def free_ports(count: int) -> list[int]:
    return [free_port() for _ in range(count)]


def _reserve(port: int) -> bool:
    """Lock the port for this process. Returns False if another process has reserved it, or a socket uses it."""
    try:
        fcntl.lockf(_locked_file(), fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
    except OSError:
        return False
    try:
        with socket.socket() as probe:  # without SO_REUSEADDR, which would overlook a connection in TIME_WAIT
            probe.bind(("127.0.0.1", port))
    except OSError:
        fcntl.lockf(_locked_file(), fcntl.LOCK_UN, 1, port)
        return False
    return True
