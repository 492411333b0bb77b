"""Run a command, and stop it and its descendants for 0.3 s in each 0.8 s. A test with a real deadline then fails.

usage: python -m tests.gate.pauses COMMAND...
"""

import os
import signal
import subprocess
import sys
import time
from contextlib import contextmanager, suppress
from pathlib import Path

RUN_SECONDS, PAUSE_SECONDS = 0.5, 0.3
GONE = (FileNotFoundError, ProcessLookupError)


def children_of(pid):
    children = []
    for thread in os.listdir(f"/proc/{pid}/task"):
        with suppress(*GONE):
            children += map(int, Path(f"/proc/{pid}/task/{thread}/children").read_text().split())
    return children


def is_stopped(pid):
    return Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[0] == b"T"


@contextmanager
def paused(root):
    """Stop a process and its descendants for the block. One that a test has stopped already stays stopped.

    Parents stop first and continue last, so they reap no child meanwhile, and no other process gets its id.
    """
    found, stopped = [root], []
    try:
        for pid in found:
            with suppress(*GONE, PermissionError):
                if not is_stopped(pid):
                    stopped.append(pid)
                    os.kill(pid, signal.SIGSTOP)
                found += children_of(pid)
        yield
    finally:
        for pid in reversed(stopped):
            with suppress(*GONE, PermissionError):
                os.kill(pid, signal.SIGCONT)


def main(command):
    """Return the command's exit code as a shell reports it."""
    if not command or command[0].startswith("-"):
        return __doc__
    if not Path("/proc/thread-self/children").exists():
        return "cannot find descendants: this kernel does not list them; use one with CONFIG_PROC_CHILDREN"
    try:
        process = subprocess.Popen(command)
    except OSError as error:
        return f"cannot run {command[0]}: {error.strerror}; check its path"
    # Only the command ends by a signal. This process must live on to end the pause.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT):
        signal.signal(number, lambda received, _: process.send_signal(received))
    while True:
        with suppress(subprocess.TimeoutExpired):
            code = process.wait(RUN_SECONDS)
            return code if code >= 0 else 128 - code
        with paused(process.pid):
            time.sleep(PAUSE_SECONDS)  # noqa: TID251 - the pause is the purpose


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
