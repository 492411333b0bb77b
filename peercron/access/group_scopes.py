"""The scopes that a caller has for groups of workers through the namespaces of teams."""

from __future__ import annotations

from peercron.access.rights import Rights
from peercron.core.cluster_state import ClusterState
from peercron.core.model.tokens import Scope


def group_scopes(state: ClusterState, rights: Rights) -> dict[str, list[Scope]]:
    """Return group -> scopes. `state` must be the whole state, because a foreign namespace may share a group.

    A group has `jobs` if the caller has that in each of its namespaces, and `run` if it is confined to one of them.
    An administrator needs neither.
    """
    with_run = rights.namespaces(Scope.RUN) or frozenset()
    if rights.has(Scope.ADMIN) or (not with_run and rights.namespaces(Scope.JOBS) == frozenset()):
        return {}
    managed: dict[str, bool] = {}
    silenced: set[str] = set()
    for name, row in state.namespaces.items():
        for group in row.workers:
            managed[group] = managed.get(group, True) and rights.has(Scope.JOBS, name)
        if name in with_run:
            silenced.update(row.workers)
    return {
        group: [Scope.JOBS] * is_managed + [Scope.RUN] * (group in silenced)
        for group, is_managed in sorted(managed.items())
        if is_managed or group in silenced
    }
