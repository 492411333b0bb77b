"""Sends from this node, or else through a member that can.

The asking node stays in charge: it decides what is due, and records what was sent. It asks one member after the other,
and the next one only if the receiver certainly lacks the message. So a relay adds no duplicates.
"""

from __future__ import annotations

import asyncio
import io
import logging
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

import aiohttp
import msgspec

from peercron.alerts.senders import NOT_CONNECTED, Delivery, Outbox
from peercron.clock import Clock
from peercron.core.model.members import Member
from peercron.core.queries.nodes.late_founders import joined_members
from peercron.formats.api import relays as api
from peercron.formats.api.credentials import root_credential
from peercron.formats.service_steps import received
from peercron.node.outgoing.errands import Alert, Errand, Outcome, Result, encode_errand
from peercron.node.outgoing.outgoing_session import PEER_CONNECT_S, url_of
from peercron.node.port import NodePort
from peercron.system.net.tls.certificates import NodeCertificates
from peercron.system.service_steps import advised

log = logging.getLogger(__name__)

#: A member must say within this time with which settings it can send. A member that hangs thus gets no errand, whose
#: outcome would remain unknown.
ASK_S: Final = 2.0
#: States of reachable members. Without a leader, the node itself is "up", and the others are "connected".
REACHED: Final = frozenset({"up", "connected", "leader", "follower", "learner"})


class Relay:
    """Carries out the errands of one node."""

    def __init__(
        self, node: NodePort, clock: Clock, outbox: Outbox, certificates: NodeCertificates | None = None
    ) -> None:
        self._node, self._clock, self._outbox, self._certificates = node, clock, outbox, certificates

    async def deliver(self, delivery: Delivery) -> str:
        """Send the parts of a message that were not yet accepted. Returns and raises as `senders.deliver`."""
        outcome = await self.carry_out(
            Alert(delivery.channel, delivery.message, tuple(delivery.accepted), delivery.receipt)
        )
        delivery.accepted.update(outcome.accepted)
        delivery.receipt = outcome.receipt or delivery.receipt
        outcome.check()
        return outcome.text

    async def carry_out(self, errand: Errand) -> Outcome:
        """Return the outcome of the member that has reached the receiver, or else why none has."""
        failures: list[tuple[str, Outcome]] = []
        # Many hosts have a sendmail that accepts every mail and delivers only local ones. So --smtp goes first.
        prefers_others = isinstance(errand, Alert) and errand.is_mail and not self._outbox.mail.server
        others = await self._others() if prefers_others else None
        first = [member for member, means in others or () if means["smtp"]]
        if outcome := await self._try_each(errand, [*first, None], failures):
            return outcome
        others = await self._others() if others is None else others
        rest = [member for member, means in others if errand.suits(means) and member not in first]
        return await self._try_each(errand, rest, failures) or _summary(failures)

    async def _try_each(
        self, errand: Errand, members: Sequence[Member | None], failures: list[tuple[str, Outcome]]
    ) -> Outcome | None:
        """Try the errand on each member in turn, and return the first outcome that allows no further try.

        Returns None if all tries have failed, and adds each failure to `failures`. None in `members` is this node.
        """
        for member in members:
            if member is None:
                outcome = await errand.carry_out(self._node.settings, self._outbox)
            else:
                outcome = await self._hand_over(member, errand)
            if isinstance(errand, Alert):
                errand.accepted = outcome.accepted = tuple({*errand.accepted, *outcome.accepted})
            if outcome.allows_another_try:
                failures.append((member.info.name if member else "", outcome))
                continue
            if member is not None and outcome.result is not Result.SENT:
                outcome.text = advised(f"through {member.info.name}: {outcome.text}", outcome.text)
            elif member is not None:
                outcome.through = member.info.name
                log.debug("relayed", extra={"errand": type(errand).__name__, "member": member.info.name})
            return outcome
        return None

    async def _others(self) -> list[tuple[Member, api.Means]]:
        """Ask all reachable members for their means. Those with --smtp come first, and then they are by name."""
        node, found = self._node, list[tuple[Member, api.Means]]()
        reached = {row["name"] for row in node.status()["members"] if row["state"] in REACHED} - {node.name}
        members = [each for each in joined_members(node.state).values() if each.info.name in reached and each.info.http]

        async def ask(member: Member) -> None:
            with suppress(aiohttp.ClientError, OSError, ValueError, msgspec.MsgspecError):
                status, body = await self._request(member, api.MEANS.method, None, ASK_S)
                if status == 200:
                    found.append((member, msgspec.json.decode(body, type=api.Means)))

        await asyncio.gather(*map(ask, members))
        found.sort(key=lambda each: (not each[1]["smtp"], each[0].info.name))
        return found

    async def _hand_over(self, member: Member, errand: Errand) -> Outcome:
        data = io.BytesIO(await asyncio.to_thread(encode_errand, errand))
        try:
            status, body = await self._request(member, api.RELAY.method, data, errand.limit_s)
            if status == 200:
                answer = msgspec.json.decode(body, type=api.Relayed)
                outcome = msgspec.convert(answer["outcome"], Outcome)
                outcome.text = received(outcome.text, answer.get("steps"))
                return outcome
        except NOT_CONNECTED:
            return Outcome(Result.NOT_HANDED_OVER, "it cannot be reached")
        except (aiohttp.ClientError, OSError, ValueError, msgspec.MsgspecError):
            return Outcome(Result.NOT_SENT, "it has not said whether it has sent the message")
        return Outcome(Result.NOT_HANDED_OVER if status < 500 else Result.NOT_SENT, f"it answers with HTTP {status}")

    async def _request(self, member: Member, method: str, data: Any, limit_s: float) -> tuple[int, bytes]:
        node, certificates = self._node, self._certificates
        credential = root_credential(node.credential_key, node.settings.cluster, self._clock.wall_ms())
        async with (
            asyncio.timeout(limit_s),
            self._outbox.session.request(
                method,
                url_of(node, member, api.RELAY.path),
                data=data,
                headers={"Authorization": f"Bearer {credential}"},
                middlewares=(),  # traffic between nodes never uses the proxy
                timeout=aiohttp.ClientTimeout(sock_connect=PEER_CONNECT_S),
                ssl=certificates.current.http_client if certificates else True,
            ) as response,
        ):
            return response.status, await response.read()


def _summary(failures: Sequence[tuple[str, Outcome]]) -> Outcome:
    """Return this node's failure, with each different error of the others. The name of this node is ""."""
    own = next(outcome for name, outcome in failures if not name)
    names = {outcome.text: name for name, outcome in reversed(failures) if outcome.text != own.text}
    summary = "; ".join(filter(None, [own.text, *(f"through {name}: {text}" for text, name in names.items())]))
    own.text = advised(summary, own.text, *names)
    own.accepted = failures[-1][1].accepted
    return own
