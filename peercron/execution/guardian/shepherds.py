"""Forks shepherds, and reuses them for further attempts, because forking is expensive."""

from __future__ import annotations

import errno
import json
import math
import os
import socket
from typing import NamedTuple

from peercron.execution.constants import ASSIGNMENT_BYTES_MAX, IDLE_SHEPHERD_S, IDLE_SHEPHERDS_MAX
from peercron.execution.death_signal import DeathSignal
from peercron.execution.guardian.protocol import Launch
from peercron.execution.shepherd.guardian_context import GuardianContext
from peercron.execution.shepherd.main import run_shepherd


class ShepherdProcess(NamedTuple):
    pid: int
    #: The guardian's end of its socket to this shepherd.
    channel: socket.socket


class _Idle(NamedTuple):
    shepherd: ShepherdProcess
    since: float


def send_attempt(channel: socket.socket, message: dict[str, Launch]) -> None:
    """Send an attempt to a running shepherd. Raises OSError if the shepherd has died, or if the message is too large.

    Messages of more than ASSIGNMENT_BYTES_MAX are refused here, even if the kernel would send them: the shepherd would
    receive only the beginning.
    """
    data = json.dumps(message).encode()
    if len(data) > ASSIGNMENT_BYTES_MAX:
        raise OSError(errno.EMSGSIZE, os.strerror(errno.EMSGSIZE))
    channel.send(data)


class Shepherds:
    """The shepherds of a guardian. All instants are values of the clock `lease.now`."""

    def __init__(self, context: GuardianContext) -> None:
        self._context = context
        #: Idle shepherds by pid. The one that has been idle for the longest time comes first.
        self._idle: dict[int, _Idle] = {}
        #: Pid of a shepherd -> the pipe that makes the kernel kill its command if the shepherd dies. The pipe stays
        #: open until the shepherd has exited.
        self._death_signals: dict[int, DeathSignal] = {}

    def start(self, launch: Launch) -> ShepherdProcess:
        """Give the attempt to an idle shepherd, or to a new one. Raises OSError if this process cannot fork."""
        return self._reuse(launch) or self._fork(launch)

    def keep(self, shepherd: ShepherdProcess, now: float) -> None:
        """Keep a shepherd for reuse, or let it exit if IDLE_SHEPHERDS_MAX shepherds are idle already.

        The shepherd must have ended its attempt and have no child processes.
        """
        if len(self._idle) < IDLE_SHEPHERDS_MAX:
            self._idle[shepherd.pid] = _Idle(shepherd, now)
        else:
            shepherd.channel.close()

    @property
    def idle_count(self) -> int:
        return len(self._idle)

    @property
    def end_idle_at(self) -> float:
        """When to call `end_idle` next."""
        return next((idle.since + IDLE_SHEPHERD_S for idle in self._idle.values()), math.inf)

    def end_idle(self, now: float) -> None:
        """End the shepherds that have been idle for too long. If `now` is `math.inf`, end all idle shepherds."""
        while self._idle and self.end_idle_at <= now:
            self.forget(next(iter(self._idle)))

    def forget(self, pid: int) -> None:
        """Close the socket to an idle shepherd, which then exits if it is still alive."""
        if idle := self._idle.pop(pid, None):
            idle.shepherd.channel.close()

    def on_exit(self, pid: int) -> None:
        """Release the resources of a shepherd. Call this after the guardian has reaped it."""
        self.forget(pid)
        if death_signal := self._death_signals.pop(pid, None):
            death_signal.close()

    def _reuse(self, launch: Launch) -> ShepherdProcess | None:
        if launch["worker"] or not self._idle:
            return None
        while self._idle:
            # Take the shepherd that became idle last. Surplus shepherds then stay idle until they time out.
            pid, idle = self._idle.popitem()
            try:
                send_attempt(idle.shepherd.channel, {"launch": launch})
            except ConnectionError:  # the shepherd was killed
                idle.shepherd.channel.close()
            except OSError:  # the launch is too large for one message
                self._idle[pid] = idle
                return None
            else:
                return idle.shepherd
        return None

    def _fork(self, launch: Launch) -> ShepherdProcess:
        channel, shepherds_end = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        death_signal = None
        with shepherds_end:
            try:
                death_signal = DeathSignal() if self._context.death_signals else None
                pid = os.fork()
            except OSError:
                channel.close()
                if death_signal:
                    death_signal.close()
                raise
            if pid == 0:
                run_shepherd(launch, shepherds_end, death_signal, self._context)
        channel.setblocking(False)
        if death_signal:
            death_signal.close_write_end()
            self._death_signals[pid] = death_signal
        return ShepherdProcess(pid, channel)
