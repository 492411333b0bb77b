"""The defaults in the signature of a job's function, which the later steps of its flows inherit.

Only the process that runs the function knows them. Its attempt gets a digest of those that the cluster has, and
reports its own if they differ. A job without later steps does so too: it may get one, and then a backfill.
"""

from __future__ import annotations

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.model.flows import ALONE, Flow
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.params import Params, merged
from peercron.core.model.policies import Mode
from peercron.core.model.repairs import backfill_of
from peercron.core.model.runs import Run
from peercron.core.model.task_kinds import ClassTask
from peercron.core.param_digests import (
    ASKS_POSITIONAL,
    HAS_LATER_STEPS,
    KNOWN_DEFAULTS,
    KNOWN_NAMES,
    REPORTED,
    digest_of,
)
from peercron.core.queries.flows.jobs_of_flow import first_job, steps_behind
from peercron.core.queries.flows.packed_flows import find_flow, flow_of_slot
from peercron.core.queries.flows.repeated_runs import repeated_run
from peercron.core.queries.jobs.revisions import revisions_of
from peercron.core.queries.runs.lookups import find_entry, find_run
from peercron.core.queries.runs.packed_runs import slot_ms_of, unpack_entry
from peercron.core.secret_defaults import is_secret_default
from peercron.core.validation.params import only_declared


def signature_defaults(state: ClusterState, job: Job, run: Run | None) -> Params:
    """Return the defaults that a run of the job passes on. None stands for a run that is gone."""
    own = defaults_of_function(job, run)
    return own if own and _passes_on(state, job, run) else ()


def defaults_of_function(job: Job, run: Run | None) -> Params:
    return job.signature_defaults if run is None or run.signature_defaults is None else run.signature_defaults


def parameter_names(job: Job) -> tuple[str, ...]:
    """Return the parameters of a job's function, as far as an import or an attempt has reported them."""
    return job.parameters or (*dict(job.signature_defaults), *job.signature_names)


def stored_secrets(state: ClusterState, first: Job, defaults: Params) -> Params:
    """Return the secrets of the job's signature among its defaults. Only a process of release 0.6.0 reports these."""
    names = {*dict(first.signature_defaults), *first.signature_names}
    found = [pair for pair in defaults if pair[0] in names and is_secret_default(*pair)]
    definitions = [first.definition, *[each.definition for each in revisions_of(state, first)]] if found else []
    return tuple([pair for pair in found if not any(pair in each.params for each in definitions)])


def defaults_for_old_step(state: ClusterState, first: Job, run_id: str) -> Params:
    """Return the defaults that a retried step inherits from the job `first`, if the step's run and flow are gone.

    Returns no defaults if a call may have begun the flow, because its arguments are gone.
    """
    defaults = merged(signature_defaults(state, first, None), first.definition.params)
    if not defaults or not takes_calls(first) or (step := find_entry(state, run_id)) is None:
        return defaults
    of_slot = [
        unpack_entry(first.uid, each) for each in state.ledger.get(first.uid, ()) if slot_ms_of(each) == step.slot_ms
    ]
    are_no_calls = [
        each.manual or each.run_id.partition("/")[2].isdecimal() or backfill_of(each.run_id) for each in of_slot
    ]
    return defaults if of_slot and all(are_no_calls) else ()


def variables_for_report(state: ClusterState, run: Run, definition: Definition) -> dict[str, str]:
    """Return the variables that ask an attempt for the signature of its function, or {} if it is not needed."""
    if not isinstance(definition.task, ClassTask):
        return {}
    job, whole = state.jobs.get(run.job_uid), state.runs.get(run.parent, run)
    if job is None or definition.mode is Mode.SLICE:
        return {}
    if is_call(job, whole):
        if job.key not in state.followers or state.level not in rules.CALL_ARGUMENTS:
            return {}
        digest = digest_of(defaults_of_function(job, whole), job.signature_names)
        return {KNOWN_DEFAULTS: digest, HAS_LATER_STEPS: "1", ASKS_POSITIONAL: "1"}
    if not _passes_on(state, job, whole):
        return {} if job.parameters else {KNOWN_NAMES: digest_of(job.signature_defaults, job.signature_names)}
    known = {KNOWN_DEFAULTS: digest_of(signature_defaults(state, job, whole), job.signature_names)}
    return known | {HAS_LATER_STEPS: "1"} if job.key in state.followers else known


def is_call(job: Job, run: Run | None) -> bool:
    """Return whether the run is a call. See `call_arguments` for what it passes on."""
    return run is not None and takes_calls(job) and not (run.manual or run.posted or run.is_repair)


def takes_calls(job: Job) -> bool:
    return bool(job.definition.queue) and isinstance(job.definition.task, ClassTask)


def _passes_on(state: ClusterState, job: Job, run: Run | None) -> bool:
    """Return False for a later step, and for a call."""
    if is_call(job, run):
        return False
    return not job.definition.after or first_job(state, job.key) == job.key


# Which Python steps took the params of a flow when it began.
#
# A step ignores a param that is meant for another step. So only this record tells it that a deployment has renamed or
# removed its own parameter. An import declares the parameters of each function, which need not have run yet.
# Without an import, the cluster has only those that the last attempt has reported. The deployment may then be older
# than the flow, so the step fails only if another of its parameters has no value.


def takers_of(state: ClusterState, first: Job, given: Params) -> tuple[tuple[str, str], ...]:
    """Return `Flow.takers` for a flow that begins now, with this job and these params."""
    if not given or state.level not in rules.DECLARED_PARAMETERS:
        return ()
    steps = [first, *[state.jobs[state.job_uids[key]] for key in steps_behind(state, first.key)]]
    return tuple([(job.uid, names) for job in steps if (names := _taken_by(job, given))])


def _taken_by(job: Job, given: Params) -> str:
    element = job.definition.for_each.param if job.definition.for_each else ""  # it replaces the flow's param
    known = parameter_names(job)
    passed, mark = only_declared(job.definition, given) if known else (), "" if job.parameters else REPORTED
    return " ".join([mark + name for name, _ in passed if name in known and name != element])


def imported_names(state: ClusterState, run: Run) -> tuple[str, ...]:
    """Return the parameters that the cluster knows of a run's function, if the run has taken params."""
    job = state.jobs.get(run.job_uid)
    return parameter_names(job) if job is not None and taken_names(state, run) else ()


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
