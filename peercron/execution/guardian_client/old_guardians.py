"""The guardians of earlier processes of this node. The node adopts their extended attempts, and gives them no new ones.

`guardian_protocol` lists the messages. An old guardian exits when it holds neither an attempt nor a result.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import os
import socket
from collections.abc import Callable
from pathlib import Path
from typing import Any

from peercron.errors import DataDirError
from peercron.execution import reasons
from peercron.execution.constants import (
    LEFTOVER_KILL_S,
    PING_S,
    PINGS_UNANSWERED_MAX,
    RESTART_S_MAX,
    SWEEP_S_MIN,
)
from peercron.execution.containers.leftovers import remove_left_containers
from peercron.execution.guardian.folders import (
    LOCK_NAME,
    SOCKET_NAME,
    abstract_address,
    guardian_folders,
    is_own_user,
    socket_address,
)
from peercron.execution.guardian.protocol import ADOPTION_VERSION
from peercron.execution.guardian_client.connection import GuardianProcess
from peercron.execution.leftover_processes import claim_guardian_lock, is_locked, self_ending_s
from peercron.system.background_tasks import start_task

log = logging.getLogger(__name__)

Message = dict[str, Any]


class OldGuardian:
    """The guardian in one folder, if there is one. `on_message` gets its messages about adopted attempts.

    If the guardian dies, `on_message` gets "gone" for each attempt that had not ended, once its processes are dead.
    """

    def __init__(self, folder: Path, on_message: Callable[[Message], None]) -> None:
        self.folder, self._on_message = folder, on_message
        self._process: GuardianProcess | None = None
        #: Keys of the adopted attempts, and of those among them whose end has not been reported.
        self.keys: set[str] = set()
        self._unended: set[str] = set()
        #: Keys of the attempts that must be dead before the node opens a session.
        self._dying: set[str] = set()
        self._changed = asyncio.Event()
        self._unanswered_pings = 0
        self._watching: asyncio.Task[None] | None = None

    @property
    def is_alive(self) -> bool:
        """Whether the guardian, or a process of its attempts, may still run."""
        return self._watching is not None and not self._watching.done()

    async def adopt(self) -> None:
        """Return when each attempt of this folder is adopted or dead. Raises DataDirError or OSError."""
        channel = await self._connect()
        if channel is None:
            await self._clean_up(wait_s=0.0)
            return
        try:
            process = await GuardianProcess.adopt(self.folder, channel, self._handle_message, self._changed.set)
        except OSError:  # includes TimeoutError
            log.exception("the guardian of an earlier start does not answer: ending its attempts")
            await self._clean_up()
            return
        if (version := process.ready.result().get("version")) != ADOPTION_VERSION:
            log.error("the guardian of an earlier start has version %s of the messages: ending its attempts", version)
            await process.kill()
            await self._clean_up()
            return
        self._process = process
        self._watching = start_task(self._watch(process))
        while self._dying:
            self._changed.clear()
            if process.disconnected.is_set():
                await self._clean_up()  # raises if a process cannot be killed, whereas `_watch` would try for ever
            else:
                await self._changed.wait()

    def send(self, message: Message) -> None:
        if self._process is not None:
            self._process.send(message)

    async def close(self, grace_s: float) -> None:
        """End all attempts and the guardian, and wait until all of their processes are dead."""
        if self._process is not None and self._watching is not None:
            self._process.send({"do": "close", "reason": reasons.NODE_STOPPED, "grace_s": grace_s})
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._process.disconnected.wait(), grace_s + LEFTOVER_KILL_S)
            await self._process.kill()
            await self._watching

    def detach(self) -> None:
        if self._process is not None and self._watching is not None:
            self._watching.cancel()
            self._process.detach()
            self._process = None

    async def _connect(self) -> socket.socket | None:
        """Wait until the guardian listens. Returns None when it is gone, or has had enough time to end its attempts.

        A guardian does not listen if it holds nothing to adopt, or if it hangs.
        """
        loop = asyncio.get_running_loop()
        until_s = loop.time() + await asyncio.to_thread(self_ending_s, self.folder)
        while await asyncio.to_thread(is_locked, self.folder):
            if (channel := await asyncio.to_thread(_try_connect, self.folder)) or loop.time() >= until_s:
                return channel
            await asyncio.sleep(SWEEP_S_MIN)
        return None

    def _handle_message(self, message: Message) -> None:
        self._unanswered_pings = 0
        kind, key = message["is"], message.get("key", "")
        if kind == "log":
            log.error("guardian: %s", message["text"])
        elif kind == "holds" and not message["lost_after_s"] and not message["keep"]:
            self._dying.add(key)
        elif kind == "holds":
            self.keys.add(key)
            self._unended.add(key)
            self._on_message(message)
        elif key in self._unended:
            if kind == "ended":
                self._unended.remove(key)
            self._on_message(message)
        elif kind == "ended":
            self._dying.discard(key)
            self._changed.set()

    async def _watch(self, process: GuardianProcess) -> None:
        """Ping the guardian until it exits, and kill it if it hangs. Then clean up its folder."""
        while not process.disconnected.is_set():
            if self._unanswered_pings >= PINGS_UNANSWERED_MAX:
                log.error("the guardian of an earlier start (process %d) does not answer: killing it", process.pid)
                await process.kill()
            self._unanswered_pings += 1
            process.send({"do": "ping"})
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(process.disconnected.wait(), PING_S)
        while True:
            try:
                await self._clean_up()
            except (OSError, DataDirError):
                log.exception("cannot end the attempts of an earlier guardian: trying again")
                await asyncio.sleep(RESTART_S_MAX)
            else:
                return

    async def _clean_up(self, wait_s: float | None = None) -> None:
        await asyncio.to_thread(_clean_up, self.folder, wait_s)
        left = await asyncio.to_thread(remove_left_containers, self.folder)
        self._dying.clear()
        while self._unended:
            key = self._unended.pop()
            self._on_message({"is": "gone", "key": key} | ({"warning": left[key]} if key in left else {}))


class OldGuardians:
    """All guardians that earlier processes of this node have left."""

    def __init__(self, data_dir: Path, on_message: Callable[[Message], None]) -> None:
        self._data_dir, self._on_message = data_dir, on_message
        self._guardians: list[OldGuardian] = []

    @property
    def folders(self) -> list[Path]:
        """The folders that are in use."""
        return [guardian.folder for guardian in self._guardians if guardian.is_alive]

    async def adopt(self) -> None:
        """Return when each attempt of an earlier start is adopted or dead. Raises DataDirError or OSError."""
        folders = await asyncio.to_thread(guardian_folders, self._data_dir)
        self._guardians = [OldGuardian(folder, self._on_message) for folder in folders]
        for error in await asyncio.gather(*(each.adopt() for each in self._guardians), return_exceptions=True):
            if error is not None:
                raise error
        self._guardians = [guardian for guardian in self._guardians if guardian.is_alive]

    def send(self, message: Message) -> bool:
        """Send a message to the old guardians that it concerns. Returns whether it concerns only them."""
        for guardian in self._guardians:
            if message.get("key") in guardian.keys:
                guardian.send(message)
                return True
            # Until this node has a lease, an old guardian must keep the last lease of its own node.
            if message["do"] in ("end_all", "halt") or (message["do"] == "lease" and message["stop_at"] > -math.inf):
                guardian.send(message)
        return False

    async def close(self, grace_s: float) -> None:
        await asyncio.gather(*(guardian.close(grace_s) for guardian in self._guardians))

    def detach(self) -> None:
        for guardian in self._guardians:
            guardian.detach()


def _try_connect(folder: Path) -> socket.socket | None:
    channel = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    try:
        with socket_address(folder) as address:
            if not channel.connect_ex(address):
                return channel
        channel.connect(abstract_address((folder / LOCK_NAME).stat()))
        if is_own_user(channel):
            return channel
    except OSError:
        pass
    channel.close()
    return None


def _clean_up(folder: Path, wait_s: float | None) -> None:
    lock = claim_guardian_lock(folder, wait_s)
    try:
        with contextlib.suppress(OSError):  # the disk may be read-only
            (folder / SOCKET_NAME).unlink()
    finally:
        os.close(lock)
