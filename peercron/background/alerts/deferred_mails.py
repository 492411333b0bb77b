"""Sends an alert again to the addresses that a mail server has deferred (4xx) while it accepted others.

Such a mail counts as sent, so that one full mailbox does not hold up the alerts of all other people. It waits in the
memory of the node that has sent it.
"""

from __future__ import annotations

import asyncio
import logging
from dataclasses import replace
from typing import Final

from peercron.alerts.failures import NotSent, Rejected
from peercron.alerts.senders import Delivery
from peercron.clock import Clock
from peercron.core.limits import NOTICE_AGE_MS_MAX
from peercron.first_use import dataclass
from peercron.node.outgoing.relay import Relay
from peercron.node.port import NodePort
from peercron.system.background_tasks import start_task

log = logging.getLogger(__name__)

#: Beyond this number of waiting mails, the oldest is dropped.
MAILS_MAX: Final = 100
#: The pause before a try is as long as the mail has waited, within these limits.
RETRY_S_MIN: Final = 30.0
RETRY_S_MAX: Final = 900.0


@dataclass(eq=False, slots=True)
class _Mail:
    channel: str
    delivery: Delivery
    #: The first and the next try, in monotonic seconds.
    first_s: float
    next_s: float


class DeferredMails:
    """The mails that some addresses still lack."""

    def __init__(self, node: NodePort, clock: Clock, relay: Relay) -> None:
        self._node, self._clock, self._relay = node, clock, relay
        self._mails: list[_Mail] = []
        self._task: asyncio.Task[None] | None = None

    def add(self, channel: str, delivery: Delivery) -> None:
        """Take a message that was accepted. Keep it if it is a mail with deferred addresses."""
        if _report_refused(channel, delivery):
            # A node that is killed cannot name them later.
            for address, why in delivery.receipt.deferred.items() if delivery.receipt else ():
                log.warning("alert_deferred", extra={"channel": channel, "reason": f"not yet to {address}: {why}"})
            now_s, bare = self._clock.monotonic(), replace(delivery.message, subjects=())
            self._mails.append(_Mail(channel, replace(delivery, message=bare), now_s, now_s + RETRY_S_MIN))
        if len(self._mails) > MAILS_MAX:
            self._drop(self._mails[0], f"more than {MAILS_MAX} mails were waiting")

    def send_due(self) -> list[asyncio.Task[None]]:
        """Start to send the mails that are due. Returns the task that does so, if there is one."""
        if self._task is None or self._task.done():
            due = [mail for mail in self._mails if self._clock.monotonic() >= mail.next_s]
            self._task = start_task(self._send(due)) if due else None
        return [self._task] if self._task is not None else []

    def close(self) -> None:
        if self._task is not None:
            self._task.cancel()
        for mail in tuple(self._mails):
            self._drop(mail, "the node stops")

    async def _send(self, mails: list[_Mail]) -> None:
        for mail in mails:
            channel = self._node.state.channels.get(mail.channel)
            if channel is None or channel.kind is not mail.delivery.channel.kind:
                self._remove(mail)
                continue
            mail.delivery.channel = channel  # an address that was removed meanwhile gets no mail
            try:
                why = await self._relay.deliver(mail.delivery)
            except Rejected as rejection:
                self._drop(mail, str(rejection))
                continue
            except NotSent as failure:
                why = str(failure)
            else:
                if not _report_refused(mail.channel, mail.delivery):
                    self._remove(mail)
                    continue
            waited_s = self._clock.monotonic() - mail.first_s
            mail.next_s = self._clock.monotonic() + min(RETRY_S_MAX, max(RETRY_S_MIN, waited_s))
            if waited_s * 1_000 > NOTICE_AGE_MS_MAX:
                self._drop(mail, why)

    def _drop(self, mail: _Mail, why: str) -> None:
        addresses = ", ".join(mail.delivery.receipt.deferred if mail.delivery.receipt else ())
        log.warning("alert_dropped", extra={"channel": mail.channel, "reason": f"not to {addresses}: {why}"})
        self._remove(mail)

    def _remove(self, mail: _Mail) -> None:
        self._mails = [each for each in self._mails if each is not mail]


def _report_refused(channel: str, delivery: Delivery) -> bool:
    """Log the addresses that were refused for good. Returns whether others are deferred."""
    receipt = delivery.receipt
    for address, why in receipt.refused.items() if receipt is not None else ():
        log.warning("alert_dropped", extra={"channel": channel, "reason": f"not to {address}: {why}"})
    return receipt is not None and bool(receipt.deferred)
