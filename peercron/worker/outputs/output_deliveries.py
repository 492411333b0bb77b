"""Uploads and mails the outputs of a worker's ended attempts, and repeats what has failed."""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from peercron.alerts.cron_subject import cron_subject
from peercron.alerts.failures import OUTPUT_REMOVED
from peercron.core.command_result import Refused, Verdict
from peercron.core.model.runs import AttemptState
from peercron.errors import ProposalError
from peercron.execution.interfaces import AttemptResult, Executor
from peercron.execution.outputs.checksums import add_checksums, lacks_checksum, text_to_mail
from peercron.execution.outputs.copies import make_copy
from peercron.execution.outputs.unwritten_outputs import text_in_place_of_file
from peercron.execution.reconciler.interfaces import Key
from peercron.formats.outputs.packing import short_copy
from peercron.formats.outputs.pieces import Incomplete
from peercron.formats.wire.worker_messages import Spec, UploadOutput
from peercron.system.config.worker_settings import WorkerSettings
from peercron.worker.outputs.unsent_outputs import Unsent, UnsentOutputs
from peercron.worker.session import WorkerSession

log = logging.getLogger(__name__)

#: A heartbeat may have to wait behind one piece, so pieces are small.
PIECE_BYTES: Final = 64 << 10
#: Time limit for the answer to one piece. The last one is answered when a member has stored the output.
ANSWER_S: Final = 75.0
#: The first and the longest pause before the next try. In between, the pause is the time since the first try.
UPLOAD_PAUSES_S: Final = (0.5, 60.0)
MAIL_PAUSES_S: Final = (10.0, 3_600.0)
#: If an upload has failed for this long, the link may be too slow for it. Then its short form is tried as well.
LONG_UPLOAD_S_MAX: Final = 600.0
#: A failed mail is a fault until the next mail of its job is sent, but at most this long. Only the newest are kept.
MAIL_FAULT_S: Final = 25 * 3_600.0
MAIL_FAULTS_MAX: Final = 64


class _Repeater:
    """Tries one kind of delivery, for one output at a time.

    `due` returns the outputs to deliver. `deliver` also gets the time since the first try, and returns whether it is
    finished with the output.
    """

    def __init__(
        self,
        due: Callable[[], list[Unsent]],
        deliver: Callable[[Unsent, float], Awaitable[bool]],
        pauses_s: tuple[float, float],
        rng: random.Random,
    ) -> None:
        self._due, self._deliver, self._pauses_s, self._rng = due, deliver, pauses_s, rng
        #: Attempt -> the times of the first and of the next try, if one has failed.
        self.failed: dict[Key, tuple[float, float]] = {}
        self.changed = asyncio.Event()

    async def run(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            self.changed.clear()
            due = self._due()
            self.failed = {each.key: self.failed[each.key] for each in due if each.key in self.failed}
            for unsent in due:
                first_s, next_s = self.failed.get(unsent.key, (loop.time(), 0.0))
                if next_s <= loop.time():
                    await self._try(unsent, first_s)
            with suppress(TimeoutError):
                async with asyncio.timeout_at(min((next_s for _, next_s in self.failed.values()), default=None)):
                    await self.changed.wait()

    async def _try(self, unsent: Unsent, first_s: float) -> None:
        loop, (least_s, most_s) = asyncio.get_running_loop(), self._pauses_s
        try:
            if await self._deliver(unsent, loop.time() - first_s):
                self.failed.pop(unsent.key, None)
                return
        except Exception:  # the other outputs must still be delivered
            log.exception("output_not_delivered", extra={"run": unsent.run_id})
        pause_s = min(max(least_s, loop.time() - first_s), most_s) * self._rng.uniform(0.75, 1)
        self.failed[unsent.key] = first_s, loop.time() + pause_s


class OutputDeliveries:
    """The uploads and mails of one worker. Call `load`, and then run each of `loops` as a task.

    `has_ended` tells whether the cluster has ended an attempt. The voter takes no upload before that.
    """

    def __init__(
        self,
        settings: WorkerSettings,
        data_dir: Path,
        executor: Executor,
        session: WorkerSession,
        has_ended: Callable[[Key], bool],
        rng: random.Random,
    ) -> None:
        self._settings, self._executor, self._session, self._has_ended = settings, executor, session, has_ended
        self.unsent = UnsentOutputs(data_dir)
        self._uploads = _Repeater(self._due_uploads, self._upload, UPLOAD_PAUSES_S, rng)
        self._mails = _Repeater(self._due_mails, self._mail, MAIL_PAUSES_S, rng)
        #: Uid of a job -> when its last mail has failed, and why. The oldest comes first.
        self._mail_failures: dict[str, tuple[float, str]] = {}
        self.loops = (self._uploads.run, self._mails.run, self.unsent.keep_syncing)
        #: The attempts of earlier starts, unless this one has adopted them.
        self._earlier: set[Key] = set()
        #: The texts to mail for the outputs that the disk has refused.
        self._unwritten: dict[Key, bytes] = {}

    def load(self) -> None:
        """Take over the duties of earlier starts."""
        self.unsent.load()
        self._earlier = set(self.unsent.all)

    def launching(self, message: Spec) -> None:
        spec = message.spec
        subject = cron_subject(spec.task, self._settings.name) if message.mailto else ""
        self.unsent.save(
            Unsent(spec.run_id, spec.token, True, message.upload, message.mailto, message.mailfrom, subject)
        )

    def finished(self, result: AttemptResult) -> None:
        unsent = self.unsent.all.get((result.run_id, result.token))
        if unsent is None:
            return
        if result.outcome is not AttemptState.LOST:
            self._earlier.discard(unsent.key)
        if self._executor.log_path(*unsent.key) is None:
            self._keep_only_mail(unsent, text_in_place_of_file(result))
        elif result.outcome is AttemptState.SUCCEEDED and not unsent.upload_success:
            unsent.upload = False
            self.unsent.save(unsent)
        self._mails.changed.set()
        self._uploads.changed.set()

    def _keep_only_mail(self, unsent: Unsent, text: bytes) -> None:
        """Drop the duties of an output without a file. If there is a `text` in its place, its mail is still sent."""
        unsent.upload, unsent.mailto = False, unsent.mailto if text else ""
        self.unsent.save(unsent)
        if unsent.mailto:
            self._unwritten = {key: each for key, each in self._unwritten.items() if key in self.unsent.all}
            self._unwritten[unsent.key] = text

    def assignments_changed(self) -> None:
        if self.unsent.all:
            self._uploads.changed.set()

    def is_settled(self) -> bool:
        """Return whether each mail has had a try, and each upload is done or has no voter."""
        is_mailed = all(each.key in self._mails.failed for each in self._due_mails())
        return is_mailed and not (self._session.may_be_open and self._due_uploads())

    def mail_fault(self) -> str:
        """Return why mail fails, or ""."""
        since_s = asyncio.get_running_loop().time() - MAIL_FAULT_S
        return next((f"mail fails: {why}" for at_s, why in self._mail_failures.values() if at_s > since_s), "")

    def _note_mail(self, unsent: Unsent, reason: str) -> None:
        job_uid, failures = unsent.run_id.partition("/")[0], self._mail_failures
        failures.pop(job_uid, None)
        if reason:
            failures[job_uid] = asyncio.get_running_loop().time(), reason
        if len(failures) > MAIL_FAULTS_MAX:
            del failures[next(iter(failures))]

    def _due_uploads(self) -> list[Unsent]:
        return [each for each in self._ended() if each.upload and self._has_ended(each.key)]

    def _due_mails(self) -> list[Unsent]:
        return [each for each in self._ended() if each.mailto]

    def _ended(self) -> list[Unsent]:
        return [each for key, each in self.unsent.all.items() if key not in self._executor.running]

    async def _read(self, unsent: Unsent, read: Callable[[Path], bytes]) -> bytes | None:
        """Return the output in a form. If there is none, drop its duties and return None."""
        if (path := self._executor.log_path(*unsent.key)) is not None:
            with suppress(FileNotFoundError):
                if unsent.key in self._earlier:
                    await asyncio.to_thread(_mark_if_interrupted, path)
                return await asyncio.to_thread(read, path)
        # An attempt of an earlier start may have written nothing.
        if unsent.mailto and unsent.key in self.unsent.all and unsent.key not in self._earlier:
            self._note_mail(unsent, OUTPUT_REMOVED)
            log.warning("output_not_mailed", extra={"run": unsent.run_id, "reason": OUTPUT_REMOVED, "given_up": True})
        self.unsent.drop(unsent.key)
        return None

    async def _upload(self, unsent: Unsent, tried_s: float) -> bool:
        if self._session.problem:
            return False
        try:
            if (data := await self._read(unsent, make_copy)) is None:
                return True
        except Incomplete as error:
            log.warning("output_damaged", extra={"run": unsent.run_id, "reason": str(error)})
            unsent.upload = False
            self.unsent.save(unsent)
            return True
        verdict = await self._send(unsent, data)
        tries_short = verdict is None and tried_s > LONG_UPLOAD_S_MAX
        if tries_short and (short := await asyncio.to_thread(short_copy, data)) != data:
            verdict = await self._send(unsent, short)
        if verdict is None:
            return False
        if isinstance(verdict, Refused):
            log.info("output_not_copied", extra={"run": unsent.run_id, "reason": verdict.detail})
        unsent.upload = False
        self.unsent.save(unsent)
        return True

    async def _send(self, unsent: Unsent, data: bytes) -> Verdict | None:
        """Upload a packed output. Returns the voter's last verdict, or None if there is none."""
        verdict = None
        for offset in range(0, len(data), PIECE_BYTES):
            end = offset + PIECE_BYTES
            piece = partial(_piece, unsent.key, offset, data[offset:end], is_last=end >= len(data))
            try:
                verdict = await self._session.reports.ask(piece, ANSWER_S)
            except ProposalError:
                return None
            if isinstance(verdict, Refused):
                break
        return verdict

    async def _mail(self, unsent: Unsent, tried_s: float) -> bool:
        if (output := self._unwritten.get(unsent.key) or await self._read(unsent, text_to_mail)) is None:
            return True
        # Most workers never send mail, and these modules would add to the memory of each.
        from peercron.alerts import output_mail
        from peercron.alerts.mail import mail_settings

        letter = output_mail.letter_of(self._settings.name, unsent.key, unsent.subject, output)
        settings = mail_settings(self._settings, unsent.mailfrom)
        tried = await output_mail.try_mail(settings, unsent.mailto, letter, frozenset(unsent.deferred), tried_s)
        if not tried.is_postponed:
            self._note_mail(unsent, tried.reason)
        if tried.reason:
            extra = {"run": unsent.run_id, "reason": tried.reason, "given_up": tried.is_done}
            log.warning("output_not_mailed", extra=extra)
        unsent.mailto, unsent.deferred = "" if tried.is_done else unsent.mailto, sorted(tried.deferred)
        self.unsent.save(unsent)
        return tried.is_done


def _mark_if_interrupted(path: Path) -> None:
    """Do now what the executor does soon after its start, so that the copy says that its end is unknown."""
    with suppress(OSError):
        if lacks_checksum(path):
            add_checksums(path, was_interrupted=True)


def _piece(key: Key, offset: int, data: bytes, number: int, *, is_last: bool) -> UploadOutput:
    return UploadOutput(number, *key, offset, data, is_last)
