"""The namespaces to which jobs, runs, flows, workers, pools and calendars belong."""

from __future__ import annotations

from itertools import chain
from operator import attrgetter

from peercron.core.cluster_state import ClusterState
from peercron.core.queries.flows.jobs_of_flow import remaining_steps, steps_behind
from peercron.core.queries.flows.packed_flows import find_flow


def namespace_of_uid(state: ClusterState, uid: str) -> str:
    """Return the namespace of a job, also of a deleted one, or "" if the state has forgotten it.

    `uid` may also be the id of a run, a flow or a backfill.
    """
    uid = uid.partition("/")[0]
    job = state.jobs.get(uid)
    return job.definition.namespace if job is not None else state.deleted_jobs.get(uid, "").partition("/")[0]


def namespaces_of_flow(state: ClusterState, flow_id: str) -> frozenset[str]:
    """Return the namespaces of the steps that a flow has had or can still get. Empty: the flow is unknown."""
    if (known := find_flow(state, flow_id)) is None:
        return frozenset()
    keys = [known.flow.job_key, *known.steps, *remaining_steps(state, known.steps)]
    if known.flow.job_key in state.job_uids:
        keys += steps_behind(state, known.flow.job_key)
    return frozenset(key.partition("/")[0] for key in keys)


def teams_of_group(state: ClusterState, group: str) -> list[str]:
    """Return the namespaces whose rows have this group of workers, in the order of their names."""
    return sorted(name for name, row in state.namespaces.items() if group in row.workers)


def namespaces_with_data(state: ClusterState) -> set[str]:
    """Return the namespaces that may have had data: those with a row, and those with keys, queues, locks or clients."""
    rows = chain(state.changes.values(), state.leases.values())
    keys = chain(state.queues, state.locks)
    return {
        *state.namespaces,
        *state.keys,
        *state.schedulers.values(),
        *map(attrgetter("namespace"), rows),
        *(key.partition("/")[0] for key in keys),
    }


def namespace_of_resource(name: str) -> str:
    """Return the namespace that owns a pool or a calendar, or "" if none does.

    >>> namespace_of_resource("shop.db"), namespace_of_resource("db")
    ('shop', '')
    """
    return name.rpartition(".")[0]
