"""Runs the command of a channel. The command may leave processes running in the background."""

from __future__ import annotations

import os
import select
import signal
import subprocess
from contextlib import suppress
from typing import IO, Final

from peercron.alerts.scratch_files import scratch_file
from peercron.clock import SystemClock

POLL_MS: Final = 50
PIECE_BYTES: Final = 64 * 1024
#: Stands in for the output of a shell that has succeeded in silence, while a process of it still runs.
GOES_ON: Final = b"exit code 0, but a process goes on in the background; peercron cannot see whether it fails"


def run_command(shell: str, text: str, title: str, kept_max: int, limit_s: float) -> tuple[int, bytes]:
    """Run a shell command with `text` as its input. Returns its exit code and the first `kept_max` bytes of its output.

    Returns when the shell exits. A background process goes on, and its further output is dropped. Raises TimeoutError
    if the shell runs longer than `limit_s`.
    """
    clock = SystemClock()
    until_s, output = clock.monotonic() + limit_s, bytearray()
    with scratch_file(text.encode(errors="replace")) as given:
        process = subprocess.Popen(
            ["/bin/sh", "-c", shell],
            stdin=given,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env=_environment() | {"PEERCRON_ALERT_TITLE": title.replace("\0", "")},
            start_new_session=True,
        )
    assert process.stdout is not None, "it is a pipe"
    with process.stdout as pipe:
        poll = select.poll()  # `select.select` fails if the node has more than 1,024 open files
        poll.register(pipe, select.POLLIN)
        try:
            while True:
                has_ended = process.poll() is not None
                ready = poll.poll(0 if has_ended else POLL_MS)
                piece = os.read(pipe.fileno(), PIECE_BYTES) if ready else b""
                output += piece[: max(0, kept_max - len(output))]
                if has_ended and (not piece or len(output) >= kept_max):
                    if not ready or piece:  # a process may still write
                        _drop_the_rest(pipe)
                    is_unknown = not process.returncode and not output.strip() and _has_processes(process.pid)
                    return process.returncode, GOES_ON if is_unknown else bytes(output)
                if ready and not piece:  # the shell has closed its output, but still runs
                    process.wait(max(0.0, until_s - clock.monotonic()))
                if clock.monotonic() > until_s:
                    raise TimeoutError
        except subprocess.TimeoutExpired:
            raise TimeoutError from None
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)  # also ends the processes that the shell has started
                process.wait()


def _drop_the_rest(pipe: IO[bytes]) -> None:
    """Give the pipe a reader that ends with its last writer. Without one, SIGPIPE would kill a process that prints."""
    with suppress(OSError):  # the command has run, so an error here would repeat its message
        subprocess.run(
            ["/bin/sh", "-c", "exec 3<&0; cat <&3 &"],
            stdin=pipe,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            env={"PATH": os.environ.get("PATH", os.defpath)},
            start_new_session=True,
            check=False,
        )


def _has_processes(group: int) -> bool:
    try:
        os.killpg(group, 0)
    except OSError as error:
        return isinstance(error, PermissionError)
    return True


def _environment() -> dict[str, str]:
    """Return the environment of the node, without the PEERCRON_ variables, which may contain secrets."""
    return {name: value for name, value in os.environ.items() if not name.startswith("PEERCRON_")}
