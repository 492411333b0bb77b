"""Reduces the members that release 0.3.0 has left on this host to one, without losing an acknowledged write.

The node first becomes the leader, which proves that its log has every committed entry. It then removes the others one
by one, as `peercron member remove` would. A directory is renamed only after its member's removal is committed. So each
step leaves a valid cluster, and a node that is killed goes on at its next start. Nothing is deleted.

Outputs are not in the log, so the node takes them from each directory before it renames it.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
import os
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Final

from peercron.core.model.members import Role
from peercron.embedded.host_node.other_members import OtherMembers, has_ended, is_in_use, old_members
from peercron.embedded.host_node.placement import Member
from peercron.errors import ProposalError
from peercron.node import Node, NodeApi
from peercron.system.host.atomic_files import make_folders, sync_folder
from peercron.system.host.file_status import exists

#: Pause between two steps, and the timeout of a request to the cluster.
POLL_S, REQUEST_S = 0.2, 5.0
#: If the migration makes no progress for this long, the node logs the reason.
PATIENCE_S: Final = 30.0
SUFFIX: Final = "retired"
#: The folders with a node's own outputs, and with its copies of those of other nodes.
OUTPUTS: Final = ("output", "output-copies")

log = logging.getLogger(__name__)


class Migration:
    """The migration of one data directory. `run_voter` gets a directory and its address, and starts its node."""

    def __init__(self, node: Node, others: OtherMembers, run_voter: Callable[[Path, str], None]) -> None:
        self._node, self._api = node, NodeApi(node)
        self._others, self._run_voter = others, run_voter

    async def run(self) -> None:
        """Return when no other member has its directory here."""
        loop, logged = asyncio.get_running_loop(), ""
        progress_s = loop.time()
        while members := old_members(self._node.settings.data_dir):
            try:
                reason = await self._step(members)
            except (ProposalError, OSError) as error:
                reason = str(error)
            if not reason:
                progress_s = loop.time()
            elif reason != logged and loop.time() - progress_s > PATIENCE_S:
                log.warning("migration_waits", extra={"reason": reason})
                logged = reason
            await asyncio.sleep(POLL_S)

    async def _step(self, members: dict[Path, Member]) -> str:
        """Remove one member, or else rename the directories. Returns "", or why that is not possible yet."""
        roles = {seat.id: seat.role for seat in self._node.status.seats}
        for directory, member in members.items():
            if roles.get(member.id, Role.LEARNER) is not Role.LEARNER and not has_ended(directory):
                self._run_voter(directory, member.address)
        if not self._leads():
            await self._api.transfer_leadership(self._api.name)
        await self._api.read_barrier(REQUEST_S)
        if not self._leads() or not self._node.driver.replica.configuration_settled:
            return "this node is not the leader yet"
        seats = {seat.id for seat in self._node.status.seats}
        if seated := [member.id for member in members.values() if member.id in seats]:
            self._others.is_quiet = True
            # The removal needs a majority of those that stay, so a member that is down goes first.
            await self._api.remove_member(min(seated, key=lambda each: each in self._node.driver.connected), REQUEST_S)
            return ""
        return await self._retire(list(members))

    def _leads(self) -> bool:
        return self._node.driver.replica.kernel.leader == self._node.member_id

    async def _retire(self, directories: list[Path]) -> str:
        await asyncio.gather(*map(self._others.stop, directories))
        for directory in directories:
            if is_in_use(directory):
                return f"a node still uses {directory}"
            await asyncio.to_thread(_take_outputs, directory, self._node.settings.data_dir)
            suffixes = itertools.chain([SUFFIX], (f"{SUFFIX}-{number}" for number in itertools.count(2)))
            names = (directory.with_name(f"{directory.name}.{suffix}") for suffix in suffixes)
            kept = directory.rename(next(name for name in names if not exists(name)))
            reason = "this host now has one node, which has all data; you may delete this directory"
            log.warning("member_retired", extra={"directory": str(kept), "reason": reason})
        return ""


def _take_outputs(retired: Path, own: Path) -> None:
    """Add the outputs that `own` lacks. They keep their age, by which the node removes them. Raises OSError."""
    for folder in OUTPUTS:
        for source in (retired / folder).glob("*.log*"):
            if exists(target := own / folder / source.name):
                continue
            make_folders(target.parent, mode=0o700)
            try:
                os.link(source, target)
            except OSError:  # the file system has no hard links
                with open(shutil.copy2(source, own / "output.partial"), "rb") as copy:
                    os.fsync(copy.fileno())
                os.replace(copy.name, target)
        if exists(own / folder):
            sync_folder(own / folder)
