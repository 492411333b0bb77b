"""Finds the settings that the default of `concurrency.per_node` defeats. With a queue, that default is 1.

Such a job takes its next item only when a run ends. By then, other jobs have used up the rate of its pool.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import LIVE_RUNS_PER_JOB_MAX
from peercron.core.model.jobs import Definition
from peercron.core.model.pools import format_rate
from peercron.core.names import short_name
from peercron.formats.jobspec.parse import JobSpec


def notes_on_concurrency(state: ClusterState, specs: Collection[JobSpec], *, in_python: bool = False) -> dict[str, str]:
    """Return a note for each of these jobs that needs one, by key. The state must have their pools."""
    defaulted = [spec.definition for spec in specs if spec.has_default_per_node]
    found = {each.key: _note_on_per_job(each, in_python) for each in defaulted if each.concurrency.per_job > 1}
    rated = [each for each in defaulted if not each.concurrency.per_job and _burst(state, each.pool) > 1]
    if rated:
        jobs = {job.key: job.definition for job in state.jobs.values() if job.definition.pool}
        jobs |= {spec.key: spec.definition for spec in specs}
        counts, lowest = Counter(each.pool for each in jobs.values()), dict[str, int]()
        for each in jobs.values():
            lowest[each.pool] = min(each.priority, lowest.get(each.pool, each.priority))
        # A job that is alone in its pool has its priority for jobs that come later, or that the reader does not see.
        urgent = [each for each in rated if each.priority > (lowest[each.pool] if counts[each.pool] > 1 else 0)]
        found |= {each.key: _note_on_priority(state, each, in_python) for each in urgent}
    return found


def concurrency_warnings(state: ClusterState, specs: Collection[JobSpec]) -> list[str]:
    """Return the notes as sentences for the log of a program that declares its jobs in Python."""
    return [f"{short_name(key)}: {note}" for key, note in notes_on_concurrency(state, specs, in_python=True).items()]


def _burst(state: ClusterState, pool: str) -> int:
    """Return how many attempts of one job a pool with a rate can start together. 0: it has no rate."""
    rate = state.pool_rates.get(pool)
    return min(rate.count, state.pools.get(pool, 0), LIVE_RUNS_PER_JOB_MAX) if rate else 0


def _note_on_per_job(definition: Definition, in_python: bool) -> str:
    most = definition.concurrency.per_job
    return (
        f"concurrency: per_job alone still allows only one run at a time {_place(in_python)}; "
        f"write {_setting(in_python, per_job=most, per_node=most)}, or set per_node to 1 if you mean that"
    )


def _note_on_priority(state: ClusterState, definition: Definition, in_python: bool) -> str:
    pool = definition.pool
    return (
        f"priority: the job has only one run at a time {_place(in_python)}, so less urgent work takes the rest of the "
        f"rate of pool {pool} ({format_rate(state.pool_rates[pool])}); "
        f"write {_setting(in_python, per_node=_burst(state, pool))}, or set per_node to 1 if you mean that"
    )


def _place(in_python: bool) -> str:
    return "on each node or process of an application" if in_python else "on each node"


def _setting(in_python: bool, **limits: int) -> str:
    if in_python:
        return f"concurrency={limits}"  # the log would escape double quotes
    return f"concurrency = {{{', '.join(f'{key} = {most}' for key, most in limits.items())}}}"
