"""Lets a new cluster begin without the founders that are late.

A new cluster has feature level 1, because it does not know the releases of its founders. If some are late, the
others open and end a session in the name of each, with the level of the previous release. That release applies these
commands too, so a late founder can join with either. Its own session then replaces the placeholder.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator
from typing import Final

from peercron.clock import Clock
from peercron.consensus.driver import Driver
from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Proposal
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.feature_level import (
    LATE_FOUNDER_LEVEL,
    awaits_founders,
    can_skip_founders,
    missing_seats,
    with_missing_members,
)
from peercron.core.model.members import MemberInfo
from peercron.core.names import is_valid_name
from peercron.core.queries.nodes.late_founders import PLACEHOLDER_VERSION, joined_members
from peercron.errors import NoLeader
from peercron.formats.wire.codec import pack_proposal

log = logging.getLogger(__name__)

#: How long a node waits for the other founders, once a majority has joined.
GRACE_S: Final = 1.0
#: The same if one of them is connected, and so is probably about to join.
CONNECTED_GRACE_S: Final = 2.0
#: Requests wait for the level at most this long after the first of them. It must be well below the timeout of a client,
#: which would otherwise give up without knowing the outcome.
REQUESTS_WAIT_S: Final = 2.5
CHECK_S: Final = 0.1
#: Smaller than the number of every real session. So the cluster refuses a placeholder for a founder that has joined.
PLACEHOLDER_SESSION: Final = 1


def placeholder_proposals(state: ClusterState) -> Iterator[Proposal]:
    """Yield the proposals that give each missing founder a placeholder. Repeating them changes nothing."""
    taken = {member.info.name for member in joined_members(state).values()}
    for seat in missing_seats(state):
        names = (seat.name, *(f"founder-{n}" for n in range(1, len(taken) + 2)))
        name = next(each for each in names if is_valid_name(each) and each not in taken)
        taken.add(name)
        info = MemberInfo(
            seat.id, name, seat.address, "", role=seat.role, version=PLACEHOLDER_VERSION, level=LATE_FOUNDER_LEVEL
        )
        yield Proposal(seat.id, PLACEHOLDER_SESSION, 1, 0, OpenSession(info, PLACEHOLDER_SESSION))
        yield Proposal(seat.id, PLACEHOLDER_SESSION, 2, 0, ExpireSession(seat.id, PLACEHOLDER_SESSION))


class LateFounders:
    """Proposes placeholders, and holds requests back for that moment. Followers do it too: the leader may be older."""

    def __init__(self, driver: Driver, state: Callable[[], ClusterState], clock: Clock) -> None:
        self._driver, self._state, self._clock = driver, state, clock
        self._requests_wait_until_s = float("inf")

    async def run(self) -> None:
        """Return when the cluster has left feature level 1."""
        since_s = self._clock.monotonic()
        while (state := self._state()).level not in rules.FOUNDED:
            now_s, missing = self._clock.monotonic(), missing_seats(state)
            is_connected = any(seat.id in self._driver.connected for seat in missing)
            can_propose = self._driver.halt_reason is None and self._driver.replica.kernel.leader is not None
            if not (can_propose and can_skip_founders(state)):
                since_s = now_s
            elif now_s - since_s >= (CONNECTED_GRACE_S if is_connected else GRACE_S):
                since_s = now_s
                log.info("founders_late", extra={"founders": ", ".join(seat.address for seat in missing)})
                # One batch, so that no run is granted in between. No proposal of this node has the number 0.
                self._driver.replica.propose([(0, pack_proposal(each)) for each in placeholder_proposals(state)])
                self._driver.schedule_turn()
            await asyncio.sleep(CHECK_S)

    async def wait_for_level(self, until_s: float, *, is_audited: bool = False) -> None:
        """Wait for the level of the new cluster. Leaves half of the time until `until_s` to the request itself.

        Level 1 has no audit log. So a request that `is_audited` always waits, and gets NoLeader if that is in vain.
        """
        now_s = self._clock.monotonic()
        self._requests_wait_until_s = min(self._requests_wait_until_s, now_s + REQUESTS_WAIT_S)
        end_s = min(now_s + REQUESTS_WAIT_S if is_audited else self._requests_wait_until_s, (now_s + until_s) / 2)
        while awaits_founders(self._state()) and self._clock.monotonic() < end_s:  # noqa: ASYNC110 - rare and short
            await asyncio.sleep(CHECK_S)
        if is_audited and awaits_founders(self._state()):
            refusal = "nothing was changed: the new cluster waits for its founders, and has no audit log until then"
            raise NoLeader(with_missing_members(self._state(), refusal))
