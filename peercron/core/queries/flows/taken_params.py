"""Which Python steps took the params of a flow when it began.

A step ignores a param that is meant for another step. So only this record tells it that a deployment has renamed or
removed its own parameter. An import declares the parameters of each function, which need not have run yet.
"""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.model.flows import ALONE, Flow
from peercron.core.model.jobs import Job
from peercron.core.model.params import Params
from peercron.core.model.runs import Run
from peercron.core.queries.flows.jobs_of_flow import steps_behind
from peercron.core.queries.flows.packed_flows import find_flow, flow_of_slot
from peercron.core.queries.flows.repeated_runs import repeated_run
from peercron.core.queries.runs.lookups import find_run
from peercron.core.validation.params import only_declared


def takers_of(state: ClusterState, first: Job, given: Params) -> tuple[tuple[str, str], ...]:
    """Return `Flow.takers` for a flow that begins now, with this job and these params."""
    if not given:
        return ()
    steps = [first, *[state.jobs[state.job_uids[key]] for key in steps_behind(state, first.key)]]
    return tuple([(job.uid, names) for job in steps if job.parameters and (names := _taken_by(job, given))])


def _taken_by(job: Job, given: Params) -> str:
    element = job.definition.for_each.param if job.definition.for_each else ""  # it replaces the flow's param
    passed = only_declared(job.definition, given)
    return " ".join([name for name, _ in passed if name in job.parameters and name != element])


def taken_names(state: ClusterState, run: Run) -> tuple[str, ...]:
    """Return the params of a live run's flow that the run's function took when the flow began."""
    whole = state.runs.get(run.parent, run)
    flow = _repeated_flow(state, whole) if whole.flow == ALONE else state.flows.get(whole.flow)
    takers = flow.takers if flow is not None else ()
    return tuple(next((names for uid, names in takers if uid == run.job_uid), "").split())


def _repeated_flow(state: ClusterState, run: Run) -> Flow | None:
    """Return the flow for which a run without later steps counts, or None if it repeats no step of a kept flow."""
    job, run_id = state.jobs.get(run.job_uid), repeated_run(state, run.id)
    if job is None or run_id == run.id:
        return None
    old = find_run(state, run_id)
    known = find_flow(state, old.flow if old is not None else flow_of_slot(state, job, run_id))
    return known.flow if known is not None else None
