"""The groups of workers with their last runs, and the rolling runs."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, cast

from peercron.core.cluster_state import ClusterState
from peercron.formats.api.hosts import GroupOverview, HostsOverview, RunOnHosts
from peercron.system.cooperative_iteration import filter_cooperatively, iterate_cooperatively
from peercron.views.json_rows import instant
from peercron.views.workers.hosts import equal_workers, is_rolling, newest_run
from peercron.views.workers.workers import worker_summary

ROLLING_RUNS_MAX: Final = 10
#: A rolling run stays in the list for this time after its end.
ENDED_LISTED_MS: Final = 24 * 3_600_000


async def hosts_overview(state: ClusterState, listed: Collection[str], now_ms: int) -> HostsOverview:
    """Return the overview. `listed`: the groups whose workers it names."""
    jobs = await filter_cooperatively(
        lambda job: job.definition.workers or is_rolling(job.definition), state.jobs.values()
    )
    last_runs: dict[str, RunOnHosts] = {}
    rolling: list[RunOnHosts] = []
    since = instant(now_ms - ENDED_LISTED_MS)
    async for job in iterate_cooperatively(jobs):
        if (run := newest_run(state, job)) is None:
            continue
        for group in run["groups"]:
            last_runs[group] = max(last_runs.get(group, run), run, key=_rank)
        if is_rolling(job.definition) and (run["state"] == "running" or run["at"] >= since):
            rolling = sorted([*rolling, run], key=_rank, reverse=True)[:ROLLING_RUNS_MAX]
    summary = worker_summary(state)
    groups: list[GroupOverview] = []
    async for counts in iterate_cooperatively(summary["groups"]):
        groups.append(cast("GroupOverview", counts))
        if counts["name"] in last_runs:
            groups[-1]["last_run"] = last_runs[counts["name"]]
        if counts["name"] in listed:
            groups[-1]["workers"] = equal_workers(state, counts["name"])
    return {
        "counts": summary["counts"],
        "groups": groups,
        "group_count": summary["group_count"],
        "rolling_runs": rolling,
    }


def _rank(run: RunOnHosts) -> tuple[bool, str]:
    return run["state"] == "running", run["at"]
