"""The length of this member's lease. It grows when renewals come late, and shrinks after a quiet time.

Every leader waits for the length in the member's row. So the member never uses a longer one than any row may have:

- It uses a longer lease only for renewals that it has sent after it saw the length in the state. Before that, the
  leader may have decided to end the session.
- It asks for a shorter lease only when each longer one that it has given to a guardian has run out.
- Each request has a revision, so that a late copy of an earlier request changes nothing.
"""

from __future__ import annotations

import logging
import math
from dataclasses import replace
from typing import Final

from peercron.consensus.member_leases import CLOCK_RATE_SHARE
from peercron.core.model.members import MemberInfo
from peercron.system.config.timeouts import Timers

log = logging.getLogger(__name__)

#: A lease is too short if its renewal has taken more than this share of the time until attempts get TERM.
LATE_SHARE: Final = 0.8
#: A lease then doubles, until it covers this many times the wait for that renewal.
RESERVE: Final = 3
#: A lease is halved after this time, if all renewals in that time would have been on time for the halved lease.
QUIET_S: Final = 120.0


class LeaseLength:
    """Chooses the length that a member asks for, and the one that it uses. Instants are monotonic seconds.

    The lease stays between that of the profile and that of a worker, and grows by at most `growth_max_ms`.
    """

    def __init__(self, timers: Timers, growth_max_ms: int) -> None:
        self._least_ms, self._stop_share = timers.lease_ms, timers.stop_ms / timers.lease_ms
        self._most_ms = min(timers.longest_lease_ms, timers.lease_ms + growth_max_ms)
        #: Always `_used_ms` <= `wanted_ms` <= `_asked_ms`.
        self._used_ms = self.wanted_ms = self._asked_ms = timers.lease_ms
        self._revision = 0
        #: When the state was first seen with this revision. Infinite: not yet.
        self._stored_s = math.inf
        self._quiet_since_s = self._may_ask_less_s = -math.inf

    def observe(self, waited_s: float, now_s: float, *, has_new_leader: bool = False) -> None:
        """Adapt the wanted length of the lease. `waited_s`: the age of the last confirmed renewal.

        An election delays renewals. So with `has_new_leader`, the lease grows only if the wait has used up all the time
        until attempts get TERM.
        """
        covering_ms = waited_s * 1000 / self._stop_share
        needed_ms = covering_ms if has_new_leader else covering_ms / LATE_SHARE
        if needed_ms > self.wanted_ms:
            while self.wanted_ms < min(self._most_ms, RESERVE * covering_ms):
                self.wanted_ms = min(self._most_ms, 2 * self.wanted_ms)
        half_ms = max(self._least_ms, self.wanted_ms // 2)
        if needed_ms > half_ms or self.wanted_ms > self._asked_ms:
            self._quiet_since_s = now_s
        elif half_ms < self.wanted_ms and now_s - self._quiet_since_s >= QUIET_S:
            self.wanted_ms, self._used_ms, self._quiet_since_s = half_ms, min(self._used_ms, half_ms), now_s
            self._keep_asking(now_s)
        if self.wanted_ms > self._asked_ms or (self.wanted_ms < self._asked_ms and now_s >= self._may_ask_less_s):
            self._ask(self.wanted_ms)

    def inherit(self, stored: MemberInfo, now_s: float) -> None:
        """Go on asking for the length of the last session. The guardian of an earlier process may still have it."""
        if stored.lease_ms > self._asked_ms:
            self._ask(stored.lease_ms)
            self._keep_asking(now_s)

    def asked_in(self, info: MemberInfo) -> MemberInfo:
        """Return the member's description with the length that it asks for."""
        lease_ms = self._asked_ms if self._asked_ms > self._least_ms else 0
        return replace(info, lease_ms=lease_ms, lease_revision=self._revision)

    def see(self, stored: MemberInfo, now_s: float) -> None:
        """Note what the state has about this process's open session."""
        if stored.lease_revision == self._revision:
            self._stored_s = min(self._stored_s, now_s)

    def usable_ms(self, sent_s: float) -> int:
        """Return the length of the lease that begins with a confirmed renewal, which was sent at `sent_s`."""
        if sent_s > self._stored_s:
            self._used_ms = self.wanted_ms
        return self._used_ms

    def _keep_asking(self, now_s: float) -> None:
        self._may_ask_less_s = now_s + self._asked_ms / 1000 * (1 + CLOCK_RATE_SHARE)

    def _ask(self, lease_ms: int) -> None:
        log.info("lease_changed", extra={"from_ms": self._asked_ms, "to_ms": lease_ms})
        self._asked_ms, self._revision, self._stored_s = lease_ms, self._revision + 1, math.inf
