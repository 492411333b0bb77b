"""Decides which work an ended flow leaves undone, and finds the row of that work in `unrepaired_flows`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from peercron.core.cluster_state import ClusterState
from peercron.core.model.flows import Flow, Step, UnrepairedFlow
from peercron.core.model.jobs import Job
from peercron.core.model.joins import JoinSlot
from peercron.core.model.policies import Mode
from peercron.core.model.repairs import backfill_of
from peercron.core.model.runs import RunState
from peercron.core.queries.flows.jobs_of_flow import has_left, is_of_join
from peercron.core.queries.flows.joins import has_schedule
from peercron.core.queries.flows.next_steps import origin
from peercron.core.queries.flows.unfinished_flows import Cause, cause_of, is_merged
from peercron.core.queries.queues.item_runs import queue_of_ended_run
from peercron.core.reasons import first_code

_FAILURES: Final = frozenset({RunState.FAILED, RunState.TIMED_OUT, RunState.LOST})
#: Reason codes of steps that a pause, a deletion or an edit has stopped. The work of their flow is still wanted.
_PASSING: Final = frozenset({"job_paused", "cluster_paused", "job_deleted", "flow_edited"})


class Undone(NamedTuple):
    """The steps of an ended flow that have work left. `UnrepairedFlow` explains the first four fields."""

    failed: tuple[str, ...] = ()
    unfinished: tuple[str, ...] = ()
    is_wrong: bool = False
    is_cancelled: bool = False
    is_stopped: bool = False


def first_job_of(state: ClusterState, job_uid: str) -> Job | None:
    """Return the job that has begun a flow, also if it is deleted and can return."""
    deleted = state.returnable_jobs.get(job_uid)
    return deleted.job if deleted is not None else state.jobs.get(job_uid)


def work_of(state: ClusterState, job: Job, flow: Flow) -> str:
    """Return the key of a flow's work in `unrepaired_flows`: the id of the flow, or else that of its slot."""
    name = flow.id.partition("/")[2]
    is_event = name.startswith("e") and not is_of_join(state, job, flow.id, flow.slot_ms)
    is_request = name.startswith("m") and not backfill_of(flow.id)
    return flow.id if (is_event or is_request) and flow.slot_ms >= flow.created_ms else f"{job.uid}/{flow.slot_ms}"


def is_by_hand(flow_id: str) -> bool:
    return flow_id.partition("/")[2].startswith("m")


def is_requested(state: ClusterState, job: Job, flow: Flow) -> bool:
    """Return whether no schedule has begun the flow."""
    if job.definition.after and not is_by_hand(flow.id) and is_of_join(state, job, flow.id, flow.slot_ms):
        return job.uid in state.jobs and not has_schedule(state, job.key)
    return work_of(state, job, flow) == flow.id and not flow.id.partition("/")[2].isdecimal()


def is_made_up_for(state: ClusterState, job: Job, flow: Flow) -> bool:
    """Return whether any later success does the work of the flow, as for a run by hand without params."""
    return is_by_hand(flow.id) and work_of(state, job, flow) == flow.id and not flow.params


def is_repeated_by_queue(job: Job, *, manual: bool) -> bool:
    """Return whether a failed run of this job leaves its work in a queue, or among the dead letters."""
    return job.definition.mode is Mode.QUEUE or bool(queue_of_ended_run(job.definition, manual=manual))


def undone_steps(state: ClusterState, job: Job, flow: Flow, steps: Mapping[str, Step]) -> Undone:
    """Return what an ended flow leaves undone. The steps that are only skipped after others come last."""
    first = steps.get(flow.job_key)
    if first is not None and first.state is not RunState.SUCCEEDED:
        has_item = first.state is not RunState.SKIPPED and is_repeated_by_queue(job, manual=is_by_hand(first.run_id))
        if has_item or (first.state is RunState.SKIPPED and cause_of(first.reason) is Cause.UPSTREAM):
            return Undone()  # a new flow follows from the item, or from the repair of the flow before this join
    failed = [step.run_id for step in steps.values() if is_left(step) and step.state in _FAILURES]
    left = [step for step in steps.values() if is_left(step) and step.state not in _FAILURES]
    left.sort(key=lambda step: origin(step.reason) != step.reason)
    causes = [(cause_of(step.reason), first_code(origin(step.reason)), step.reason) for step in left]
    is_cut_short = any(
        cause is not Cause.STOPPED
        and code != "replaced"
        and not (job.uid in state.jobs and is_merged(state, job.key, why))
        for cause, code, why in causes
    )
    is_cancelled = any(code == "cancelled_on_request" for _, code, _ in causes)
    is_stopped = not flow.cancelled and (is_cancelled or any(code in _PASSING for _, code, _ in causes))
    unfinished = tuple([step.run_id for step in left])
    return Undone(tuple(failed), unfinished, bool(failed) or is_cut_short, is_cancelled, is_stopped)


def is_left(step: Step) -> bool:
    """Return whether an ended step has work left."""
    return step.state is not RunState.SUCCEEDED and not step.needless and cause_of(step.reason) is not Cause.NOT_DUE


def row_of_flow(state: ClusterState, flow: Flow) -> UnrepairedFlow | None:
    """Return the row of a flow, or None if it has none. Another flow of its slot may have the row of that slot."""
    job = state.jobs.get(flow.job_uid)
    row = state.unrepaired_flows.get(flow.job_uid, {}).get(work_of(state, job, flow)) if job is not None else None
    return row if row is not None and row.flow_id == flow.id else None


def count_problems(state: ClusterState, job_uid: str) -> int:
    """Return how many flows of a job are problems until they are repaired or dismissed."""
    return sum(row.is_problem for row in state.unrepaired_flows.get(job_uid, {}).values())


def is_join_slot_needed(state: ClusterState, join_uid: str, join_slot: JoinSlot) -> bool:
    """Return whether the flow of a join slot is unrepaired, or a flow whose repair lets the join follow."""
    works = [f"{join_uid}/{join_slot.slot_ms}", *[end.flow for end in join_slot.ends if not end.is_well]]
    return any(work in state.unrepaired_flows.get(work.partition("/")[0], ()) for work in works)


def open_steps(state: ClusterState, first: Job, row: UnrepairedFlow) -> tuple[list[str], bool]:
    """Return the ids of the runs that stand for a row, and whether they have failed.

    These are the failed steps, or else the first unfinished one. A step that has left the flow does not count.
    """
    if failed := [*_still_steps(state, first, row.failed)]:
        return failed, True
    return [*filter(None, [next(_still_steps(state, first, row.unfinished), "")])], False


def _still_steps(state: ClusterState, first: Job, run_ids: tuple[str, ...]) -> Iterator[str]:
    for run_id in run_ids:
        job = state.jobs.get(run_id.partition("/")[0])
        if job is not None and not has_left(state, first.key, job.key):
            yield run_id
