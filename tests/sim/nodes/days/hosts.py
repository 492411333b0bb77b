"""A host that can stall as a whole, with its guardians and their attempts. Its clocks run on meanwhile."""

from __future__ import annotations

import math
from typing import Any

from tests.sim.nodes.guardian import Guardian
from tests.sim.nodes.host import Host, Process


class StallingGuardian(Guardian):
    #: The orders that have arrived during a stall. None: the guardian runs.
    _unread: list[dict[str, Any]] | None = None

    def stall(self, seconds: float) -> None:
        """Stop the guardian and its attempts. They do no work meanwhile, so they do not count as alive."""
        cluster, began_s = self._host.cluster, self._time.now_s
        self._keep_time()
        self._unread = []
        stalled = [cluster.alive.pop(each.ran.token) for each in self.attempts.values() if not each.held]
        for attempt in self.attempts.values():
            attempt.end_s += seconds * self._host.rate

        def go_on() -> None:
            orders, self._unread = self._unread, None
            self._keep_time()
            for ran in stalled:
                if ran.end_s == math.inf:
                    cluster.alive[ran.token] = ran
                else:
                    ran.end_s = began_s  # the guardian has killed it in the instant of waking
            for order in orders:
                self.hear(order)

        self._time.after(seconds, go_on)

    def hear(self, order: dict[str, Any]) -> None:
        if self._unread is None:
            super().hear(order)
        else:
            self._unread.append(order)

    def _keep_time(self) -> None:
        if self._unread is None:
            super()._keep_time()


class StallingHost(Host):
    def begin_guardian(self, process: Process) -> Guardian:
        self.guardians.append(StallingGuardian(process))
        return self.guardians[-1]

    def stall(self, seconds: float) -> None:
        self.pause(seconds)
        for guardian in self.guardians:
            guardian.stall(seconds)
