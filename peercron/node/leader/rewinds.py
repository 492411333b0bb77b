"""The leader takes the cluster's time back by itself, if it has seen that the time was wrong.

A time that is ahead of the clocks has two explanations: the clocks were ahead, or they are behind now. The monotonic
clock decides. If the clocks show at least an earlier time of the cluster plus all that has passed since, they have only
returned from a jump. Otherwise a person must say that they are right, with `peercron rewind`.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from peercron.consensus.replica import Replica
from peercron.core.commands.rewinds import RewindTime
from peercron.core.limits import CLOCK_BOUND_MS
from peercron.errors import ProposalError
from peercron.node.leader.cluster_clock import ClusterClock
from peercron.node.replication.proposals import Submit
from peercron.node.replication.state_machine import StateMachine

log = logging.getLogger(__name__)

#: A member remembers the time of this many checks, which is an hour. An earlier jump causes no automatic rewind,
#: because a time that has lasted so long is as credible as the time before the jump.
CHECKS_REMEMBERED: Final = 1_800
#: The time must be ahead in this many checks in a row, so that all clocks are measured again meanwhile.
CHECKS_AHEAD: Final = 4
TIMEOUT_S: Final = 2.0


class AutomaticRewinds:
    """Watches the time on every member, because each may lead later. Call `check` every two seconds.

    Args:
        submit: see `Proposals.submit_as_leader`.
        is_current: returns whether there is a leader, and this member has caught up with it.
    """

    def __init__(
        self,
        machine: StateMachine,
        replica: Replica,
        clock: ClusterClock,
        submit: Submit,
        is_current: Callable[[], bool],
    ) -> None:
        self._machine, self._replica, self._clock = machine, replica, clock
        self._submit, self._is_current = submit, is_current
        self._started_ms = clock.read() * 1000
        #: For each of the last checks: the cluster's time minus the monotonic time.
        self._origins_ms: deque[float] = deque(maxlen=CHECKS_REMEMBERED)
        self._generation = self._checks_ahead = 0

    def after_turn(self) -> None:
        """Note the first time of a new or restored cluster at once. A jump may come before the next check."""
        if (not self._origins_ms or self._generation != self._machine.state.generation) and self._is_current():
            self._note(self._clock.read())

    def check(self) -> None:
        """Note the time, and propose a rewind if that is needed and safe."""
        if not self._is_current():
            self._checks_ahead = 0
            return
        state, clocks, now_s = self._machine.state, self._replica.clocks, self._clock.read()
        now_ms = clocks.stamp_ms(now_s)
        self._note(now_s)
        self._checks_ahead = self._checks_ahead + 1 if clocks.time_ahead_ms(now_s) else 0
        if self._checks_ahead == CHECKS_AHEAD:
            log.error("time_ahead", extra={"ms": state.now_ms - now_ms})
        is_due = self._checks_ahead >= CHECKS_AHEAD and self._replica.kernel.is_leader
        if is_due and self._has_seen_jump(now_ms - now_s * 1000) and self._most_clocks_agree():
            with suppress(ProposalError):  # for example, a member runs an older release; the next check tries again
                self._submit(RewindTime(state.now_ms, now_ms), TIMEOUT_S)

    def _note(self, now_s: float) -> None:
        old_generation, old_ms = self._machine.before_start
        if not self._origins_ms and old_ms:  # the host may have booted with a wrong clock
            self._generation = old_generation
            self._origins_ms.append(old_ms - self._started_ms)
        if self._generation != self._machine.state.generation:  # the time of a restored snapshot is no jump
            self._generation = self._machine.state.generation
            self._origins_ms.clear()
        self._origins_ms.append(max(self._machine.state.now_ms, self._replica.clocks.stamp_ms(now_s)) - now_s * 1000)

    def _has_seen_jump(self, origin_ms: float) -> bool:
        return origin_ms >= min(self._origins_ms) - 2 * CLOCK_BOUND_MS

    def _most_clocks_agree(self) -> bool:
        others = sum(abs(offset_ms) <= CLOCK_BOUND_MS for offset_ms in self._replica.clocks.offsets_ms.values())
        return 2 * (others + 1) > len(self._replica.configuration.seats)
