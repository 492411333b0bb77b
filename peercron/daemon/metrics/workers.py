"""Metrics of workers. They count by group, because a series for each of thousands of hosts would be too many."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from prometheus_client.core import Metric

from peercron.core.cluster_state import ClusterState
from peercron.daemon.metrics.families import by_one_label, gauges
from peercron.views.workers import GROUPS_LISTED, group_views, sum_of

if TYPE_CHECKING:
    from peercron.formats.api.workers import WorkerCounts

#: The label of the groups beyond GROUPS_LISTED. No group can have this name.
OTHER: Final = "(other)"


def worker_metrics(state: ClusterState) -> Iterator[Metric]:
    rows = sorted(group_views(state), key=lambda group: group["name"])
    groups: dict[str, WorkerCounts] = {group["name"]: group for group in rows[:GROUPS_LISTED]}
    if len(rows) > GROUPS_LISTED:
        groups[OTHER] = sum_of(rows[GROUPS_LISTED:])
    yield gauges(
        "peercron_workers",
        f"Workers, by group and state: online, stopped or lost. At most {GROUPS_LISTED} groups have their own series; "
        f"the rest are summed as `{OTHER}`.",
        ("group", "state"),
        {
            (name, word): count
            for name, row in groups.items()
            for word, count in (("online", row["online"]), ("stopped", row["stopped"]), ("lost", row["lost"]))
        },
    )
    drained = by_one_label({name: row["drained"] for name, row in groups.items()})
    yield gauges("peercron_workers_drained", "Drained workers, by group.", ("group",), drained)
    running = by_one_label({name: row["running"] for name, row in groups.items()})
    yield gauges("peercron_worker_attempts_running", "Live attempts on workers, by group.", ("group",), running)
    most = by_one_label({name: row["runs_max"] for name, row in groups.items()})
    yield gauges("peercron_worker_attempts_max", "Sum of runs_max of the workers that get new work.", ("group",), most)
