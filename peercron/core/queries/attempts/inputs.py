"""The input of an attempt: its params, and the results of earlier steps. An attempt that would lack any of it fails."""

from __future__ import annotations

from typing import NamedTuple

from peercron.core.cluster_state import ClusterState
from peercron.core.expressions.patterns import Matcher
from peercron.core.limits import NAME_LENGTH_MAX
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.params import Params, flaw, variable
from peercron.core.model.runs import Run
from peercron.core.model.task_kinds import ClassTask, CommandTask, HttpTask
from peercron.core.names import ANY_STEP, short_name
from peercron.core.queries.flows.call_arguments import Arguments, is_secret_name, read_arguments
from peercron.core.queries.flows.elements import params_with_element
from peercron.core.queries.flows.jobs_of_flow import first_job
from peercron.core.queries.flows.signature_defaults import parameter_names, takes_calls
from peercron.core.queries.flows.step_results import EarlierResults, earlier_results, flaw_of_results
from peercron.core.queries.queues.item_runs import flaw_of_delivery
from peercron.core.reasons import words
from peercron.core.validation.params import flaw_of_value, names_of, only_declared


class Inputs(NamedTuple):
    params: Params
    results: EarlierResults | None
    #: In the flow of a call: the names of the params whose text is JSON. None: no call has begun the flow.
    json_params: tuple[str, ...] | None = None
    #: Why the attempt must not start. Empty: it has all its input.
    problem: str = ""


def inputs_of(state: ClusterState, run: Run, definition: Definition) -> Inputs:
    """Return the input of a live run or shard."""
    params, results = params_with_element(state, run), earlier_results(state, run)
    problem = words(flaw_of_delivery(state, run, definition.task))
    if results is None or not definition.after:
        return Inputs(params, results, problem=problem)
    problem = flaw_of_results(state, results, definition)
    first = (
        state.jobs.get(state.job_uids.get(first_job(state, run.job_key), "")) if run.job_key in state.job_uids else None
    )
    if results.flow is None or results.flow.arguments is None:
        if first is not None and takes_calls(first) and ("lost", ANY_STEP) in results.gaps:
            problem = "the flow of the repeated run is no longer kept, and neither are its arguments; call again"
        return Inputs(params, results, problem=problem)
    arguments, element = read_arguments(results.flow.arguments), definition.for_each and definition.for_each.param
    # A retry can give a param of its own, which replaces the argument.
    own = {name for name, _ in params[len(params) - max(0, state.runs.get(run.parent, run).given_count) :]}
    replaced = {element, *(own - dict(results.flow.params).keys())}
    wanted = [pair for pair in only_declared(definition, arguments.params) if pair[0] not in replaced]
    hidden, why_not = _hidden(definition, arguments, [pair for pair in wanted if pair not in results.flow.params])
    names = {name for name, _ in hidden}
    params = (*[pair for pair in params if pair[0] not in names], *hidden)
    given, json_names = set(arguments.params), set(arguments.json_names)
    json_params = tuple([pair[0] for pair in params if pair in given and pair[0] in json_names])
    why_not = why_not or _shared_variable(definition, params)
    if not arguments.is_complete and first is not None:
        why_not = why_not or _unknown_argument(state, first, run, definition, arguments)
    return Inputs(params, results, json_params, problem or why_not)


def _hidden(definition: Definition, arguments: Arguments, candidates: list[tuple[str, str]]) -> tuple[Params, str]:
    """Return the arguments that a step gets besides the params of its flow, or else why it cannot get one.

    A command or an HTTP job that names no params may read any. One that names some does without the others.
    """
    task, named, taken, matcher = definition.task, names_of(definition), [], Matcher()
    for name, text in candidates:
        declared = next((each for each in definition.declared_params if each.name == name), None)
        if declared is not None and (problem := flaw_of_value(declared, text, matcher)):
            return (), words(problem)
        if name == definition.lock_per:
            return (), f"lock_per: the argument {name} is too long, not plain text, or like a secret"
        if isinstance(task, ClassTask):
            taken.append((name, text))
        elif (
            not isinstance(task, CommandTask | HttpTask)
            or not has_variable(name)
            or (isinstance(task, HttpTask) and is_secret_name(name) and name not in named)
        ):
            continue
        elif not _is_unfit(definition, name, text) and name not in arguments.broken_names:
            taken.append((name, text))
        elif name in named or not named:
            where = "a header" if isinstance(task, HttpTask) else "a variable"
            advice = "pass another value, or list in the step's `params` only those that it needs"
            return (), f"the argument {name} of the call does not fit into {where}; {advice}"
    return tuple(taken), ""


def has_variable(name: str) -> bool:
    """Return whether an argument of this name has an environment variable."""
    return name.isascii() and name.isidentifier() and len(name) <= NAME_LENGTH_MAX


def _is_unfit(definition: Definition, name: str, text: str) -> bool:
    return bool(flaw(((name, text),), definition.task)) if isinstance(definition.task, HttpTask) else "\0" in text


def _shared_variable(definition: Definition, params: Params) -> str:
    seen: dict[str, str] = {}
    for name, _ in params if isinstance(definition.task, CommandTask | HttpTask) else ():
        if (other := seen.setdefault(variable(name), name)) != name:
            return f"the params {other} and {name} would share {variable(name)}; rename one of them"
    return ""


def _unknown_argument(state: ClusterState, first: Job, run: Run, definition: Definition, arguments: Arguments) -> str:
    """Return why a step must not run if the call may have had one of its params among its unknown arguments."""
    own = {*names_of(definition), *parameter_names(state.jobs[state.job_uids[run.job_key]])}
    given = dict(arguments.params)
    if name := next((each for each in parameter_names(first) if each in own and each not in given), ""):
        return f"it is not known what the call of {short_name(first.key)} has passed as {name}; pass it by keyword"
    return ""
