"""Mails the output of a run to the addresses in the `mailto` of its job, as cron does.

A file in the data directory lists the outputs that were mailed, and those whose mail failed and is tried again. After a
restart, the node reads this file, so that it knows which mails are still to be sent.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from typing import Final

from peercron.alerts.cron_subject import cron_subject
from peercron.alerts.output_mail import TRIED_S_MAX, Tried, letter_of
from peercron.clock import Clock
from peercron.core.names import short_name
from peercron.first_use import dataclass
from peercron.node.outgoing.errands import OutputMail
from peercron.node.outgoing.relay import Relay
from peercron.node.port import NodePort
from peercron.system.host.atomic_files import sync_folder, write_atomically
from peercron.system.service_steps import advised, change_setting
from peercron.units import span
from peercron.views.findings import Finding, warning

log = logging.getLogger(__name__)

FILE_NAME: Final = "mailed-outputs"
#: First character of a line in the file. The rest of the line is the name of the output.
MAILED, WAITS = "+", "?"
#: After this many new lines, the file is compacted: it is rewritten without the outputs that no longer exist.
LINES_MAX: Final = 10_000


@dataclass(slots=True)
class Failure:
    """A failure to mail the outputs of a job: when it began, and its reason."""

    since_ms: int
    reason: str


class OutputMailer:
    """Mails the outputs of jobs that have the key `mailto`."""

    def __init__(self, node: NodePort, clock: Clock, relay: Relay | None = None) -> None:
        self._node, self._clock, self._relay = node, clock, relay
        self._path = node.settings.data_dir / FILE_NAME
        #: Name of an output -> MAILED or WAITS, as in the file.
        self._lines: dict[str, str] = {}
        self._new_lines = 0
        #: Uid of a job -> why its last mail was not sent. A job whose last mail was sent has no entry.
        self._failures: dict[str, Failure] = {}
        #: Name of an output -> the addresses that still lack its mail, if others have it. After a restart, all get it.
        self._deferred: dict[str, frozenset[str]] = {}
        #: True if the mail server was unreachable. Further mails are then postponed until the caller resets this flag.
        self.server_is_down = False

    def recall(self, names: Collection[str]) -> Mapping[str, bool]:
        """Read the mail status of the named outputs from the file FILE_NAME. Call this once, before the first mail.

        Returns the status by name. True: the mail was sent or given up. False: the mail must be tried again.
        Outputs that the file does not list are left out.
        """
        with suppress(FileNotFoundError):  # a power cut can leave zeros in place of the last lines
            lines = self._path.read_text(encoding="ascii", errors="replace").replace("\0", "\n").split()
            self._lines = {line[1:]: line[:1] for line in lines}
            with suppress(OSError):  # on a full disk, the file keeps its old lines
                self._forget_all_but(names)
        return {name: mark == MAILED for name, mark in self._lines.items()}

    def _forget_all_but(self, names: Collection[str]) -> None:
        self._lines, self._new_lines = {name: mark for name, mark in self._lines.items() if name in names}, 0
        self._deferred = {name: left for name, left in self._deferred.items() if name in names}
        text = "".join([f"{mark}{name}\n" for name, mark in self._lines.items()])
        write_atomically(self._path, text.encode(), durable=True)

    def _note(self, name: str, mark: str) -> None:
        """Record in the file whether an output was mailed (MAILED) or still waits (WAITS)."""
        if self._lines.get(name) == mark:
            return
        self._lines[name] = mark
        self._new_lines += 1
        try:
            if self._new_lines > LINES_MAX:
                self._forget_all_but(frozenset(os.listdir(self._node.settings.data_dir / "output")))
                return
            flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC
            with open(os.open(self._path, flags, 0o600), "a", encoding="ascii") as file:
                file.write(f"{mark}{name}\n")
                file.flush()
                os.fsync(file.fileno())
            if self._new_lines == 1:  # the file may be new
                sync_folder(self._path.parent)
        except OSError as error:  # harmless: after a restart, the node may send this mail again, with the same id
            log.info("mailed_output_not_noted", extra={"reason": str(error)})

    def is_wanted(self, run_id: str) -> bool:
        """Return whether the job of a run has its outputs mailed."""
        job = self._node.state.jobs.get(run_id.partition("/")[0])
        return job is not None and bool(job.definition.mailto)

    async def mail(self, name: str, run_id: str, token: int, output: bytes, tried_s: float) -> bool:
        """Mail an output if its job asks for that. Returns False if the output must be mailed later.

        `tried_s` is the time since the first try. After a day, a mail that fails is given up.
        """
        job = self._node.state.jobs.get(run_id.partition("/")[0])
        if job is None or not job.definition.mailto:
            self._deferred.pop(name, None)
            return True
        if self.server_is_down:
            await asyncio.to_thread(self._note, name, WAITS)
            return False
        definition, settings = job.definition, self._node.settings
        letter = letter_of(settings.cluster, (run_id, token), cron_subject(definition.task, self._node.name), output)
        deferred = self._deferred.pop(name, frozenset())
        tried = await self._try(OutputMail(definition.mailto, definition.mailfrom, letter, deferred, tried_s))
        reason, is_done, self.server_is_down = tried.reason, tried.is_done, tried.server_is_down
        if not is_done:
            self._deferred[name] = tried.deferred
        if reason:
            self._report(run_id, reason, is_given_up=is_done)
        else:
            self._failures.pop(job.uid, None)
        await asyncio.to_thread(self._note, name, MAILED if is_done else WAITS)
        return is_done

    def give_up(self, run_id: str, reason: str) -> None:
        """Report that the output of a run will never be mailed, if its job asks for mails."""
        if self.is_wanted(run_id):
            self._report(run_id, reason, is_given_up=True)

    def _report(self, run_id: str, reason: str, *, is_given_up: bool) -> None:
        log.warning("output_not_mailed", extra={"run": run_id, "reason": reason, "given_up": is_given_up})
        self._failures.setdefault(run_id.partition("/")[0], Failure(self._clock.wall_ms(), "")).reason = reason

    async def _try(self, mail: OutputMail) -> Tried:
        if self._relay is None:
            return await mail.attempt(self._node.settings)
        outcome = await self._relay.carry_out(mail)
        unknown = Tried(mail.tried_s >= TRIED_S_MAX, "", mail.deferred, server_is_down=True)
        return (outcome.tried or unknown)._replace(reason=outcome.text)

    def findings(self, now_ms: int) -> Iterator[Finding]:
        """Yield a finding for each job whose last mail was not sent."""
        for uid, failure in tuple(self._failures.items()):
            job = self._node.state.jobs.get(uid)
            if job is None or not job.definition.mailto:
                del self._failures[uid]
                continue
            lasted = span(now_ms - failure.since_ms)
            what = f"mailing the job's output from {self._node.name} has failed for {lasted}: {failure.reason}"
            advice = (
                "check `mailto` of the job and --smtp of the node; "
                f"to read the output: peercron job logs {short_name(job.key)}"
            )
            yield warning("output_not_mailed", f"job {job.key}", what, advised(advice, change_setting("--smtp")))
