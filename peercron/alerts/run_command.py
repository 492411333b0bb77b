"""Runs the command of a channel. The command may leave processes running in the background."""

from __future__ import annotations

import os
import select
import signal
import subprocess
import tempfile
from typing import Final

from peercron.clock import SystemClock

POLL_MS: Final = 50
PIECE_BYTES: Final = 64 * 1024


def run_command(shell: str, text: str, title: str, kept_max: int, limit_s: float) -> tuple[int, bytes]:
    """Run a shell command with `text` as its input. Returns its exit code and the first `kept_max` bytes of its output.

    Returns when the shell exits, even if a background process still writes output. Raises TimeoutError if the shell
    runs longer than `limit_s`.
    """
    clock = SystemClock()
    until_s, output = clock.monotonic() + limit_s, bytearray()
    with tempfile.TemporaryFile() as given:
        given.write(text.encode(errors="replace"))
        given.seek(0)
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
                    return process.returncode, bytes(output)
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


def _environment() -> dict[str, str]:
    """Return the environment of the node, without the PEERCRON_ variables, which may contain secrets."""
    return {name: value for name, value in os.environ.items() if not name.startswith("PEERCRON_")}
