"""The processes below a shepherd: it reaps them, ends them, or stays with those that outlive the attempt.

All instants are values of the clock `lease.now`.
"""

from __future__ import annotations

import math
import os
import selectors
from contextlib import suppress
from typing import Final

from peercron.execution import host_processes
from peercron.execution.constants import LEFT_BEHIND_S, OUTPUT_CHUNK_BYTES
from peercron.execution.containers.watch import ContainerWatch
from peercron.execution.death_signal import GroupDeathSignals
from peercron.execution.guardian.protocol import Launch
from peercron.execution.host_processes import descendants
from peercron.execution.lease import now
from peercron.execution.shepherd.command_end import CommandEnd
from peercron.execution.shepherd.command_process import CommandProcess
from peercron.execution.shepherd.memory_limit import MemoryLimit
from peercron.execution.shepherd.resource_usage import Usage
from peercron.execution.termination import Termination
from peercron.system import linux

#: The first and the longest pause between two searches. In between, the pause is the age of the attempt.
PAUSE_S_MIN: Final = 0.02
PAUSE_S_MAX: Final = 1.0
#: Each process group takes two descriptors. Beyond this number, the groups of the processes that started last are left
#: out.
GROUPS_MAX: Final = 128


class ProcessTree:
    """The process of a command and all its descendants, from the start until none is left or they are released."""

    def __init__(self, command: CommandProcess) -> None:
        self._command, self.end = command, CommandEnd()
        #: True: the command has left background processes, and they may keep running after the attempt has ended.
        self.is_released = False
        #: When all processes get KILL. inf: the shepherd has not begun to end them.
        self.kill_at = math.inf
        self._termination: Termination | ContainerWatch | None = None

    @property
    def is_over(self) -> bool:
        """Whether the shepherd has no process left to wait for, and no report of a keeper."""
        keeper = self._command.keeper
        awaits_keeper = keeper is not None and keeper.is_open and self._command.pid != 0
        return (self.end.is_childless or self.is_released) and not awaits_keeper

    @property
    def status(self) -> int | None:
        """The wait status of the command. None: the command has not ended; see `CommandEnd`."""
        keeper = self._command.keeper
        return keeper.report.get("status") if keeper else self.end.status

    @property
    def ended_at(self) -> float:
        keeper = self._command.keeper
        return keeper.report.get("ended_at", math.inf) if keeper else self.end.ended_at

    @property
    def wake_at(self) -> float:
        """When to call `advance` and `end.look` next."""
        signal_at = self._termination.wake_at if self._termination else self.kill_at
        return min(signal_at, self._left_behind_at(), self.end.look_at)

    def reap(self, launch: Launch, usage: Usage) -> None:
        """Reap all children that have exited, and add them to `usage`."""
        command, container = self._command, self._command.container
        if command.keeper is not None:  # the stand-in says nothing about the command
            self.end.reap(-1, launch, Usage())
            return
        reaped = self.end.reap(command.pid, launch, usage)
        if container is not None:
            for pid in reaped:
                container.on_exit(pid)
            if reaped:  # the watch may have forked a child that removes the container
                self.reap(launch, usage)
            elif container.is_over:
                self.is_released = not self.end.is_childless  # the engine's helpers may serve other containers

    def kill_by(self, kill_at: float) -> None:
        """Begin to end all processes."""
        # If the forked child still waits to start the command, closing the pipe makes it exit at once.
        self._command.start_pipe.close()
        self.kill_at = min(self.kill_at, kill_at)

    def advance(self, instant: float, launch: Launch, memory: MemoryLimit) -> None:
        """Decide about the processes that the command has left behind, and send the signals that are due."""
        if self._left_behind_at() <= instant:
            if memory.has_killed():
                self.kill_at = instant
            elif self.end.kills_rest(launch):
                self.kill_at = instant + launch["grace_s"]
            else:
                self.is_released = True
        if self.kill_at < math.inf and (self._command.error_pipe.is_exec_over or self.kill_at <= instant):
            self._termination = self._termination or self._command.container or Termination(os.getpid())
            self._termination.advance(instant, self.kill_at)

    def _left_behind_at(self) -> float:
        """Return when to decide about the processes that have outlived the command's end. inf: never."""
        is_open = not self.end.is_childless and self.kill_at == math.inf and not self._command.container
        return self.end.ended_at + LEFT_BEHIND_S if is_open else math.inf


class ProcessGroups:
    """Finds the process groups of one attempt, so that the kernel kills all of them if the shepherd dies.

    `timeout`, `setsid` and shells with job control make groups of their own. The kernel does not announce a new group,
    so the shepherd looks for them: soon after the start, and then less and less often.
    """

    def __init__(self) -> None:
        self._signals = GroupDeathSignals()
        self._started_at = 0.0
        #: When to call `search` next.
        self.search_at = math.inf

    def start(self) -> None:
        self._started_at = now()
        self.search_at = self._started_at + PAUSE_S_MIN

    def search(self) -> None:
        groups: dict[int, None] = {}
        for process in sorted(descendants(os.getpid()), key=lambda each: each.start):
            with suppress(OSError):
                groups[os.getpgid(process.pid)] = None
        groups.pop(os.getpgrp(), None)  # the group of the guardian
        self._signals.protect(list(groups)[:GROUPS_MAX])
        self.search_at = now() + min(now() - self._started_at, PAUSE_S_MAX)

    def release(self) -> None:
        """Let the remaining processes outlive the shepherd."""
        self._signals.protect(())


def stay_with_background(*outputs: int) -> None:
    """Wait until no background process is left. `outputs` are the pipes that these processes write to.

    Without the shepherd, they would become children of the guardian, which ends children that it does not know. The
    shepherd also reads and drops their output, so that they neither block nor get SIGPIPE.

    Closes all other descriptors. This releases the guardian's lock, so that the node can be restarted meanwhile.
    """
    linux.close_all_but(0, 1, 2, *outputs)
    linux.set_name("peercron-keep")
    selector = selectors.DefaultSelector()
    child_exits = host_processes.child_exit_pipe()
    selector.register(child_exits, selectors.EVENT_READ)
    for output in outputs:
        selector.register(output, selectors.EVENT_READ)
    while _reap_background():
        for key, _ in selector.select():
            if not os.read(key.fd, OUTPUT_CHUNK_BYTES):
                selector.unregister(key.fd)


def _reap_background() -> bool:
    """Reap the children that have exited. Returns whether any child is still running."""
    try:
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    except ChildProcessError:
        return False
    return True
