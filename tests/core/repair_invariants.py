"""Invariants of repairs and backfills."""

from __future__ import annotations

from collections.abc import Iterator

from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.runs import RunJob
from peercron.core.limits import BACKFILLS_KEPT
from peercron.core.model.jobs import Job
from peercron.core.model.policies import Overlap
from peercron.core.model.runs import Run, RunState
from peercron.core.model.triggers import AtTrigger
from peercron.core.queries.locks import lock_of


def repair_violations(state: ClusterState) -> Iterator[str]:
    if not state.repair_flows.keys() <= state.flows.keys():
        yield "`repair_flows` has a flow that is not live"
    for uid, run_ids in state.live_runs.items():
        runs = [state.runs[run_id] for run_id in run_ids if run_id in state.runs]
        if uid in state.jobs and any(run.is_repair for run in runs):
            yield from _turns(state, state.jobs[uid], runs)
    for row in state.backfills.values():
        waiting = [f"{row.id}-{nth}" for nth, outcome in enumerate(row.outcomes) if outcome is RunState.QUEUED]
        if row.job_uid not in state.jobs or bool(row.ended_ms) == bool(waiting):
            yield f"backfill {row.id} has outlived its job, or its end does not fit its outcomes"
        if gone := [each for each in waiting if each not in state.runs and each not in state.flows]:
            yield f"backfill {row.id} waits for {gone}, which are not live"
    if sum(bool(row.ended_ms) for row in state.backfills.values()) > BACKFILLS_KEPT:
        yield "too many ended backfills are kept"


def repair_overlaps(state: ClusterState, new: list[Run], command: Command | None) -> Iterator[str]:
    """A new repair waits behind the runs of its job that have begun. But `forbid` skips the retry of a single run."""
    for run in [run for run in new if run.is_repair and run.job_uid in state.jobs]:
        definition = state.jobs[run.job_uid].definition
        others = [state.runs[run_id] for run_id in state.live_runs[run.job_uid] if run_id != run.id]
        if definition.overlap is Overlap.ALLOW or not any(_has_begun(each) and not each.delivery for each in others):
            continue
        is_single = isinstance(command, RunJob) and run.manual and definition.flow.overlap is None
        if _has_begun(run) or (is_single and definition.overlap is Overlap.FORBID and not lets_wait(state, run)):
            yield f"the overlap policy of job {run.job_uid} does not allow the repair {run.id}"


def lets_wait(state: ClusterState, run: Run) -> bool:
    """Return whether the run waits because its job has the default `overlap`, and no later slot makes up for it."""
    job = state.jobs.get(run.job_uid)
    if state.level < 8 or job is None or job.definition.overlap is not Overlap.FORBID:
        return False
    is_last = state.cursors[job.uid].next_ms == -1 or isinstance(job.definition.trigger, AtTrigger)
    is_slot = run.id.partition("/")[2].isdecimal() and not is_last
    return not (job.definition.is_forbid_explicit or is_slot) and run.state is RunState.QUEUED


def _has_begun(run: Run) -> bool:
    return run.state is RunState.RUNNING or bool(run.attempts or run.shards or run.posted or run.delivery)


def _waits_for_flow(state: ClusterState, run: Run) -> bool:
    flow = state.flows.get(run.id)
    return flow is not None and 0 < flow.beside <= state.live_flows[run.job_uid].index(flow.id)


def _turns(state: ClusterState, job: Job, runs: list[Run]) -> Iterator[str]:
    begun = [run for run in runs if _has_begun(run)]
    fresh = [run for run in runs if not _has_begun(run) and not run.is_held]
    slots = [run for run in fresh if not run.is_repair]
    paused = [run for run in fresh if (job.paused or state.paused) and run.manual and "-" in run.id.split("/")[1]]
    edited = {row.id for row in state.backfills.values() if row.edited_index}
    paused += [run for run in fresh if run.id.rpartition("-")[0] in edited]
    free = [run for run in fresh if run not in paused and not _waits_for_flow(state, run)]
    due = [run for run in fresh if run.id in state.unplaced]
    for run in due:
        if run not in free or run.done_by:
            yield f"run {run.id} waits for a node, although it is paused, done or behind a flow"
        alike = [each for each in slots if lock_of(state, job, each) == lock_of(state, job, run)]
        rivals = alike if job.definition.overlap is Overlap.ALLOW else slots  # a value of `lock_per` holds up no other
        if run.is_repair and (
            any(each in free for each in rivals) or any(each.slot_ms == run.slot_ms for each in begun)
        ):
            yield f"repair {run.id} would start before a slot, or beside another run of its own slot"
    if done := [run.id for run in begun if run.done_by]:
        yield f"{done} have begun, although their slots have succeeded"
    if job.definition.overlap is not Overlap.ALLOW and due and len(due) + len(begun) > 1:
        yield f"{[run.id for run in due]} would start, although overlap = {job.definition.overlap}"
    is_behind_flow = any(_waits_for_flow(state, run) for run in slots)
    if free and not (due or begun or is_behind_flow):
        yield f"none of {[run.id for run in free]} has its turn"
