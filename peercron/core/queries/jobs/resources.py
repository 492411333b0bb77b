"""The calendars, pools, channels and namespaces of the cluster, in the form in which a job file declares them."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition
from peercron.core.model.namespaces import Namespace
from peercron.core.model.resources import DeclaredCalendar, DeclaredChannel, DeclaredPool, Resource, resource_key
from peercron.core.row_copies import replace


def all_resources(state: ClusterState) -> list[Resource]:
    """Return the calendars, the pools, the channels and the namespaces, each in order of name."""
    found: list[Resource] = [
        *(DeclaredCalendar(name, state.calendars[name]) for name in sorted(state.calendars)),
        *(_pool(state, name) for name in sorted(state.pools)),
        *(_channel(state, name) for name in sorted(state.channels)),
        *(state.namespaces[name] for name in sorted(state.namespaces)),
    ]
    return [replace(each, owner=owner_of(state, each)) for each in found]


def resources_of(definition: Definition) -> list[tuple[type, str]]:
    """Return the kind and the name of each calendar, pool and channel that a job names."""
    return [
        *((DeclaredCalendar, name) for name in (*definition.include, *definition.exclude)),
        *((DeclaredPool, name) for name in filter(None, [definition.pool])),
        *((DeclaredChannel, name) for name in definition.notify.to),
    ]


def owner_of(state: ClusterState, resource: Resource) -> str:
    """Return the owner of the cluster's resource of this kind and name, or "" if it has none."""
    return state.resource_owners.get(resource_key(type(resource), resource.name), "")


def present_resource(state: ClusterState, wanted: Resource) -> Resource | None:
    """Return the resource that `wanted` would replace, or None. It equals `wanted` if only the owners differ."""
    name, owner = wanted.name, wanted.owner
    if isinstance(wanted, DeclaredCalendar):
        return DeclaredCalendar(name, state.calendars[name], owner) if name in state.calendars else None
    if isinstance(wanted, DeclaredPool):
        return _pool(state, name, owner) if name in state.pools else None
    if isinstance(wanted, Namespace):
        return replace(state.namespaces[name], owner=owner) if name in state.namespaces else None
    if name not in state.channels:
        return None
    cluster = None if wanted.cluster is None else name in state.cluster_alerts
    return replace(_channel(state, name), cluster=cluster, owner=owner)


def _pool(state: ClusterState, name: str, owner: str = "") -> DeclaredPool:
    return DeclaredPool(name, state.pools[name], owner, state.pool_rates.get(name))


def _channel(state: ClusterState, name: str) -> DeclaredChannel:
    row, cluster = state.channels[name], name in state.cluster_alerts or None
    return DeclaredChannel(
        name, row.kind, row.target, row.file, row.digest, row.quiet, row.timezone, row.token, cluster
    )
