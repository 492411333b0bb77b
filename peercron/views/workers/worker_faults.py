"""Words for the faults that workers report about their hosts, and for their remedies."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.workers import FaultKind, Worker
from peercron.core.queries.nodes.workers import workers_of
from peercron.views.name_lists import first_names

if TYPE_CHECKING:
    from peercron.formats.api.workers import FaultView

REMEDIES: Final = {
    FaultKind.DISK: "make room on that disk, or repair it",
    FaultKind.CLOCK: "check the time service there with timedatectl",
    FaultKind.MAIL: "correct the worker's sendmail or --smtp, or the job's mailto",
    FaultKind.TASK: "restart the worker, and look for task_failed in its log",
}


def fault_views(worker: Worker) -> list[FaultView]:
    faults = worker.faults if worker.is_faulty else ()
    return [{"kind": each.kind.value, "cause": each.cause, "remedy": REMEDIES[each.kind]} for each in faults]


def fault_lines(state: ClusterState, group: str) -> list[str]:
    """Return a line for each kind of fault in a group: its workers, the cause on the first of them, and the remedy."""
    causes: dict[FaultKind, dict[str, str]] = {kind: {} for kind in FaultKind}
    for worker in workers_of(state, (group,)):
        for fault in worker.faults if worker.is_faulty else ():
            causes[fault.kind][worker.info.name] = fault.cause
    lines = []
    for kind, by_name in causes.items():
        if names := sorted(by_name):
            example = f"on {names[0]}, " * (len(set(by_name.values())) > 1)
            lines.append(f"{first_names(names)}: {example}{by_name[names[0]]}; {REMEDIES[kind]}")
    return lines
