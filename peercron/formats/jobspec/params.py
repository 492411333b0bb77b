"""Reads the params of a run, and reads and writes the defaults and the declarations of a job's params."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final

from peercron.core.expressions.patterns import Matcher
from peercron.core.model.jobs import Definition
from peercron.core.model.params import DeclaredParam, Params
from peercron.core.reasons import ReasonError
from peercron.core.validation.params import flaw_of_value
from peercron.errors import ConfigError, Problem
from peercron.formats.jobspec.conversion import convert
from peercron.formats.jobspec.inner_tables import ParamTable
from peercron.formats.jobspec.problems import AddProblem
from peercron.formats.jobspec.schema import JobTable

_VALUE_FORM: Final = "must be text, a number, true or false"
#: Key of a declaration -> the key that must not stand beside it.
_RIVALS: Final = {"choices": "pattern", "pattern": "choices", "default": "required", "required": "default"}


def read_params(table: object, *, path: str = "params") -> Params:
    """Return names and values as the run gets them. Numbers, true and false become text as in JSON.

    Raises ConfigError if a value has another type. Names and lengths are checked later, by `core.model.params`.

    >>> read_params({"day": "mon", "n": 3, "full": True})
    (('day', 'mon'), ('n', '3'), ('full', 'true'))
    """
    if not isinstance(table, dict):
        raise ConfigError([Problem(path, 'must be an object, like {"day": "mon"}')])
    invalid = [name for name, value in table.items() if not isinstance(value, str | int | float)]
    if invalid:
        raise ConfigError([Problem(f"{path}.{name}", _VALUE_FORM) for name in invalid])
    return tuple([(name, _text(value)) for name, value in table.items()])


def read_job_params(job: JobTable, add_problem: AddProblem) -> dict[str, Any]:
    """Return the fields `params` and `declared_params` of the definition. One table declares all params of the job."""
    given = _with_declarations_in_place(job.params or {}, job.declared_params or {}, add_problem)
    defaults, declarations = list[tuple[str, str]](), list[DeclaredParam]()
    for name, value in given.items():
        if (table := _read_table(value, f"params.{name}", add_problem)) is not None:
            defaults += [(name, _text(table.default))] if table.default is not None else []
            choices = tuple(map(_text, table.choices or ()))
            declarations.append(DeclaredParam(name, table.description.strip(), choices, table.pattern, table.required))
    is_declared = any(isinstance(value, dict) for value in given.values())
    return {"params": tuple(defaults), "declared_params": tuple(declarations) if is_declared else ()}


def render_params(definition: Definition) -> dict[str, Any]:
    """Return the key `params`, unless the job has none. Each param of a job that declares them is a table."""
    defaults = dict(definition.params)
    tables = {each.name: _render_table(each, defaults.get(each.name)) for each in definition.declared_params}
    return {"params": tables or defaults} if tables or defaults else {}


def with_declarations_apart(job: dict[str, Any]) -> dict[str, Any]:
    """Leave only the defaults in the `params` of a rendered job, and move the rest to `declared_params`.

    >>> with_declarations_apart({"params": {"day": {"default": "mon", "pattern": "..."}, "why": {}}})
    {'params': {'day': 'mon'}, 'declared_params': {'day': {'pattern': '...'}, 'why': {}}}
    """
    tables = {name: table for name, table in job.get("params", {}).items() if isinstance(table, dict)}
    if not tables:
        return job
    defaults = {name: table["default"] for name, table in tables.items() if "default" in table}
    declared = {name: _without(table, "default") for name, table in tables.items()}
    return _without(job, "params") | ({"params": defaults} if defaults else {}) | {"declared_params": declared}


def merged_params(common: Mapping[str, object], own: Mapping[str, object]) -> dict[str, object]:
    """Merge the params of [defaults] with those of a job. A plain value is short for the param's `default`.

    >>> merged_params({"day": {"pattern": "...", "required": True}}, {"day": "tue"})
    {'day': {'pattern': '...', 'default': 'tue'}}
    """
    merged = {**common, **own}
    for name in common.keys() & own.keys():
        pair = common[name], own[name]
        if own[name] != {} and any(isinstance(each, dict) for each in pair) and not isinstance(own[name], list):
            inherited, table = (each if isinstance(each, dict) else {"default": each} for each in pair)
            rivals = {_RIVALS.get(key) for key, value in table.items() if value or key == "default"}
            table = {key: value for key, value in inherited.items() if key not in rivals} | table
            is_unfit = isinstance(pair[1], dict) and "default" not in pair[1] and _refuses_default(table)
            merged[name] = _without(table, "default") if is_unfit else table
    return merged


def _refuses_default(given: dict[str, object]) -> bool:
    table = _read_table(given, "", lambda key, message: None)
    if table is None or table.default is None:
        return False
    declared = DeclaredParam("", choices=tuple(map(_text, table.choices or ())), pattern=table.pattern)
    try:
        return bool(flaw_of_value(declared, _text(table.default), Matcher()))
    except ReasonError:  # the reader of the job reports the invalid pattern
        return False


def as_patch(present: Mapping[str, object], patch: Mapping[str, object]) -> dict[str, object]:
    """Return a JSON merge patch of `params` that loses neither the declaration nor the default of a param.

    >>> as_patch({"day": {"pattern": "..."}, "n": "3"}, {"day": "tue", "n": {"choices": [3, 4]}})
    {'day': {'default': 'tue'}, 'n': {'default': '3', 'choices': [3, 4]}}
    """
    result = dict(patch)
    for name, value in patch.items():
        if isinstance(present.get(name), dict) and not isinstance(value, dict | None):
            result[name] = {"default": value}
        elif isinstance(present.get(name), str) and isinstance(value, dict):
            result[name] = {"default": present[name]} | value
    return result


def without_required(params: object) -> object:
    """Return the params of [defaults] so that they suit any job. Only a job's trigger decides about `required`."""
    if not isinstance(params, dict):
        return params
    return {
        name: _without(value, "required") if isinstance(value, dict) and value.get("required") is True else value
        for name, value in params.items()
    }


def _with_declarations_in_place(
    params: dict[str, object], declared: dict[str, object], add_problem: AddProblem
) -> dict[str, object]:
    """Undo `with_declarations_apart`, so that a program can send a job back as it has got it."""
    merged = declared | params
    for name, table in declared.items():
        if not isinstance(table, dict):
            add_problem(f"declared_params.{name}", "must be a table")
        elif isinstance(params.get(name), dict):
            add_problem(
                f"declared_params.{name}", f"must not stand beside a table in params.{name}; remove one of them"
            )
        elif name in params:
            merged[name] = table | {"default": params[name]}
    return merged


def _read_table(value: object, path: str, add_problem: AddProblem) -> ParamTable | None:
    if isinstance(value, str | int | float):
        return ParamTable(default=value)
    if not isinstance(value, dict):
        add_problem(
            path, _VALUE_FORM + ("; for a list of allowed values write {choices = […]}" * isinstance(value, list))
        )
        return None
    table, problems = convert(value, ParamTable, path)
    for problem in problems:
        add_problem(problem.path, problem.message)
    if table is not None and table.choices == ():
        add_problem(f"{path}.choices", "must have at least one value")
    return table


def _render_table(declared: DeclaredParam, default: str | None) -> dict[str, Any]:
    keys = {
        "description": declared.description,
        "choices": list(declared.choices),
        "pattern": declared.pattern,
        "required": declared.required,
    }
    return ({} if default is None else {"default": default}) | {key: value for key, value in keys.items() if value}


def _without(table: Mapping[str, Any], key: str) -> dict[str, Any]:
    return {name: value for name, value in table.items() if name != key}


def _text(value: object) -> str:
    return value if isinstance(value, str) else json.dumps(value)
