"""Ends a node when the program that started it dies, so that no node stays behind. Linux only."""

from __future__ import annotations

import ctypes
import os
import signal
from collections.abc import MutableMapping
from contextlib import suppress
from typing import Final

#: A process that starts a node can pass its own process id in this variable.
VARIABLE: Final = "PEERCRON_PARENT"
#: If this variable is "1", the node imports its modules and then waits for a byte on its standard input. So the parent
#: can launch the node while an earlier node still uses the data directory and the ports, and send the byte when they
#: are free. This saves time, because the imports take most of the startup time.
WAIT_VARIABLE: Final = "PEERCRON_PARENT_STARTS"
_PR_SET_PDEATHSIG: Final = 1


def end_with_parent(environ: MutableMapping[str, str]) -> bool:
    """Let the kernel send SIGTERM to this process when its parent ends. VARIABLE contains the parent's process id.

    Without the variable, does nothing and returns False. It is removed, because jobs inherit the environment.

    Raises:
        SystemExit: the parent has ended already.
    """
    parent = environ.pop(VARIABLE, "")
    if not parent:
        return False
    with suppress(AttributeError, OSError):  # not Linux
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGTERM)
    if str(os.getppid()) != parent:
        raise SystemExit(0)
    return True


def wait_for_parent(environ: MutableMapping[str, str]) -> None:
    """If WAIT_VARIABLE is set, remove it from `environ` and wait until the parent lets this process continue.

    Raises:
        SystemExit: the parent has ended.
    """
    if environ.pop(WAIT_VARIABLE, "") and not os.read(0, 1):
        raise SystemExit(0)
