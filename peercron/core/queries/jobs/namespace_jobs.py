"""Finds the jobs of some namespaces, without examining the others."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Iterable
from itertools import chain

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.queries.flows.job_keys import creation_of


def uids_in(state: ClusterState, namespaces: Iterable[str]) -> list[str]:
    """Return the uids of the jobs of these namespaces, in order of creation."""
    if state.namespace_jobs is None:
        state.namespace_jobs = index_all(state)
    lists = list(filter(None, map(state.namespace_jobs.get, namespaces)))
    return list(lists[0]) if len(lists) == 1 else sorted(chain(*lists), key=creation_of)


def index_all(state: ClusterState) -> dict[str, list[str]]:
    """Build the index from the rows."""
    index: dict[str, list[str]] = {}
    for uid, job in state.jobs.items():
        index.setdefault(job.definition.namespace, []).append(uid)
    return index


def enter_namespace(state: ClusterState, job: Job) -> None:
    """Add a job to the index, if there is one."""
    if state.namespace_jobs is not None:
        insort(state.namespace_jobs.setdefault(job.definition.namespace, []), job.uid, key=creation_of)


def leave_namespace(state: ClusterState, job: Job) -> None:
    """Remove a job from the index, if there is one."""
    if state.namespace_jobs is not None:
        uids = state.namespace_jobs[job.definition.namespace]
        del uids[bisect_left(uids, creation_of(job.uid), key=creation_of)]
        if not uids:
            del state.namespace_jobs[job.definition.namespace]
