"""Runs the command of a health check. Returns its exit code and one line of its output."""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
from collections.abc import Sequence
from contextlib import suppress
from functools import cache

from peercron.execution.probes.limits import KILL_WAIT_S, OUTPUT_BYTES_MAX
from peercron.system.host.open_files_limit import SOFT_AT_START
from peercron.system.text.error_lines import find_error_line
from peercron.system.text.terminal_text import last_shown_line

#: Environment variables with these prefixes are not passed to commands. They hold the node's settings, including
#: secrets.
_PRIVATE = ("PEERCRON_", "CREDENTIALS_DIRECTORY")


class _Tail(asyncio.Protocol):
    """Keeps the end of the received data."""

    def __init__(self) -> None:
        self.kept = b""

    def data_received(self, data: bytes) -> None:
        self.kept = (self.kept + data)[-OUTPUT_BYTES_MAX:]


async def run_command(argv: Sequence[str]) -> tuple[int, str]:
    """Run a command. Return its exit code, and the error line of a failure or else the last line of its output.

    If a signal ended the command, the exit code is the negative number of the signal. Cancelling this call kills the
    command.

    The command is started through the programs prlimit and setpriv, if the host has them. If one of them cannot start
    the command, this function returns that program's exit code and output.

    Raises:
        OSError: no process can be started.
    """
    reads, writes = os.pipe()
    tail = _Tail()
    try:
        pipe, _ = await asyncio.get_running_loop().connect_read_pipe(lambda: tail, os.fdopen(reads, "rb"))
    except BaseException:
        os.close(writes)
        raise
    try:
        try:
            process = await _start(argv, writes)
        finally:
            os.close(writes)
        code = await _ended(process)
        # Let the loop read what the command has written. Do not wait until the pipe is closed, because child processes
        # may keep it open.
        await asyncio.sleep(0)
    finally:
        pipe.close()
    output = tail.kept.decode("utf-8", "replace")
    return code, find_error_line(output).text if code else last_shown_line(output)


async def _start(argv: Sequence[str], output: int) -> asyncio.subprocess.Process:
    environment = {name: value for name, value in os.environ.items() if not name.startswith(_PRIVATE)}
    return await asyncio.create_subprocess_exec(
        *_usual_file_limit(),
        *_die_with_node(),
        *argv,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=output,
        stderr=output,
        env=environment,
        start_new_session=True,
    )


@cache
def _die_with_node() -> tuple[str, ...]:
    """Return an argv prefix that kills the command when the node dies, or () if the host lacks setpriv (util-linux)."""
    found = shutil.which("setpriv")
    return (found, "--pdeathsig", "KILL", "--") if found else ()


@cache
def _usual_file_limit() -> tuple[str, ...]:
    """Return an argv prefix that restores the original limit of open files, or () if the host lacks prlimit."""
    found = shutil.which("prlimit")
    return (found, f"--nofile={SOFT_AT_START}:", "--") if found else ()


async def _ended(process: asyncio.subprocess.Process) -> int:
    try:
        return await process.wait()
    except asyncio.CancelledError:
        with suppress(OSError):  # the command has just ended, or runs as another user, for example through sudo
            os.killpg(process.pid, signal.SIGKILL)
        with suppress(TimeoutError):
            await asyncio.wait_for(process.wait(), KILL_WAIT_S)
        raise
