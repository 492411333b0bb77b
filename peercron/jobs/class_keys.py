"""Reads the keys of a job from the keywords of its decorator, or from the attributes of its class.

A class may have attributes of its own: methods, and names that are neither a key nor easily taken for one.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import MISSING, Field
from difflib import get_close_matches
from functools import cached_property
from types import FunctionType
from typing import Any, Final
from zoneinfo import ZoneInfo

from peercron.errors import ConfigError, Problem
from peercron.jobs.foreign_keys import OF_TASK_CLASSES, advice_for
from peercron.jobs.job_class import OWN_PROCESS_KEYS, Job, name_of
from peercron.jobs.keys import NOT_ATTRIBUTES, JobKeys
from peercron.jobs.outer_decorators import SKIPS_DECORATOR, is_wrapped
from peercron.jobs.registry import path_of
from peercron.system.serialization.json_conversion import definition_json

#: The default of `timeout` for jobs that run in the process of an application.
IN_PROCESS_TIMEOUT = "1m"
_KEYS: Final = tuple(JobKeys.__annotations__)
#: An attribute that is this similar to a key is refused as its typo. A less similar keyword gets a hint.
TYPO_SIMILARITY, HINT_SIMILARITY = 0.85, 0.8
_METHODS: Final = FunctionType | classmethod | staticmethod | property | cached_property
_OF_INSTANCES: Final = property | cached_property | Field


def job_keys(kind: type[Job]) -> dict[str, Any]:
    """Return the keys of a job as jobs.toml has them. Raises ConfigError with all problems.

    The node checks the values, as it does for a file. That saves an application the memory of their declarations.
    """
    path, problems = path_of(kind), key_problems(kind)
    if kind.run is Job.run:
        problems.append(Problem(path, "has no run(self, ctx)"))
    if is_wrapped(kind):
        problems.append(Problem(path, SKIPS_DECORATOR))
    values = {name: value for name, value in _attributes(kind).items() if name in _KEYS and value is not None}
    if values.pop("in_process", None):
        values.setdefault("timeout", IN_PROCESS_TIMEOUT)
    if isinstance(zone := values.get("timezone"), ZoneInfo) and zone.key:
        values["timezone"] = zone.key
    found: dict[str, Any] = {}
    for key, value in (values | {"name": name_of(kind)}).items():
        try:
            found |= definition_json({key: value})
        except (TypeError, ValueError) as error:
            problems.append(Problem(path, f"{key}: {error}"))
    if problem := _flaw_of_element(kind, found) or _add_param_of_lock(kind, found):
        problems.append(Problem(path, problem))
    if problems:
        raise ConfigError(problems)
    return found | {"retry": 0} if found.get("retry") is False else found


def key_problems(kind: type[Job]) -> list[Problem]:
    """Return a problem for each keyword or attribute that is meant as a key, and could have no effect."""
    values = _attributes(kind)
    texts = [_unknown_key(kind, name, values) for name in vars(kind).get("_keywords", values) if name not in _KEYS]
    return [Problem(path_of(kind), text) for text in (*texts, *_conflicts(kind, values)) if text]


def _attributes(kind: type[Job]) -> dict[str, Any]:
    """Return the public attributes of a class that are no methods, with `tz` as `timezone`."""
    found: dict[str, Any] = {}
    for base in reversed([each for each in kind.__mro__ if each not in Job.__mro__]):
        for name, value in vars(base).items():
            if name.startswith("_") or (isinstance(value, _METHODS) and name not in _keywords(kind)):
                found.pop(name, None)
            elif name not in ("tz", "timezone"):
                found[name] = getattr(kind, name) if name in _KEYS else value
            else:
                found["timezone"] = vars(base).get("timezone") or vars(base).get("tz")
    return found


def _keywords(kind: type[Job]) -> tuple[str, ...]:
    """Return the keywords of the decorator that has made a class."""
    return tuple(vars(kind).get("_keywords", ()))


def _unknown_key(kind: type[Job], name: str, values: Mapping[str, object]) -> str:
    """Return what to write instead of a name that is no key, or "" if it is an attribute of the class's own."""
    if _keywords(kind):
        near, if_own = get_close_matches(name, _KEYS, n=1, cutoff=HINT_SIMILARITY), ""
    else:  # a longer word, such as `users`, is no typo
        near = get_close_matches(name, [key for key in _KEYS if key not in name], n=1, cutoff=TYPO_SIMILARITY)
        if_own = f"call it _{name} if it is the class's own"
        if not near and name not in OF_TASK_CLASSES and name not in NOT_ATTRIBUTES:
            return ""
    advice = advice_for(name, values) or (f"did you mean {near[0]}?" if near else "remove it")
    return f"{name}: a Python job has no such key; {advice}" + f" ({if_own})" * bool(if_own)


def _conflicts(kind: type[Job], values: Mapping[str, Any]) -> Iterator[str]:
    if any(vars(base).get("tz") and vars(base).get("timezone") for base in kind.__mro__):
        yield "tz: is another name of timezone; write only one of them"
    written = {name: value for base in reversed(kind.__mro__) for name, value in vars(base).items()}
    for key, value in written.items():
        if isinstance(value, _OF_INSTANCES) and key in _KEYS and getattr(value, "default", MISSING) is MISSING:
            yield f"{key}: is a key of the job, so the class must have its value; if it is not, call it _{key}"
    if not isinstance(values.get("in_process"), bool | None):
        yield "in_process: must be True or False"
    for key in OWN_PROCESS_KEYS if kind.in_process is True else ():
        if (value := values.get(key)) is not None and not (key == "env" and _names_own_variables(value)):
            yield f"{key}: needs a process of the job's own; leave out in_process=True, or {key}"


def _names_own_variables(env: object) -> bool:
    """Return whether `env` is like {"TOKEN": {"env": "TOKEN"}}, which the application has already, and then masks."""
    return isinstance(env, Mapping) and all(
        isinstance(value, Mapping) and value.get("env") == name for name, value in env.items()
    )


def _element(table: dict[str, Any]) -> object:
    return each.get("param") if isinstance(each := table.get("for_each"), dict) else None


def _flaw_of_element(kind: type[Job], table: dict[str, Any]) -> str:
    """Return what to write if the param of `for_each` cannot reach the job's function, or else ""."""
    name = _element(table)
    if not isinstance(name, str) or not _keywords(kind) or vars(kind)["_parameters"].can_receive(name):
        return ""
    advice = "add it or a parameter ctx, or name another param"
    return f"for_each: {kind.__name__} has no parameter {name}, so no part would get its element; {advice}"


def _add_param_of_lock(kind: type[Job], table: dict[str, Any]) -> str:
    """Copy the function's default for `lock_per` to the params: the lock is taken before the function is called.

    Returns what to write if there is none, or else "".
    """
    name, params = table.get("lock_per"), table.get("params", {})
    if (
        not (isinstance(name, str) and "lock" in table and _keywords(kind))
        or not isinstance(params, dict)
        or "declared_params" in table
    ):
        return ""
    if name in params or name == _element(table):
        return ""
    if (default := vars(kind)["_parameters"].defaults().params.get(name)) is None:
        advice = f'write params={{"{name}": …}}, or declared_params={{"{name}": {{"required": True}}}}'
        return f"lock_per: param {name} may have no value; {advice}; for calls, write using(group=…) instead"
    table["params"] = params | {name: default}
    return ""
