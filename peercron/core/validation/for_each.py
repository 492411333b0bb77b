"""Checks the `for_each` of a job, and the elements of a list before its first part starts."""

from __future__ import annotations

from collections.abc import Mapping

from peercron.core import rules
from peercron.core.expressions.patterns import Matcher, matcher_for_all
from peercron.core.limits import NAME_LENGTH_MAX, PATTERN_VALUE_LENGTH_MAX
from peercron.core.model.jobs import Definition
from peercron.core.model.params import DeclaredParam, Params, flaw, merged, variable
from peercron.core.model.policies import ForEach, Mode, Overlap
from peercron.core.names import short_name
from peercron.core.part_names import part_name
from peercron.core.portable_text import is_printable, quoted
from peercron.core.reasons import coded
from peercron.core.validation.params import flaw_of_value, names_of


def flaw_of_for_each(definition: Definition) -> str:
    """Return the first problem of the job's `for_each` as a reason code, or ""."""
    if definition.for_each is None:
        return ""
    if definition.mode is Mode.SLICE:
        return coded("not_in_slices", "for_each")
    if definition.mode is not Mode.PARALLEL:
        return coded("allowed_only_with", "for_each", "mode parallel")
    for key in ("shards", "count", "order", "sync"):
        if getattr(definition, key):
            return coded("for_each_with", key)
    if definition.queue or definition.overlap is Overlap.ALLOW:
        return coded("for_each_side_by_side", "queue" if definition.queue else 'overlap = "allow"')
    return _flaw_of_names(definition, definition.for_each)


def _flaw_of_names(definition: Definition, for_each: ForEach) -> str:
    name = for_each.param
    if for_each.step not in definition.after:
        return coded("for_each_step", quoted(short_name(for_each.step)[:NAME_LENGTH_MAX], rules.NEWEST))
    if not 0 < len(for_each.result) <= NAME_LENGTH_MAX:
        return coded("chars_range", "for_each.result", 1, NAME_LENGTH_MAX)
    if not is_printable(for_each.result):
        return coded("printable_max", "for_each.result", NAME_LENGTH_MAX)
    if flaw(((name, ""),), definition.task):
        return coded("for_each_param", NAME_LENGTH_MAX, quoted(name[:NAME_LENGTH_MAX], rules.NEWEST))
    alike = [other for other in names_of(definition) if other != name and variable(other) == variable(name)]
    return coded("for_each_param_case", alike[0]) if alike else ""


def flaw_of_request(definition: Definition, given: Params) -> str:
    """Return why a run by hand lacks a valid element, or "". A job without `for_each` needs none."""
    if (for_each := definition.for_each) is None:
        return ""
    if (element := dict(given).get(for_each.param)) is None:
        return coded("element_required", for_each.param, short_name(for_each.step))
    return _flaw_of_element(_declaration(definition, for_each.param), element)


def flaw_of_elements(definition: Definition, params: Params, elements: Mapping[int, str]) -> str:
    """Return why one of the elements, given by their positions, cannot join these params of a run, or ""."""
    assert definition.for_each is not None, "only such a job has elements"
    declared = _declaration(definition, definition.for_each.param)
    accepts = matcher_for_all(declared.pattern, list(elements.values()))
    if accepts is None:
        return coded("elements_unchecked", declared.name)
    longest = max(elements, key=lambda n: len(elements[n].encode("utf-8", "surrogatepass")), default=0)
    for n, element in elements.items():
        problem = flaw(merged(params if n == longest else (), ((declared.name, element),)), definition.task)
        is_match = declared.pattern and 0 < len(element) <= PATTERN_VALUE_LENGTH_MAX and accepts(element)
        if problem := problem or ("" if is_match else _flaw_of_element(declared, element)):
            return coded("element_invalid", n, part_name(element), problem, short_name(definition.for_each.step))
    return ""


def _declaration(definition: Definition, name: str) -> DeclaredParam:
    return next((each for each in definition.declared_params if each.name == name), DeclaredParam(name))


def _flaw_of_element(declared: DeclaredParam, element: str) -> str:
    if declared.required and not element:
        return coded("param_required", declared.name)
    return flaw_of_value(declared, element, Matcher())
