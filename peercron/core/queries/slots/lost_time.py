"""The lost time: the period between an older state and the restore or the recovery that has brought it back.

The state lacks the runs of that time. `ClusterState.lost_successes` has those that are known to have succeeded. Of any
other work of that time, nobody can prove that it has not begun.
"""

from __future__ import annotations

from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.model.policies import Guarantee, Require
from peercron.core.model.repairs import work_key
from peercron.core.model.runs import Run
from peercron.core.model.triggers import AtTrigger
from peercron.core.placement.shard_actions import live_shards
from peercron.core.queries.flows.joins import find_join_slot
from peercron.core.queries.slots.admission import is_scheduled
from peercron.core.reasons import coded

#: The reason why a slot or a run with `at_most_once` is not started.
MAY_HAVE_STARTED: Final = coded("may_have_started")


def is_of_lost_time(state: ClusterState, job: Job, run: Run) -> bool:
    """Return whether a run for the same work as this new run may already have existed in the lost time.

    Always False for a run by hand, and for a repair that was requested after the lost time.
    """
    if run.manual:
        return False
    if run.flow in state.lost_flows:
        return True
    defined_ms = job.updated_ms if isinstance(job.definition.trigger, AtTrigger) else job.created_ms
    return run.slot_ms <= state.lost_through_ms > defined_ms and run.flow not in state.repair_flows


def follows_later_slot(state: ClusterState, run: Run) -> bool:
    """Return whether a run is a join, or a step after one, that had to wait for a slot from after the lost time."""
    join = state.jobs.get(state.flows[run.flow].job_uid if run.flow in state.flows else run.job_uid)
    if join is None or join.definition.require in (Require.ANY_SUCCEEDED, Require.ANY_FAILED):
        return False
    join_slot = find_join_slot(state, join.uid, run.slot_ms) if run.flow not in state.lost_flows else None
    return join_slot is not None and any(end.slot_ms > state.lost_through_ms for end in join_slot.ends)


def success_of_new_run(state: ClusterState, run: Run, *, is_rerun: bool) -> str:
    """Return the id of the success that has done the work of a new run of the lost time, or ""."""
    is_of_live_flow = run.flow in state.lost_flows
    if is_of_live_flow and (found := state.lost_successes.get(work_key(run.job_uid, run.slot_ms, run.flow))):
        return found
    return "" if is_rerun else state.lost_successes.get(work_key(run.job_uid, run.slot_ms), "")


def success_of_live_run(state: ClusterState, run: Run) -> str:
    """Return the id of the success that has done the work of a run which the older state has as live, or ""."""
    if found := state.lost_successes.get(work_key(run.job_uid, run.slot_ms, run.id)):
        return found
    is_for_slot = not (run.is_forced or run.origin) if run.is_repair else is_scheduled(run)
    return state.lost_successes.get(work_key(run.job_uid, run.slot_ms), "") if is_for_slot else ""


def awaits_lost_outcome(state: ClusterState, run: Run) -> bool:
    """Return whether a live run is from before the end of the lost time, and has no live attempt from after it."""
    if run.parent or run.cancel_requested or run.created_ms >= state.lost_through_ms or run.job_uid not in state.jobs:
        return False
    attempts = [each.live_attempt for each in (run, *live_shards(state, run))]
    return all(each is None or (each.assigned_ms < state.lost_through_ms and not each.scheduler) for each in attempts)


def starts_at_most_once(job: Job, run: Run) -> bool:
    return (run.definition or job.definition).guarantee is Guarantee.AT_MOST_ONCE
