"""The params that a run takes over from its flow, or from the run that it repeats.

`validation.params.flaw_of_run` then decides whether the run may start with them.
"""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.expressions.patterns import Matcher
from peercron.core.model.flows import Flow
from peercron.core.model.jobs import Job
from peercron.core.model.params import Params, variable
from peercron.core.model.runs import Run
from peercron.core.queries.revisions import find_revision
from peercron.core.validation.params import flaw_of_run, names_of, only_declared


def params_of_step(state: ClusterState, flow: Flow, job: Job) -> Params:
    """Return the flow's params, without those that are meant for other steps.

    Such a param is one of the flow's first job that this job does not declare. A name that neither job has stays.
    """
    first, own = state.jobs.get(flow.job_uid), only_declared(job.definition, flow.params)
    if first is None or own == flow.params:
        return own
    of_first = set(map(variable, names_of(first.definition))) if first.uid != job.uid else set()
    return tuple([pair for pair in flow.params if pair in own or variable(pair[0]) not in of_first])


def flaw_of_step(state: ClusterState, flow: Flow, job: Job, matcher: Matcher) -> str:
    """Return why the job cannot run with the params of this flow, or "". Only its declared params count."""
    if not job.definition.declared_params:
        return ""
    return flaw_of_run(job.definition, params_of_step(state, flow, job), state.level, matcher)


def flaw_in_command(state: ClusterState, job: Job, given: Params) -> str:
    """Return why the job cannot run with these params, or "". All jobs of the current command share one matcher."""
    if state.matcher is None or state.matcher[0] != state.index:
        state.matcher = (state.index, Matcher())
    return flaw_of_run(job.definition, given, state.level, state.matcher[1])


def params_of_retry(state: ClusterState, job: Job, run: Run | None, flow: Flow | None) -> Params:
    """Return the params of an ended run, without the defaults of its time that the job no longer declares.

    If only the run's ledger entry is left, the params are those of its flow, if that is kept.
    """
    if run is None:
        return params_of_step(state, flow, job) if flow is not None else ()
    own = only_declared(job.definition, run.params)
    if own == run.params:
        return own
    then = find_revision(state, job, run.revision_number)
    defaults = then.definition.params if then is not None else ()
    return tuple([pair for pair in run.params if pair in own or pair not in defaults])
