"""Runs that wait because nodes are full. A node is full while it has as many attempts as its `runs_max` allows."""

from __future__ import annotations

from collections.abc import Iterable

from peercron.core.apply.runs.attempt_grants import NEXT_GRANT, held_up
from peercron.core.cluster_state import ClusterState
from peercron.core.model.runs import Run
from peercron.core.model.workers import group_of_queue
from peercron.core.placement import members_to_wait_for
from peercron.core.queries.nodes.member_names_and_sessions import find_node
from peercron.core.queries.nodes.workers import worker_index
from peercron.core.queries.pools.capacity import places_left
from peercron.core.struct_rows import as_struct
from peercron.system.service_steps import advised, change_setting
from peercron.units import counted
from peercron.views.name_lists import NAMES_SHOWN, first_names

#: Advice for a cluster in which runs wait because nodes are full.
ADVICE = advised(
    "restart these nodes with a larger --runs-max if they can run more, or add a node: peercron member add HOST:PORT",
    change_setting("--runs-max").of("member"),
)
ADVICE_FOR_WORKERS = advised(
    "restart these workers with a larger --runs-max if they can run more, or add workers to the group",
    change_setting("--runs-max").of("worker"),
)


@as_struct
class Shortage:
    """Full nodes, and the number of runs that wait for them. `since_ms`: when the first of these runs was due."""

    members: tuple[str, ...]
    runs: int
    since_ms: int

    def advice(self, state: ClusterState) -> str:
        return ADVICE if any(member_id in state.members for member_id in self.members) else ADVICE_FOR_WORKERS

    def nodes(self, state: ClusterState) -> str:
        """Describe each full node, such as "node a has 2 of at most 2 attempts"."""
        if groups := [group for key in self.members if (group := group_of_queue(key))]:
            return f"the workers of group {', '.join(groups)} are full"
        rows = [node.info for member_id in self.members if (node := find_node(state, member_id)) is not None]
        if len(rows) > NAMES_SHOWN and rows[0].id in state.workers:
            return f"the workers {first_names([info.name for info in rows])} are full"
        running = [len(state.live_attempts.get(info.id, ())) for info in rows]
        return ", ".join(
            f"node {info.name} has {count} of at most {counted(info.runs_max, 'attempt')}"
            for info, count in zip(rows, running, strict=True)
        )


def full_members(state: ClusterState, run: Run) -> tuple[str, ...]:
    """If a run waits because all members that could take it are full, return their ids. Otherwise return ().

    A member is full when it has reached its `runs_max`. A member that is only busy starting other attempts is not full,
    although a run may wait for it too.
    """
    job = state.jobs.get(run.job_uid)
    if run.id not in state.unplaced or job is None:
        return ()
    if held_up(state, job, run) not in ("", NEXT_GRANT):
        return ()
    members = members_to_wait_for(state, job, run)
    members = tuple(
        [key for key in members if not group_of_queue(key) or group_of_queue(key) in worker_index(state).available]
    )
    return members if all(_is_full(state, key) for key in members) else ()


def _is_full(state: ClusterState, key: str) -> bool:
    """Return whether a node is full, or all workers of the group that has this queue."""
    group = group_of_queue(key)
    ids = worker_index(state).available.get(group, []) if group else [key]
    return all(places_left(state, node_id) <= 0 for node_id in ids)


def due_ms(run: Run) -> int:
    """Return the earliest time at which a waiting run could have started."""
    return max(run.created_ms, run.not_before_ms, *(attempt.finished_ms or 0 for attempt in run.attempts[-1:]))


def shortages(runs: Iterable[tuple[Run, tuple[str, ...]]]) -> list[Shortage]:
    """Group the runs by the members that they wait for. The group that has waited longest comes first."""
    found: dict[tuple[str, ...], Shortage] = {}
    for run, members in runs:
        if members:
            known = found.get(members, Shortage(members, 0, due_ms(run)))
            found[members] = Shortage(members, known.runs + 1, min(known.since_ms, due_ms(run)))
    return sorted(found.values(), key=lambda shortage: shortage.since_ms)
