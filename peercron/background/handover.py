"""Lets a member that leaves hand over the outputs, runs and audit entries that only it has.

It sends its outputs, and the other members fetch its history. So the history leaves only while it serves HTTP.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, NamedTuple

import aiohttp

from peercron.clock import Clock
from peercron.core.cluster_state import ClusterState
from peercron.core.model.members import Role
from peercron.core.queries.nodes.member_names_and_sessions import stays
from peercron.errors import Refused
from peercron.node.history.copies.history_handover import only_here
from peercron.node.port import NodePort
from peercron.outputs.copies.output_sender import OutputSender
from peercron.system.net.tls.certificates import NodeCertificates

log = logging.getLogger(__name__)

#: How long a node that leaves as it stops waits for its history, and then for its outputs. Docker kills it after 10 s.
LAST_WAIT_S: Final = 2.5
POLL_S: Final = 0.2


class OnlyHere(NamedTuple):
    """The numbers of things that would be lost with a member."""

    outputs: int = 0
    runs: int = 0
    audit_entries: int = 0


def has_taker(state: ClusterState, name: str) -> bool:
    """Return whether another member can take what the member with this name hands over."""
    others = (member for member in state.members.values() if member.info.name != name and member.open)
    return any(stays(state, each) and each.info.role is not Role.WITNESS for each in others)


class Handover:
    """The handover of this node."""

    def __init__(
        self,
        node: NodePort,
        clock: Clock,
        peers: aiohttp.ClientSession,
        certificates: NodeCertificates | None,
        outputs: OutputSender,
    ) -> None:
        self._node, self._clock, self._peers, self._certificates = node, clock, peers, certificates
        self._outputs = outputs

    async def left(self) -> OnlyHere:
        """Hasten the handover, and return what only this node has so far. Raises Refused if it cannot tell."""
        outputs, history = await asyncio.gather(self._outputs.hand_over(), self._history_left())
        return OnlyHere(outputs, *history)

    async def wait_for_history(self) -> None:
        """Wait until other members have the history, for at most LAST_WAIT_S. Call this before the node leaves."""

        async def rows_left() -> int:
            return sum(await self._history_left())

        await self._wait_for(rows_left, "history_not_handed_over")

    async def send_last_outputs(self) -> None:
        """Send the remaining outputs, for at most LAST_WAIT_S. Call this when the node's last attempts have ended."""
        await self._wait_for(self._outputs.hand_over, "outputs_not_handed_over")

    async def _wait_for(self, count_left: Callable[[], Awaitable[int]], warning: str) -> None:
        left: int | str = "unknown"
        with suppress(TimeoutError, Refused, OSError):
            async with asyncio.timeout(LAST_WAIT_S):
                while has_taker(self._node.state, self._node.name):
                    if not (left := await count_left()):
                        break
                    await asyncio.sleep(POLL_S)
                return
        log.warning(warning, extra={"left": left})

    async def _history_left(self) -> tuple[int, int]:
        return await only_here(self._node, self._clock, self._peers, self._certificates)
