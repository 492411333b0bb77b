"""Makes the JSON of workers, counts them by group, and words their faults."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.workers import FaultKind, Worker
from peercron.core.queries.attempts.uncertain_attempts import disconnected_on
from peercron.core.queries.nodes.workers import gets_work, worker_index, workers_of
from peercron.views.json_rows import instant
from peercron.views.name_lists import first_names

if TYPE_CHECKING:
    from peercron.formats.api.workers import (
        FaultView,
        WorkerCounts,
        WorkerGroup,
        WorkerState,
        WorkerSummary,
        WorkerView,
    )

#: A summary lists at most this many groups, and this many releases in each.
GROUPS_LISTED: Final = 100
VERSIONS_LISTED: Final = 5


def state_of(worker: Worker) -> WorkerState:
    if worker.removed:
        return "removed"
    if worker.open:
        return "stopping" if worker.stopping else "online"
    return "lost" if worker.lost else "stopped"


def worker_view(state: ClusterState, worker: Worker) -> WorkerView:
    info = worker.info
    return {
        "name": info.name,
        "id": info.id,
        "group": worker.group,
        "state": state_of(worker),
        "drained": info.id in state.drained,
        "ephemeral": worker.ephemeral,
        "since": instant(worker.opened_ms if worker.expired_ms is None else worker.expired_ms),
        "running": len(state.live_attempts.get(info.id, ())),
        "disconnected": len(disconnected_on(state, info.id)),
        "runs_max": info.runs_max,
        "dc": info.dc,
        "tags": dict(info.tags),
        "version": info.version,
        "level": info.level,
        "session": worker.session,
        "lease_ms": worker.lease_ms,
        "token": worker.token_name,
        "faults": fault_views(worker),
    }


def worker_summary(state: ClusterState, only_group: str = "") -> WorkerSummary:
    """Return the counts of all groups, or of one."""
    groups = group_views(state, only_group)
    listed = sorted(groups, key=lambda group: (not group["lost"], -group["total"], group["name"]))[:GROUPS_LISTED]
    return {
        "counts": sum_of(groups),
        "groups": sorted(listed, key=lambda group: group["name"]),
        "group_count": len(groups),
    }


def group_views(state: ClusterState, only_group: str = "") -> list[WorkerGroup]:
    return [_group_view(state, name) for name in worker_index(state).groups if only_group in ("", name)]


def sum_of(groups: Sequence[WorkerCounts]) -> WorkerCounts:
    return {
        "total": sum(group["total"] for group in groups),
        "online": sum(group["online"] for group in groups),
        "stopped": sum(group["stopped"] for group in groups),
        "lost": sum(group["lost"] for group in groups),
        "drained": sum(group["drained"] for group in groups),
        "running": sum(group["running"] for group in groups),
        "disconnected": sum(group["disconnected"] for group in groups),
        "runs_max": sum(group["runs_max"] for group in groups),
    }


def missed_workers(state: ClusterState, group: str) -> list[Worker]:
    """Return the workers of a group that are lost and expected back, in the order of their names."""
    return by_name(worker for worker in workers_of(state, (group,)) if worker.is_missed)


def by_name(workers: Iterable[Worker]) -> list[Worker]:
    return sorted(workers, key=lambda worker: worker.info.name)


def _group_view(state: ClusterState, name: str) -> WorkerGroup:
    rows = workers_of(state, (name,))
    kept = [worker for worker in rows if not worker.removed]
    versions = Counter(worker.info.version for worker in kept if worker.open)
    online, lost = versions.total(), sum(worker.lost for worker in kept)
    busy = [worker.info.id for worker in rows if worker.info.id in state.live_attempts]
    return {
        "name": name,
        "total": len(kept),
        "online": online,
        "stopped": len(kept) - online - lost,
        "lost": lost,
        "drained": sum(worker.info.id in state.drained for worker in kept),
        "running": sum(len(state.live_attempts[id_]) for id_ in busy),
        "disconnected": sum(len(disconnected_on(state, id_)) for id_ in busy),
        "runs_max": sum(worker.info.runs_max for worker in kept if gets_work(state, worker)),
        "versions": dict(versions.most_common(VERSIONS_LISTED)),
    }


# Words for the faults that workers report about their hosts, and for their remedies.

REMEDIES: Final = {
    FaultKind.DISK: "make room on that disk, or repair it",
    FaultKind.CLOCK: "check the time service there with timedatectl",
    FaultKind.MAIL: "correct the worker's sendmail or --smtp, or the job's mailto",
    FaultKind.TASK: "restart the worker, and look for task_failed in its log",
    FaultKind.IMPORTS: "correct the module or the job, and restart the worker or its application",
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
