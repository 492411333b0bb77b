"""Tells the cluster the defaults in a function's signature; see `core.queries.flows.signature_defaults`.

Params are readable for all who can read runs. So text is passed on only if it stands in the function's source file:
any other text may be a secret from the environment or from a file. Nor is a default that looks like a secret.
"""

from __future__ import annotations

import ast
import inspect
import linecache
import os
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import fields, is_dataclass
from datetime import date, timedelta
from enum import Enum
from functools import cache
from numbers import Number
from pathlib import PurePath
from typing import Any, Final, NamedTuple

from peercron.core.limits import NAME_LENGTH_MAX, PARAMS_MAX
from peercron.core.param_digests import ASKS_POSITIONAL, HAS_LATER_STEPS, KNOWN_DEFAULTS, KNOWN_NAMES, digest_of
from peercron.core.secret_defaults import is_secret_default
from peercron.errors import PeercronError
from peercron.jobs.context import RunContext
from peercron.system.serialization.json_conversion import to_param

#: An HTTP step sends its params as headers, and many web servers refuse more than 8 KiB of those.
DEFAULTS_BYTES_MAX: Final = 4 * 1024
#: A smaller number may equal a variable by chance.
SECRET_NUMBER_MIN: Final = 1_000


class Defaults(NamedTuple):
    """The defaults of a function as params, and for each one that is left out, the reason."""

    params: dict[str, str]
    left_out: dict[str, str]
    #: The parameters that are not in `params`. A step that does not declare one knows by this that it is no typo.
    other_names: tuple[str, ...] = ()


class TakesDefaults(ABC):
    """A `Reach` whose cluster has flows. It is no protocol, because a mock would fit one."""

    #: The attempt's variables.
    variables: Mapping[str, str]

    @abstractmethod
    async def report_defaults(
        self, params: Mapping[str, str], other_names: tuple[str, ...], positional: tuple[str, ...] | None = None
    ) -> None:
        """Store the defaults of the attempt's function. Raises PeercronError."""


async def report_defaults(
    context: RunContext, read: Callable[[], Defaults], positional: tuple[str, ...] | None = None
) -> None:
    """Report the defaults if the cluster asks for them and has others. Raises only if later steps need them.

    `positional` is as in `core.model.flows.CallArguments`.
    """
    reach = context.reach
    if isinstance(reach, TakesDefaults) and KNOWN_NAMES in reach.variables:
        await _report_names(reach, read())
    if not isinstance(reach, TakesDefaults) or KNOWN_DEFAULTS not in reach.variables:
        return
    found, has_steps = read(), HAS_LATER_STEPS in reach.variables
    params, left_out, other_names = _without_secrets(found)
    for name, why in left_out.items():
        if has_steps and name not in context.params:
            advice = "to pass it on, give it in params="
            context.log.info("later steps do not get the default of %s: %s; %s", name, why, advice)
    positional = positional if ASKS_POSITIONAL in reach.variables else None
    if positional is not None or digest_of(tuple(params.items()), other_names) != reach.variables[KNOWN_DEFAULTS]:
        try:
            await reach.report_defaults(params, other_names, positional)
        except (PeercronError, OSError):
            if has_steps:  # they would run with the defaults of earlier code
                raise


async def _report_names(reach: TakesDefaults, found: Defaults) -> None:
    names = tuple({name.upper(): name for name in (*found.params, *found.other_names)}.values())[:PARAMS_MAX]
    if digest_of((), names) != reach.variables[KNOWN_NAMES]:
        with suppress(PeercronError, OSError):  # the next attempt tries again
            await reach.report_defaults({}, names)


def defaults_of(function: Callable[..., Any], parameters: Collection[inspect.Parameter]) -> Defaults:
    """Return the defaults of these parameters of a function. None stands for no value, so it is no param."""
    found, room, written = Defaults({}, {}), DEFAULTS_BYTES_MAX, cache(lambda: _texts_in_source(function))
    for parameter in parameters:
        name, value = parameter.name, parameter.default
        if value is None or value is parameter.empty:
            continue
        try:
            value = str(value) if isinstance(value, PurePath) else value
            text, texts = to_param(value), set(_texts_in(value)) - {""}
            size = len((name + text).encode())
        except Exception:  # noqa: BLE001 - reading a value may run code of the job
            found.left_out[name] = "it has no form as a param"
            continue
        if not _can_name_param(name) or name.upper() in map(str.upper, found.params):
            found.left_out[name] = "a param cannot have this name"
        elif size > room or len(found.params) == PARAMS_MAX:
            found.left_out[name] = f"at most {PARAMS_MAX} are passed on, with {DEFAULTS_BYTES_MAX} bytes together"
        elif not text.isprintable():  # an HTTP step sends its params as headers
            found.left_out[name] = "it has a control character"
        elif texts and not texts <= written():
            found.left_out[name] = "its text is not written in the function's file, so it may be a secret"
        else:
            found.params[name] = text
            room -= size
    named = [each.name for each in parameters if each.kind not in (each.VAR_POSITIONAL, each.VAR_KEYWORD)]
    others = {name.upper(): name for name in named if _can_name_param(name) and name not in found.params}
    return found._replace(other_names=tuple(others.values())[:PARAMS_MAX])


def _without_secrets(found: Defaults) -> Defaults:
    secrets = [name for name, text in found.params.items() if is_secret_default(name, text)]
    others = {name.upper(): name for name in (*secrets, *found.other_names)}
    return Defaults(
        {name: text for name, text in found.params.items() if name not in secrets},
        found.left_out | dict.fromkeys(secrets, "its name or its form is that of a secret"),
        tuple(others.values())[:PARAMS_MAX],
    )


def _can_name_param(name: str) -> bool:
    return name.isascii() and len(name) <= NAME_LENGTH_MAX


def _is_long_number_in_environment(value: object) -> bool:
    """Return whether a value may come from `int(os.environ["PIN"])`. Other numbers are often computed, as 60 * 60."""
    own = (text.strip().lstrip("0") for name, text in os.environ.items() if not name.startswith("PEERCRON_"))
    return type(value) is int and value >= SECRET_NUMBER_MIN and str(value) in own


def _texts_in(value: object) -> Iterator[str]:
    """Yield the parts of a value that could be secrets."""
    if isinstance(value, Number | date | timedelta | Enum | None) and not _is_long_number_in_environment(value):
        return
    if is_dataclass(value):
        value = [getattr(value, field.name) for field in fields(value)]
    if isinstance(value, Mapping | list | tuple | set | frozenset):
        for each in value.items() if isinstance(value, Mapping) else value:
            yield from _texts_in(each)
    else:
        yield to_param(value)


def _texts_in_source(function: Callable[..., Any]) -> set[str]:
    """Return the literals of the function's file as text. Empty: its source is not available."""
    try:
        own = inspect.unwrap(function)
        tree = ast.parse("".join(linecache.getlines(own.__code__.co_filename, own.__globals__)))
        literals = [node.value for node in ast.walk(tree) if isinstance(node, ast.Constant)]
        return {str(each) for each in literals if isinstance(each, str | int)}
    except (AttributeError, SyntaxError, ValueError, RecursionError):
        return set()
