"""Uses the jobs' current `after` settings to find out which jobs belong to the same flows."""

from __future__ import annotations

from collections.abc import Collection

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.model.flows import FlowGraph
from peercron.core.model.jobs import Job


def first_job(state: ClusterState, key: str) -> str:
    """Follow the `after` settings upstream from the job `key`, and return the key of the job that begins its flows.

    The result is `key` itself if that job has no upstream jobs, or if its upstream jobs belong to different flows.
    """
    known = _graph(state).first_jobs
    path = [] if key in known else [key]
    while path:
        job = path[-1]
        after = _after(state, job)
        missing = [upstream for upstream in after if upstream not in known]
        if missing:
            path += missing
            continue
        firsts = {known[upstream] for upstream in after}
        known[job] = firsts.pop() if len(firsts) == 1 else job
        path.pop()
    return known[key]


def is_step(state: ClusterState, start: str, key: str) -> bool:
    """Return whether the job `key` is a step of the flow that began with the job `start`.

    Call this only for a job that has an upstream job in this flow. If it also has upstream jobs in other flows, the
    result is False, because such a job begins flows of its own. The result is also False if the job `start` was
    deleted.
    """
    return start in state.job_uids and first_job(state, key) == first_job(state, start)


def steps_behind(state: ClusterState, start: str) -> dict[str, None]:
    """Return the keys of the jobs that come after the job `start` in its flows, the nearest first."""
    graph = _graph(state)
    if start in graph.behind:
        return graph.behind[start]
    first, found, left = first_job(state, start), dict[str, None](), [start]
    while left:
        nearest, left = left, []
        for key in nearest:
            for uid in state.followers.get(key, ()):
                later = state.jobs[uid].key
                if later not in found and first_job(state, later) == first:
                    found[later] = None
                    left.append(later)
    graph.behind[start] = found
    return found


def has_left(state: ClusterState, start: str, key: str) -> bool:
    """Return whether a step is no longer part of the flows of the job `start`. False below `rules.FOLLOW_UIDS`."""
    return state.level in rules.FOLLOW_UIDS and key != start and key not in steps_behind(state, start)


def awaited(state: ClusterState, start: str, key: str) -> tuple[str, ...]:
    """Return the upstream jobs that a step waits for, in a flow that begins with `start`.

    Any job can be run by hand, so a flow can begin in the middle of a chain of jobs. The steps of such a flow ignore
    upstream jobs that are not part of the flow.
    """
    after = _after(state, key)
    if start not in state.job_uids or first_job(state, start) == start:
        return after
    inside = steps_behind(state, start)
    return tuple(upstream for upstream in after if upstream == start or upstream in inside)


def remaining_steps(state: ClusterState, begun: Collection[str]) -> dict[str, None]:
    """Return the keys of the jobs that a live flow has yet to reach from the steps that have begun, the nearest first.

    Unlike `steps_behind`, this does not need the flow's first job, which may have been deleted or replaced.
    """
    found, left = dict[str, None](), list(begun)
    for key in left:
        for later in [state.jobs[uid].key for uid in state.followers.get(key, ())]:
            if later not in found and later not in begun and first_job(state, later) != later:
                found[later] = None
                left.append(later)
    return found


def is_reachable(state: ClusterState, begun: Collection[str], key: str) -> bool:
    """Return whether the job is one of the steps that have begun, or of their `remaining_steps`."""
    seen, left = {key}, [key]
    for job in left:
        if job in begun:
            return True
        if first_job(state, job) != job:
            left += [upstream for upstream in _after(state, job) if upstream not in seen]
            seen.update(_after(state, job))
    return False


def _after(state: ClusterState, key: str) -> tuple[str, ...]:
    return state.jobs[state.job_uids[key]].definition.after


def _graph(state: ClusterState) -> FlowGraph:
    if state.flow_graph is None:
        state.flow_graph = FlowGraph()
    return state.flow_graph


def flow_before_step(state: ClusterState, key: str, slot_ms: int) -> str:
    """Return the id of a live flow of this slot that has yet to reach the job `key`, or ""."""
    live = state.live_flows.get(state.job_uids[first_job(state, key)], ())
    of_slot = (flow_id for flow_id in live if state.flows[flow_id].slot_ms == slot_ms)
    return next((flow_id for flow_id in of_slot if key not in state.flow_steps.get(flow_id, ())), "")


def is_of_join(state: ClusterState, job: Job, first_id: str, slot_ms: int) -> bool:
    """Return whether the ends of other jobs have begun this run or flow of the job, and not an event.

    Their ids look alike, and the job's `after` may have changed since. So the key of an unrepaired flow decides first.
    """
    if state.level in rules.FAILED_INPUTS and (rows := state.unrepaired_flows.get(job.uid)):
        if first_id in rows:
            return False
        if (row := rows.get(f"{job.uid}/{slot_ms}")) is not None and row.flow_id == first_id:
            return True
    return bool(job.definition.after)
