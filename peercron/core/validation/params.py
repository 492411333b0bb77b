"""Checks the params that a job declares, and decides whether a run may start with the params that it was given."""

from __future__ import annotations

from collections.abc import Sequence

from peercron.core import rules
from peercron.core.expressions.patterns import Matcher, size_of
from peercron.core.limits import (
    CHOICES_MAX,
    DECLARED_PARAMS_BYTES_MAX,
    NAME_LENGTH_MAX,
    PATTERN_VALUE_LENGTH_MAX,
    PATTERNS_SIZE_MAX,
)
from peercron.core.model.health_checks import FileProbe
from peercron.core.model.jobs import Definition
from peercron.core.model.params import DeclaredParam, Params, flaw, variable
from peercron.core.model.triggers import EventTrigger, HookTrigger, ManualTrigger, ProbeTrigger
from peercron.core.portable_text import quoted
from peercron.core.reasons import ReasonError, coded, free_text

#: A reason quotes this many characters of a value, and lists names or choices up to this length.
_QUOTED_LENGTH_MAX = 80
_LISTED_LENGTH_MAX = 200
#: Two words that differ in more than one slip of the finger are similar only if they share this many characters.
_SHARED_LENGTH_MIN = 3


def flaw_of_run(
    definition: Definition, given: Params, level: int = rules.NEWEST, matcher: Matcher | None = None
) -> str:
    """Return why a run of the job must not start with these params, as a reason code, or "" if it may.

    A caller that checks many jobs gives all of them the same `matcher`.
    """
    if (problem := flaw(given, definition.task, level)) or not definition.declared_params:
        return problem
    known, values, matcher = names_of(definition), dict(given), matcher or Matcher()
    for name in values:
        if name not in known:
            return unknown_param(name, known)
    for declared in definition.declared_params:
        if _is_element(definition, declared):
            continue  # see `for_each.flaw_of_elements`
        if declared.required and not values.get(declared.name):
            return coded("param_required", declared.name)
        if declared.name in values and (problem := flaw_of_value(declared, values[declared.name], matcher)):
            return problem
    return ""


def unknown_param(name: str, known: Sequence[str]) -> str:
    """Return the reason for refusing a param that is none of the known ones."""
    return _with_hint(coded("param_unknown", name[:NAME_LENGTH_MAX], _listed(known)), name, known)


def is_refused(definition: Definition, name: str, value: str, matcher: Matcher) -> bool:
    """Return whether the job's declarations refuse a param. False if the matcher has no steps left to tell."""
    declared = next((each for each in definition.declared_params if each.name == name), None)
    if declared is None:
        return bool(definition.declared_params) and name not in names_of(definition)
    problem = flaw_of_value(declared, value, matcher)
    return problem not in ("", coded("param_patterns_too_many", name))


def names_of(definition: Definition) -> list[str]:
    """Return the names of the job's params: its declared or default ones, and those of its trigger or `for_each`."""
    trigger = definition.trigger
    of_file = isinstance(trigger, ProbeTrigger) and isinstance(trigger.check.probe, FileProbe)
    own = [declared.name for declared in definition.declared_params] or [name for name, _ in definition.params]
    own += [definition.for_each.param] if definition.for_each else []
    return list(dict.fromkeys([*own, *(("path", "node") if of_file else ())]))


def _is_element(definition: Definition, declared: DeclaredParam) -> bool:
    return definition.for_each is not None and definition.for_each.param == declared.name


def only_declared(definition: Definition, fields: Params) -> Params:
    """Return the fields that are meant for the job, from a sender that cannot leave out the others, such as GitHub.

    A job without declared params takes all. A name that differs only in its case stays, so that it is refused.
    """
    if not definition.declared_params:
        return tuple(fields)
    variables = set(map(variable, names_of(definition)))
    return tuple([pair for pair in fields if variable(pair[0]) in variables])


def flaw_of_declarations(definition: Definition, level: int) -> str:
    """Return the first problem of the job's default and declared params as a reason code, or ""."""
    declarations, defaults = definition.declared_params, dict(definition.params)
    if (problem := flaw(definition.params, definition.task, level)) or not declarations:
        return problem
    if problem := flaw(tuple([(declared.name, "") for declared in declarations]), definition.task, level):
        return problem
    names = names_of(definition)
    if undeclared := [name for name in defaults if name not in names]:
        return coded("param_unknown", undeclared[0], _listed(names))
    texts = [text for each in declarations for text in (each.description, each.pattern, *each.choices)]
    if (size := len("".join(texts).encode("utf-8", "surrogatepass"))) > DECLARED_PARAMS_BYTES_MAX:
        return coded("declared_params_too_large", size, DECLARED_PARAMS_BYTES_MAX)
    for declared in declarations:
        if declared.required and declared.name in defaults:
            return coded("param_required_with_default", declared.name)
        if declared.required and _starts_by_itself(definition) and not _is_element(definition, declared):
            return coded("param_required_unattended", declared.name)
        if problem := _flaw_of_choices(definition, declared, level):
            return problem
    return _flaw_of_patterns(declarations)


def flaw_of_defaults(definition: Definition) -> str:
    """Return why a default does not fit its declaration, or "". The declarations must be valid.

    The node that reads a definition asks this. `apply` does not, because one command can have thousands of jobs.
    """
    declarations, values = definition.declared_params, dict(definition.params)
    problems = (flaw_of_value(each, values[each.name], Matcher()) for each in declarations if each.name in values)
    return next(filter(None, problems), "")


def nearest(word: str, known: Sequence[str]) -> str:
    """Return the known word that was probably meant, or "". Unlike difflib, it takes linear time.

    >>> [nearest(word, ["size", "day", "region"]) for word in ("dya", "DAY", "days", "reg", "regoin", "dog", "x")]
    ['day', 'day', 'day', 'region', 'region', '', '']
    """
    distances = [(distance, each) for each in known if (distance := _distance(word, each)) is not None]
    return min(distances)[1] if distances else ""


def _distance(word: str, other: str) -> int | None:
    """Return the length of the part in which two words differ. None: they are not similar."""
    one, two = (text.encode("utf-8", "surrogatepass").lower() for text in (word, other))
    start = _shared_length(one, two)
    end = _shared_length(one[start:][::-1], two[start:][::-1])
    one, two = sorted((one[start : len(one) - end], two[start : len(two) - end]), key=len)
    is_slip = (len(two) <= 1 and start + end > 0) or (len(two) == len("ab") and one == two[::-1])
    is_part = start + end >= _SHARED_LENGTH_MIN and (not one or len(two) < _SHARED_LENGTH_MIN)
    return len(two) if is_slip or is_part else None


def _shared_length(one: bytes, two: bytes) -> int:
    pairs = enumerate(zip(one, two, strict=False))
    return next((index for index, (left, right) in pairs if left != right), min(len(one), len(two)))


def _starts_by_itself(definition: Definition) -> bool:
    """Return whether the job gets runs to which no request can give params."""
    is_requested = isinstance(definition.trigger, ManualTrigger | HookTrigger | EventTrigger)
    return not is_requested or bool(definition.after or definition.queue)


def _flaw_of_choices(definition: Definition, declared: DeclaredParam, level: int) -> str:
    choices = declared.choices
    if choices and declared.pattern:
        return coded("param_choices_and_pattern", declared.name)
    if len(choices) > CHOICES_MAX or len(set(choices)) < len(choices):
        return coded("param_choices_max", declared.name, CHOICES_MAX)
    return flaw(((declared.name, "".join(choices)),), definition.task, level)


def _flaw_of_patterns(declarations: Sequence[DeclaredParam]) -> str:
    size = 0
    for declared in declarations:
        try:
            size += size_of(declared.pattern) if declared.pattern else 0
        except ReasonError as error:
            return coded("param_pattern_invalid", declared.name, error.reason)
        if size > PATTERNS_SIZE_MAX:
            return coded("param_patterns_too_large", declared.name, PATTERNS_SIZE_MAX)
    return ""


def flaw_of_value(declared: DeclaredParam, value: str, matcher: Matcher) -> str:
    """Return why the value does not fit the choices or the pattern of its param, or ""."""
    shown = quoted(value[:_QUOTED_LENGTH_MAX], rules.NEWEST)
    if declared.choices and value not in declared.choices:
        problem = coded("param_not_a_choice", declared.name, _listed(declared.choices), shown)
        return _with_hint(problem, value[:_QUOTED_LENGTH_MAX], declared.choices)
    if declared.pattern and len(value) > PATTERN_VALUE_LENGTH_MAX:
        return coded("chars_max", f"params.{declared.name}", PATTERN_VALUE_LENGTH_MAX)
    if declared.pattern and not (is_match := matcher.matches(declared.pattern, value)):
        if is_match is None:
            return coded("param_patterns_too_many", declared.name)
        return coded("param_mismatch", declared.name, _listed([declared.pattern]), shown)
    return ""


def _with_hint(problem: str, word: str, known: Sequence[str]) -> str:
    meant = nearest(word, known)
    return coded("did_you_mean", problem, _listed([meant])) if meant else problem


def _listed(words: Sequence[str]) -> str:
    text = free_text(rules.NEWEST, ", ".join(words))
    return text if len(text) <= _LISTED_LENGTH_MAX else f"{text[:_LISTED_LENGTH_MAX]}…"
