"""Binds arguments to the parameters of a job's function: when a call is put, and again when it runs.

The item of a call is a JSON object with the arguments by name. Those that have no name are a list under POSITIONAL.
"""

from __future__ import annotations

import functools
import inspect
import json
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from datetime import date, timedelta
from inspect import Parameter
from typing import Any, Final

from peercron.core.names import ANY_KEYWORD, POSITIONAL
from peercron.core.param_digests import REPORTED
from peercron.jobs.context import Facts
from peercron.jobs.signature_defaults import Defaults, defaults_of
from peercron.system.serialization import lazy_values
from peercron.system.serialization.json_conversion import from_json, to_json
from peercron.system.serialization.lost_subclasses import lost_subclasses
from peercron.system.serialization.type_hints import evaluated, signature_of

#: Any function. Its arguments are checked when the job runs.
Run = Callable[..., Any]
#: Without an annotation, the text of a param is read as the type of its default, if this type is listed here.
_VALUES: Final = (str, int, float, bytes, list, dict, tuple, set, date, timedelta)
#: Those of them that arrive as another type, because JSON lacks them.
_NOT_IN_JSON: Final = (tuple, set, date, timedelta)
#: The options of a call that only `using` takes.
_OPTIONS: Final = ("at", "priority", "group")
#: A sole parameter with one of these names means the context, so a default of another job does not replace that.
_NAMES_OF_CONTEXT: Final = ("run", "context")
_SCALARS: Final = (str, int, float, bool, type(None))
_BY_POSITION: Final = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
_VARIADIC: Final = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


class ArgumentError(TypeError):
    """The arguments do not fit the function. In the output of a run, users see the message without a traceback."""


class Parameters:
    """The parameters of a job's function.

    A parameter always gets the context if its annotation names a RunContext, or if it is a `ctx` without a default.
    A sole parameter without an annotation and a default gets the context if the run has no value for it,
    unless it is one of `params`, which every run of the job has.

    `element` is the param of `for_each` in the function's decorator. Empty: it makes a step without parts. None: it
    makes no step, but a file may.
    """

    def __init__(self, function: Run, params: Sequence[object] = (), element: str | None = None) -> None:
        self._function, self._name = function, function.__name__
        try:
            signature = signature_of(function)
            self._all, self._returns = list(signature.parameters.values()), signature.return_annotation
        except (TypeError, ValueError):  # a function in C may have no signature: pass it the context
            self._all, self._returns = [Parameter("ctx", Parameter.POSITIONAL_ONLY)], Parameter.empty
        #: The parameters that take arguments.
        self._open = {each.name: each for each in self._all if not _is_context(each)}
        self._positional = [each for each in self._open.values() if each.kind in _BY_POSITION]
        self._rest = next((each for each in self._all if each.kind is each.VAR_POSITIONAL), None)
        self._more = next((each for each in self._all if each.kind is each.VAR_KEYWORD), None)
        self._signature = inspect.Signature(list(self._open.values()))
        self._untyped = None if self._all and self._all[0].name in params else _untyped_context(self._all)
        self._own_element = element
        self._outer = _outer_kinds(function)
        self._defaults: Defaults | None = None
        #: The id of an annotation -> the annotation, which may be unhashable, and the type that it means.
        self._types: dict[int, tuple[object, Any]] = {}

    def has_required(self) -> bool:
        """Return whether a plain call of the function needs an argument."""
        return any(map(_is_required, self._all))

    def lacks(self, name: str, args: Sequence[object]) -> bool:
        """Return whether the function takes this keyword, and the positional arguments leave it without a value."""
        filled = [each.name for each in self._positional[: len(args)]]
        return name in self._open and self._open[name].kind not in _VARIADIC and name not in filled

    def can_receive(self, name: str) -> bool:
        """Return whether a param of this name reaches the function: as an argument, or in its context."""
        untyped = self._untyped
        wants_context = untyped is not None and (untyped is self._rest or untyped.name == "context")
        return self.lacks(name, ()) or self._more is not None or len(self._open) < len(self._all) or wants_context

    def names(self) -> list[str]:
        """Return the parameters that a param of their name fills. One that is named like the context is left out."""
        context = self._untyped.name if self._untyped and self._untyped.name in _NAMES_OF_CONTEXT else ""
        return [name for name in self._open if self.lacks(name, ()) and name != context]

    def declared(self) -> list[str]:
        """Return `names` for the cluster. ANY_KEYWORD says that the function takes further ones."""
        return self.names() if self._more is None else [ANY_KEYWORD, *self.names()]

    def is_given(self, name: str, args: Sequence[object], named: Mapping[str, object]) -> bool:
        """Return whether these arguments have a value for the parameter of this name."""
        return any(each == name for _, each, _ in self._pairs(args, named))

    def result_type(self) -> Any:
        """Return the type that the function is annotated to return. `object` stands for any type."""
        return object if self._returns is Parameter.empty else self._evaluated(self._returns)

    # When a call is put.

    def item_of_call(self, args: Sequence[object], named: Mapping[str, object]) -> dict[str, object]:
        """Return the item for a call. Raises TypeError if the arguments do not fit the parameters."""
        args = [lazy_values.evaluated(each) for each in args]
        named = {name: lazy_values.evaluated(each) for name, each in named.items()}
        untyped = None if args or named or self._untyped is self._rest else self._untyped
        if untyped is not None and (untyped.name == "context" or (untyped.name == "run" and len(self._all) == 1)):
            return {}
        for name, value in named.items():
            if name not in self._open and (self._more is None or any(each.name == name for each in self._all)):
                advice = f"; for the option, write {self._name}.using({name}=…).enqueue(…)" if name in _OPTIONS else ""
                raise TypeError(f"{self._name} has no parameter {name}{advice}")
            if name == POSITIONAL and isinstance(value, list | tuple | set | frozenset):
                raise TypeError(f"{self._name}: the keyword {name!r} cannot have a list: give it another name")
        try:
            self._signature.bind(*args, **named)
        except TypeError as error:
            if not self._may_be_completed(args, named):
                raise TypeError(f"{self._name}: {error}") from None
            return {POSITIONAL: list(args), **named}
        for parameter, name, value in self._pairs(args, named):
            self._check_class(parameter, name, value)
            if type(value) in _SCALARS and parameter.annotation is not parameter.empty:
                self._argument(parameter, name, value, is_call=True)
            elif isinstance(value, str) and type(parameter.default) is bool and parameter.annotation is parameter.empty:
                advice = f"pass True or False, or annotate {name} with the types that it takes"
                raise TypeError(f"{self._name}: {name}: its default is a bool, but the call has text; {advice}")
        only = sum(each.kind is each.POSITIONAL_ONLY for each in self._positional)
        unnamed = len(args) if len(args) > len(self._positional) else min(only, len(args))
        by_name = {each.name: value for each, value in zip(self._positional[unnamed:], args[unnamed:], strict=False)}
        return ({POSITIONAL: list(args[:unnamed])} if unnamed else {}) | by_name | dict(named)

    def _may_be_completed(self, args: Sequence[object], named: Mapping[str, object]) -> bool:
        """Return whether the call only lacks arguments, which a decorator around the function may supply."""
        if not self._outer or len(self._open) < len(self._all):
            return False
        try:
            self._signature.bind_partial(*args, **named)
        except TypeError:
            return False
        return True

    def check_classes(self, params: Mapping[str, object]) -> None:
        """Raise TypeError if a record among the params of the job would arrive as its base class."""
        for parameter, name, value in self._pairs((), params):
            self._check_class(parameter, name, value)

    def _check_class(self, parameter: Parameter, name: str, value: object) -> None:
        """Raise TypeError if a model or a dataclass would arrive as its base class."""
        if isinstance(value, _SCALARS) or parameter.annotation is parameter.empty:
            return
        for own, base in lost_subclasses(value, self._evaluated(parameter.annotation)):
            raise TypeError(f"{self._name}: {name}: {loss_in_words(own, base, 'pass')}")

    def _pairs(self, args: Sequence[object], named: Mapping[str, object]) -> list[tuple[Parameter, str, object]]:
        """Return each value that has a parameter, with this parameter and with its name for messages."""
        parameters = self._positional + ([self._rest] * len(args) if self._rest is not None else [])
        pairs = [(each, each.name, value) for each, value in zip(parameters, args, strict=False)]
        taken = {each.name for each, _, _ in pairs if each.kind is each.POSITIONAL_ONLY}
        for name, value in named.items():
            own = self._open.get(name)
            if parameter := self._more if own is None or own.kind in _VARIADIC or name in taken else own:
                pairs.append((parameter, name, value))
        return pairs

    # When it runs.

    def defaults(self) -> Defaults:
        """Return the defaults for later steps, as they were before the first run could change a mutable one."""
        if self._defaults is None:
            self._defaults = defaults_of(self._function, self._open.values())
        return self._defaults

    def positional_names(self, item: object) -> tuple[str, ...] | None:
        """Return the parameters for the arguments that an item has by position.

        Returns None if it has none, or if a decorator supplies further ones, and so may shift them.
        """
        if not isinstance(item, dict) or not isinstance(args := item.get(POSITIONAL), list):
            return None
        named = {name: value for name, value in item.items() if name != POSITIONAL}
        return None if self._is_incomplete(args, named) else tuple(each.name for each in self._positional[: len(args)])

    def as_run(self) -> Run:
        """Return a function that takes the context, and calls the job's function with the arguments of the run."""
        function = self._function

        async def run_coroutine(ctx: Any) -> Any:
            args, named = self._of_run(ctx)
            return await function(*args, **named)

        def run(ctx: Any) -> Any:
            args, named = self._of_run(ctx)
            return function(*args, **named)

        return functools.wraps(function)(run_coroutine if inspect.iscoroutinefunction(function) else run)

    def context_names(self, ctx: Any) -> tuple[str, ...]:
        """Return the parameters that get the context in this run."""
        fields, params = _fields_and_params(ctx)
        if self._untyped and self._gets_only_context(ctx, self._wanted(params, ctx.facts.inherited_params) | fields):
            return (self._untyped.name,)
        return tuple(each.name for each in self._all if _is_context(each))

    def _of_run(self, ctx: Any) -> tuple[list[object], dict[str, object]]:
        """Return the arguments for a run. Raises ArgumentError if they do not fit.

        They are the fields of the run's queue item if that is a JSON object, and otherwise the run's params.
        """
        is_call, (fields, params) = ctx.facts.is_call, _fields_and_params(ctx)
        given = self._wanted(params, ctx.facts.inherited_params) | fields
        self._check_element(ctx, given)
        self._check_taken(ctx, params)
        if self._gets_only_context(ctx, given):
            return [ctx], {}
        has_positional = isinstance(given.get(POSITIONAL), list)
        args = given.pop(POSITIONAL) if has_positional else []
        self._check_surplus(ctx, args, given)
        if is_call and has_positional and self._may_be_completed(args, given) and self._is_incomplete(args, given):
            return self._as_given(args, given)
        values: dict[str, object] = {each.name: ctx for each in self._all if _is_context(each)}
        rest, more = [], {}
        for parameter, name, value in self._pairs(args, given):
            is_text = name in params and name not in fields
            if name in ctx.facts.typed_params:
                converted = self._element(parameter, name, ctx.facts.typed_params[name])
            elif ctx.facts.json_params is not None and name not in ctx.facts.inherited_params:
                passed = json.loads(str(value)) if name in ctx.facts.json_params else value
                converted = self._element(parameter, name, passed)
            elif name in ctx.facts.inherited_params and value == "false" and self._is_untyped(parameter):
                raise ArgumentError(f'{self._name}: {name} would get the text "false", which is true; annotate it')
            else:
                converted = self._argument(parameter, name, value, is_call=is_call, is_text=is_text)
            if parameter is self._rest:
                rest.append(converted)
            elif parameter is self._more:
                more[name] = converted
            elif name in values:
                raise self._outdated(f"two values for {name}")
            else:
                values[name] = converted
        for name in [name for name, each in self._open.items() if _is_required(each) and name not in values]:
            if is_call:
                raise self._outdated(f"no argument {name}")
            command = f"peercron job run {ctx.job.removeprefix('default/')} --param {name}=VALUE"
            raise ArgumentError(f"{self._name} needs the param {name}: give it a default, or use {command}")
        return self._as_call(values, rest, more)

    def _is_untyped(self, parameter: Parameter) -> bool:
        return parameter is not self._more and parameter.annotation is parameter.empty

    def _check_element(self, ctx: Any, given: Mapping[str, object]) -> None:
        """Raise ArgumentError if a part has its element under a name that this code does not take.

        A part keeps the `for_each` with which its run began. In a run by hand, the element is one of the given params.
        """
        own, names = self._own_element, list(ctx.facts.typed_params)
        if not names and own and own not in given and not ctx.facts.is_call:
            names = [name for name in given if name not in ctx.facts.inherited_params]
        for name in names:
            if self._more is not None or self.lacks(name, ()) or name == own:
                continue
            # If a file has the `for_each`, the function may read its element from the context or from a variable.
            if own is not None or (self._all and not self.can_receive(name) and self._untyped is None):
                advice = "retry the flow, which gives the elements to the new code"
                raise ArgumentError(
                    f"the part has the argument {name}, and does not fit {self._shown()}: "
                    f"its run has begun with another for_each; {advice}"
                )

    def _check_taken(self, ctx: Any, params: Mapping[str, str]) -> None:
        """Raise ArgumentError if the step took a param of its flow when that began, and this code would not get it."""
        for name in [each.removeprefix(REPORTED) for each in ctx.facts.taken_params if self._counts(ctx.facts, each)]:
            if self._more is None and not self.lacks(name, ()):
                what, advice = self._shown(), "keep a removed or renamed parameter while such flows wait"
            elif name not in params and name not in ctx.params:
                what, advice = f"the declared params of {self._name}", "keep it declared while such flows wait"
            else:
                continue
            raise ArgumentError(
                f"the flow has the param {name}, and does not fit {what}: "
                f"the step took it when the flow began; {advice}, and retry the flow"
            )

    def _counts(self, facts: Facts, taken: str) -> bool:
        """Return False if the code may have lost this taken param before the flow began, and has not renamed it.

        That may be so if the cluster still knows the parameter, or if no import has declared it. It then counts as
        renamed if a parameter that may be new has no value.
        """
        name = taken.removeprefix(REPORTED)
        if self._more is not None or self.lacks(name, ()):
            return name == taken
        if name in facts.imported_params:
            return not {*self.names()} <= {*facts.imported_params, *facts.params}
        return name == taken or not {*self.names()} <= {*facts.params}

    def _element(self, parameter: Parameter, name: str, value: object) -> object:
        """Convert an element or an argument of a flow as for a call. A number also fits a parameter for text."""
        try:
            return self._argument(parameter, name, value, is_call=True)
        except ArgumentError:
            if type(value) in (int, float):
                with suppress(ArgumentError):
                    return self._argument(parameter, name, str(value), is_call=True)
            raise

    def _wanted(self, params: Mapping[str, str], inherited: Sequence[str]) -> dict[str, Any]:
        """Return the run's params. A default of the flow's first job only fills a parameter that has none."""

        def is_wanted(name: str) -> bool:
            parameter = self._open.get(name, self._more)
            return parameter is not None and parameter.default is parameter.empty

        return {name: value for name, value in params.items() if name not in inherited or is_wanted(name)}

    def _is_incomplete(self, args: Sequence[object], named: Mapping[str, object]) -> bool:
        filled = {parameter.name for parameter, _, _ in self._pairs(args, named)}
        return any(_is_required(each) and name not in filled for name, each in self._open.items())

    def _as_given(self, args: list[object], named: dict[str, object]) -> tuple[list[object], dict[str, object]]:
        """Pass the arguments as the caller has. A decorator may shift them, so one that does not fit is kept."""
        for at, (parameter, name, value) in enumerate(self._pairs(args, named)):
            with suppress(ArgumentError):
                converted = self._argument(parameter, name, value, is_call=True)
                if at < len(args):
                    args[at] = converted
                else:
                    named[name] = converted
        return args, named

    def _gets_only_context(self, ctx: Any, given: Mapping[str, object]) -> bool:
        """Return whether the context goes to a parameter that does not ask for it by its name or its annotation."""
        if (untyped := self._untyped) is None or untyped.name in ctx.facts.typed_params:
            return False
        if not ctx.facts.is_call:  # the sender of a webhook or of an item may have a field of this name by chance
            is_named = given.keys() == {untyped.name} if ctx.facts.json_params is None else untyped.name in given
            means_context = untyped.name in ctx.facts.inherited_params and untyped.name in _NAMES_OF_CONTEXT
            is_meant = ctx.payload is None and is_named and not means_context
            return POSITIONAL not in given and not is_meant
        return not given and untyped is not self._rest

    def _check_surplus(self, ctx: Any, args: Sequence[object], given: Mapping[str, object]) -> None:
        """Raise ArgumentError if an argument of a call has no parameter.

        So does a param from a person, if the function has parameters.

        Other runs ignore unknown params, because a webhook or an item may have more fields than the function needs.
        """
        if len(args) > len(self._positional) and self._rest is None:
            raise self._outdated(f"{len(args)} positional arguments")
        names = {name for name, each in self._open.items() if each.kind not in _VARIADIC}
        for name in sorted(given.keys() - names) if self._more is None else ():
            if ctx.facts.is_call:
                raise self._outdated(f"the argument {name}")
            if name in ctx.facts.unchecked_params and self.names():
                raise ArgumentError(f"{self._name} has no param {name}, only {', '.join(self.names())}")

    def _outdated(self, what: str) -> ArgumentError:
        advice = "keep a removed or renamed parameter while such calls wait, and give a new one a default"
        return ArgumentError(
            f"the call has {what}, and does not fit {self._shown()}: other code has made the call; {advice}"
        )

    def _shown(self) -> str:
        return f"{self._name}{inspect.Signature([each.replace(annotation=each.empty) for each in self._all])}"

    def _as_call(
        self, values: dict[str, object], rest: list[object], more: dict[str, object]
    ) -> tuple[list[object], dict[str, object]]:
        """Pass values by keyword where Python allows it, except the context of `f(ctx)`."""
        is_only_context = len(self._all) == 1 and not self._open
        takes_no_keywords = self._outer == {Parameter.VAR_POSITIONAL}
        kinds = _BY_POSITION if rest or is_only_context or takes_no_keywords else (Parameter.POSITIONAL_ONLY,)
        leading = [each for each in self._all if each.kind in kinds]
        args = [values.pop(each.name, each.default) for each in leading]
        return args + rest, more | values

    def _argument(
        self, parameter: Parameter, name: str, value: object, *, is_call: bool, is_text: bool = False
    ) -> object:
        """Convert a value to the type of its parameter. Raises ArgumentError if it does not fit."""
        if value is None and parameter.default is None:  # as in `limit: int = None`
            return None
        try:
            if parameter.annotation is parameter.empty:
                return _like_default(
                    value, parameter.default, f"{self._name}: {name}", is_call=is_call, is_text=is_text
                )
            kind = self._evaluated(parameter.annotation)
            return value if type(value) is kind else from_json(value, kind, f"{self._name}: {name}")
        except TypeError as error:
            if parameter is self._more:  # it also gets the fields that a webhook sends unasked
                return value
            raise ArgumentError(str(error)) from None

    def _evaluated(self, annotation: object) -> Any:
        if type(annotation) is type:
            return annotation
        if (known := self._types.get(id(annotation))) is not None:
            return known[1]
        kind = evaluated(annotation, getattr(inspect.unwrap(self._function), "__globals__", {}))
        if kind is not object:  # an unknown name may be defined later
            self._types[id(annotation)] = annotation, kind
        return kind


def _like_default(value: object, default: object, name: str, *, is_call: bool, is_text: bool) -> object:
    """Return the value for a parameter without an annotation. Raises TypeError only for text that is no JSON.

    The default is no type. It only says how to read text, and what JSON may have made of the argument of a call.
    """
    if not isinstance(default, _NOT_IN_JSON if is_call else _VALUES):
        return value
    try:
        converted = from_json(value, type(default), name)
    except TypeError:
        if not is_text:
            return value
        with suppress(ValueError):
            return json.loads(str(value))
        raise
    with suppress(TypeError, ValueError):
        if not is_call or to_json(converted) == value:
            return converted
    return value


def _outer_kinds(function: Run) -> set[object]:
    """Return the kinds of the parameters of a decorator's wrapper. Empty: the function has no such wrapper."""
    if not hasattr(function, "__wrapped__"):
        return set()
    with suppress(TypeError, ValueError):
        return {each.kind for each in inspect.signature(function, follow_wrapped=False).parameters.values()}
    return set()


def _fields_and_params(ctx: Any) -> tuple[dict[str, Any], Mapping[str, str]]:
    return (ctx.item, _params_in_own_item(ctx)) if isinstance(ctx.item, dict) else ({}, ctx.params)


def _params_in_own_item(ctx: Any) -> Mapping[str, str]:
    """Return the params in the item that a job in mode queue has put for its run, or {} for any other item."""
    item = ctx.item
    is_own = not ctx.facts.is_call and item.keys() == {"job", "run", "slot", "params"} and item["job"] == ctx.job
    return item["params"] if is_own and isinstance(item["params"], dict) else {}


def _is_required(parameter: Parameter) -> bool:
    return parameter.default is parameter.empty and parameter.kind not in _VARIADIC


def _is_context(parameter: Parameter) -> bool:
    if parameter.kind in _VARIADIC:
        return False
    if "RunContext" in str(parameter.annotation):  # the annotation may be text, a ForwardRef, or a union with None
        return True
    return parameter.name == "ctx" and _is_required(parameter) and parameter.kind is not parameter.KEYWORD_ONLY


def _untyped_context(parameters: Sequence[Parameter]) -> Parameter | None:
    """Return the parameter that gets the context if the run has no value for it, as in `f(run)` and `f(*args)`."""
    if not parameters or any(map(_is_context, parameters)) or any(map(_is_required, parameters[1:])):
        return None
    first = parameters[0]
    is_bare = first.default is first.empty and first.kind in (*_BY_POSITION, first.VAR_POSITIONAL)
    is_typed = first.annotation is not first.empty and not (
        first.kind is first.VAR_POSITIONAL and first.annotation in (Any, object, "Any", "object")
    )
    has_unnamed = any(each.kind in (each.POSITIONAL_ONLY, each.VAR_POSITIONAL) for each in parameters)
    return first if is_bare and not is_typed and (len(parameters) == 1 or has_unnamed) else None


def loss_in_words(own: type, base: type, verb: str) -> str:
    """Return the sentence for a value that would arrive as its base class."""
    return (
        f"{own.__name__} would arrive as its base class {base.__name__}, because the annotation decides the class; "
        f"write `{base.__name__} | {own.__name__}` there if their fields differ, or {verb} a {base.__name__}"
    )
