"""Sends an alert if the cluster has no leader, if its leader plans no slots, or if its time is ahead.

The state may be unable to change then, so each node decides by itself. Of the nodes that reach each other, the first
by name sends the alert. Each later node waits longer, and sends the alert only if no earlier node has sent it.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from typing import Any, Final

import aiohttp

from peercron.alerts.details import Context, Details
from peercron.alerts.failures import NotSent, Rejected
from peercron.alerts.message import Entry, Message, Subject
from peercron.alerts.senders import Delivery, Outbox
from peercron.alerts.wording import title_of
from peercron.background.alerts.deferred_mails import DeferredMails
from peercron.clock import Clock
from peercron.core.model.alerts import Notice, NoticeKind, OpenAlert, ProblemKind
from peercron.core.queries.nodes.late_founders import joined_members
from peercron.core.schedule.quiet_hours import is_quiet
from peercron.formats.api.credentials import root_credential
from peercron.node.outgoing.outgoing_session import url_of
from peercron.node.outgoing.relay import REACHED, Relay
from peercron.node.port import NodePort
from peercron.system.net.tls.certificates import NodeCertificates
from peercron.system.service_steps import advised
from peercron.units import span

log = logging.getLogger(__name__)

LOOK_EVERY_S: Final = 1.0
#: How long the cluster must be without a leader before the alert is sent. The reachable nodes take turns in the order
#: of their names: the first waits this long, and each later one waits NEXT_NODE_S longer than the one before it.
TOLD_AFTER_S: Final = 60.0
NEXT_NODE_S: Final = 20.0
#: Replaces TOLD_AFTER_S if there is a leader. All members have tried to plan by then, which has taken its time.
NOT_PLANNING_TOLD_AFTER_S: Final = 15.0
#: Pause before a message is sent again to the channels that have not accepted it.
RETRY_S: Final = 30.0
ASK_S: Final = 2.0


class OutageAlerts:
    """Sends an alert if an outage (a time without planning) lasts too long, and another one when it has ended."""

    def __init__(
        self, node: NodePort, clock: Clock, outbox: Outbox, certificates: NodeCertificates | None = None
    ) -> None:
        self._node, self._clock, self._outbox, self._certificates = node, clock, outbox, certificates
        #: Start of the current outage, in monotonic seconds and as wall clock in ms. None: slots are planned.
        self._since: tuple[float, int] | None = None
        self._next_try_s = 0.0
        #: The kind of the current outage. It stays as it is once a channel was told, so that the all-clear matches.
        self._kind = ProblemKind.NO_LEADER
        #: Channels that have accepted this node's alert about the outage.
        self.told: tuple[str, ...] = ()
        #: For each outage that has ended, the channels that still need a recovery message. The key is the kind and the
        #: start of the outage, as wall clock in ms.
        self._ended: dict[tuple[ProblemKind, int], tuple[str, ...]] = {}
        #: Channel -> the end of the pause that its receiver has asked for, in monotonic seconds.
        self._paused_until_s: dict[str, float] = {}
        self._relay = Relay(node, clock, outbox, certificates)
        self._deferred = DeferredMails(node, clock, self._relay)

    def close(self) -> None:
        self._deferred.close()

    async def look(self) -> None:
        """Send the alerts that are due now."""
        node, now_s = self._node, self._clock.monotonic()
        self._deferred.send_due()
        kind = self._outage()
        # A wrong time needs a repair of its own, so it is also told after another outage, such as a power cut.
        if kind is None or (kind is ProblemKind.TIME_AHEAD and kind is not self._kind):
            if self._since is not None and self.told:
                self._ended[self._kind, self._since[1]], self._next_try_s = self.told, now_s
            self._since, self.told = None, ()
        if kind is None:
            if self._ended and now_s >= self._next_try_s:
                await self._tell_ends()
                self._next_try_s = now_s + RETRY_S
            return
        if self._since is None:
            self._since = now_s, self._clock.wall_ms()
        if not self.told:
            self._kind = kind
        earlier = self._earlier_nodes()
        wait_s = TOLD_AFTER_S if kind is ProblemKind.NO_LEADER else NOT_PLANNING_TOLD_AFTER_S
        due_s = self._since[0] + wait_s + NEXT_NODE_S * len(earlier)
        state, wall_ms = node.state, self._clock.wall_ms()
        left = [
            name
            for name in node.state.cluster_alerts
            if name not in self.told
            and name in state.channels
            and not is_quiet(state.channels[name].quiet, state.channels[name].timezone, wall_ms)
        ]
        if not left or now_s < max(due_s, self._next_try_s) or (not self.told and await self._is_told(earlier)):
            return
        self.told += await self._send(NoticeKind.OPENED, tuple(left), self._kind, self._since[1])
        self._next_try_s = now_s + RETRY_S

    def _outage(self) -> ProblemKind | None:
        """Return why no slots are planned, or None if they are."""
        if self._node.leader() is None:
            return ProblemKind.NO_LEADER
        if self._node.planning_stop() is not None:
            return ProblemKind.NOT_PLANNING
        return ProblemKind.TIME_AHEAD if self._node.status().get("time_ahead_ms") else None

    async def _tell_ends(self) -> None:
        """Send the pending recovery messages. Each stays pending until it is accepted, or its channel is deleted."""
        for outage, channels in tuple(self._ended.items()):
            accepted = await self._send(NoticeKind.RECOVERED, channels, *outage)
            left = [name for name in channels if name not in accepted and name in self._node.state.channels]
            self._ended[outage] = tuple(left)
            if not left:
                del self._ended[outage]

    def _earlier_nodes(self) -> list[str]:
        """Return the names of the reachable nodes whose names sort before this node's name."""
        rows = self._node.status()["members"]
        return sorted(row["name"] for row in rows if row["state"] in REACHED and row["name"] < self._node.name)

    async def _is_told(self, names: list[str]) -> bool:
        """Ask these nodes, and return whether one of them has sent the alert."""
        members = [member for member in joined_members(self._node.state).values() if member.info.name in names]
        return any([await self._ask(url_of(self._node, member, "/v1/alerts?consistency=stale")) for member in members])

    async def _ask(self, url: str) -> bool:
        node, certificates = self._node, self._certificates
        credential = root_credential(node.credential_key, node.settings.cluster, self._clock.wall_ms())
        with suppress(aiohttp.ClientError, OSError, TimeoutError, ValueError, KeyError):
            async with (
                asyncio.timeout(ASK_S),
                self._outbox.session.get(
                    url,
                    headers={"Authorization": f"Bearer {credential}"},
                    middlewares=(),  # traffic between nodes never uses the proxy
                    ssl=certificates.current.http_client if certificates else True,
                ) as response,
            ):
                body: dict[str, Any] = await response.json()
                return bool(body["outage_told"])
        return False

    async def _send(
        self, kind: NoticeKind, channels: tuple[str, ...], outage: ProblemKind, since_ms: int
    ) -> tuple[str, ...]:
        """Send a message about the outage since `since_ms` to each channel. Returns those that need no further try."""
        node = self._node
        cluster, state, now_ms = node.settings.cluster, node.state, self._clock.wall_ms()
        notes = dict(zip(node.status()["note_codes"], node.status()["notes"], strict=True))
        reason = notes.get(self._outage() or outage, "") if kind is NoticeKind.OPENED else ""
        notice = Notice(kind, OpenAlert(outage, cluster, since_ms, now_ms, 1, reason=reason), now_ms)
        url = Context(node.settings.dashboard_url).link("cluster")
        lines = [f"reported by node {node.name}"]
        if kind is NoticeKind.OPENED:
            lacks = "no leader" if outage is ProblemKind.NO_LEADER else "no planning"
            lines += filter(None, [f"{lacks} for {span(now_ms - since_ms)}", reason, "more: peercron doctor", url])
        entry, title = Entry(notice, Details(tuple(lines), url=url, node=node.name), kind), title_of(notice)
        subject, text, accepted = Subject((entry,), title, (entry,)), entry.text(), []
        now_s = self._clock.monotonic()
        self._paused_until_s = {name: until_s for name, until_s in self._paused_until_s.items() if until_s > now_s}
        for name in channels:
            if name not in state.channels or name in self._paused_until_s:
                continue
            message = Message(
                f"{cluster}-{name}-outage-{since_ms}-{kind.value}",
                f"[{cluster}] {title}",
                text,
                (subject,),
                url=url,
                cluster=cluster,
            )
            try:
                await self._relay.deliver(delivery := Delivery(state.channels[name], message))
                self._deferred.add(name, delivery)
                accepted.append(name)
            except Rejected as rejection:
                log.warning("alert_dropped", extra={"channel": name, "reason": str(rejection)})
                accepted.append(name)
            except NotSent as failure:
                self._paused_until_s[name] = self._clock.monotonic() + failure.retry_after_s
                log.warning("alert_not_sent", extra={"channel": name, "reason": advised(str(failure), failure)})
        return tuple(accepted)
