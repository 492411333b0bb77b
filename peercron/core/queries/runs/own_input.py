"""Tells whether a run or a skipped step had input of its own, such as one order. No other run has done that work.

`apply` asks `failure_with_other_input`, so a change of its answers needs a new rule.
"""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.jobs import Job
from peercron.core.model.runs import Run, RunState
from peercron.core.model.triggers import HookTrigger
from peercron.core.queries.flows.joins import has_schedule
from peercron.core.queries.flows.packed_flows import find_flow
from peercron.core.queries.runs.incoming_payloads import payload_of
from peercron.core.queries.runs.lookups import find_entry, find_run, kept_runs
from peercron.core.queries.runs.packed_runs import has_outcome, slot_ms_of, unpack_run
from peercron.core.queries.runs.params import given_params


def is_input_undone(state: ClusterState, job: Job, run_id: str) -> bool:
    """Return whether a run had params or a payload, and no later success is known to have had the same.

    Returns False for a job of a flow; see `unrepaired_flows`.
    """
    if job.definition.after or job.key in state.followers:
        return False
    if (run := find_run(state, run_id)) is None:
        entry = find_entry(state, run_id)
        is_call = isinstance(job.definition.trigger, HookTrigger) and run_id.partition("/")[2].startswith("e")
        return is_call or (entry is not None and entry.had_params)
    if not (run.payload_bytes or given_params(state, job, run)):
        return False
    later = (each for each in kept_runs(state, job.uid) if slot_ms_of(each) >= run.slot_ms)
    successes = (unpack_run(job.uid, job.key, each) for each in later if has_outcome(each, RunState.SUCCEEDED))
    own = _input_of(state, job, run)
    return not any(_input_of(state, job, each) == own for each in successes)


def failure_with_other_input(state: ClusterState, job: Job, success: Run, since_ms: int) -> str:
    """Return the id of the newest run that has failed since then, and whose input this success leaves undone."""
    for packed in reversed(kept_runs(state, job.uid)):
        run = unpack_run(job.uid, job.key, packed)
        is_failure = (
            run.state in (RunState.FAILED, RunState.TIMED_OUT, RunState.LOST) and (run.finished_ms or 0) >= since_ms
        )
        if (
            is_failure
            and _input_of(state, job, run) != _input_of(state, job, success)
            and is_input_undone(state, job, run.id)
        ):
            return run.id
    return ""


def _input_of(state: ClusterState, job: Job, run: Run) -> object:
    """Return a value that is equal for runs with the same input. A payload that was dropped equals no other."""
    payload = payload_of(state, run)
    body = payload.parts if payload is not None else run.id if run.payload_bytes else ()
    return sorted(given_params(state, job, run)), body


def can_repeat_input(state: ClusterState, run_id: str) -> bool:
    """Return whether the cluster still has the input of a run."""
    run = find_run(state, run_id)
    return run is not None and (not run.payload_bytes or run_id in state.payloads)


def step_has_input(state: ClusterState, row: HistoryRow) -> bool:
    """Return whether the flow of a step has no schedule, and has params or results. One that is gone may have had."""
    if "/" not in row.flow or has_schedule(state, row.job_key):
        return False
    known = find_flow(state, row.flow)
    return known is None or bool(known.flow.params) or any(step.result for step in known.steps.values())
