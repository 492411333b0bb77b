"""Entry point of peercron-guardian@.service: starts the guardian that the connected node asks for.

systemd passes the node's connection as descriptor 3. The node sends descriptors, a command line and its environment;
see `guardian_unit.request_guardian`. The node may be of the last release, so these keys keep their meanings.
"""

from __future__ import annotations

import fcntl
import json
import os
import signal
import socket
import struct
import sys
from typing import Any, Final

from peercron.execution.constants import GUARDIAN_START_S, LINE_BYTES_MAX
from peercron.execution.guardian.protocol import encode
from peercron.system import linux

CONNECTION: Final = 3
#: The socket to the node, the guardian's lock, and the credentials.
DESCRIPTORS: Final = 3
AWAITED: Final = (signal.SIGTERM, signal.SIGCHLD)


def main() -> None:
    with socket.socket(fileno=CONNECTION) as connection:
        connection.settimeout(GUARDIAN_START_S)
        _, user, _ = struct.unpack("iII", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
        _, descriptors, _, _ = socket.recv_fds(connection, 1, DESCRIPTORS)
        with connection.makefile("rb") as stream:
            request = json.loads(stream.readline(LINE_BYTES_MAX))
    if problem := _problem(user, request):
        os.write(descriptors[0], encode({"is": "log", "text": problem}))
        sys.exit(problem)
    linux.become_subreaper()
    signal.pthread_sigmask(signal.SIG_BLOCK, AWAITED)
    if guardian := os.fork():
        for descriptor in descriptors:
            os.close(descriptor)
        sys.exit(_stay_as_main_process(guardian))
    signal.pthread_sigmask(signal.SIG_UNBLOCK, AWAITED)
    _renumber(descriptors, request["descriptors"])
    os.execve(request["command"][0], request["command"], request["environment"])  # noqa: S606 - for the same user only


def _stay_as_main_process(guardian: int) -> int:
    """Wait until the unit has no other process, or until a stop has ended the guardian. Return the exit status.

    systemd kills all processes of the unit when its main process ends. The guardian cannot be that process: after its
    end, shepherds still end their attempts in order, and jobs may keep processes in the background.
    """
    linux.set_name("peercron-unit")
    status, is_stopping = None, False
    while status is None or not is_stopping:
        if signal.sigwait(AWAITED) == signal.SIGTERM:
            is_stopping = True
            if status is None:
                os.kill(guardian, signal.SIGTERM)
        try:
            while (child := os.waitpid(-1, os.WNOHANG))[0]:
                status = child[1] if child[0] == guardian and status is None else status
        except ChildProcessError:
            break
    return 1 if status else 0


def _problem(user: int, request: dict[str, Any]) -> str:
    """Return why this unit must not run the node's jobs, or an empty text."""
    if user != os.geteuid():
        return f"the node runs as user {user}, but this unit as user {os.geteuid()}; give both units the same User="
    if request.get("is_writable", True) and not os.access(request["data_dir"], os.W_OK):
        return f"this unit cannot write to {request['data_dir']}; add it to ReadWritePaths= of the guardian's unit"
    return ""


def _renumber(descriptors: list[int], numbers: list[int]) -> None:
    """Give the descriptors the numbers that they have in the node, because the command line names these."""
    spare = [fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, max(numbers) + 1) for descriptor in descriptors]
    for descriptor in descriptors:
        os.close(descriptor)
    for descriptor, number in zip(spare, numbers, strict=True):
        os.dup2(descriptor, number)


if __name__ == "__main__":
    main()
