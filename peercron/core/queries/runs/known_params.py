"""The params that a job and its later steps name. Another name from a person is a mistake: a default would apply."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.model.params import Params
from peercron.core.model.runs import Run
from peercron.core.model.task_kinds import ClassTask
from peercron.core.names import ANY_KEYWORD
from peercron.core.queries.flows.jobs_of_flow import steps_behind
from peercron.core.queries.flows.signature_defaults import parameter_names
from peercron.core.queries.flows.unrepaired_flows import is_by_hand
from peercron.core.queries.runs.params import given_params
from peercron.core.validation.params import names_of, unknown_param


def named_params(state: ClusterState, job: Job) -> list[str]:
    """Return the params that the job or a later step has in its definition, or in the signature of its function."""
    jobs = [job, *[state.jobs[state.job_uids[key]] for key in steps_behind(state, job.key)]]
    names = [(*names_of(each.definition), *parameter_names(each), each.definition.lock_per) for each in jobs]
    return list(dict.fromkeys([name for each in names for name in each if name]))


def flaw_of_request(state: ClusterState, key: str, given: Params) -> str:
    """Return why the job `key` refuses these params from a person, as a reason code, or "".

    A job that names no params may read any. `apply` checks those of a job with declarations.
    """
    job = state.jobs.get(state.job_uids.get(key, ""))
    if job is None or not (given and (job.definition.params or job.parameters)) or job.definition.declared_params:
        return ""
    unnamed = _unnamed(state, job, given)
    return unknown_param(unnamed[0], named_params(state, job)) if unnamed else ""


def flaw_of_retry(state: ClusterState, run: Run | None) -> str:
    """Return why a run that a person has started must not be repeated: its job no longer has one of its params."""
    job = state.jobs.get(run.job_uid) if run is not None else None
    if run is None or job is None or not _is_of_person(run):
        return ""
    return flaw_of_request(state, job.key, given_params(state, job, run))


def unchecked_names(state: ClusterState, run: Run) -> list[str]:
    """Return a person's params that only the run's function can have, if no import has declared its parameters."""
    job, whole = state.jobs.get(run.job_uid), state.runs.get(run.parent, run)
    if job is None or job.parameters or not _is_of_person(whole):
        return []
    return _unnamed(state, job, given_params(state, job, whole))


def _is_of_person(run: Run) -> bool:
    return run.manual and run.inherited is None and is_by_hand(run.origin or run.id)


def _unnamed(state: ClusterState, job: Job, given: Params) -> list[str]:
    """Return the params that reach nobody. A variable has no case, but the parameter of a function has one."""
    known = named_params(state, job) if given else []
    if ANY_KEYWORD in known:
        return []
    is_python = isinstance(job.definition.task, ClassTask)
    forms = set(known if is_python else map(str.upper, known))
    return [name for name, _ in given if (name if is_python else name.upper()) not in forms]
