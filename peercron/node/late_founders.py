"""Lets a new cluster begin without the founders that are late.

A new cluster has feature level 1, because it does not know the releases of its founders. The leader gives them a moment
to join, so that founders of two releases that start together agree on the level of the older one.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from peercron.clock import Clock
from peercron.consensus.driver import Driver
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.members import SkipLateFounders
from peercron.core.feature_level import awaits_founders, can_skip_founders, missing_seats
from peercron.errors import ProposalError
from peercron.node.proposals import Submit

log = logging.getLogger(__name__)

#: How long the leader waits for the other founders, once a majority has joined.
GRACE_S: Final = 1.0
#: The same if one of them is connected, and so is probably about to join.
CONNECTED_GRACE_S: Final = 2.0
#: Requests wait for the level at most this long after the first of them. It must be well below the timeout of a client,
#: which would otherwise give up without knowing the outcome.
REQUESTS_WAIT_S: Final = 2.5
CHECK_S: Final = 0.1
TIMEOUT_S: Final = 2.0


class LateFounders:
    """Proposes SkipLateFounders while this node leads, and holds requests back for that moment."""

    def __init__(self, driver: Driver, state: Callable[[], ClusterState], submit: Submit, clock: Clock) -> None:
        self._driver, self._state, self._submit, self._clock = driver, state, submit, clock
        self._requests_wait_until_s = float("inf")

    async def run(self) -> None:
        """Return when the cluster has left feature level 1."""
        since_s = self._clock.monotonic()
        while (state := self._state()).level == 1:
            now_s, missing = self._clock.monotonic(), missing_seats(state)
            is_connected = any(seat.id in self._driver.connected for seat in missing)
            if not (self._driver.replica.kernel.is_leader and can_skip_founders(state)):
                since_s = now_s
            elif now_s - since_s >= (CONNECTED_GRACE_S if is_connected else GRACE_S):
                since_s = now_s
                log.info("founders_late", extra={"founders": ", ".join(seat.address for seat in missing)})
                try:
                    await self._submit(SkipLateFounders(), TIMEOUT_S)
                except ProposalError as error:
                    log.info("founders_not_skipped_yet", extra={"reason": str(error)})
            await asyncio.sleep(CHECK_S)

    async def wait_for_level(self, until_s: float) -> None:
        """Wait for the level of the new cluster. Leaves half of the time until `until_s` to the request itself."""
        now_s = self._clock.monotonic()
        self._requests_wait_until_s = min(self._requests_wait_until_s, now_s + REQUESTS_WAIT_S)
        end_s = min(self._requests_wait_until_s, (now_s + until_s) / 2)
        while awaits_founders(self._state()) and self._clock.monotonic() < end_s:  # noqa: ASYNC110 - rare and short
            await asyncio.sleep(CHECK_S)
