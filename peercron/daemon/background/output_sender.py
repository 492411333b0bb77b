"""Copies the outputs of ended attempts to a second node. If so configured, also archives and mails the outputs."""

from __future__ import annotations

import asyncio
import io
import logging
import os
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto
from hashlib import blake2b
from pathlib import Path
from typing import Final
from urllib.parse import quote

import aiohttp

from peercron.clock import Clock
from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.model.members import Member, Role
from peercron.core.queries.runs import find_run
from peercron.daemon.background.outgoing_session import url_of
from peercron.daemon.background.output_mailer import OutputMailer
from peercron.daemon.background.relay import Relay
from peercron.execution.outputs.copies import archive_path, make_copy
from peercron.execution.outputs.search import attempt_of
from peercron.execution.outputs.short_form import short_form
from peercron.formats.api.credentials import root_credential
from peercron.formats.outputs.packing import for_release_0_4
from peercron.node.port import NodePort
from peercron.system.host.atomic_files import write_atomically
from peercron.system.net.tls.certificates import NodeCertificates

log = logging.getLogger(__name__)

#: How often this node checks for new outputs.
LOOK_EVERY_S: Final = 10.0
#: After a restart, the node sends all outputs younger than this, because it may have stopped before sending them.
RECENT_S: Final = 600.0
SEND_S_MAX: Final = 30.0
#: A copy that fails is tried again after a pause. The pause grows with the time since the first try, up to this limit.
RETRY_S_MAX: Final = 3_600.0
#: If a node does not accept a copy, the next node is asked. One try asks at most this many nodes.
TRIED_MAX: Final = 2
#: If a copy has failed for this long, the link may be too slow for it. Then its short form is tried as well.
LONG_COPY_S_MAX: Final = 600.0


class Copy(Enum):
    """Where a copy of an output goes."""

    NODE = auto()
    ARCHIVE = auto()
    MAIL = auto()


@dataclass(slots=True)
class Unsent:
    """The copies that an output still needs, and the monotonic times of the first and the latest try to make them."""

    copies: set[Copy]
    first_s: float = 0.0
    last_s: float = 0.0


def keepers(state: ClusterState, run_id: str, owner: str) -> list[Member]:
    """Return the nodes that may keep a copy of the output of a run, the best one first.

    `owner`: id of the member that ran the attempt. Nodes at another site than this member come first.
    """
    ran = state.members.get(owner)
    site = ran.info.dc if ran is not None else ""
    others = [member for member in state.members.values() if member.info.id != owner and member.open]
    usable = [member for member in others if member.info.role is not Role.WITNESS]
    return sorted(usable, key=lambda member: (member.info.dc == site, _rank(run_id, member.info.id)))


def _rank(run_id: str, member_id: str) -> bytes:
    """Return the hash by which `keepers` sorts members. It depends on the run, and is the same on every node."""
    return blake2b(f"{run_id}\n{member_id}".encode(), digest_size=8).digest()


class OutputSender:
    """Finds new output files, and makes the copies that each needs."""

    def __init__(
        self,
        node: NodePort,
        clock: Clock,
        peers: aiohttp.ClientSession,
        certificates: NodeCertificates | None,
        relay: Relay | None = None,
    ) -> None:
        self._node, self._clock, self._peers, self._certificates = node, clock, peers, certificates
        self._folder = node.settings.data_dir / "output"
        self._changed_ns = 0
        #: Names of the outputs at the last check. None: there was no check yet.
        self._known: frozenset[str] | None = None
        self._unsent: dict[str, Unsent] = {}
        self.mailer = OutputMailer(node, clock, relay)

    async def look(self) -> None:
        """Call `send_new`. Log an OSError instead of raising it, because the next check tries again."""
        try:
            await self.send_new()
        except OSError as error:
            log.warning("outputs_not_copied", extra={"reason": str(error)})

    async def send_new(self) -> None:
        """Make the missing copies of the outputs of ended attempts. A copy that fails is tried again after a pause."""
        await asyncio.to_thread(self._look)
        self.mailer.server_is_down = False
        for name, unsent in tuple(self._unsent.items()):
            token, run_id = attempt_of(name)
            now_s, failing_s = self._clock.monotonic(), unsent.last_s - unsent.first_s
            if now_s < unsent.last_s + min(failing_s, RETRY_S_MAX) or self._node.runs_here(run_id, token):
                continue
            unsent.first_s, unsent.last_s = unsent.first_s or now_s, now_s
            await self._settle(name, run_id, token)

    def _look(self) -> None:
        """Add the outputs that have appeared since the last check to `_unsent`."""
        try:
            changed_ns = self._folder.stat().st_mtime_ns
        except FileNotFoundError:
            return
        if changed_ns == self._changed_ns:
            return
        names = frozenset(name for name in os.listdir(self._folder) if attempt_of(name)[0] >= 0)
        wanted = {Copy.NODE, Copy.MAIL} | ({Copy.ARCHIVE} if self._node.settings.archive is not None else set())
        if self._known is None:
            since_s = self._clock.wall_ms() / 1_000 - RECENT_S
            new = [name for name in names if (self._folder / name).stat().st_mtime > since_s]
            was_mailed = self.mailer.recall(names)
            self._unsent = {name: Unsent({Copy.MAIL}) for name, mailed in was_mailed.items() if not mailed}
            self._unsent |= {
                name: Unsent(wanted - {Copy.MAIL} if was_mailed.get(name) else set(wanted)) for name in new
            }
        else:
            self._unsent |= {name: Unsent(set(wanted)) for name in names - self._known}
        self._known = names
        self._changed_ns = changed_ns

    async def _settle(self, name: str, run_id: str, token: int) -> None:
        """Make the copies that an output still needs. Those that fail are tried again later."""
        left = self._unsent[name].copies
        with suppress(FileNotFoundError):
            tried_s = self._unsent[name].last_s - self._unsent[name].first_s
            output = await asyncio.to_thread(short_form, self._folder / name)
            data = await asyncio.to_thread(make_copy, self._folder / name) if left - {Copy.MAIL} else b""
            if Copy.NODE in left and await self._send(name, run_id, data, tried_s):
                left.discard(Copy.NODE)
            if Copy.ARCHIVE in left and await self.archive(run_id, token, data):
                left.discard(Copy.ARCHIVE)
            if Copy.MAIL in left and await self.mailer.mail(name, run_id, token, output, tried_s):
                left.discard(Copy.MAIL)
            if left:
                return
        del self._unsent[name]

    async def _send(self, name: str, run_id: str, data: bytes, tried_s: float) -> bool:
        """Send an output to a second node. Returns False if no node has accepted it."""
        own = next((m.info.id for m in self._node.state.members.values() if m.info.name == self._node.name), "")
        for member in keepers(self._node.state, run_id, own)[:TRIED_MAX]:
            if await self.put(member, name, data):
                return True
            if tried_s > LONG_COPY_S_MAX and await self.put(member, name, data, is_short=True):
                return True
        return False

    async def archive(self, run_id: str, token: int, data: bytes) -> bool:
        """Write an output to the archive. Returns False if the write failed."""
        archive, run = self._node.settings.archive, find_run(self._node.state, run_id)
        if archive is None or run is None:
            return True
        try:
            await asyncio.to_thread(_write_to_archive, archive_path(archive, run, token), data)
        except OSError as error:
            log.warning("output_not_archived", extra={"run": run_id, "reason": str(error)})
            return False
        return True

    async def put(self, member: Member, name: str, data: bytes, *, is_short: bool = False) -> bool:
        """Send a compressed output to a member. Returns whether it has stored the copy."""
        if is_short or member.info.level not in rules.LONG_OUTPUT_COPIES:
            data = await asyncio.to_thread(for_release_0_4, data)
        node, certificates = self._node, self._certificates
        credential = root_credential(node.credential_key, node.settings.cluster, self._clock.wall_ms())
        with suppress(aiohttp.ClientError, OSError, TimeoutError):
            async with (
                asyncio.timeout(SEND_S_MAX),
                self._peers.put(
                    url_of(node, member, f"/v1/outputs/{quote(name)}"),
                    data=io.BytesIO(data),
                    headers={"Authorization": f"Bearer {credential}", "Content-Type": "application/gzip"},
                    ssl=certificates.current.http_client if certificates else True,
                ) as response,
            ):
                return response.status == 200
        return False


def _write_to_archive(path: Path, data: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    write_atomically(path, data)
