"""Entry point of a shepherd process, which can serve several attempts, one after another."""

from __future__ import annotations

import contextlib
import gc
import json
import os
import socket
import traceback
from typing import NoReturn

from peercron.execution import host_processes
from peercron.execution.attempt_records import identity_of
from peercron.execution.constants import ASSIGNMENT_BYTES_MAX
from peercron.execution.death_signal import DeathSignal
from peercron.execution.guardian.protocol import Launch
from peercron.execution.shepherd.guardian_context import GuardianContext
from peercron.execution.shepherd.shepherd import Shepherd, ShepherdContext
from peercron.system import linux
from peercron.system.host.open_files_limit import set_soft_limit


def run_shepherd(
    launch: Launch, channel: socket.socket, death_signal: DeathSignal | None, context: GuardianContext
) -> NoReturn:
    """Turn this process, a forked child of the guardian, into a shepherd. `channel` is the socket to the guardian."""
    try:
        _serve(launch, channel, death_signal, context)
    except BaseException:  # noqa: BLE001 - a forked child must not return into its parent's code
        with contextlib.suppress(OSError):
            channel.send(json.dumps({"broke": traceback.format_exc()[-4_096:]}).encode())
    finally:
        os._exit(0)


def _serve(launch: Launch, channel: socket.socket, death_signal: DeathSignal | None, context: GuardianContext) -> None:
    pipe = (death_signal.read_end, death_signal.write_end) if death_signal else ()
    linux.close_all_but(0, 1, 2, channel.fileno(), context.lock, *pipe)
    gc.disable()
    linux.become_subreaper()
    linux.set_name("peercron-run")
    if context.open_files:
        set_soft_limit(context.open_files)  # for the commands, which inherit the limit of open files
    identity = identity_of(host_processes.find_process(os.getpid()))
    own = ShepherdContext(context, identity, host_processes.child_exit_pipe(), death_signal)
    next_launch: Launch | None = launch
    while next_launch is not None:
        next_launch = _receive_launch(channel) if Shepherd(next_launch, channel, own).run() else None


def _receive_launch(channel: socket.socket) -> Launch | None:
    """Wait for the next attempt, and return it.

    Returns None if the guardian closes the socket. The guardian does that when this shepherd has been idle for a while.
    """
    channel.setblocking(True)
    while data := channel.recv(ASSIGNMENT_BYTES_MAX):
        message = json.loads(data)
        if "launch" in message:  # other messages concern the previous attempt, and come too late
            launch: Launch = message["launch"]
            return launch
    return None
