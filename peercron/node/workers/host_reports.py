"""Stores the faults that workers report about their hosts, and tells them the cluster's time."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from peercron.core import rules
from peercron.core.commands.workers import SetFaults
from peercron.core.limits import REASON_LENGTH_MAX
from peercron.core.model.workers import Fault, FaultKind
from peercron.formats.wire.worker_messages import ClusterTime, HostReport
from peercron.node.state_machine import StateMachine
from peercron.node.workers.connections import ServedWorker
from peercron.node.workers.fair_proposals import FairProposals
from peercron.system.text.control_characters import printable

#: A voter ignores a report that follows the last one of its connection sooner than this.
PAUSE_S: Final = 5.0


class HostReports:
    """Handles `HostReport`. Only a change enters the log. If its proposal fails, the next report repeats it."""

    def __init__(self, machine: StateMachine, proposals: FairProposals, cluster_ms: Callable[[], int]) -> None:
        self._machine, self._proposals, self._cluster_ms = machine, proposals, cluster_ms

    def on_report(self, worker: ServedWorker, report: HostReport) -> None:
        if worker.heard_s < worker.host_reported_s + PAUSE_S:
            return
        worker.host_reported_s = worker.heard_s
        worker.send(ClusterTime(report.number, self._cluster_ms()))
        causes, state = dict(report.faults), self._machine.state
        faults = tuple(
            Fault(kind, printable(causes[kind][:REASON_LENGTH_MAX])[:REASON_LENGTH_MAX])
            for kind in FaultKind
            if kind in causes
        )
        row = state.workers.get(worker.id)
        if row is not None and row.faults != faults and state.level in rules.WORKER_FAULTS:
            self._proposals.propose(worker.id, SetFaults(worker.id, worker.session, faults), lambda _: None)
