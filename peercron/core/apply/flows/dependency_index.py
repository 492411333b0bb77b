"""Maps each job to its downstream jobs (`state.followers`), so that the outcome of a run can be passed on to them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping

from peercron.core import rules
from peercron.core.apply.flows.edited_jobs import update_keys_in_join_slots
from peercron.core.apply.flows.lifecycle import adopt_live_runs
from peercron.core.apply.runs.runs import update_waiting_runs
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import FOLLOWERS_MAX
from peercron.core.model.dependencies import cycle
from peercron.core.model.jobs import Definition, Job
from peercron.core.reasons import coded


def flaw_of_dependencies(state: ClusterState, wanted: Mapping[str, Definition], gone: Collection[str]) -> str:
    """Check the dependencies as they would be after storing the `wanted` definitions and deleting the jobs in `gone`.

    Returns the first error, or "" if there is none.

    Upstream jobs must exist, dependencies must have no cycle, and the number of downstream jobs of a job is limited.
    """
    ordered = [key for key, definition in wanted.items() if definition.after]
    for key in ordered:
        missing = [up for up in wanted[key].after if up not in wanted and (up not in state.job_uids or up in gone)]
        if missing:
            return coded("after_unknown_job", missing[0], key)
    for key in gone:
        left = [by for by in _followers(state, key) if by not in gone and by not in wanted]
        if left:
            return coded("after_needed", key, ", ".join(left))
    added = Counter(up for key in ordered for up in wanted[key].after if key not in _followers(state, up))
    crowded = [up for up, more in added.items() if len(_followers(state, up)) + more > FOLLOWERS_MAX]
    if crowded:
        return coded("after_too_many", crowded[0], FOLLOWERS_MAX)
    waiting = cycle(ordered, lambda key: _after(state, wanted, key))
    return coded("after_cycle", " after ".join(waiting)) if waiting else ""


def follow_upstreams(state: ClusterState, job: Job, before: Definition | None) -> None:
    """Register the job in `state.followers` as a downstream job of each job in its `after` list.

    `before`: the job's previous definition, or None if the job is new.

    If the dependencies differ, the job loses its outcomes in `state.joins`; `joins.follow_new_order` decides about
    the ends that wait for a slot. Live flows that have not reached the job yet follow the new dependencies at once. If
    a new upstream job has already ended in such a flow, its outcome counts toward the job's `require`.
    """
    old, new = before.after if before is not None else (), job.definition.after
    if before is not None and (old, before.require) == (new, job.definition.require):
        return
    state.joins.pop(job.uid, None)
    update_keys_in_join_slots(state, job)
    for upstream in old:
        if upstream not in new:
            _unfollow(state, job, upstream)
    for upstream in new:
        if upstream not in old:
            _follow(state, job, upstream)
    state.flow_graph = None
    state.rewired.append(job.key)


def unfollow_upstreams(state: ClusterState, job: Job) -> None:
    """Remove a deleted job from the followers of its upstream jobs."""
    for upstream in job.definition.after:
        _unfollow(state, job, upstream)
    for table in (state.joins, state.upstream_ends):
        table.pop(job.uid, None)
    # The steps of a live flow need the results of their slots.
    if state.level not in rules.FOLLOW_UIDS or job.uid not in state.live_flows:
        state.nights.pop(job.uid, None)
    state.flow_graph = None


def _follow(state: ClusterState, job: Job, upstream: str) -> None:
    before = state.followers.get(upstream, ())
    state.followers[upstream] = (*before, job.uid)
    if not before and upstream in state.job_uids:
        begin_flows_of_live_runs(state, state.jobs[state.job_uids[upstream]])


def begin_flows_of_live_runs(state: ClusterState, job: Job) -> None:
    """Call this when a job gets its first downstream job, or returns after that."""
    adopt_live_runs(state, job)
    if state.level in rules.POOL_ORDER:  # a run that now waits for another flow must not block its pool
        update_waiting_runs(state, job)


def _unfollow(state: ClusterState, job: Job, upstream: str) -> None:
    left = tuple(uid for uid in state.followers[upstream] if uid != job.uid)
    if left:
        state.followers[upstream] = left
    else:
        del state.followers[upstream]


def _followers(state: ClusterState, key: str) -> list[str]:
    return [state.jobs[uid].key for uid in state.followers.get(key, ())]


def _after(state: ClusterState, wanted: Mapping[str, Definition], key: str) -> tuple[str, ...]:
    if key in wanted:
        return wanted[key].after
    return state.jobs[state.job_uids[key]].definition.after
