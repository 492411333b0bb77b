"""Records the default limit for the parts of an application's step. It is no part of a revision."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import LIVE_RUNS_PER_JOB_MAX
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.policies import Concurrency
from peercron.core.row_copies import replace


def declare_part_limits(state: ClusterState, limits: Iterable[tuple[str, int]], applied: Collection[str]) -> None:
    """Give the jobs of an import their `default_per_node`. `applied`: the keys of its jobs."""
    for key, most in limits:
        if key in applied:
            job = state.jobs[state.job_uids[key]]
            kept = min(max(0, most), LIVE_RUNS_PER_JOB_MAX) if _takes_default(job.definition) else 0
            if kept != job.default_per_node:
                state.jobs[job.uid] = replace(job, default_per_node=kept)
                state.touch(job.uid)


def without_outdated_part_limit(job: Job, before: Definition) -> Job:
    """Return the edited job, with `default_per_node` cleared if that default is outdated.

    The default is outdated if the job now sets its own limit, or if its import no longer updates the default.
    """
    is_kept = _takes_default(job.definition) and job.definition.owner == before.owner
    return job if is_kept or not job.default_per_node else replace(job, default_per_node=0)


def _takes_default(definition: Definition) -> bool:
    return definition.for_each is not None and definition.concurrency == Concurrency() and not definition.pool
