"""Removes members that have been unreachable for longer than --remove-dead-after. Only the leader does this."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final

from peercron.consensus.driver import Driver
from peercron.core.model.members import VOTING, Seat
from peercron.errors import ProposalError
from peercron.node.membership.last_seen import LastSeen
from peercron.system.background_tasks import start_task

log = logging.getLogger(__name__)

#: A removal must leave at least this many voters. Removing one of three voters would not help: the next failure would
#: stop the cluster with or without the removal, and the removed member could not come back.
VOTERS_LEFT_MIN: Final = 3


class DeadMemberRemoval:
    """Removes dead members, one at a time. Each call of `check` starts at most one removal.

    Args:
        after_s: how long a member must have been silent. None: no member is ever removed.
        driver: the consensus, which knows the members and the connections.
        last_seen: when this node last heard from each member. Must be up to date at each check.
        remove: removes the member with this id.
    """

    def __init__(
        self, after_s: float | None, driver: Driver, last_seen: LastSeen, remove: Callable[[str], Awaitable[None]]
    ) -> None:
        self._after_s, self._driver, self._last_seen, self._remove = after_s, driver, last_seen, remove
        self._task: asyncio.Task[None] | None = None
        #: Dead members that cannot be removed safely. They are remembered so that each is logged only once.
        self._kept: dict[str, None] = {}

    def check(self, now_s: float) -> None:
        """If this node leads, start to remove a dead member whose removal does no harm."""
        replica, after_s, silent_s = self._driver.replica, self._after_s, self._last_seen.silent_while_leading_s
        if after_s is None or not replica.kernel.noop_applied or self._task is not None:
            return
        dead = [seat for seat in replica.configuration.seats if silent_s(seat.id, now_s) >= after_s]
        self._kept = {seat.id: None for seat in dead if seat.id in self._kept}
        for seat in dead:
            if self._may_remove(seat):
                self._task = start_task(self._remove_dead(seat))
                return
            if seat.id not in self._kept:
                self._kept[seat.id] = None
                reason = f"fewer than {VOTERS_LEFT_MIN} voters would be left, or no majority of them is connected"
                log.warning("dead_member_kept", extra={"member": seat.name, "reason": reason})

    def close(self) -> None:
        if self._task is not None:
            self._task.cancel()

    def _may_remove(self, seat: Seat) -> bool:
        """Return whether the member may be removed.

        A member without a vote may always be removed. After the removal of a voter, enough voters must remain, and a
        majority of them must be connected.
        """
        if seat.role not in VOTING:
            return True
        connected = {self._driver.replica.me, *self._driver.connected}
        left = [id_ for id_ in self._driver.replica.configuration.voters if id_ != seat.id]
        return len(left) >= VOTERS_LEFT_MIN and len(connected.intersection(left)) >= len(left) // 2 + 1

    async def _remove_dead(self, seat: Seat) -> None:
        try:
            await self._remove(seat.id)
            log.warning("dead_member_removed", extra={"member": seat.name, "id": seat.id})
        except ProposalError as error:
            log.warning("dead_member_not_removed", extra={"member": seat.name, "reason": str(error)})
        finally:
            self._task = None
