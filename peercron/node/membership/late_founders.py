"""Takes a cluster to SERVED_LEVEL without the members that are absent: late founders, and members of old releases.

The level of a cluster is the lowest that its members have reported, and that of a new cluster is 1. So the other nodes
open and end a session in the name of each absent member, and report SERVED_LEVEL for it. The previous release applies
these commands too. The member's own next session replaces that one.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator
from typing import Final

from peercron.clock import Clock
from peercron.consensus.driver import Driver
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Proposal
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.feature_level import SERVED_LEVEL, is_served, is_unsupported, unsupported_seats, why_not_served
from peercron.core.model.members import Member, MemberInfo
from peercron.core.names import is_valid_name
from peercron.core.queries.attempts.uncertain_attempts import disconnected_on
from peercron.core.queries.nodes.late_founders import PLACEHOLDER_VERSION
from peercron.core.row_copies import replace
from peercron.errors import NoLeader
from peercron.formats.wire.codec import pack_proposal

log = logging.getLogger(__name__)

#: How long a node waits for the other members, once it has a session itself.
GRACE_S: Final = 1.0
#: The same if one of them is connected, and so is probably about to open its session.
CONNECTED_GRACE_S: Final = 2.0
#: A request waits for the level at most this long. It must be well below the timeout of a client, which would
#: otherwise give up without knowing the outcome.
REQUESTS_WAIT_S: Final = 2.5
CHECK_S: Final = 0.1
#: Smaller than the number of every real session. So the cluster refuses a placeholder for a founder that has joined.
PLACEHOLDER_SESSION: Final = 1


def placeholder_proposals(state: ClusterState) -> Iterator[Proposal]:
    """Yield the proposals that report SERVED_LEVEL for each member that has not. Repeating them changes nothing.

    An open session must expire first, because the attempts of its node may still run.
    """
    taken = {member.info.name for member in state.members.values()}
    for seat in unsupported_seats(state):
        known = state.members.get(seat.id)
        if known is None:
            names = (seat.name, *(f"founder-{n}" for n in range(1, len(taken) + 2)))
            name = next(each for each in names if is_valid_name(each) and each not in taken)
            taken.add(name)
            info = MemberInfo(
                seat.id, name, seat.address, "", role=seat.role, version=PLACEHOLDER_VERSION, level=SERVED_LEVEL
            )
            opening = OpenSession(info, PLACEHOLDER_SESSION)
        elif known.open:
            continue
        else:
            opening = _next_session(state, known)
        yield Proposal(seat.id, opening.session, 1, 0, opening)
        yield Proposal(seat.id, opening.session, 2, 0, ExpireSession(seat.id, opening.session))


def _next_session(state: ClusterState, member: Member) -> OpenSession:
    """Return the command that continues the ended session of a member, with nothing changed but its level.

    The number stays below those of the member's later starts; see `SESSION_STEP`. The session adopts the attempts that
    may still run, which `apply` would otherwise take for dead.
    """
    disconnected = disconnected_on(state, member.info.id)
    held = tuple([(run.id, attempt.token) for run, attempt in disconnected if attempt.session == member.session])
    return OpenSession(replace(member.info, level=SERVED_LEVEL), member.session + 1, held)


def runs_old_release(member: Member, session: int) -> bool:
    """Return whether the member's process with this session number is too old. 0: it is too old to tell the number.

    Such a process would keep its session open. After `_next_session`, it would take its data directory for a copy.
    """
    was_continued = not member.open and member.session == session + 1
    return was_continued or (is_unsupported(member.info) and session in (0, member.session))


class LateFounders:
    """Proposes the sessions of absent members, and holds requests back until then. Followers do it too.

    Args:
        can_propose: returns whether there is a leader and this node has an open session, so that its state is current.
    """

    def __init__(
        self, driver: Driver, state: Callable[[], ClusterState], can_propose: Callable[[], bool], clock: Clock
    ) -> None:
        self._driver, self._state, self._can_propose, self._clock = driver, state, can_propose, clock

    async def run(self) -> None:
        """Return when the cluster has reached SERVED_LEVEL."""
        since_s = self._clock.monotonic()
        while not is_served(state := self._state()):
            now_s, absent = self._clock.monotonic(), unsupported_seats(state)
            grace_s = CONNECTED_GRACE_S if any(seat.id in self._driver.connected for seat in absent) else GRACE_S
            if self._driver.halt_reason is not None or not self._can_propose():
                since_s = now_s
            elif now_s - since_s >= grace_s and (proposals := list(placeholder_proposals(state))):
                since_s = now_s
                log.info("members_late", extra={"members": ", ".join(seat.address for seat in absent)})
                # One batch, so that no run is granted in between. No proposal of this node has the number 0.
                self._driver.replica.propose([(0, pack_proposal(each)) for each in proposals])
                self._driver.schedule_turn()
            await asyncio.sleep(CHECK_S)

    async def wait_for_level(self, until_s: float) -> None:
        """Wait for SERVED_LEVEL, or raise NoLeader. Leaves half of the time until `until_s` to the request itself."""
        now_s = self._clock.monotonic()
        end_s = min(now_s + REQUESTS_WAIT_S, (now_s + until_s) / 2)
        while not is_served(self._state()):
            if self._clock.monotonic() >= end_s:
                raise NoLeader(why_not_served(self._state()))
            await asyncio.sleep(CHECK_S)
