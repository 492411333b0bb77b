"""Runs the other members whose directories are in the application's data directory.

Release 0.3.0 ran a node in each process, three of them as voters. Any one of these may lack acknowledged writes, so the
node of the host needs their majority. `migration` removes them afterwards. If `peers` names several hosts, and this one
more than once, the further voters of this host stay.
"""

from __future__ import annotations

import asyncio
import logging
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from peercron.client.node_directory import is_locked
from peercron.embedded.host_node.placement import Member, read_member
from peercron.system.background_tasks import start_task
from peercron.system.host import parent_process
from peercron.system.host.file_status import exists

#: `node.membership.rejoin.ENDED`. That module is too slow to import before the node has an address.
ENDED: Final = "membership-ended"
#: Initial and maximum delay before a member that has exited is started again. The delay doubles each time.
RESTART_S, RESTART_S_MAX = 1.0, 30.0
#: Time between SIGTERM and SIGKILL.
STOP_S: Final = 15.0

log = logging.getLogger(__name__)


def is_in_use(directory: Path) -> bool:
    """Return whether a node runs with this directory. It may outlive its application for a moment."""
    return is_locked(directory / "lock")


def has_ended(directory: Path) -> bool:
    """Return whether the directory's node knows that it is no member any more."""
    return exists(directory / ENDED)


def old_members(own: Path) -> dict[Path, Member]:
    """Return the other directories in which release 0.3.0 has run members of the same cluster."""
    # That release has left a lock file NAME.node beside each of them.
    directories = [lock.with_suffix("") for lock in sorted(own.parent.glob("*.node"))]
    found = {each: member for each in directories if each != own and (member := read_member(each)) is not None}
    cluster = ours.cluster if (ours := read_member(own)) is not None else ""
    return {each: member for each, member in found.items() if not cluster or member.cluster in ("", cluster)}


class OtherMembers:
    """The processes of the other members. `log_line` gets each line of their logs."""

    def __init__(self, log_line: Callable[[str], None]) -> None:
        self._log_line = log_line
        self._tasks: dict[Path, asyncio.Task[None]] = {}
        #: True: members are being removed on purpose, so their advice on how to come back is not logged.
        self.is_quiet = False

    def start(self, directory: Path, options: list[str], *, rejoins: bool) -> None:
        """Keep a member running, unless it was started before. Without `rejoins`, its removal ends it."""
        if directory not in self._tasks:
            self._tasks[directory] = start_task(self._keep_running(directory, options, rejoins=rejoins))

    def has_started(self, directory: Path) -> bool:
        return directory in self._tasks

    async def stop(self, directory: Path) -> None:
        if (task := self._tasks.get(directory)) is not None:
            if not task.cancelling():
                task.cancel()
            await asyncio.wait([task])

    async def close(self) -> None:
        await asyncio.gather(*map(self.stop, list(self._tasks)))

    async def _keep_running(self, directory: Path, options: list[str], *, rejoins: bool) -> None:
        pause_s = RESTART_S
        while True:
            try:
                end = f"it ended with status {await self._run_once(options)}"
            except OSError as error:  # for example, this user has too many processes
                end = f"it did not start: {error}"
            if has_ended(directory) and not rejoins:
                return
            log.warning("member_restarts", extra={"directory": str(directory), "reason": end})
            await asyncio.sleep(pause_s)
            pause_s = min(2 * pause_s, RESTART_S_MAX)

    async def _run_once(self, options: list[str]) -> int:
        process = await asyncio.create_subprocess_exec(
            sys.executable,
            "-P",
            "-m",
            "peercron",
            "node",
            *options,
            stderr=asyncio.subprocess.PIPE,
            env=os.environ | {parent_process.VARIABLE: str(os.getpid())},
        )
        assert process.stderr is not None
        try:
            while True:
                with suppress(ValueError):  # the line is too long
                    if not (line := await process.stderr.readline()):
                        return await process.wait()
                    if not (self.is_quiet and b"removed from this cluster" in line):
                        self._log_line(line.decode(errors="replace").rstrip())
        finally:
            if process.returncode is None:
                await _stop(process)


async def _stop(process: asyncio.subprocess.Process) -> None:
    with suppress(ProcessLookupError):
        process.terminate()
    try:
        await asyncio.wait_for(process.communicate(), STOP_S)
    except TimeoutError:
        process.kill()
        await process.wait()
