"""Starts a command with posix_spawn, which takes a fraction of the time of a fork.

With posix_spawn, no Python code can run in the new process before the command. So commands that need such setup, for
example a switch to another user, are started with a fork instead.
"""

from __future__ import annotations

import contextlib
import os
from base64 import b64decode
from functools import cache

from peercron.execution.cpu_time_slice import DEFAULT_NS, SHORT_NS, set_time_slice
from peercron.execution.death_signal import DeathSignal
from peercron.execution.guardian.protocol import Launch
from peercron.execution.posix_spawn import Spawner
from peercron.execution.shepherd.command_start import (
    IGNORED_SIGNALS,
    change_directory,
    command_environment,
    inherited_from_node,
    program_of,
)
from peercron.system import linux


class CannotSpawn(Exception):
    """The command has not started. The caller must try it in a forked child, which can report the reason."""


def can_spawn(launch: Launch) -> bool:
    """Return whether the command can start with posix_spawn, which allows no setup in the new process."""
    if "script" in launch and not launch["argv"]:
        return False  # the new process must put the script into its memory
    if launch.get("crontab"):
        return False  # the new process must take the umask and the limits of cron
    return not (launch["worker"] or launch["held"] or launch["user"] or launch.get("memory") or "container" in launch)


def spawn_command(
    launch: Launch, *, mark: str, outputs: tuple[int, int], death_signal: DeathSignal, oom_score: str | None
) -> int:
    """Start the command and return its pid. Raises CannotSpawn.

    `outputs` are the descriptors for its standard output and standard error. `mark` is the value of PEERCRON_MARK, by
    which `leftover_processes` recognizes the process. `oom_score` is the oom_score_adj of the command.
    """
    with contextlib.ExitStack() as stack:
        try:
            environment = command_environment(launch, mark)
            stdin = _open_input(launch)
            stack.callback(os.close, stdin)
            # The command inherits the working directory, OOM score and time slice. So set them in this process for
            # the spawn, and restore them afterwards.
            stack.callback(os.chdir, "/")
            change_directory(launch["cwd"], environment["HOME"])
            if oom_score is not None and (own := linux.set_oom_score(oom_score)) is not None:
                stack.callback(linux.set_oom_score, own)
            stack.callback(set_time_slice, SHORT_NS)
            set_time_slice(DEFAULT_NS)
            argv = program_of(launch)
            path = _find(argv[0], environment["PATH"])
            pid = _spawner().spawn(path, argv, environment, (stdin, *outputs))
        except Exception as error:
            raise CannotSpawn from error
        # After `protect`, the kernel kills the command if this process dies. Until then, the guardian does that.
        with contextlib.suppress(OSError):
            death_signal.protect(pid)
        return pid


def prepare_spawns() -> None:
    """Create what all spawns need. If the guardian calls this, its shepherds share that memory."""
    inherited_from_node()
    with contextlib.suppress(OSError):  # `spawn_command` then tries again
        _spawner()


@cache
def _spawner() -> Spawner:
    return Spawner(IGNORED_SIGNALS)


def _open_input(launch: Launch) -> int:
    if "input" in launch:
        return linux.file_in_memory(b64decode(launch["input"]))
    return os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC)


def _find(program: str, path: str) -> str:
    """Return the first executable named `program` in a search path, or `program` itself if it contains a slash."""
    if "/" in program:
        return program
    for folder in path.split(os.pathsep):
        file = os.path.join(folder, program)
        if os.access(file, os.X_OK) and os.path.isfile(file):
            return file
    raise FileNotFoundError(program)
