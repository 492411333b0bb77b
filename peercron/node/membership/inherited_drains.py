"""Passes the drain of a member on to its successor; see `successor`.

The cluster forgets a drain when it removes the member. So the successor stores it first, and names it in each request
to join. It is drained before it learns of its admission, and so before it opens a session.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from peercron.clock import Clock
from peercron.consensus.driver import Driver
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands.members import DrainMember
from peercron.errors import NoLeader
from peercron.node.proposals import Submit

#: Timeout for reading a drain, and for writing one.
DRAIN_S: Final = 5.0


class InheritedDrains:
    """Reads and writes drains for the member that answers a successor. Both methods raise ProposalError."""

    def __init__(self, driver: Driver, state: Callable[[], ClusterState], submit: Submit, clock: Clock) -> None:
        self._driver, self._state, self._submit, self._clock = driver, state, submit, clock

    async def of_predecessor(self, successor: str, address: str) -> bool | None:
        """Return whether the old member at this address is drained, or None if it is already removed."""
        await self._driver.read_barrier(self._clock.monotonic() + DRAIN_S)
        state = self._state()
        old = (seat for seat in state.seats.values() if seat.address == address and seat.id != successor)
        return next((seat.id in state.drained for seat in old), None)

    async def drain(self, successor: str) -> None:
        if not isinstance(await self._submit(DrainMember(successor), DRAIN_S), Done):
            raise NoLeader("the new member could not be drained yet")
