"""All that a node sends to the outside, as data. So any member can carry it out, with its own settings and files."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

import msgspec

from peercron.alerts import senders, watchers
from peercron.alerts.failures import MeansMissing, NotHandedOver, NotSent, Rejected
from peercron.alerts.mail import Letter, mail_settings
from peercron.alerts.message import Message
from peercron.alerts.output_mail import Tried, try_mail
from peercron.alerts.senders import Delivery, NoticeId, Outbox, deliver, send
from peercron.alerts.smtp import Receipt
from peercron.core.model.alerts import Channel, ChannelKind, PingSignal
from peercron.core.model.secrets import Ciphertext, is_stored
from peercron.core.model.task_kinds import Reference
from peercron.formats.api.relays import Means
from peercron.formats.json_encoding import encode_json
from peercron.formats.wire.secret_keys import decrypt
from peercron.system.config.settings import Settings
from peercron.system.service_steps import advised

#: Time limit for a member to carry out an errand other than an alert. The limit is long, because the timeout for a mail
#: server applies to each of its replies.
ERRAND_S: Final = 120.0


class Result(StrEnum):
    SENT = "sent"
    MEANS_MISSING = "means_missing"
    NOT_HANDED_OVER = "not_handed_over"
    REJECTED = "rejected"
    #: The receiver may have the message, or has asked for a later try.
    NOT_SENT = "not_sent"


#: Each class comes before its base.
_FAILURES: Final[dict[Result, type[NotSent]]] = {
    Result.MEANS_MISSING: MeansMissing,
    Result.NOT_HANDED_OVER: NotHandedOver,
    Result.REJECTED: Rejected,
    Result.NOT_SENT: NotSent,
}


class Outcome(msgspec.Struct):
    """The outcome of one try. `text` is the receiver's answer or the error, without secrets."""

    result: Result
    text: str = ""
    retry_after_s: float = 0.0
    #: For an alert, as in `Delivery`.
    accepted: tuple[NoticeId | str, ...] = ()
    receipt: Receipt | None = None
    #: For the output of a run.
    tried: Tried | None = None
    #: The member that has sent it, if it is not the asking node.
    through: str = ""

    @property
    def allows_another_try(self) -> bool:
        """Whether the receiver certainly lacks the message, so that another member can send it at once."""
        return self.result in (Result.MEANS_MISSING, Result.NOT_HANDED_OVER)

    def check(self) -> None:
        """Raise the failure, if this is one."""
        if self.result is not Result.SENT:
            raise _FAILURES[self.result](self.text, self.retry_after_s)


def _outcome_of(error: NotSent) -> Outcome:
    result = next(result for result, failure in _FAILURES.items() if isinstance(error, failure))
    return Outcome(result, advised(str(error), error), error.retry_after_s)


class _Errand(msgspec.Struct, tag=True):
    @property
    def limit_s(self) -> float:
        """How long a member may take."""
        return ERRAND_S

    def suits(self, means: Means) -> bool:
        """Return whether a member with these settings, such as --beat, may be able to carry out the errand."""
        return True


class Alert(_Errand):
    """A message to a channel. The fields mean what they mean in `Delivery`."""

    channel: Channel
    message: Message
    accepted: tuple[NoticeId | str, ...] = ()
    receipt: Receipt | None = None
    #: True: a person waits for the answer, so no plain notice follows a rejection.
    is_test: bool = False

    @property
    def is_mail(self) -> bool:
        return self.channel.kind is ChannelKind.MAIL

    @property
    def limit_s(self) -> float:
        """Allow time for two sends, because a notice follows a rejected message, and as much again for the relay."""
        return 3 * senders.SEND_S + senders.NOTICE_S * len(self.message.entries)

    async def carry_out(self, settings: Settings, outbox: Outbox) -> Outcome:
        delivery = Delivery(self.channel, self.message, set(self.accepted), self.receipt)
        try:
            sending = send(outbox, self.channel, self.message) if self.is_test else deliver(outbox, delivery)
            outcome = Outcome(Result.SENT, await sending)
        except NotSent as error:
            outcome = _outcome_of(error)
        outcome.accepted, outcome.receipt = tuple(delivery.accepted), delivery.receipt
        return outcome


class OutputMail(_Errand):
    """The output of a run. The fields mean what they mean in `try_mail`."""

    mailto: str
    mailfrom: str
    letter: Letter
    deferred: frozenset[str]
    tried_s: float

    async def attempt(self, settings: Settings) -> Tried:
        mail = mail_settings(settings, self.mailfrom)
        return await try_mail(mail, self.mailto, self.letter, self.deferred, self.tried_s)

    async def carry_out(self, settings: Settings, outbox: Outbox) -> Outcome:
        tried = await self.attempt(settings)
        result = (
            Result.NOT_HANDED_OVER if tried.is_not_handed_over else Result.SENT if tried.is_done else Result.NOT_SENT
        )
        return Outcome(result, tried.reason, tried=tried)


class Ping(_Errand):
    """The request of a job's `ping`."""

    url: str
    reference: Reference | None
    signal: PingSignal | None
    #: For a stored secret: the job's namespace, and the value. It stays encrypted between the members.
    namespace: str = ""
    ciphertext: Ciphertext | None = None

    def _stored(self, settings: Settings) -> dict[str, str]:
        if self.reference is None or not is_stored(self.reference):
            return {}
        name = self.reference.value
        return {name: decrypt(settings.secrets, self.ciphertext, namespace=self.namespace, name=name)}

    async def carry_out(self, settings: Settings, outbox: Outbox) -> Outcome:
        try:
            url = await watchers.ping_url(self.url, self.reference, self.signal, lambda: self._stored(settings))
            await watchers.request_url(outbox.session, url)
        except NotSent as error:
            return _outcome_of(error)
        return Outcome(Result.SENT)


class Beat(_Errand):
    """The request of --beat. Only a leader that plans slots asks for it, so a member that is cut off never beats."""

    def suits(self, means: Means) -> bool:
        return means["beat"]

    async def carry_out(self, settings: Settings, outbox: Outbox) -> Outcome:
        if not settings.beat:
            return Outcome(Result.MEANS_MISSING)
        return await Ping(settings.beat, None, None).carry_out(settings, outbox)


Errand = Alert | OutputMail | Ping | Beat


def encode_errand(errand: Errand) -> bytes:
    return encode_json(errand)


def decode_errand(data: bytes) -> Errand:
    """Raises MsgspecError."""
    errand: Errand = msgspec.json.decode(data, type=Errand)
    return errand
