"""The state as a reader of some namespaces sees it: read-only, and always up to date.

Counting or iterating a table gives only the reader's rows, so views filter before they count, group and page. A look-up
by key finds every row, so that the place in a shared pool or the end of a foreign upstream job stays true. Therefore
ask `sight_of(state)` about each name in a request, and before naming a row that an own row refers to.

Each field of `ClusterState` is in one of SHARED, LISTED, BY_KEY, DERIVED and HIDDEN.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from typing import Any, Final, cast

from peercron.access.expiring_tokens import subjects_of
from peercron.access.rights import Rights
from peercron.access.sight import Sight, sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import OF_GROUPS, OF_JOBS, OF_NODES, OF_QUEUES, ProblemKind, problem_id
from peercron.core.model.flows import FlowGraph
from peercron.core.model.tokens import Scope
from peercron.core.model.workers import WorkerIndex
from peercron.core.placement.shard_actions import live_shards
from peercron.core.queries.jobs.namespace_jobs import uids_in
from peercron.core.queries.nodes.workers import worker_index
from peercron.core.queries.pools.capacity import attempt_counts
from peercron.core.queries.runs.lookups import live_runs

#: Returns the reader's keys, given the visible state and a whole table.
Keys = Callable[[ClusterState, Mapping[Any, Any]], Iterable[Any]]


def visible_state(state: ClusterState, rights: Rights) -> ClusterState:
    """Return the state for one response. A reader of the whole cluster gets the state itself."""
    return state if rights.has(Scope.READ) else cast("ClusterState", _VisibleState(Sight(state, rights)))


def _where(sees: Callable[[Sight, str], bool]) -> Keys:
    return lambda state, table: filter(partial(sees, sight_of(state)), table)


def _among(name: str) -> Keys:
    return lambda state, table: filter(table.__contains__, getattr(state, name)) if table else ()


def _jobs(state: ClusterState, _: object) -> list[str]:
    sight = sight_of(state)
    return uids_in(sight.state, sight.namespaces)


def _with_deleted_jobs(state: ClusterState, table: Mapping[str, Any]) -> Iterable[str]:
    return filter(table.__contains__, (*state.deleted_jobs, *state.jobs))


def _runs(state: ClusterState, _: object) -> list[str]:
    whole = sight_of(state).state
    runs = [run for uid in state.live_runs for run in live_runs(whole, uid)]
    runs += [shard for run in runs if run.shards for shard in live_shards(whole, run)]
    return [run.id for run in sorted(runs, key=lambda run: run.created_ms)]


def _nodes_with_attempts(state: ClusterState, table: Mapping[str, Any]) -> Iterable[str]:
    attempts = filter(None, (run.live_attempt for run in state.runs.values()))
    return filter(table.__contains__, dict.fromkeys(attempt.member for attempt in attempts))


def _problems(state: ClusterState, table: Mapping[str, Any]) -> list[str]:
    sight = sight_of(state)
    ids: Iterable[str] = table
    if len(table) > len(OF_JOBS) * len(state.jobs):  # then it is cheaper to try each id that the reader could see
        nodes = [node.info.name for node in (*state.members.values(), *state.workers.values())]
        subjects = (
            (OF_JOBS, state.job_uids),
            (OF_QUEUES, state.queues),
            (OF_GROUPS, worker_index(state).groups),
            (OF_NODES, nodes),
            (
                (ProblemKind.TOKEN_EXPIRES,),
                [name for each in sight.state.tokens.values() for name in subjects_of(each)],
            ),
        )
        ids = {problem_id(kind, name) for kinds, names in subjects for name in names for kind in kinds}
    seen = [id_ for id_ in ids if id_ in table and sight.alert(table[id_])]
    return sorted(seen, key=lambda id_: (table[id_].since_ms, id_))


def _worker_index(state: ClusterState) -> WorkerIndex:
    index = worker_index(sight_of(state).state)
    return replace(index, groups=cast("Any", _VisibleTable(state, lambda: index.groups, _where(Sight.group))))


def _flow_graph(state: ClusterState) -> FlowGraph:
    whole = sight_of(state).state
    whole.flow_graph = whole.flow_graph or FlowGraph()
    return whole.flow_graph


def _names(text: str) -> frozenset[str]:
    return frozenset(text.split())


#: Facts of the cluster and its members, and caches that are filled by look-ups alone.
SHARED: Final = _names(
    """index now_ms level generation raised_generations recoveries took_over_ms stage awaited_grace_ms rewind
    paused paused_through_ms pause_end_ms pause_set_ms members seats former_names roster_revision room_queues
    last_token lost_through_ms item_bytes queue_indexes pool_indexes"""
)
#: Tables, and the function that finds the reader's keys. For jobs and runs, it does not examine foreign rows.
LISTED: Final[dict[str, Keys]] = {
    "jobs": _jobs,
    "job_uids": lambda state, _: [job.key for job in state.jobs.values()],
    **dict.fromkeys(
        ("live_runs", "ended_runs", "ledger", "live_flows", "ended_flows", "unrepaired_flows"), _with_deleted_jobs
    ),
    "upstream_ends": _among("jobs"),
    "followers": _among("job_uids"),
    "runs": _runs,
    "unplaced": _among("runs"),
    "live_attempts": _nodes_with_attempts,
    "problems": _problems,
    **dict.fromkeys(("deleted_jobs", "backfills"), _where(Sight.run)),
    "flows": _where(Sight.flow),
    **dict.fromkeys(
        ("namespaces", "secrets", "keys", "queues", "items", "locks", "lock_grants", "lock_waiters"), _where(Sight.key)
    ),
    "schedulers": lambda state, table: [each for each, namespace in table.items() if sight_of(state).key(namespace)],
    "workers": lambda state, _: [id_ for ids in worker_index(state).groups.values() for id_ in ids],
    "wellness": _among("workers"),
    "pools": _where(Sight.pool),
    "calendars": _where(Sight.calendar),
    "channels": _where(Sight.channel),
    "silences": _where(Sight.silence),
}
#: Tables in which views only look up rows. Iterating one raises TypeError.
BY_KEY: Final = _names(
    """cursors slices slices_through health listening edges turns incumbents joins nights streaks revisions
    application_jobs claimed_runs contests payloads shard_counts shard_tokens flow_steps repair_flows merged_successes
    restored_attempts pool_lines pool_rates pool_starts pool_grants pool_ranks resource_owners deliveries done_keys
    call_results leases lock_requests lock_owners drained lacking removed removed_workers worker_queues
    awaited_workers notices seen_files lost_successes lost_flows unrepaired_runs ended_namespaces
    code_versions node_code colocations"""
)
#: Values that are computed for the reader. Caches of the whole state must be built from the whole state.
DERIVED: Final[dict[str, Callable[[ClusterState], object]]] = {
    "job_order": lambda state: list(state.jobs),
    "item_count": lambda state: sum(map(len, state.items.values())),
    "lock_waiting": lambda state: sum(map(len, state.lock_waiters.values())),
    "cluster_alerts": lambda state: sight_of(state).channel_names(sight_of(state).state.cluster_alerts),
    "occupied": lambda state: attempt_counts(sight_of(state).state),
    "worker_index": _worker_index,
    "flow_graph": _flow_graph,
    "ended": lambda _: [],  # as it is between two commands
    "matcher": lambda _: None,
}
#: Reading one of these raises AttributeError, as does a field that is not classified yet.
HIDDEN: Final = _names(
    """run_count recent_runs invitations results floors key_count staged staged_successes adopted client_leases changes
    change_count changes_bytes changes_floor answers answer_keys answer_count answers_floor watch_revision
    last_place secrets_weight tokens payload_uploads payload_weight staged_files pings start_pings failure_pings
    deleted_application_jobs application_changes application_changes_floor call_results_weight revisions_weight
    last_recoveries drained_addresses returnable_jobs returnable_uids returnable_weight actor call_result_index
    changed_workers changed_groups changed_worker_queues changed_shards changed_queues changed_pools changed_jobs
    changed_leases changed_locks changed_resources changed_slices staged_state namespace_jobs key_orders client_waiters
    unrepaired_weights rewired steps_at_risk event_log statistics unwritten internal_error"""
)


class _VisibleState:
    """Stands in for a ClusterState. An assignment, as to a cache, never reaches the whole state."""

    def __init__(self, sight: Sight) -> None:
        self.sight = sight

    @property
    def takeover_generation(self) -> int:
        return self.sight.state.takeover_generation

    def __getattr__(self, name: str) -> object:
        whole, state = self.sight.state, cast("ClusterState", self)
        if name in SHARED:
            return getattr(whole, name)
        if name in DERIVED:
            return DERIVED[name](state)
        if name not in LISTED and name not in BY_KEY:
            raise AttributeError(f"a reader of some namespaces does not see `{name}` of the state")
        table = self.__dict__[name] = _VisibleTable(state, partial(getattr, whole, name), LISTED.get(name))
        return table


class _VisibleTable(Mapping[Any, Any]):
    """One table. It asks for the whole table at each access, because `apply` may have replaced that."""

    def __init__(self, state: ClusterState, whole: Callable[[], Mapping[Any, Any]], keys: Keys | None) -> None:
        self._state, self._whole, self._keys = state, whole, keys
        #: The state index at which the reader's keys were found, and these keys.
        self._found: tuple[int, list[Any]] = (-1, [])

    def _own(self) -> list[Any]:
        if self._keys is None:
            raise TypeError("a reader of some namespaces cannot list this table; enter it in LISTED")
        if self._found[0] != self._state.index:
            self._found = self._state.index, list(self._keys(self._state, self._whole()))
        return self._found[1]

    def __iter__(self) -> Iterator[Any]:
        return iter(self._own())

    def __reversed__(self) -> Iterator[Any]:
        return iter(self._own()[::-1])

    def __len__(self) -> int:
        return len(self._own())

    def values(self) -> Any:
        return list(map(self._whole().__getitem__, self._own()))

    def items(self) -> Any:
        return list(zip(self._own(), self.values(), strict=True))

    def __bool__(self) -> bool:
        """Return whether a look-up can find a row, because queries skip their look-ups in an empty table."""
        return bool(self._whole())

    def __contains__(self, key: object) -> bool:
        return key in self._whole()

    def __getitem__(self, key: Any) -> Any:
        return self._whole()[key]

    def get(self, key: Any, default: Any = None) -> Any:
        return self._whole().get(key, default)
