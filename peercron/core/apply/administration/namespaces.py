"""The rows of namespaces. `access` decides with them what a confined caller may define."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.namespaces import DeleteNamespace, SetNamespace
from peercron.core.limits import ENDED_NAMESPACES_KEPT, NAMESPACE_ENTRIES_MAX, NAMESPACES_MAX
from peercron.core.model.namespaces import EndedNamespace, Namespace
from peercron.core.model.resources import resource_key
from peercron.core.row_copies import replace
from peercron.core.validation.namespaces import flaw_of_namespace


@applies(SetNamespace)
def set_namespace(state: ClusterState, command: SetNamespace) -> Verdict:
    """Create or change the row of a namespace."""
    row = changed_namespace(state, command)
    if flaw := flaw_of_namespace(row):
        return Refused(state.index, Refusal.INVALID, flaw)
    if row.name not in state.namespaces and len(state.namespaces) >= NAMESPACES_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_resources", "namespace", NAMESPACES_MAX + 1, NAMESPACES_MAX)
    store_namespace(state, row)
    return Done(state.index, row.name)


def changed_namespace(state: ClusterState, command: SetNamespace) -> Namespace:
    """Return the row as the command would leave it."""
    row = state.namespaces.get(command.name, Namespace(command.name))
    return Namespace(
        command.name,
        workers=row.workers if command.workers is None else command.workers,
        pools=row.pools if command.pools is None else command.pools,
        channels=row.channels if command.channels is None else command.channels,
        allow=row.allow if command.allow is None else command.allow,
    )


def store_namespace(state: ClusterState, row: Namespace) -> None:
    """Create or replace a valid row."""
    state.namespaces = state.namespaces | {row.name: replace(row, owner="")}


@applies(DeleteNamespace)
def delete_namespace(state: ClusterState, command: DeleteNamespace) -> Verdict:
    """Delete the row of a namespace that has no jobs."""
    name, prefix = command.name, f"{command.name}/"
    if name not in state.namespaces:
        return refuse(state.index, Refusal.NOT_FOUND, "no_namespace", name)
    if key := next((key for key in state.job_uids if key.startswith(prefix)), ""):
        return refuse(state.index, Refusal.CONFLICT, "namespace_in_use", name, key)
    row, earlier = state.namespaces[name], state.ended_namespaces.get(name, EndedNamespace(0))
    workers = tuple(dict.fromkeys((*row.workers, *earlier.workers)))[:NAMESPACE_ENTRIES_MAX]
    groups = tuple(dict.fromkeys((*dict(row.allow), *earlier.proxy_groups)))[:NAMESPACE_ENTRIES_MAX]
    drop_namespace(state, name, EndedNamespace(state.now_ms, earlier.purged_index, workers, groups))
    return Done(state.index, name)


def drop_namespace(state: ClusterState, name: str, trace: EndedNamespace) -> None:
    """Delete the row, if there is one, and keep its trace."""
    state.namespaces = {other: row for other, row in state.namespaces.items() if other != name}
    state.resource_owners.pop(resource_key(Namespace, name), None)
    if state.level in rules.ENDED_NAMESPACES:
        state.ended_namespaces.pop(name, None)
        state.ended_namespaces[name] = trace
        if len(state.ended_namespaces) > ENDED_NAMESPACES_KEPT:
            del state.ended_namespaces[next(iter(state.ended_namespaces))]
