"""Records the signature of a job's function; see `queries.flows.signature_defaults`."""

from __future__ import annotations

from peercron.core.apply.declaration import applies
from peercron.core.apply.runs.attempts import live_attempt, stale_attempt
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict
from peercron.core.commands.runs import ReportDefaults
from peercron.core.limits import NAME_LENGTH_MAX, PARAMS_MAX
from peercron.core.model.flows import CallArguments
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.params import Params, flaw
from peercron.core.placement.missing_job_classes import target_of
from peercron.core.queries.runs.lookups import live_runs
from peercron.core.row_copies import replace


@applies(ReportDefaults)
def report_defaults(state: ClusterState, command: ReportDefaults) -> Verdict:
    """Record the defaults for the attempt's run, and for its job if that still has the function."""
    run, attempt = live_attempt(state, command.run_id, command.token)
    if run is None or attempt is None:
        return stale_attempt(state, command.run_id, command.token)
    assert run.definition is not None, "a run has a definition from its first attempt on"
    task, others = run.definition.task, tuple([(name, "") for name in command.other_names])
    if problem := flaw(command.params, task, state.level) or flaw(others, task, state.level):
        return Refused(state.index, Refusal.INVALID, problem)
    whole, job = state.runs.get(run.parent, run), state.jobs.get(run.job_uid)
    state.runs[whole.id] = replace(whole, signature_defaults=command.params)
    if command.positional is not None and (flow := state.flows.get(run.id)) is not None:
        state.flows[flow.id] = replace(flow, arguments=CallArguments(positional=command.positional))
    if job is not None and target_of(job.definition) == target_of(run.definition) != "":
        state.jobs[job.uid] = _with_defaults(state, job, command.params, command.other_names)
    state.touch(run.job_uid)
    return Done(state.index)


def declare_parameters(state: ClusterState, uid: str, names: tuple[str, ...]) -> None:
    """Record the parameters of a job's function. A longer name than NAME_LENGTH_MAX is no param's."""
    kept = tuple([name for name in names if len(name) <= NAME_LENGTH_MAX][:PARAMS_MAX])
    if kept != state.jobs[uid].parameters:
        state.jobs[uid] = replace(state.jobs[uid], parameters=kept)
        state.touch(uid)


def without_outdated_signature(state: ClusterState, job: Job, before: Definition) -> Job:
    """Return an edited job without the signature of a function that it no longer has.

    It also loses its parameters to a new owner, because the import of the old one no longer keeps them up to date.
    """
    is_same = target_of(job.definition) == target_of(before)
    if job.parameters and not (is_same and job.definition.owner == before.owner):
        job = replace(job, parameters=())
    return job if is_same else _with_defaults(state, job, (), ())


def _with_defaults(state: ClusterState, job: Job, params: Params, other_names: tuple[str, ...]) -> Job:
    """Return the job with other defaults. The runs that have begun keep the earlier ones."""
    if (params, other_names) == (job.signature_defaults, job.signature_names):
        return job
    for run in live_runs(state, job.uid):
        if run.definition is not None and run.signature_defaults is None:
            state.runs[run.id] = replace(run, signature_defaults=job.signature_defaults)
    return replace(job, signature_defaults=params, signature_names=other_names)
