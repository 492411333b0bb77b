"""Reports the state of the service to systemd. Each report is a datagram to a socket of systemd; see sd_notify(3).

This module does not use the package `sdnotify`, because that has had no release since 2017.
"""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import socket
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from peercron.system import periodic
from peercron.system.background_tasks import Tasks, start_task

if TYPE_CHECKING:  # a worker must not load the node's modules
    from peercron.node import NodeApi

#: Pause between two checks whether the node is ready, and the maximum number of checks. After that, the node is
#: reported as started anyway, because `systemctl start` waits for this report.
READY_CHECK_S: Final = 0.05
READY_CHECKS_MAX: Final = 300
#: Interval between status updates if systemd's watchdog is off.
STATUS_S: Final = 10.0
#: Start timeout that the node requests from systemd. The default is too short to read a large log.
LOAD_S: Final = 600
#: Stop timeout that the node requests from systemd, on top of the time for which it waits for its runs.
STOP_S: Final = 90

log = logging.getLogger(__name__)

IDLE_CHECK_S: Final = 0.1
#: The longest wait for an idle moment to restart in. Slices and standby runs never end by themselves, and the process
#: must still restart to load the updated library.
WAIT_MAX_S: Final = 3_600


class IdleRestart:
    """Handles SIGUSR1 until `close`. `ends_runs` says whether a restart would now end a run.

    needrestart sends that signal, to restart a node or a worker at a moment when that ends no run.

    Commands outlive a restart, but HTTP calls and runs without a `lost_after` do not. An update of a library is no
    reason to end them. The process goes on as usual meanwhile. At last it exits, and `Restart=always` starts it again.
    """

    def __init__(self, ends_runs: Callable[[], bool]) -> None:
        self._tasks, loop, wanted = Tasks(), asyncio.get_running_loop(), asyncio.Event()
        signal.signal(signal.SIGUSR1, lambda *_: loop.call_soon_threadsafe(wanted.set))
        self._tasks.start(_restart_when_idle(wanted, ends_runs))

    def close(self) -> None:
        signal.signal(signal.SIGUSR1, signal.SIG_IGN)
        self._tasks.cancel()


def notify(state: str) -> None:
    """Send `state` ("READY=1", "WATCHDOG=1", "STATUS=…") to systemd. Does nothing without systemd, and never fails."""
    address = os.environ.get("NOTIFY_SOCKET", "")
    if not address.startswith(("/", "@")):
        return
    target = "\0" + address[1:] if address.startswith("@") else address
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as sock:
            sock.sendto(state.encode(), target)
    except OSError:
        return


def watchdog_s() -> float | None:
    """Return the seconds between WATCHDOG=1 messages (half of systemd's timeout), or None if the watchdog is off."""
    try:
        microseconds = int(os.environ.get("WATCHDOG_USEC", ""))
        pid = int(os.environ.get("WATCHDOG_PID") or os.getpid())
    except ValueError:
        return None
    return microseconds / 2e6 if pid == os.getpid() and microseconds > 0 else None


def report_loading() -> None:
    """Ask systemd for more time, because the node reports nothing while it reads its log."""
    notify(f"EXTEND_TIMEOUT_USEC={LOAD_S * 1_000_000}\nSTATUS=reading the log")


class SystemdReporter:
    """Tells systemd that the node has started, and then regularly that it is alive.

    A node without a quorum also counts as started, after some seconds. Such a node runs its jobs in mode slice, and
    systemd must not end it.

    The only member turns the watchdog off. No other member waits for it, and a kill would repeat its HTTP calls.
    """

    def __init__(self) -> None:
        #: None until the node has started, for example while it still asks to join a cluster.
        self.api: NodeApi | None = None
        #: Why the node waits for its address. Empty: it does not.
        self.address_problem = ""
        self._reporting: asyncio.Task[None] | None = None
        self._idle_restart: IdleRestart | None = None
        self._is_unwatched = False

    def start(self) -> None:
        self._reporting = start_task(self._report())
        if "NOTIFY_SOCKET" in os.environ:
            self._idle_restart = IdleRestart(self._restart_ends_runs)

    def stop(self, wait_s: float = 0.0) -> None:
        """Report that the node is stopping, which also turns the watchdog off. Further calls have no effect.

        `wait_s`: how long the node may wait for its runs. It may be longer than the unit's TimeoutStopSec.
        """
        if self._idle_restart is not None:
            self._idle_restart.close()
        if self._reporting is not None:
            self._reporting.cancel()
            self._reporting = None
            notify("STOPPING=1\nSTATUS=waits for its runs")
            if wait_s:
                notify(f"EXTEND_TIMEOUT_USEC={round((wait_s + STOP_S) * 1e6)}")

    async def _report(self) -> None:
        # Count the checks instead of using a timeout. The event loop is blocked while the node reads its log, and a
        # timeout could expire meanwhile.
        for _ in range(READY_CHECKS_MAX):
            if self._is_ready():
                break
            await asyncio.sleep(READY_CHECK_S)
        notify(f"READY=1\nSTATUS={self._status()}")
        every_s = watchdog_s()
        while True:
            sign_of_life = "WATCHDOG=1\n" if self.api is None or self.api.alive() else ""
            timeout = self._new_timeout() if every_s else ""
            notify(f"{timeout}{sign_of_life}STATUS={self._status()}")
            await periodic.pause(every_s or STATUS_S)

    def _new_timeout(self) -> str:
        """Return the line that turns the watchdog off or on again, or "". Such a line also restarts its count."""
        if self.api is None or self._is_unwatched == (self.api.alive() and self.api.is_only_member()):
            return ""
        self._is_unwatched = not self._is_unwatched
        return f"WATCHDOG_USEC={0 if self._is_unwatched else os.environ['WATCHDOG_USEC']}\n"

    def _restart_ends_runs(self) -> bool:
        return self.api is not None and self.api.restart_ends_runs()

    def _is_ready(self) -> bool:
        return self.api is not None and all(passed for _, passed, _ in self.api.ready())

    def _status(self) -> str:
        if self.address_problem:
            return f"waits for its address: {self.address_problem}"
        if self.api is None:
            return "is starting, or waits for its cluster"
        leader = self.api.leader()
        return f"member {self.api.name}, {f'leader {leader}, term {self.api.term}' if leader else 'no leader'}"


async def _restart_when_idle(wanted: asyncio.Event, ends_runs: Callable[[], bool]) -> None:
    await wanted.wait()
    log.info("restart_requested", extra={"waits_for_runs": ends_runs()})
    for _ in range(round(WAIT_MAX_S / IDLE_CHECK_S)):
        if not ends_runs():
            break
        await asyncio.sleep(IDLE_CHECK_S)
    signal.raise_signal(signal.SIGUSR2)
