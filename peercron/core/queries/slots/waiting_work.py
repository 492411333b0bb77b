"""Work that no later slot makes up for: steps, events, webhook calls, files, requests, and the last slot of a job.

It waits for its turn, unless the job's `overlap` asks to drop it. At a limit its sender is refused. Work without a
sender may wait in greater numbers, and beyond these it fails.
"""

from __future__ import annotations

from typing import Final

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import LIVE_FLOWS_PER_JOB_MAX, LIVE_RUNS_PER_JOB_MAX, POSTED_RUNS_MAX, QUEUED_SLOTS_MAX
from peercron.core.model.flows import Flow
from peercron.core.model.jobs import Job
from peercron.core.model.policies import Mode, Overlap
from peercron.core.model.runs import RunState
from peercron.core.model.triggers import AtTrigger
from peercron.core.names import short_name
from peercron.core.queries.flows.joins import has_schedule
from peercron.core.queries.flows.unrepaired_flows import is_made_up_for, is_requested
from peercron.core.queries.runs.lookups import live_runs
from peercron.core.reasons import coded

_KEEPING_ALL: Final = frozenset({Overlap.QUEUE_ALL, Overlap.ALLOW})


def _policy(job: Job, *, begins_flow: bool) -> Overlap:
    definition = job.definition
    if begins_flow and definition.flow.overlap is not None:
        return definition.flow.overlap
    is_default = definition.overlap is Overlap.FORBID and not definition.is_forbid_explicit
    return Overlap.QUEUE_ALL if is_default else definition.overlap


def keeps_all(state: ClusterState, job: Job, *, begins_flow: bool) -> bool:
    """Return whether each piece of such work gets a run of the job."""
    return state.level in rules.WAITING_WORK and _policy(job, begins_flow=begins_flow) in _KEEPING_ALL


def keeps_in_pause(state: ClusterState, job: Job, *, begins_flow: bool) -> bool:
    """Return whether such work waits for the end of a pause. Otherwise the pause skips it."""
    policy = _policy(job, begins_flow=begins_flow)
    return state.level in rules.WAITING_WORK and (policy in _KEEPING_ALL or policy is Overlap.QUEUE_ONE)


def step_waits_in_pause(state: ClusterState, flow: Flow, job: Job) -> bool:
    """Return whether a step waits for the end of a pause, because no later flow does the work of its flow."""
    first = state.jobs.get(flow.job_uid)
    if first is None or flow.id in state.repair_flows or not keeps_in_pause(state, job, begins_flow=False):
        return False
    if is_requested(state, first, flow):
        return not (is_made_up_for(state, first, flow) and has_schedule(state, first.key))
    return isinstance(first.definition.trigger, AtTrigger)


def slot_of_new_work(state: ClusterState, job: Job) -> int:
    """Return the slot for an event or a request: now, or just after the job's other work of this millisecond.

    Outside flows, work is known by its slot. With one slot, a success would count for the failure of other input.
    """
    if state.level not in rules.WAITING_WORK or job.definition.after or job.key in state.followers:
        return state.now_ms
    live = (state.runs[run_id].slot_ms for run_id in state.live_runs.get(job.uid, ()))
    newest_ms = max(live, default=0)
    return newest_ms + 1 if 0 <= newest_ms - state.now_ms < LIVE_RUNS_PER_JOB_MAX else state.now_ms


def room_for_flows(state: ClusterState, job: Job) -> int:
    """Return how many more flows the job may begin. The limit keeps room for their steps, however slow these are."""
    live = len(state.live_flows.get(job.uid, ())) if state.level in rules.WAITING_WORK else 0
    return max(0, LIVE_FLOWS_PER_JOB_MAX - live)


def lack_of_room(state: ClusterState, job: Job, *, begins_flow: bool) -> str:
    """Return why the job cannot have another run, or "" if it can."""
    if begins_flow and not room_for_flows(state, job):
        return coded("live_flows_max", short_name(job.key), LIVE_FLOWS_PER_JOB_MAX)
    if len(state.live_runs.get(job.uid, ())) >= LIVE_RUNS_PER_JOB_MAX:
        return coded("live_runs_max", short_name(job.key), LIVE_RUNS_PER_JOB_MAX)
    if job.definition.mode is Mode.QUEUE:
        own = sum(bool(run.posted or not run.delivery) for run in live_runs(state, job.uid))
        return coded("live_runs_max", short_name(job.key), POSTED_RUNS_MAX) if own >= POSTED_RUNS_MAX else ""
    return ""


def refusal_of_sender(state: ClusterState, job: Job, *, begins_flow: bool = True) -> str:
    """Return why a request for a run of the job is refused, or "" if the run can wait or `overlap` decides."""
    if not keeps_all(state, job, begins_flow=begins_flow):
        return ""
    why = lack_of_room(state, job, begins_flow=begins_flow)
    if not why and _policy(job, begins_flow=begins_flow) is Overlap.QUEUE_ALL:
        waiting = sum(run.state is RunState.QUEUED for run in live_runs(state, job.uid))
        why = coded("waiting_runs_max", short_name(job.key), QUEUED_SLOTS_MAX) if waiting >= QUEUED_SLOTS_MAX else ""
    if not why:
        return ""
    return coded("refused_in_pause" if job.paused or state.paused else "refused_as_busy", why, short_name(job.key))
