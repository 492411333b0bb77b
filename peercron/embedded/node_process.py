"""Keeps a node running in a process of its own."""

from __future__ import annotations

import asyncio
import logging
import os
import sys
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Final, NoReturn

from peercron.execution.application_calls import VARIABLE as APPLICATION
from peercron.host import parent_process

#: Variables that a node does not inherit, because its command line has these settings.
OWN_VARIABLES: Final = frozenset(
    f"PEERCRON_{name}" for name in ("PEERS", "EXPECT", "JOIN", "SELF", "NAME", "HTTP", "ROLE", "DATA_DIR")
)
#: This variable names the socket through which the application reports its state to systemd. A node must not inherit
#: the variable. Otherwise the node would report its own shutdown, and systemd would end the whole application.
NOTIFY_VARIABLE: Final = "NOTIFY_SOCKET"
#: Initial and maximum delay before a node that has exited is restarted. The delay doubles with each restart.
RESTART_S, RESTART_S_MAX = 1.0, 30.0
#: Time between SIGTERM and SIGKILL.
STOP_S: Final = 15.0

log = logging.getLogger(__name__)


async def keep_running(
    address: str,
    arguments: Callable[[], Sequence[str]],
    may_prepare: Callable[[], Awaitable[None]],
    may_start: Callable[[], Awaitable[None]],
    application: str = "",
) -> NoReturn:
    """Run a node, and start it again whenever it ends. When cancelled, stop the node and wait for its end.

    Args:
        address: address of the node, for the log.
        arguments: returns the options of `peercron node`, for each start.
        may_prepare: waits until a new process may be created. That process imports its modules even if the previous
            node at this address is still running.
        may_start: waits until the previous node has ended. The new process then becomes the node.
        application: path of the socket for in-process jobs, or "" if there is none.
    """
    pause_s, loop = RESTART_S, asyncio.get_running_loop()
    while True:
        await may_prepare()
        began_s = loop.time()
        try:
            end = f"ended with status {await _run_once(arguments(), may_start, application)}"
        except OSError as error:  # for example, this user has too many processes
            end = f"did not start: {error}"
        if loop.time() - began_s > RESTART_S_MAX:
            pause_s = RESTART_S
        log.warning("the node %s %s; it starts again in %.0f s", address, end, pause_s)
        await asyncio.sleep(pause_s)
        pause_s = min(2 * pause_s, RESTART_S_MAX)


async def _run_once(arguments: Sequence[str], may_start: Callable[[], Awaitable[None]], application: str) -> int:
    """Run the node until it ends, and return its exit status."""
    environ = {name: value for name, value in os.environ.items() if name not in {*OWN_VARIABLES, NOTIFY_VARIABLE}}
    environ |= {parent_process.VARIABLE: str(os.getpid()), parent_process.WAIT_VARIABLE: "1"}
    environ[APPLICATION] = application
    # The node must find the modules of the jobs in the same folders as this program.
    environ["PYTHONPATH"] = os.pathsep.join(path or os.getcwd() for path in sys.path)
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "peercron", "node", *arguments),
        stdin=asyncio.subprocess.PIPE,
        env=environ,
        # Ctrl-C must reach only the application, which then lets its node shut down. uvloop has no `process_group`.
        start_new_session=True,
    )
    assert process.stdin is not None
    try:
        await may_start()
        process.stdin.write(b"\n")
        process.stdin.close()
        return await process.wait()
    finally:
        if process.returncode is None:
            await _stop(process)


async def _stop(process: asyncio.subprocess.Process) -> None:
    with suppress(ProcessLookupError):
        process.terminate()
    try:
        await asyncio.wait_for(process.wait(), STOP_S)
    except TimeoutError:
        process.kill()
        await process.wait()
