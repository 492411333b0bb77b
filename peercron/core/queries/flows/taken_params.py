"""Which Python steps took the params of a flow when it began.

A step ignores a param that is meant for another step. So only this record tells it that a deployment has renamed or
removed its own parameter. An import declares the parameters of each function, which need not have run yet.
Without an import, the cluster has only those that the last attempt has reported. The deployment may then be older than
the flow, so the step gets a note, and does not fail.
"""

from __future__ import annotations

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.model.flows import ALONE, Flow
from peercron.core.model.jobs import Job
from peercron.core.model.params import Params
from peercron.core.model.runs import Run
from peercron.core.param_digests import REPORTED
from peercron.core.queries.flows.jobs_of_flow import steps_behind
from peercron.core.queries.flows.packed_flows import find_flow, flow_of_slot
from peercron.core.queries.flows.repeated_runs import repeated_run
from peercron.core.queries.runs.lookups import find_run
from peercron.core.validation.params import only_declared


def takers_of(state: ClusterState, first: Job, given: Params) -> tuple[tuple[str, str], ...]:
    """Return `Flow.takers` for a flow that begins now, with this job and these params."""
    if not given or state.level not in rules.DECLARED_PARAMETERS:
        return ()
    steps = [first, *[state.jobs[state.job_uids[key]] for key in steps_behind(state, first.key)]]
    return tuple([(job.uid, names) for job in steps if (names := _taken_by(job, given))])


def _taken_by(job: Job, given: Params) -> str:
    element = job.definition.for_each.param if job.definition.for_each else ""  # it replaces the flow's param
    known = job.parameters or (*dict(job.signature_defaults), *job.signature_names)
    passed, mark = only_declared(job.definition, given) if known else (), "" if job.parameters else REPORTED
    return " ".join([mark + name for name, _ in passed if name in known and name != element])


def imported_names(state: ClusterState, run: Run) -> tuple[str, ...]:
    """Return the parameters that the last import has declared for a run's function, if the run has taken params."""
    job = state.jobs.get(run.job_uid)
    return job.parameters if job is not None and job.parameters and taken_names(state, run) else ()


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
