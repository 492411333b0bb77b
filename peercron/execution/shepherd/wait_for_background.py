"""Keeps a shepherd alive after its attempt has ended, until the command's background processes have exited.

Without the shepherd, these processes would become children of the guardian, which ends children that it does not know.
The shepherd also reads and drops their output, so that they neither block nor get SIGPIPE.
"""

from __future__ import annotations

import os
import selectors

from peercron.execution import host_processes
from peercron.execution.constants import OUTPUT_CHUNK_BYTES
from peercron.system import linux


def stay_with_background(output: int) -> None:
    """Wait until no background process is left. `output` is the pipe that these processes write to, or -1.

    Closes all other descriptors. This releases the guardian's lock, so that the node can be restarted meanwhile.
    """
    linux.close_all_but(0, 1, 2, output)
    linux.set_name("peercron-keep")
    selector = selectors.DefaultSelector()
    child_exits = host_processes.child_exit_pipe()
    selector.register(child_exits, selectors.EVENT_READ)
    if output >= 0:
        selector.register(output, selectors.EVENT_READ)
    while _reap():
        for key, _ in selector.select():
            if not os.read(key.fd, OUTPUT_CHUNK_BYTES):
                selector.unregister(key.fd)


def _reap() -> bool:
    """Reap the children that have exited. Returns whether any child is still running."""
    try:
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    except ChildProcessError:
        return False
    return True
