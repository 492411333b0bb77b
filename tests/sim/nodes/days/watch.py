"""The checks of `--work days`. They read the states of both releases, so they use no classes of either."""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from typing import Any

from tests.sim.nodes.checker import check_attempts, check_tokens
from tests.sim.nodes.cluster import Cluster
from tests.sim.nodes.guardian import AttemptRecord
from tests.sim.nodes.host import Host

#: The job whose slots show that the cluster plans.
TICK, TICK_MS = "default/tick", 4_000
#: These jobs have no patience: the slots of one are too close together, and the other has `lost_after = "0s"`.
IMPATIENT = (TICK, "default/hasty")
#: From this feature level on, a short trouble starts no run twice.
PATIENT_LEVEL = 6
LOOK_EVERY_S = 1.0
#: A node must not call the cluster healthy for this long in total between two planned slots.
HEALTHY_WITHOUT_SLOT_S = 15.0


class DayWatch:
    """Records violations, and counts in `tally` what it has seen."""

    def __init__(self, cluster: Cluster, tally: Counter[str]) -> None:
        self._cluster, self._time, self._tally = cluster, cluster.time, tally
        self._attempts: dict[str, list[AttemptRecord]] = defaultdict(list)
        #: Attempts with larger tokens were granted at PATIENT_LEVEL.
        self._patient_index = math.inf
        #: Tokens of the attempts that a trouble may have cost.
        self._excused: set[int] = set()
        #: Name of a host -> how long its node has called the cluster healthy since the last planned slot.
        self._healthy_s = Counter[str]()
        self._leases_ms: dict[str, int] = {}
        self._cursor = ""
        self.level = 1
        cluster.on_begin, cluster.on_commit = self._on_begin, self._on_commit
        self._look()

    def excuse(self, hosts: list[Host], since_s: float) -> None:
        """Allow a second start of the runs whose attempts were alive on these hosts since then, or not reported."""
        names, reported_s = {host.name for host in hosts}, since_s - 1.0
        self._excused |= {ran.token for ran in self._cluster.ran if ran.host in names and ran.end_s > reported_s}

    def check_attempts(self) -> None:
        """Check all attempts that have run. Call this when no host stalls."""
        found = list(check_tokens(self._cluster.ran))
        for run_id, attempts in self._attempts.items():
            found += check_attempts(run_id, attempts)
            for ran in attempts:
                excuse = self._excuse_of(ran)
                if not excuse:
                    self._tally["attempts_that_must_not_repeat"] += 1
                    if ran is not attempts[-1]:
                        found.append(("run started twice", f"{attempts[-1]} has repeated {ran}"))
                    elif ran.end_s < math.inf and not ran.succeeded:
                        found.append(("run killed", str(ran)))
                elif ran is not attempts[-1]:
                    self._tally[f"repeats_{excuse}"] += 1
        for kind, detail in found:
            self._cluster.violation(kind, detail)

    def _excuse_of(self, ran: AttemptRecord) -> str:
        if ran.token <= self._patient_index:
            return "at_an_old_level"
        if ran.job_key in IMPATIENT:
            return "of_impatient_jobs"
        return "after_grave_troubles" if ran.token in self._excused else ""

    def _on_begin(self, ran: AttemptRecord) -> None:
        self._attempts[ran.run_id].append(ran)

    def _on_commit(self, state: Any) -> None:
        self.level = state.level
        if state.level >= PATIENT_LEVEL:
            self._patient_index = min(self._patient_index, state.index)
            for member_id, member in state.members.items():
                before_ms, self._leases_ms[member_id] = self._leases_ms.get(member_id, 0), member.info.lease_ms
                self._tally["leases_grown"] += member.info.lease_ms > before_ms
                self._tally["leases_shrunk"] += member.info.lease_ms < before_ms
        cursor = repr(state.cursors.get(state.job_uids.get(TICK, "")))
        if cursor != self._cursor:
            self._cursor = cursor
            self._healthy_s.clear()

    def _look(self) -> None:
        for host in self._cluster.up:
            if answers(host) and TICK in host.api.state.job_uids and host.api.status()["healthy"]:
                self._healthy_s[host.name] += LOOK_EVERY_S
                if self._healthy_s[host.name] == HEALTHY_WITHOUT_SLOT_S:
                    self._cluster.violation("healthy without planning", f"{host.name} says healthy at {self._cursor}")
        self._time.after(LOOK_EVERY_S, self._look)


def answers(host: Host) -> bool:
    """Return whether the host's node would answer a request now: it is not stalled, and waits for no sync."""
    process = host.process
    if process is None or not process.started:
        return False
    return max(process.loop.stopped_until_s, process.loop.busy_until_s) < host.cluster.time.now_s + 0.01
