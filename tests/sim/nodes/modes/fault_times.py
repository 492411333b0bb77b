"""Times of faults, from the events of a cluster: when each host had faults, and when the whole cluster had none."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

#: How long a fault can affect elections, sessions and queues.
SETTLE_S = 15.0
#: How long a host needs to recover from a fault: its node restarts, and compares its clock with other nodes.
HOST_SETTLE_S = 12.0

#: Events of one host that end a calm period. The next period begins SETTLE_S later, even if the host is still down.
_SHOCKS = frozenset({"kill", "power", "start", "stop", "halted", "would not start", "guardian dies"})
#: Broken connections end a calm period in the same way, but are no fault of a host.
_CONNECTIONS = frozenset({"break", "forget"})
#: Faults that last until an event says that they are over.
_STORMS = frozenset({
    "burst", "clock far off", "part", "cut", "cut one way", "late packets", "pause", "slow disk", "disk fault"
})  # fmt: skip
#: Faults that last until the node starts again.
_DOWN = frozenset({"kill", "power", "stop", "halted", "would not start"})


@dataclass(frozen=True, slots=True)
class CalmPeriod:
    """A period without faults and without effects of earlier ones."""

    from_s: float
    to_s: float

    def has(self, from_s: float, to_s: float) -> bool:
        return self.from_s <= from_s and to_s <= self.to_s


class FaultTimes:
    """Computes the times of faults from the events of a cluster. The cluster calls `hear` with each event."""

    def __init__(self) -> None:
        self.calms: list[CalmPeriod] = []
        self._calm_since_s: float | None = 0.0
        #: Host -> (from, to) of its faults. `to` is infinite while a fault lasts.
        self._troubles: dict[str, list[tuple[float, float]]] = defaultdict(list)
        self._until_calm: list[str] = []
        self._settle_s = SETTLE_S

    def hear(self, at_s: float, what: str, details: tuple[object, ...]) -> None:
        if what in ("calm", "clock right"):
            self._end_calm(at_s)
            self._calm_since_s = at_s
            self._recover(at_s)
        elif what in _STORMS:
            self._end_calm(at_s)
            self._calm_since_s = None
        elif what in _SHOCKS or what in _CONNECTIONS:
            calm = self._calm_since_s is not None
            self._end_calm(at_s)
            self._calm_since_s = at_s if calm else None
        self._record_fault(at_s, what, details)

    def wait_for_lease(self, growth_s: float) -> None:
        """Record that a host which has lost its power must wait for a lease that had grown by this much."""
        self._settle_s = max(self._settle_s, SETTLE_S + growth_s)

    def close(self, at_s: float) -> None:
        """End the recording."""
        self._end_calm(at_s)

    def steady(self, host: str, from_s: float, to_s: float) -> bool:
        """Return whether the host had no faults in this time and shortly before it."""
        return not any(
            begun_s <= to_s and from_s - HOST_SETTLE_S <= ended_s for begun_s, ended_s in self._troubles[host]
        )

    def calm_at(self, from_s: float, to_s: float) -> CalmPeriod | None:
        """Return the calm period that contains the whole time from `from_s` to `to_s`. None: there is none."""
        return next((calm for calm in self.calms if calm.has(from_s, to_s)), None)

    def calms_after(self, at_s: float) -> Iterator[CalmPeriod]:
        return (calm for calm in self.calms if calm.from_s >= at_s)

    def _end_calm(self, at_s: float) -> None:
        if self._calm_since_s is not None and at_s > self._calm_since_s + self._settle_s:
            self.calms.append(CalmPeriod(self._calm_since_s + self._settle_s, at_s))
            self._settle_s = SETTLE_S

    def _record_fault(self, at_s: float, what: str, details: tuple[object, ...]) -> None:
        host = str(details[0]) if details else ""
        if what in _DOWN:
            self._begin(host, at_s, math.inf)
        elif what == "start":
            self._end(host, at_s)
        elif what == "pause":
            self._begin(host, at_s, at_s + float(str(details[1])))
        elif what == "guardian dies":
            self._begin(host, at_s, at_s)
        elif what in ("slow disk", "disk fault", "clock far off"):
            self._until_calm.append(host)
            self._begin(host, at_s, math.inf)
        elif what == "late packets":
            # With delayed messages the clock of the sender seems to be behind, so both nodes may distrust their clocks.
            for end in details[:2]:
                self._until_calm.append(str(end))
                self._begin(str(end), at_s, math.inf)

    def _begin(self, host: str, from_s: float, to_s: float) -> None:
        self._troubles[host].append((from_s, to_s))

    def _end(self, host: str, at_s: float) -> None:
        """Record that all faults of a host are over. Does nothing if one of them lasts until the cluster is calm."""
        if host not in self._until_calm:
            self._troubles[host] = [(a, min(b, at_s)) for a, b in self._troubles[host]]

    def _recover(self, at_s: float) -> None:
        hosts, self._until_calm = self._until_calm, []
        for host in hosts:
            self._end(host, at_s)
