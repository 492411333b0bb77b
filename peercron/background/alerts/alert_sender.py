"""Sends the waiting notices and the daily digests to the channels. Only the leader does this; see also `relay`.

Before a message is sent, the cluster records which notices it contains. Afterwards, the cluster records that it was
sent. If the leader changes between these two records, the new leader sends the same message again, with the same id.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Mapping
from typing import Final

from peercron.alerts.details import Context
from peercron.alerts.failures import NotSent, Rejected
from peercron.alerts.message import Digest, Envelope, Message, assemble, by_subject, subject_of, timezone_of_message
from peercron.alerts.senders import Delivery, Outbox, notice_id
from peercron.alerts.services.pagerduty import NOTICES_MAX as PAGERDUTY_NOTICES_MAX
from peercron.alerts.team_notices import rights_of_teams, shown_to
from peercron.alerts.wording import OVER
from peercron.background.alerts.deferred_mails import DeferredMails
from peercron.clock import Clock
from peercron.core.commands.alerts import BeginMessage, RecordDelivery
from peercron.core.model.alerts import Channel, ChannelKind, Notice
from peercron.core.model.history_rows import HistoryRow
from peercron.core.queries.alerts.teams import teams_of_channel
from peercron.core.queries.runs.lookups import find_run
from peercron.core.schedule.quiet_hours import is_quiet, last_time_of_day
from peercron.errors import PeercronError, ProposalError
from peercron.node.history import queries
from peercron.node.outgoing.relay import Relay
from peercron.node.port import NodePort
from peercron.overview.activity.activity_report import report_since
from peercron.overview.confined_node import confined_node
from peercron.system.background_tasks import start_task
from peercron.system.cooperative_iteration import iterate_cooperatively
from peercron.system.net.tls.certificates import NodeCertificates
from peercron.system.service_steps import advised

log = logging.getLogger(__name__)

LOOK_EVERY_S: Final = 1.0
#: A notice waits this long for further notices, so that problems that begin together share one message.
GATHER_MS: Final = 30_000
#: After a message to a channel, new notices for that channel wait at least this long. A daily digest does not wait.
PAUSE_MS: Final = 60_000
#: Pause after a failed try to send a message. It is doubled after each further failure, up to the maximum.
RETRY_S_MIN: Final = 10.0
RETRY_S_MAX: Final = 300.0
RECORD_S: Final = 5.0


class AlertSender:
    """Sends notices and daily digests to the channels. Each channel gets one message at a time."""

    def __init__(
        self, node: NodePort, clock: Clock, outbox: Outbox, certificates: NodeCertificates | None = None
    ) -> None:
        self._node, self._clock, self._relay = node, clock, Relay(node, clock, outbox, certificates)
        self._sending: dict[str, asyncio.Task[None]] = {}
        #: Channel -> (time of the next try in monotonic seconds, length of the pause before it).
        self._retries: dict[str, tuple[float, float]] = {}
        #: Channel -> the last try, if the receiver has accepted only a part of the message.
        self._begun: dict[str, Delivery] = {}
        #: Channel -> the number of its oldest notice, and when this node first saw it, in monotonic seconds.
        self._oldest_seen: dict[str, tuple[int, float]] = {}
        self._deferred = DeferredMails(node, clock, self._relay)

    async def look(self) -> None:
        """Start to send the messages that are due."""
        self.send_due()

    def close(self) -> None:
        self._deferred.close()
        for task in self._sending.values():
            task.cancel()

    def send_due(self) -> list[asyncio.Task[None]]:
        """Start to send the messages that are due. Returns the tasks of all messages that are being sent."""
        state, deferred = self._node.state, self._deferred.send_due()
        if not state.channels or self._node.leader() != self._node.name:
            return deferred
        self._begun = {name: each for name, each in self._begun.items() if name in state.channels}
        self._oldest_seen = {name: each for name, each in self._oldest_seen.items() if name in state.notices}
        self._sending = {name: task for name, task in self._sending.items() if not task.done()}
        for name, channel in state.channels.items():
            if name not in self._sending and self._is_due(name, channel):
                self._sending[name] = start_task(self._send(name))
        return [*deferred, *self._sending.values()]

    def _is_due(self, name: str, channel: Channel) -> bool:
        now_ms, waiting = self._clock.wall_ms(), self._node.state.notices.get(name)
        if not waiting and not _due_digest(channel, now_ms):
            return False
        if is_quiet(channel.quiet, channel.timezone, now_ms):
            return False
        if name in self._retries:
            return self._clock.monotonic() >= self._retries[name][0]
        if channel.sending or _due_digest(channel, now_ms):
            return True
        assert waiting, "a channel without a due digest has notices here"
        number, oldest = next(iter(waiting.items()))
        return now_ms >= max(oldest.at_ms + GATHER_MS, channel.sent_ms + PAUSE_MS) or self._has_waited(name, number)

    def _has_waited(self, name: str, number: int) -> bool:
        """Return whether a notice has waited long enough by the monotonic clock. The cluster's time may be ahead."""
        now_s, seen = self._clock.monotonic(), self._oldest_seen.get(name)
        if seen is None or seen[0] != number:
            seen = self._oldest_seen[name] = number, now_s
        return (now_s - seen[1]) * 1000 >= max(GATHER_MS, PAUSE_MS)

    async def _send(self, name: str) -> None:
        """Send one message, and let the cluster record whether it was sent."""
        digest_ms = _due_digest(self._node.state.channels[name], self._clock.wall_ms())
        try:
            waiting = self._node.state.notices.get(name)
            through = _last_of_message(self._node.state.channels[name], waiting) if waiting else 0
            begun = await self._node.propose(BeginMessage(name, through), RECORD_S) if waiting else None
            last = int(begun.value or 0) if begun is not None else 0
            teams = teams_of_channel(self._node.state, name)
            digest = await self._digest(name, teams, digest_ms) if digest_ms else None
            if digest_ms and digest is None:
                self._retry_later(name)
                digest_ms = 0  # only notices are sent now, and the digest stays due
            message = await self._message(name, teams, last, digest)
            channel = self._node.state.channels.get(name)
            if message is None or channel is None:
                return
            record = await self._deliver(name, channel, message, RecordDelivery(name, last, "", digest_ms))
            if not record.error and (digest_ms or not _due_digest(channel, self._clock.wall_ms())):
                self._retries.pop(name, None)
            await self._node.propose(record, RECORD_S)
        except ProposalError as failure:  # if the message was sent already, it is sent again with the same id
            self._retry_later(name)
            log.warning("alert_not_recorded", extra={"channel": name, "reason": str(failure)})

    async def _deliver(self, name: str, channel: Channel, message: Message, sent: RecordDelivery) -> RecordDelivery:
        """Send a message, without the requests that were accepted in earlier tries. Returns the record of the outcome.

        `sent`: the record for a message that was accepted.
        """
        to, last = (channel.kind, channel.target, channel.file), self._begun.pop(name, None)
        is_same = last is not None and (last.channel.kind, last.channel.target, last.channel.file) == to
        delivery = Delivery(channel, message, last.accepted if last is not None and is_same else set())
        try:
            await self._relay.deliver(delivery)
        except Rejected as rejection:
            return self._record_of_rejection(delivery, sent, str(rejection))
        except NotSent as failure:
            if delivery.accepted:
                self._begun[name] = delivery
            self._retry_later(name, failure.retry_after_s)
            log.warning("alert_not_sent", extra={"channel": name, "reason": advised(str(failure), failure)})
            return RecordDelivery(name, sent.through, str(failure))
        self._deferred.add(name, delivery)
        log.info("alert_sent", extra={"channel": name, "notices": len(message.entries)})
        return sent

    def _record_of_rejection(self, delivery: Delivery, sent: RecordDelivery, why: str) -> RecordDelivery:
        """Return the record that removes a rejected message, so that it does not hold up later ones."""
        state, name = self._node.state, sent.name
        log.warning("alert_not_sent", extra={"channel": name, "reason": why, "given_up": True})
        teams, notices = teams_of_channel(state, name), state.notices.get(name, {}).items()
        ids = {n: notice_id(shown_to(state, teams, each).notice) for n, each in notices if n <= sent.through}
        rejected = [number for number, id_ in ids.items() if id_ not in delivery.accepted]
        return RecordDelivery(name, sent.through, "", sent.digest_ms, why, tuple(rejected))

    def _retry_later(self, name: str, asked_s: float = 0.0) -> None:
        """Plan the next try. `asked_s`: the pause that the receiver has asked for."""
        pause_s = min(RETRY_S_MAX, 2 * self._retries[name][1]) if name in self._retries else RETRY_S_MIN
        self._retries[name] = self._clock.monotonic() + max(pause_s, asked_s), pause_s

    async def _digest(self, name: str, teams: frozenset[str], due_ms: int) -> Digest | None:
        """Return the digest that was due at `due_ms`, or None if its report cannot be made now."""
        since_ms = self._node.state.channels[name].digest_ms
        node = confined_node(self._node, rights_of_teams(teams)) if teams else self._node
        try:
            return Digest(due_ms, await report_since(node, since_ms, self._clock.wall_ms()))
        except PeercronError as error:
            log.warning("digest_not_made", extra={"channel": name, "reason": str(error)})
            return None

    async def _message(self, name: str, teams: frozenset[str], last: int, digest: Digest | None) -> Message | None:
        """Return the message with all notices up to number `last`, and with the digest if there is one.

        None: there is nothing to send any more.
        """
        state = self._node.state
        notices = {number: each for number, each in state.notices.get(name, {}).items() if number <= last}
        if name not in state.channels or not (notices or digest):
            return None
        settings, timezone = self._node.settings, timezone_of_message(state, name, teams, notices.values())
        context = Context(settings.dashboard_url, self._clock.wall_ms(), await self._old_runs(notices.values()), teams)
        subjects = [
            subject_of(self._node.state, context, group, timezone)
            async for group in iterate_cooperatively(by_subject(notices.values()))
        ]
        return assemble(Envelope(settings.cluster, name, timezone, context), notices, subjects, digest)

    async def _old_runs(self, notices: Iterable[Notice]) -> dict[str, HistoryRow]:
        """Return the runs that these notices name and that only the history still has, as far as it can be read."""
        ids = {id_ for each in notices if each.kind not in OVER for id_ in (each.problem.run_id, *each.problem.runs)}
        old = [id_ async for id_ in iterate_cooperatively(ids) if id_ and find_run(self._node.state, id_) is None]
        if not old:
            return {}
        try:
            rows = await self._node.history.ask(lambda connection: [queries.find_run(connection, id_) for id_ in old])
        except PeercronError:
            return {}
        return {row.run_id: row for row in rows if row is not None}


def _last_of_message(channel: Channel, waiting: Mapping[int, Notice]) -> int:
    """Return the number of the last notice that fits into the next message."""
    notices_max = PAGERDUTY_NOTICES_MAX if channel.kind is ChannelKind.PAGERDUTY else len(waiting)
    return list(waiting)[:notices_max][-1]


def _due_digest(channel: Channel, now_ms: int) -> int:
    """Return the due time of a digest that the channel has not received yet. 0: no digest is due."""
    due_ms = last_time_of_day(channel.digest, channel.timezone, now_ms)
    return due_ms if due_ms > channel.digest_ms else 0
