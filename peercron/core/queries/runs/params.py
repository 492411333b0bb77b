"""The params that a run takes over from its flow, or from the run that it repeats.

A given param overrides the job's default, which overrides the default of the flow's first job.
`validation.params.flaw_of_run` then decides whether the run may start with them.
"""

from __future__ import annotations

from typing import NamedTuple

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.expressions.patterns import Matcher
from peercron.core.model.flows import CallArguments, Flow
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.params import Params, flaw, merged, variable
from peercron.core.model.repairs import backfill_of
from peercron.core.model.runs import Run
from peercron.core.queries.flows.call_arguments import read_arguments
from peercron.core.queries.flows.jobs_of_flow import first_job
from peercron.core.queries.flows.signature_defaults import (
    defaults_for_old_step,
    defaults_of_function,
    is_call,
    signature_defaults,
    stored_secrets,
)
from peercron.core.queries.jobs.revisions import find_revision, revisions_of
from peercron.core.queries.runs.lookups import find_entry, find_run
from peercron.core.row_copies import replace
from peercron.core.validation.params import flaw_of_run, is_refused, names_of, only_declared


class RunParams(NamedTuple):
    """The params of a run that do not come from its own job, and so outlast an edit of it."""

    given: Params = ()
    #: As in `Run`.
    inherited: Params | None = None

    def passed_to(self, state: ClusterState, definition: Definition, matcher: Matcher | None = None) -> Params:
        """Return the params that a run of this definition has besides its defaults, or in their place.

        A caller outside `apply` gives a `matcher` of its own.
        """
        if not self.inherited:
            return self.given
        own = {variable(name) for name, _ in definition.params}
        taken = tuple([pair for pair in only_declared(definition, self.inherited) if variable(pair[0]) not in own])
        if state.level in rules.FITTING_DEFAULTS:
            matcher = matcher or _matcher_of_command(state)
            taken = self._with_room(state, definition, [p for p in taken if not is_refused(definition, *p, matcher)])
        return merged(taken, self.given)

    def _with_room(self, state: ClusterState, definition: Definition, defaults: list[tuple[str, str]]) -> Params:
        """Return the inherited defaults that the task can get beside the run's other params."""

        def fit(some: Params) -> bool:
            return not flaw(merged(definition.params, merged(some, self.given)), definition.task, state.level)

        if fit(tuple(defaults)):
            return tuple(defaults)
        kept: Params = ()
        for pair in defaults:
            kept = (*kept, pair) if fit((*kept, pair)) else kept
        return kept


def with_params(state: ClusterState, run: Run, definition: Definition, params: RunParams) -> Run:
    """Return the run with these params and the defaults of this definition."""
    together = merged(definition.params, params.passed_to(state, definition))
    if not (together or run.params or params.inherited):
        return run
    if state.level not in rules.GIVEN_PARAMS:
        return replace(run, params=together)
    return replace(run, params=together, given_count=len(params.given), inherited=params.inherited)


def given_params(state: ClusterState, job: Job, run: Run) -> Params:
    """Return the params that a request or an event has given to a run.

    A run of an older level has not recorded them. There, a value counts as given unless it was a default.
    """
    if run.given_count >= 0:
        return run.params[len(run.params) - run.given_count :]
    if not run.params or run.id.partition("/")[2].isdecimal() or backfill_of(run.id):
        return ()
    then = find_revision(state, job, run.revision_number)
    defaults = {pair for each in ((then,) if then else revisions_of(state, job)) for pair in each.definition.params}
    return tuple([pair for pair in run.params if pair not in defaults])


def inherited_names(state: ClusterState, run: Run, definition: Definition) -> tuple[str, ...]:
    """Return the names of the params that a live run has only as defaults of its flow's first job."""
    whole = state.runs.get(run.parent, run)
    if not whole.inherited:
        return ()
    defaults = whole.params[: len(whole.params) - whole.given_count]
    element = definition.for_each.param if definition.for_each else ""
    return tuple([name for name, value in defaults if (name, value) not in definition.params and name != element])


def shown_params(state: ClusterState, run: Run) -> Params:
    """Return the params of a run for its readers: without the secrets that it has inherited in release 0.6.0."""
    whole = (find_run(state, run.parent) if run.parent and run.params else None) or run
    if not whole.inherited or (job := state.jobs.get(run.job_uid)) is None:
        return run.params
    secrets = stored_secrets(state, _first_job_of(state, job), whole.inherited)
    return tuple([pair for pair in run.params if pair not in secrets])


def _first_job_of(state: ClusterState, job: Job) -> Job:
    return state.jobs[state.job_uids[first_job(state, job.key)]]


def _inheritable(state: ClusterState, job: Job, defaults: Params | None) -> Params | None:
    """Return the defaults of a flow that its step `job` may inherit."""
    if not defaults or state.level not in rules.SECRET_DEFAULTS:
        return defaults
    secrets = stored_secrets(state, _first_job_of(state, job), defaults)
    return tuple([pair for pair in defaults if pair not in secrets])


def with_defaults_of_run(state: ClusterState, flow: Flow, run_id: str) -> Flow:
    """Return the flow with the defaults of this ended run, if that is a run of its first job."""
    if state.level not in rules.GIVEN_PARAMS or run_id.partition("/")[0] != flow.job_uid:
        return flow
    run, job = find_run(state, run_id), state.jobs.get(flow.job_uid)
    if run is not None and run.inherited is not None:  # the retry of a step whose own flow was dropped
        return replace(flow, defaults=run.inherited)
    if job is not None and run is not None and is_call(job, run):
        return flow if flow.arguments is None else _with_defaults_of_call(flow, job, run, flow.arguments)
    of_function = signature_defaults(state, job, run) if job is not None else ()
    if run is not None and run.params:
        used = merged(of_function, run.params)
        return replace(flow, defaults=tuple([pair for pair in used if pair not in flow.params]))
    if job is None:
        return flow
    known = run or find_entry(state, run_id)
    then = find_revision(state, job, known.revision_number) if known is not None else None
    return replace(flow, defaults=merged(of_function, (then or job).definition.params))


def _with_defaults_of_call(flow: Flow, job: Job, run: Run, call: CallArguments) -> Flow:
    """Return the flow with the defaults that no argument has replaced. A call uses those of its function first."""
    arguments = read_arguments(call)
    given = {variable(name) for name, _ in arguments.params}
    defaults = merged(run.params, defaults_of_function(job, run)) if arguments.is_complete else ()
    return replace(flow, defaults=tuple([pair for pair in defaults if variable(pair[0]) not in given]))


def params_of_step(state: ClusterState, flow: Flow, job: Job) -> RunParams:
    """Return the params that a job gets from a flow."""
    if job.uid != flow.job_uid:
        return RunParams(_given_to_step(state, flow, job), _inheritable(state, job, flow.defaults))
    first = find_run(state, flow.id) if job.definition.after else None
    inherited = _inheritable(state, job, first.inherited) if first is not None else None
    return RunParams(_given_to_step(state, flow, job), inherited)


def _given_to_step(state: ClusterState, flow: Flow, job: Job) -> Params:
    """Return the flow's params, without those that are meant for other steps.

    A param is left out if the flow's first job has it, and `job` does not declare it. A param that neither job knows is
    passed on, unless it is an argument of a call.
    """
    first, own = state.jobs.get(flow.job_uid), only_declared(job.definition, flow.params)
    if first is None or own == flow.params or flow.arguments is not None:
        return own
    defaults = signature_defaults(state, first, find_run(state, flow.id))
    names = [*names_of(first.definition), *dict(defaults), *first.signature_names]
    of_first = set(map(variable, names)) if first.uid != job.uid else set()
    return tuple([pair for pair in flow.params if pair in own or variable(pair[0]) not in of_first])


def flaw_of_step(state: ClusterState, flow: Flow, job: Job, matcher: Matcher) -> str:
    """Return why the job cannot run with the params of this flow, or "". Only its declared params count."""
    if not job.definition.declared_params:
        return ""
    passed = params_of_step(state, flow, job).passed_to(state, job.definition, matcher)
    return flaw_of_run(job.definition, passed, state.level, matcher)


def flaw_in_command(state: ClusterState, job: Job, given: Params) -> str:
    """Return why the job cannot run with these params, or "". All jobs of the current command share one matcher."""
    return flaw_of_run(job.definition, given, state.level, _matcher_of_command(state))


def _matcher_of_command(state: ClusterState) -> Matcher:
    if state.matcher is None or state.matcher[0] != state.index:
        state.matcher = (state.index, Matcher())
    return state.matcher[1]


def lacks_given_params(state: ClusterState, run_id: str, flow: Flow | None) -> bool:
    """Return whether a run was given params, and neither the run nor its flow is kept."""
    entry = find_entry(state, run_id) if flow is None else None
    return entry is not None and entry.had_params and find_run(state, run_id) is None


def kept_params(state: ClusterState, job: Job, run: Run | None, flow: Flow | None, run_id: str = "") -> RunParams:
    """Return the params that a run keeps in a retry, or after an edit. None stands for a run or flow that is gone.

    `run_id` is needed only if both are gone.
    """
    of_flow = params_of_step(state, flow, job) if flow is not None else RunParams()
    if state.level not in rules.GIVEN_PARAMS:
        return of_flow if run is None else RunParams(_with_old_defaults(state, job, run))
    if flow is not None:
        own = given_params(state, job, run) if run is not None and run.given_count > 0 else ()
        return of_flow._replace(given=merged(of_flow.given, tuple([pair for pair in own if pair not in flow.params])))
    if run is not None:
        return RunParams(given_params(state, job, run), _inheritable(state, job, run.inherited))
    first = _first_job_of(state, job)
    defaults = _inheritable(state, job, defaults_for_old_step(state, first, run_id))
    return RunParams(inherited=defaults if first.uid != job.uid else None)


def _with_old_defaults(state: ClusterState, job: Job, run: Run) -> Params:
    """Return the params of an ended run, without those that were defaults when it ran and are no longer declared."""
    own = only_declared(job.definition, run.params)
    if own == run.params:
        return own
    then = find_revision(state, job, run.revision_number)
    defaults = then.definition.params if then is not None else ()
    return tuple([pair for pair in run.params if pair in own or pair not in defaults])
