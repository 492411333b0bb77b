"""The calendars, pools and channels of the cluster, in the form in which a job file declares them."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.model.resources import DeclaredCalendar, DeclaredChannel, DeclaredPool, Resource
from peercron.core.row_copies import replace


def all_resources(state: ClusterState) -> list[Resource]:
    """Return the calendars, then the pools, then the channels, each in order of name."""
    return [
        *(DeclaredCalendar(name, state.calendars[name]) for name in sorted(state.calendars)),
        *(DeclaredPool(name, state.pools[name]) for name in sorted(state.pools)),
        *(_channel(state, name) for name in sorted(state.channels)),
    ]


def present_resource(state: ClusterState, wanted: Resource) -> Resource | None:
    """Return the resource that `wanted` would replace, or None. It equals `wanted` if nothing would change."""
    name = wanted.name
    if isinstance(wanted, DeclaredCalendar):
        return DeclaredCalendar(name, state.calendars[name]) if name in state.calendars else None
    if isinstance(wanted, DeclaredPool):
        return DeclaredPool(name, state.pools[name]) if name in state.pools else None
    if name not in state.channels:
        return None
    return replace(_channel(state, name), cluster=None if wanted.cluster is None else name in state.cluster_alerts)


def _channel(state: ClusterState, name: str) -> DeclaredChannel:
    row, cluster = state.channels[name], name in state.cluster_alerts or None
    return DeclaredChannel(
        name, row.kind, row.target, row.file, row.digest, row.quiet, row.timezone, row.token, cluster
    )
