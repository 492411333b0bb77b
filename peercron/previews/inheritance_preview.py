"""Names the defaults that the steps of a flow inherit from its first job; see `core.queries.runs.params`."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Final

from peercron.access.sight import sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.expressions.patterns import Matcher
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.params import Params, merged, variable
from peercron.core.model.task_kinds import ClassTask, CommandTask
from peercron.core.names import short_name
from peercron.core.placement.missing_job_classes import target_of
from peercron.core.queries.flows.jobs_of_flow import first_job
from peercron.core.queries.runs.params import RunParams
from peercron.core.secret_defaults import is_secret_default
from peercron.core.validation.params import names_of
from peercron.first_use import lazy_pattern
from peercron.views.name_lists import first_names

#: The note of a first job covers this many of its later steps.
STEPS_EXAMINED_MAX: Final = 200
VALUE_CHARS_MAX: Final = 60
_VARIABLE: Final = lazy_pattern(r"PEERCRON_PARAM_[A-Z0-9_]{1,128}")


class Inheritance:
    """The flows as they will be. `planned`: the definitions that are applied together, by key."""

    def __init__(self, state: ClusterState, planned: Mapping[str, Definition]) -> None:
        self._state, self._planned, self._sight = state, planned, sight_of(state)
        #: Key of a job -> key of the job that begins its flows.
        self._first_keys: dict[str, str] = {}

    def notes(self, definition: Definition) -> Iterator[str]:
        """Yield what a step inherits. For a first job, yield what its steps inherit, unless these are planned too."""
        key = self._first_key(definition.key)
        if key == definition.key:
            yield from self._notes_on_first_job(definition)
        elif self._sight.key(key) and (first := self._definition(key)) is not None:
            yield from self._notes_on_step(definition, first)

    def _notes_on_step(self, step: Definition, first: Definition) -> Iterator[str]:
        name, advice = short_name(first.key), "for another value, give the step its own default in `params`"
        if inherited := self._inherited(step, self._defaults(first)):
            yield f"params: inherits {_in_words(inherited)} from {name}; {advice}"
        if isinstance(first.task, ClassTask) and self._reporting_job(first) is None:
            known = {variable(each) for each, _ in (*step.params, *inherited)} | _element_of(step)
            declared = set(map(variable, names_of(step))) if step.declared_params else None
            if read := [each for each in _variables_in(step) if each not in known and each in (declared or [each])]:
                yield (
                    f"params: may inherit {first_names(read)} from the signature of {name}, "
                    f"whose defaults are known after its next run; {advice}"
                )

    def _notes_on_first_job(self, first: Definition) -> Iterator[str]:
        defaults = self._defaults(first)
        steps = islice(self._present_steps(first.key), STEPS_EXAMINED_MAX) if defaults else ()
        heirs = {short_name(step.key): found for step in steps if (found := self._inherited(step, defaults))}
        if heirs:
            passed = {pair for found in heirs.values() for pair in found}
            yield (
                f"params: passes {_in_words(tuple(pair for pair in defaults if pair in passed))} on to "
                f"{first_names(list(heirs))}; for another value, give a step its own default in `params`"
            )

    def _inherited(self, step: Definition, defaults: Params) -> Params:
        passed = RunParams(inherited=defaults).passed_to(self._state, step, Matcher())
        return tuple(pair for pair in passed if variable(pair[0]) not in _element_of(step))

    def _defaults(self, first: Definition) -> Params:
        of_function = job.signature_defaults if (job := self._reporting_job(first)) is not None else ()
        return merged(tuple(pair for pair in of_function if not is_secret_default(*pair)), first.params)

    def _reporting_job(self, first: Definition) -> Job | None:
        """Return the stored job of this definition, if it calls the same function and has reported its parameters."""
        job = self._job(first.key)
        has_reported = job is not None and bool(job.signature_defaults or job.signature_names)
        has_reported = has_reported and first_job(self._state, first.key) == first.key  # a step reports no defaults
        return job if job is not None and has_reported and target_of(job.definition) == target_of(first) else None

    def _present_steps(self, first_key: str) -> Iterator[Definition]:
        """Yield the later steps that the reader sees and that are not planned, the nearest first."""
        keys, seen = [first_key], {first_key}
        for key in keys:
            for job in map(self._state.jobs.__getitem__, self._state.followers.get(key, ())):
                if job.key not in seen and self._first_key(job.key) == first_key:
                    seen.add(job.key)
                    keys.append(job.key)
                    if job.key not in self._planned and self._sight.key(job.key):
                        yield job.definition

    def _first_key(self, key: str) -> str:
        """Return what `first_job` will return. A plan may have a cycle or lack a job, which `apply` then refuses."""
        known, path, entered = self._first_keys, [key], set[str]()
        while path:
            definition = self._definition(job := path[-1])
            after = definition.after if definition is not None and job not in known else ()
            if job not in entered:
                entered.add(job)
                path += [each for each in after if each not in known and each not in entered]
                continue
            firsts = {known.get(each, each) for each in after}
            known.setdefault(path.pop(), firsts.pop() if len(firsts) == 1 else job)
        return known[key]

    def _definition(self, key: str) -> Definition | None:
        return self._planned.get(key) or (job.definition if (job := self._job(key)) is not None else None)

    def _job(self, key: str) -> Job | None:
        return self._state.jobs.get(self._state.job_uids.get(key, ""))


def _element_of(step: Definition) -> set[str]:
    """Return the variable in which each part gets its element, if the step has `for_each`."""
    return {variable(step.for_each.param)} if step.for_each else set()


def _variables_in(step: Definition) -> list[str]:
    """Return the variables of params that the text of a command names."""
    task = step.task
    texts = (task.shell, task.script, *task.argv) if isinstance(task, CommandTask) else ()
    return list(dict.fromkeys(name for text in texts for name in _VARIABLE.findall(text)))


def _in_words(params: Params) -> str:
    def shown(name: str, text: str) -> str:
        cut = text[:VALUE_CHARS_MAX] + "…" * (len(text) > VALUE_CHARS_MAX)
        return name if is_secret_default(name, text) else f"{name} = {json.dumps(cut, ensure_ascii=False)}"

    return ", ".join(shown(*pair) for pair in params)
