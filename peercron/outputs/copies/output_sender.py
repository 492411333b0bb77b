"""Delivers the outputs of ended attempts: to a second member, and if so configured, to the archive and by mail."""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path
from typing import Final

import aiohttp

from peercron.alerts.failures import OUTPUT_REMOVED
from peercron.clock import Clock
from peercron.core.queries.runs.lookups import find_run
from peercron.execution.outputs.checksums import text_to_mail
from peercron.execution.outputs.copies import NAME, archive_path, check_copy, store_copy
from peercron.execution.outputs.unwritten_outputs import UNWRITTEN_LINE
from peercron.first_use import dataclass
from peercron.formats.outputs.pieces import Incomplete
from peercron.node.outgoing.relay import Relay
from peercron.node.port import NodePort
from peercron.outputs.copies.output_keepers import KeeperRequests
from peercron.outputs.copies.output_mailer import OutputMailer
from peercron.outputs.copies.output_replicator import CHECKSUM_S_MAX, RETRY_S_MAX, OutputReplicator
from peercron.outputs.holdings import Holdings
from peercron.outputs.search.kept_outputs import attempt_of
from peercron.system.host.atomic_files import make_folders
from peercron.system.host.file_status import is_file
from peercron.system.net.tls.certificates import NodeCertificates

log = logging.getLogger(__name__)

#: After a restart, the outputs that were written within this time before may still need their mails.
RECENT_S: Final = 600.0
#: How often this node checks for new outputs.
LOOK_EVERY_S: Final = 10.0


class Copy(Enum):
    """Where an output goes, besides a second member."""

    ARCHIVE = auto()
    MAIL = auto()


@dataclass(slots=True)
class Unsent:
    """The copies that an output still needs, and the monotonic times of the first and the latest try to make them."""

    copies: set[Copy]
    first_s: float = 0.0
    last_s: float = 0.0
    #: True: the output is from long before this start, so the archive probably has it.
    is_old: bool = False
    #: The text to mail, because the output has no file. Empty: it has one.
    text: bytes = b""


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
        self._node, self._clock = node, clock
        self._holdings = Holdings(node.settings.data_dir)
        #: Names of the outputs at the last check. None: there was no check yet.
        self._known: frozenset[str] | None = None
        self._unsent: dict[str, Unsent] = {}
        #: Names of the outputs that the disk had refused at the last check.
        self._unwritten: frozenset[str] = frozenset()
        #: No output that had ended by this instant needs a mail. It is set if the node has run without this sender.
        self.no_mail_until_ms = 0
        self.requests = KeeperRequests(node, clock, peers, certificates)
        self.replicator = OutputReplicator(node, clock, self.requests)
        self.mailer = OutputMailer(node, clock, relay)

    async def look(self) -> None:
        """Like `send_new`, but the copies for members delay no mail, and an OSError is only logged."""
        self.replicator.wake()
        try:
            await self._archive_and_mail()
        except OSError as error:
            log.warning("outputs_not_copied", extra={"reason": str(error)})

    async def send_new(self) -> None:
        """Make the missing copies of the outputs of ended attempts. A copy that fails is tried again after a pause."""
        await self.replicator.replicate()
        await self._archive_and_mail()

    def may_be_unsent(self, name: str) -> bool:
        """Return whether an own output still waits for its mail or the archive, or is too new to tell."""
        if name not in (self._known or ()):
            return NAME.fullmatch(name) is not None
        return name in self._unsent

    async def hand_over(self) -> int:
        """Return how many ended outputs only this member has, among those that stay. Each call copies more of them."""
        return await self.replicator.hand_over()

    async def close(self) -> None:
        """Stop the copies that are under way."""
        await self.replicator.close()

    async def _archive_and_mail(self) -> None:
        unwritten = dict(self._node.unwritten_outputs())  # first, so that the listing has their files, if any
        await asyncio.to_thread(self._look)
        for name, text in unwritten.items():
            if name not in self._unwritten and name not in (self._known or ()):
                self._unsent[name] = Unsent({Copy.MAIL}, text=text)
        self._unwritten = frozenset(unwritten)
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
        names = self._holdings.own.names()
        archived = {Copy.ARCHIVE} if self._node.settings.archive is not None else set()
        if self._known is None:
            # This is the first check after a start. The node may have stopped before it sent its recent outputs. For
            # older outputs, only the mailer's record says whether they still need a mail.
            since_ms = self._clock.wall_ms() - RECENT_S * 1_000
            recent = self._holdings.own.written_since(names, since_ms)
            is_later = self.no_mail_until_ms > since_ms
            new = self._holdings.own.written_since(names, self.no_mail_until_ms) if is_later else recent
            was_mailed = self.mailer.recall(names)
            for name in names:
                token, run_id = attempt_of(name)
                is_new = name in new or self._node.runs_here(run_id, token)
                mail = set() if was_mailed.get(name, not is_new) else {Copy.MAIL}
                if copies := archived | mail:
                    self._unsent[name] = Unsent(copies, is_old=name not in recent)
        elif names is not self._known:
            self._unsent |= {name: Unsent({Copy.MAIL, *archived}) for name in names - self._known}
        self._known = names

    async def _settle(self, name: str, run_id: str, token: int) -> None:
        """Make the copies that an output still needs. Those that fail are tried again later."""
        unsent = self._unsent[name]
        left, tried_s = unsent.copies, unsent.last_s - unsent.first_s
        with suppress(FileNotFoundError):
            if Copy.ARCHIVE in left and await self._archive_own(name, run_id, token):
                left.discard(Copy.ARCHIVE)
            if Copy.MAIL in left:
                output = await self._text_to_mail(name) if self.mailer.is_wanted(run_id) else b""
                if await self.mailer.mail(name, run_id, token, output, tried_s):
                    left.discard(Copy.MAIL)
            if left:
                return
        if Copy.MAIL in left:
            self.mailer.give_up(run_id, OUTPUT_REMOVED)
        del self._unsent[name]

    async def _text_to_mail(self, name: str) -> bytes:
        """Raises OSError. Only an output that the disk has refused has an empty file."""
        text = self._unsent[name].text or await asyncio.to_thread(text_to_mail, self._holdings.own.folder / name)
        return text or self._node.unwritten_outputs().get(name, UNWRITTEN_LINE)

    async def _archive_own(self, name: str, run_id: str, token: int) -> bool:
        unsent, path = self._unsent[name], self._archive_path(run_id, token)
        # Yield to the event loop, because after a start this method is called for thousands of outputs.
        await asyncio.sleep(0)
        if path is None or (unsent.is_old and await asyncio.to_thread(_is_archived, path)):
            return True
        try:
            packed = await asyncio.to_thread(self._holdings.packed, name, self.replicator.attempt(name))
        except Incomplete as error:
            log.warning("output_not_archived", extra={"run": run_id, "reason": str(error)})
            return True
        if packed.is_early and unsent.last_s - unsent.first_s < CHECKSUM_S_MAX:
            return False
        return await self.archive(run_id, token, packed.data)

    def _archive_path(self, run_id: str, token: int) -> Path | None:
        archive = self._node.settings.archive
        run = None if archive is None else find_run(self._node.state, run_id)
        return None if archive is None or run is None else archive_path(archive, run, token)

    async def archive(self, run_id: str, token: int, data: bytes) -> bool:
        """Write an output to the archive, unless that has as much of it. Returns False if the write failed."""
        if (path := self._archive_path(run_id, token)) is None:
            return True
        try:
            await asyncio.to_thread(_write_to_archive, path, data)
        except OSError as error:
            log.warning("output_not_archived", extra={"run": run_id, "reason": str(error)})
            return False
        return True


def _is_archived(path: Path) -> bool:
    """Return whether the archive has this file. One that a power cut has left empty does not count."""
    with suppress(OSError):
        return is_file(path) and path.stat().st_size > 0
    return False


def _write_to_archive(path: Path, data: bytes) -> None:
    make_folders(path.parent)
    store_copy(path, data, check_copy(data), shared_folder=True)
