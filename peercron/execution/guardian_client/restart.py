"""Keeps one guardian running for the node: starts it, pings it, and replaces it when it dies or hangs."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
from collections.abc import Awaitable, Callable
from typing import Any

from peercron.errors import DataDirError, DataDirInUse, DiskFull
from peercron.execution import reasons
from peercron.execution.constants import (
    LEFTOVER_KILL_S,
    NODE_LOCK_WAIT_S,
    PING_S,
    PINGS_UNANSWERED_MAX,
    RESTART_RESET_S,
    RESTART_S_MAX,
    RESTART_S_MIN,
)
from peercron.execution.containers.leftovers import remove_left_containers
from peercron.execution.guardian.folders import free_folder
from peercron.execution.guardian_client.connection import GuardianProcess
from peercron.execution.guardian_client.old_guardians import OldGuardians
from peercron.execution.interfaces import ExecutionConfig
from peercron.execution.leftover_processes import claim_guardian_lock, take_lock
from peercron.system.background_tasks import start_task
from peercron.system.host.full_disk_errors import disk_full
from peercron.system.host.locked_directory import open_lock

log = logging.getLogger(__name__)

LOCK_NAME = "execution.lock"


class GuardianNotStarted(OSError):
    """The first guardian of a node did not start. The next try may succeed.

    Possible reasons: the host is overloaded, or a process of an earlier guardian cannot be killed.
    """


class GuardianRestarter:
    """Sends messages to the current guardian, and restarts it when needed. Also reaches the adopted, old guardians.

    Args:
        on_message: gets each message from any guardian about an attempt or a class process.
        on_dead: is called when the current guardian and all processes of its attempts are dead. It gets the result of
            `remove_left_containers`.
        on_ready: is called when a guardian is ready that `start` has not waited for.
        is_needed: returns whether any attempt is running. The guardian is pinged only while this is true.
    """

    def __init__(
        self,
        config: ExecutionConfig,
        *,
        on_message: Callable[[dict[str, Any]], None],
        on_dead: Callable[[dict[str, str]], None],
        on_ready: Callable[[], None],
        is_needed: Callable[[], bool],
    ) -> None:
        self._config, self._data_dir = config, config.data_dir
        #: The folder of this node's own guardian; see `guardian_folders`.
        self._folder = config.data_dir
        self._old = OldGuardians(config.data_dir, on_message)
        self._on_message = on_message
        self._on_dead = on_dead
        self._on_ready = on_ready
        self._is_needed = is_needed
        #: False: nothing has needed a guardian so far, so none runs.
        self.is_wanted = not config.guardian_on_demand
        #: True: `start` has not started the first guardian. The next call of `want` starts it.
        self._is_put_off = False
        self._node_lock = -1
        self._guardian: GuardianProcess | None = None
        self._replacing: asyncio.Task[None] | None = None
        self._killing: asyncio.Task[None] | None = None
        self._closing = asyncio.Event()
        self._ping_timer: asyncio.TimerHandle | None = None
        self._unanswered_pings = 0
        self._started_at = 0.0
        self._restart_s = RESTART_S_MIN

    @property
    def guardian_pid(self) -> int | None:
        return self._guardian.pid if self._guardian else None

    async def start(self) -> None:
        """Wait until each attempt of an earlier guardian is adopted or dead, then start a new one if it is wanted.

        Raises DataDirError or GuardianNotStarted, or an OSError if the disk is full.
        """
        self._node_lock = await asyncio.to_thread(self._take_node_lock)
        try:
            await self._old.adopt()
            self._folder = await asyncio.to_thread(free_folder, self._data_dir, self._old.folders)
            await asyncio.to_thread(self._prepare_spare_folder)
            if self.is_wanted:
                await self._start_guardian()
            else:
                self._is_put_off = True
        except BaseException as error:
            self._old.detach()
            os.close(self._node_lock)
            self._node_lock = -1
            if isinstance(error, DataDirError) and not isinstance(error, DiskFull):
                # A process of an earlier guardian still runs, and could not be killed. A later start may succeed.
                raise GuardianNotStarted(str(error)) from error
            if not isinstance(error, OSError) or disk_full(error, self._data_dir):
                raise
            reason = "no answer in time" if isinstance(error, TimeoutError) else error.strerror or error
            raise GuardianNotStarted(f"cannot start the guardian of the jobs: {reason}") from error

    def want(self) -> None:
        """Start the first guardian in the background, if `start` has put it off."""
        self.is_wanted = True
        if self._is_put_off:
            self._is_put_off, self._replacing = False, start_task(self._start_next())

    async def wait_for_start(self, timeout_s: float) -> None:
        """Wait for a guardian that is starting, but for at most `timeout_s`."""
        if self._replacing is not None:
            await asyncio.wait([self._replacing], timeout=timeout_s)

    def send(self, message: dict[str, Any]) -> bool:
        """Send a message to the guardian. Returns False, and drops the message, if no guardian is running.

        In that case, `on_ready` is called when the next guardian is ready.
        """
        if self._old.send(message):
            return True
        if self._guardian is None:
            if "launch" in message:
                self.want()
            return False
        self._guardian.send(message)
        self._schedule_ping()
        return True

    async def close(self, grace_s: float) -> None:
        """End all attempts and guardians, and wait until all of their processes are dead."""
        self._closing.set()
        await asyncio.gather(self._close_own(grace_s), self._old.close(grace_s))
        self._release_node_lock()

    async def detach(self) -> None:
        """Disconnect from all guardians. They go on with their extended attempts, and wait for the next node."""
        self._closing.set()
        if self._replacing is not None:
            await self._replacing
        if self._guardian is not None:
            self._guardian.detach()
            self._guardian = None
        self._old.detach()
        self._release_node_lock()

    async def _close_own(self, grace_s: float) -> None:
        if self._replacing is not None:
            await self._replacing
        if (guardian := self._guardian) is not None:
            guardian.send({"do": "close", "reason": reasons.NODE_STOPPED, "grace_s": grace_s})
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(guardian.disconnected.wait(), grace_s + LEFTOVER_KILL_S)
            await guardian.kill()
        if self._node_lock >= 0:
            await self._clean_up()

    def _release_node_lock(self) -> None:
        if self._node_lock >= 0:
            os.close(self._node_lock)
            self._node_lock = -1

    def _take_node_lock(self) -> int:
        """Lock the data directory for this node, and return the descriptor of the lock file. Raises DataDirError."""
        try:
            for folder in ("attempts", "output"):
                (self._data_dir / folder).mkdir(mode=0o700, parents=True, exist_ok=True)
            lock = open_lock(self._data_dir / LOCK_NAME)
        except OSError as error:
            cannot_write = DataDirError(f"{self._data_dir}: {error.strerror}: {error.filename}")
            raise disk_full(error, self._data_dir) or cannot_write from error
        if not take_lock(lock, NODE_LOCK_WAIT_S):
            holder = os.pread(lock, 32, 0).decode(errors="replace").strip()
            os.close(lock)
            raise DataDirInUse(f"{self._data_dir}: another node, process {holder}, uses this directory")
        with contextlib.suppress(OSError):  # the disk may be full or read-only
            os.ftruncate(lock, os.pwrite(lock, f"{os.getpid()}\n".encode(), 0))
        return lock

    def _prepare_spare_folder(self) -> None:
        """Create the folder that the next start needs beside this guardian's, because the disk may be full by then."""
        with contextlib.suppress(OSError):
            free_folder(self._data_dir, [*self._old.folders, self._folder])

    # Replacing a guardian.

    async def _start_guardian(self) -> None:
        lock = await asyncio.to_thread(claim_guardian_lock, self._folder)
        self._guardian = await GuardianProcess.start(
            self._config, self._folder, lock, self._handle_message, self._on_guardian_exit
        )
        self._started_at = asyncio.get_running_loop().time()

    def _handle_message(self, message: dict[str, Any]) -> None:
        self._unanswered_pings = 0
        if message["is"] == "log":
            log.error("guardian: %s", message["text"])
        elif message["is"] != "alive":
            self._on_message(message)

    def _on_guardian_exit(self) -> None:
        guardian, self._guardian = self._guardian, None
        if not self._closing.is_set() and guardian is not None:
            log.error("the guardian (process %d) died: starting a new one", guardian.pid)
            self._replacing = start_task(self._replace(guardian))

    async def _replace(self, dead: GuardianProcess) -> None:
        pause_s = self._next_pause_s()
        await dead.wait()
        await self._retry(self._clean_up)
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._closing.wait(), pause_s)
        await self._start_next()

    async def _start_next(self) -> None:
        await self._retry(self._start_guardian)
        if self._guardian is not None:
            self._on_ready()

    def _next_pause_s(self) -> float:
        """Return the pause before the next start. The pause grows as long as guardians die soon after their start."""
        if asyncio.get_running_loop().time() - self._started_at > RESTART_RESET_S:
            self._restart_s = RESTART_S_MIN
        pause_s, self._restart_s = self._restart_s, min(2 * self._restart_s, RESTART_S_MAX)
        return pause_s

    async def _clean_up(self) -> None:
        """Wait until all processes of the dead guardian's attempts are dead, then call `on_dead`."""
        os.close(await asyncio.to_thread(claim_guardian_lock, self._folder))
        self._on_dead(await asyncio.to_thread(remove_left_containers, self._folder))

    async def _retry(self, step: Callable[[], Awaitable[None]]) -> None:
        while not self._closing.is_set():
            try:
                await step()
            except (OSError, TimeoutError, DataDirError):
                log.exception("cannot start a new guardian: trying again")
            else:
                return
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._closing.wait(), RESTART_S_MAX)

    # Pinging the guardian.

    def _schedule_ping(self) -> None:
        if self._ping_timer is None:
            self._unanswered_pings = 0
            self._ping_timer = asyncio.get_running_loop().call_later(PING_S, self._ping)

    def _ping(self) -> None:
        """Ping the guardian, or replace it after too many unanswered pings.

        The limit is a number of pings, not a time. Otherwise a pause of this process (SIGSTOP), during which it sends
        no pings, would count against the guardian.
        """
        self._ping_timer = None
        if self._guardian is None or not self._is_needed():
            return
        loop = asyncio.get_running_loop()
        if self._unanswered_pings >= PINGS_UNANSWERED_MAX:
            log.error("the guardian (process %d) does not answer: killing it to start a new one", self._guardian.pid)
            self._killing = start_task(self._guardian.kill())
            return
        self._unanswered_pings += 1
        self._guardian.send({"do": "ping"})
        self._ping_timer = loop.call_later(PING_S, self._ping)
