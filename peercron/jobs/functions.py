"""Functions as jobs: the decorators, and how the params of a run become the arguments of a function."""

from __future__ import annotations

import functools
import inspect
import logging
from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import date, datetime, timedelta
from difflib import get_close_matches
from typing import TYPE_CHECKING, Any, Concatenate, Final, ParamSpec, Protocol, TypeVar, Unpack, cast, overload

from peercron.core.limits import ITEM_VARIABLE_BYTES_MAX
from peercron.jobs.calls import Call, call_of, check_size, own_queues
from peercron.jobs.context import PlainRunContext, RunContext
from peercron.jobs.interfaces import Options, Put, has_one_run
from peercron.jobs.job_class import Job, name_of
from peercron.jobs.keys import JobKeys, OnceKeys
from peercron.jobs.name_clashes import FUNCTIONS, queue_key
from peercron.system.serialization.json_conversion import from_json, to_json
from peercron.system.serialization.lost_subclasses import lost_subclasses
from peercron.system.serialization.pydantic_models import is_model
from peercron.system.serialization.type_hints import evaluated, signature_of
from peercron.units import Duration

P = ParamSpec("P")
#: The parameters of a job function except the context. A queue item or `peercron job run` supplies their values.
Q = ParamSpec("Q")
R = TypeVar("R", covariant=True)
T = TypeVar("T")
#: The result of a call.
V = TypeVar("V", covariant=True)
#: The return type of an `async def`.
Awaited = Coroutine[Any, Any, T]
#: Any function. Its arguments are checked when the job runs.
Run = Callable[..., Any]
#: A parameter without an annotation has the type of its default, if this type is listed here.
VALUES: Final = (str, int, float, bool, bytes, list, dict, tuple, set, date, datetime, timedelta)
#: Kinds of parameters that cannot be passed by keyword. A function with such a parameter is called with the context as
#: its only argument.
_WITHOUT_NAME: Final = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.POSITIONAL_ONLY)

log = logging.getLogger(__name__)


class ArgumentError(TypeError):
    """The params of a run do not fit the function. Users see the message without a traceback."""


class Caller(Protocol[Q, V]):
    """A job with the options of `using`. All arguments of these methods are the function's."""

    async def enqueue(self, *args: Q.args, **kwargs: Q.kwargs) -> Call[V]: ...

    def enqueue_sync(self, *args: Q.args, **kwargs: Q.kwargs) -> Call[V]: ...


class _Callee(Protocol[Q, V]):
    """The methods that put calls into the queue of a job. `CallableClass` describes them."""

    # If a call has `delay` or `key`, type checkers cannot check the arguments that are meant for the function.
    @overload
    async def enqueue(self, *args: Q.args, **kwargs: Q.kwargs) -> Call[V]: ...
    @overload
    async def enqueue(self, *, delay: Duration, key: str | None = None, **arguments: object) -> Call[V]: ...
    @overload
    async def enqueue(self, *, key: str, **arguments: object) -> Call[V]: ...

    @overload
    def enqueue_sync(self, *args: Q.args, **kwargs: Q.kwargs) -> Call[V]: ...
    @overload
    def enqueue_sync(self, *, delay: Duration, key: str | None = None, **arguments: object) -> Call[V]: ...
    @overload
    def enqueue_sync(self, *, key: str, **arguments: object) -> Call[V]: ...

    def using(
        self, *, delay: Duration | None = None, at: datetime | None = None, key: str | None = None, priority: int = 0
    ) -> Caller[Q, V]: ...

    async def cancel(self, call: int | str, /) -> bool: ...

    def cancel_sync(self, call: int | str, /) -> bool: ...

    async def reschedule(
        self, call: int | str, /, *, at: datetime | None = None, delay: Duration | None = None
    ) -> bool: ...

    def reschedule_sync(
        self, call: int | str, /, *, at: datetime | None = None, delay: Duration | None = None
    ) -> bool: ...

    def get_call(self, id_: int, /) -> Call[V]: ...


class _Function(Protocol[P, R]):
    #: Name of the function.
    __name__: str

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R:
        """Call the function here and now."""
        ...


class JobFunction(_Function[P, R], _Callee[Q, Any], Protocol[P, Q, R]):
    """A job class that a decorator has made from a function. It can still be called like the function."""


class QueueFunction(_Function[P, R], _Callee[Q, V], Protocol[P, Q, R, V]):
    """A JobFunction of `@job`. Its calls have results of the type V, also if the function returns a coroutine."""


class Decorator(Protocol):
    """Turns a function into a job."""

    @overload
    def __call__(
        self, function: Callable[Concatenate[RunContext, Q], T], /
    ) -> JobFunction[Concatenate[RunContext, Q], Q, T]: ...
    @overload
    def __call__(
        self, function: Callable[Concatenate[PlainRunContext, Q], T], /
    ) -> JobFunction[Concatenate[PlainRunContext, Q], Q, T]: ...
    @overload
    def __call__(self, function: Callable[P, T], /) -> JobFunction[P, P, T]: ...


class QueueDecorator(Protocol):
    """Turns a function into a job with a queue."""

    @overload
    def __call__(
        self, function: Callable[Concatenate[RunContext, Q], Awaited[T]], /
    ) -> QueueFunction[Concatenate[RunContext, Q], Q, Awaited[T], T]: ...
    @overload
    def __call__(
        self, function: Callable[Concatenate[PlainRunContext, Q], Awaited[T]], /
    ) -> QueueFunction[Concatenate[PlainRunContext, Q], Q, Awaited[T], T]: ...
    @overload
    def __call__(self, function: Callable[Q, Awaited[T]], /) -> QueueFunction[Q, Q, Awaited[T], T]: ...
    @overload
    def __call__(
        self, function: Callable[Concatenate[RunContext, Q], T], /
    ) -> QueueFunction[Concatenate[RunContext, Q], Q, T, T]: ...
    @overload
    def __call__(
        self, function: Callable[Concatenate[PlainRunContext, Q], T], /
    ) -> QueueFunction[Concatenate[PlainRunContext, Q], Q, T, T]: ...
    @overload
    def __call__(self, function: Callable[Q, T], /) -> QueueFunction[Q, Q, T, T]: ...


#: A job in Python code: a class, or a decorated function.
AnyJob = type[Job] | JobFunction[..., ..., object]


class CallableClass(type):
    """Metaclass of the job classes that the decorators make. Such a class can be called like the decorated function."""

    #: The decorated function.
    _function: Run

    def __call__(cls, *args: Any, **kwargs: Any) -> Any:
        """Call the decorated function.

        If the function requires arguments, a call without any cannot be meant for it. Such a call returns an instance
        of the job class, as with an ordinary class.
        """
        if not args and not kwargs and any(_is_required(each) for each in _parameters(cls._function)):
            return super().__call__()
        return cls._function(*args, **kwargs)

    if not TYPE_CHECKING:  # with __getattr__, type checkers would accept every name

        def __getattr__(cls, name: str) -> object:
            """Tell those who come from Celery how to call a job."""
            if name in ("delay", "apply_async"):
                advice = f"use `await {cls.__name__}.enqueue(…)` or `{cls.__name__}.enqueue_sync(…)`"
                raise AttributeError(f"the job {cls.__name__} has no {name}: {advice}; `using(…)` takes the options")
            return super().__getattribute__(name)

    def _instance(cls) -> Job:
        """Return an instance of this job class. Unlike `cls()`, this never calls the decorated function."""
        created: Job = super().__call__()
        return created

    async def enqueue(
        cls, /, *args: object, delay: Duration | None = None, key: str | None = None, **more: object
    ) -> Call[Any]:
        """Put a call with these arguments into the job's queue, and return it when the cluster has stored it.

        A node then calls the function with the arguments. `using` describes `delay` and `key`.

        This method works anywhere a `Client` works, and in a LocalCluster.

        Raises:
            TypeError: the job has no queue, the function does not take these arguments, or a model would arrive as
                its base class.
            ValueError: the arguments are longer than ITEM_VARIABLE_BYTES_MAX as JSON.
            ConfigError: another function has the same name or queue, and would get the call.
        """
        return await _with_keywords(cls, args, more, Options(delay=delay, key=key)).enqueue(*args, **more)

    def enqueue_sync(
        cls, /, *args: object, delay: Duration | None = None, key: str | None = None, **more: object
    ) -> Call[Any]:
        """Put a call into the job's queue, and block until the cluster has stored it; see `enqueue`."""
        return _with_keywords(cls, args, more, Options(delay=delay, key=key)).enqueue_sync(*args, **more)

    def using(
        cls, *, delay: Duration | None = None, at: datetime | None = None, key: str | None = None, priority: int = 0
    ) -> CallerWithOptions:
        """Return an object whose `enqueue` and `enqueue_sync` have these options.

        Args:
            delay: the call starts after this time at the earliest.
            at: instead of `delay`, the call starts at this instant at the earliest. It needs a time zone.
            key: prevents duplicates. If a call with this key is in the queue or has recently ended, it is returned,
                and its `added` is False.
            priority: calls with a larger number start first.
        """
        return CallerWithOptions(cls, Options(delay=delay, at=at, key=key, priority=priority))

    async def cancel(cls, call: int | str, /) -> bool:
        """Cancel a waiting call, given as itself, its id or its key. Returns False if it runs or has ended."""
        return await own_queues().change(_queue_of(cls), _as_sent(call), None)

    def cancel_sync(cls, call: int | str, /) -> bool:
        """Cancel a waiting call; see `cancel`."""
        return own_queues().change_sync(_queue_of(cls), _as_sent(call), None)

    async def reschedule(cls, call: int | str, /, *, at: datetime | None = None, delay: Duration | None = None) -> bool:
        """Move a waiting call to an instant, or to a delay from now; without both, to now. Otherwise like `cancel`."""
        return await own_queues().change(_queue_of(cls), _as_sent(call), Options(at=at, delay=delay))

    def reschedule_sync(cls, call: int | str, /, *, at: datetime | None = None, delay: Duration | None = None) -> bool:
        """Move a waiting call; see `reschedule`."""
        return own_queues().change_sync(_queue_of(cls), _as_sent(call), Options(at=at, delay=delay))

    def get_call(cls, id_: int, /) -> Call[Any]:
        """Return the call of this job that has this id, for example in another request or process."""
        return call_of(id_, _queue_of(cls), cls._returned_value)

    def _returned_value(cls, value: object) -> object:
        """Convert JSON to the type that the function is annotated to return. JSON that does not fit stays as it is."""
        try:
            return from_json(value, _result_type(cls._function), cls.__name__)
        except TypeError:
            return value

    def _check_result(cls, value: object) -> None:
        """Warn if a caller would get a base class of the result. The work is done, so the run must not fail."""
        if isinstance(value, str | int | float | None) or (kind := _result_type(cls._function)) is object:
            return
        with suppress(Exception):  # the trial runs the validators of the application
            for own, base in lost_subclasses(value, kind):
                log.warning("%s: its result: %s", cls.__name__, _loss_in_words(own, base, "return"))


class CallerWithOptions:
    """Implements `Caller`."""

    def __init__(self, kind: CallableClass, options: Options) -> None:
        self._kind, self._queue = kind, _queue_of(kind)
        is_once = has_one_run(getattr(kind, "retry", None), getattr(kind, "guarantee", None))
        self._options = replace(options, key=_as_sent(options.key), callee=cast("type[Job]", kind), has_one_run=is_once)

    async def enqueue(self, /, *args: object, **named: object) -> Call[Any]:
        arguments = self._arguments(args, named)
        return self._call(await own_queues().put(self._queue, arguments, self._options))

    def enqueue_sync(self, /, *args: object, **named: object) -> Call[Any]:
        return self._call(own_queues().put_sync(self._queue, self._arguments(args, named), self._options))

    def _call(self, put: Put) -> Call[Any]:
        call = self._kind.get_call(put.id)
        call.added = put.added
        return call

    def _arguments(self, args: tuple[object, ...], named: dict[str, object]) -> dict[str, object]:
        arguments = _bind(self._kind._function, args, named)  # noqa: SLF001 - hidden from users, not from this module
        check_size(self._kind.__name__, arguments)
        _check_classes(self._kind._function, arguments)  # noqa: SLF001
        return arguments


def _with_keywords(
    kind: CallableClass, args: tuple[object, ...], named: dict[str, object], options: Options
) -> CallerWithOptions:
    """Return the caller for options that were given among the arguments. Raises TypeError if one is ambiguous."""
    caller, function = CallerWithOptions(kind, options), kind._function  # noqa: SLF001
    for name, value in (("delay", options.delay), ("key", options.key)):
        is_parameter = value is not None and name in signature_of(function).parameters
        if is_parameter and name not in _bind(function, args, named):
            advice = f"pass the parameter {name} of {kind.__name__} by its position, or after `.using()`"
            raise TypeError(f"{name}=… belongs to `enqueue` itself: {advice}")
    return caller


def _as_sent(id_or_key: T) -> T:
    """Return an id or a key as JSON has it. A UUID thus is a key, although `int` would make an id of it."""
    return cast("T", to_json(id_or_key))


def _queue_of(kind: CallableClass) -> str:
    """Return the key of a job's queue. Raises TypeError if it has none."""
    if not (queue := queue_key(cast("type[Job]", kind))):
        raise TypeError(
            f"{kind.__name__} has no queue: decorate it with @peercron.job, or start it with `peercron job run`"
        )
    return queue


class FunctionJob(Job, metaclass=CallableClass):
    """The base of the job classes that the decorators make."""

    abstract = True


def cron(expression: str, *, tz: str | None = None, **keys: Unpack[JobKeys]) -> Decorator:
    """Turn a function into a job that runs when a cron expression matches. `keys` are further keys of jobs.toml.

    @cron("0 2 * * *", tz="Europe/Berlin")
    async def nightly_report(day: str = "today"): ...
    """
    _check_is_called("cron", expression, '"0 2 * * *"')
    return _decorator(schedule=expression, **_with_zone(tz, keys))


def every(period: Duration, *, tz: str | None = None, **keys: Unpack[JobKeys]) -> Decorator:
    """Turn a function into a job that runs at a fixed interval, as in `@every("30s")`.

    `period` may also be a timedelta or a number of seconds. `keys` are further keys of jobs.toml.
    """
    _check_is_called("every", period, '"30s"')
    given = timedelta(seconds=period) if isinstance(period, int | float) else period
    return _decorator(every=given, **_with_zone(tz, keys))


def once(at: datetime | str, *, tz: str | None = None, **keys: Unpack[OnceKeys]) -> Decorator:
    """Turn a function into a job that runs once. `keys` are further keys of jobs.toml.

    `at` is a datetime, or text like "2026-12-01T10:00:00Z". If it has no offset, it is a local time in the zone `tz`.
    """
    _check_is_called("once", at, '"2026-12-01T10:00:00Z"')
    return _decorator(at=at, **_with_zone(tz, keys))


@overload
def job(function: None = None, /, **keys: Unpack[JobKeys]) -> QueueDecorator: ...
@overload
def job(
    function: Callable[Concatenate[RunContext, Q], Awaited[T]], /
) -> QueueFunction[Concatenate[RunContext, Q], Q, Awaited[T], T]: ...
@overload
def job(
    function: Callable[Concatenate[PlainRunContext, Q], Awaited[T]], /
) -> QueueFunction[Concatenate[PlainRunContext, Q], Q, Awaited[T], T]: ...
@overload
def job(function: Callable[Q, Awaited[T]], /) -> QueueFunction[Q, Q, Awaited[T], T]: ...
@overload
def job(function: Callable[Concatenate[RunContext, Q], T], /) -> QueueFunction[Concatenate[RunContext, Q], Q, T, T]: ...
@overload
def job(
    function: Callable[Concatenate[PlainRunContext, Q], T], /
) -> QueueFunction[Concatenate[PlainRunContext, Q], Q, T, T]: ...
@overload
def job(function: Callable[Q, T], /) -> QueueFunction[Q, Q, T, T]: ...
def job(function: Run | None = None, /, **keys: object) -> object:
    """Turn a function into a job without a schedule. It runs when `enqueue` or `peercron job run` starts it.

    @job
    async def send_mail(to: str, copies: int = 1): ...

    await send_mail.enqueue(to="ops@example.org")
    """
    if function is None:
        return functools.partial(cast("Run", job), **keys)
    kind: Any = _decorator(**keys)(function)
    if not hasattr(kind, "queue"):
        kind.queue = name_of(kind)
    return kind


def _check_is_called(decorator: str, argument: object, example: str) -> None:
    """Raise TypeError if the decorator is used without arguments, such as `@every` instead of `@every("30s")`."""
    if callable(argument):
        raise TypeError(f"@{decorator} needs to know when the job runs: write @{decorator}({example})")


def _with_zone(tz: str | None, keys: Mapping[str, object]) -> Mapping[str, object]:
    return keys if tz is None else {**keys, "timezone": tz}


def _without_retries(keys: dict[str, Any]) -> dict[str, Any]:
    """Let `retry=False` or 0 make an exception, which has the exit code 1, final for any item and on any node."""
    codes = keys.get("exit_codes") or {}
    if keys.get("retry") != 0:
        return keys
    return keys | {"retry": 0, "exit_codes": codes if "retry" in codes else {"no_retry": [1], **codes}}


def _decorator(**keys: object) -> Decorator:
    def make_class(function: Run) -> Any:
        if isinstance(function, type) or not hasattr(function, "__qualname__"):
            raise TypeError(f"{function!r} is not a function: write only one decorator of peercron, above a `def`")
        if isinstance(params := keys.get("params"), Mapping):
            _check_classes(function, params)
        own = {"__module__": function.__module__, "__qualname__": function.__qualname__, "__doc__": function.__doc__}
        run = {"run": staticmethod(with_arguments(function)), "_function": staticmethod(function)}
        kind: Any = CallableClass(function.__name__, (FunctionJob,), own | _without_retries(keys) | run)
        FUNCTIONS.add(kind)
        return kind

    return make_class


def _bind(function: Run, args: tuple[object, ...], named: dict[str, object]) -> dict[str, object]:
    """Return the arguments by name, without the context. Raises TypeError if they do not fit the parameters."""
    signature = signature_of(function)
    alone = len(signature.parameters) == 1
    given = [each for each in signature.parameters.values() if not _wants_context(each, alone=alone)]
    if (args or named) and alone and not given:
        (name,) = signature.parameters
        advice = f"add a parameter, or annotate {name} with the type of its value"
        raise TypeError(f"{function.__name__}: its only parameter, `{name}`, gets the context: {advice}")
    unknown = [name for name in named if name not in signature.parameters]
    if unknown and all(each.kind is not each.VAR_KEYWORD for each in given):
        raise TypeError(f"{function.__name__} has no parameter {unknown[0]}")
    try:
        bound = signature.replace(parameters=given).bind(*args, **named)
    except TypeError as error:
        raise TypeError(f"{function.__name__}: {error}") from None
    found = dict(bound.arguments)
    for parameter in given:
        if found and parameter.kind in _WITHOUT_NAME:
            advice = "replace it with normal parameters; if it comes from a decorator, use functools.wraps there"
            raise TypeError(f"{function.__name__}: the parameter {parameter} cannot be given by name: {advice}")
        if parameter.kind is parameter.VAR_KEYWORD:
            found |= found.pop(parameter.name, {})
    return found


def _check_classes(function: Run, arguments: Mapping[str, object]) -> None:
    """Raise TypeError if a model would arrive as its base class. Warn of a dataclass, which release 0.4.0 accepted."""
    parameters = {each.name: each for each in _parameters(function)}
    further = next((each for each in parameters.values() if each.kind is each.VAR_KEYWORD), None)
    for name, value in arguments.items():
        if isinstance(value, str | int | float | None) or (parameter := parameters.get(name, further)) is None:
            continue
        for own, base in lost_subclasses(value, _type_of(function, parameter)):
            message = f"{function.__name__}: {name}: {_loss_in_words(own, base, 'pass')}"
            if is_model(own):
                raise TypeError(message)
            log.warning("%s", message)


def _loss_in_words(own: type, base: type, verb: str) -> str:
    return (
        f"{own.__name__} would arrive as its base class {base.__name__}, because the annotation decides the class; "
        f"write `{base.__name__} | {own.__name__}` there if their fields differ, or {verb} a {base.__name__}"
    )


def with_arguments(function: Run) -> Run:
    """Return a function that takes the context and calls `function` with its arguments.

    If the run has a queue item that is a JSON object, its fields are the arguments. Otherwise the run's params are.

    A parameter gets the context in any of these cases:
    - Its annotation names a RunContext.
    - It is positional, has no default, and is named `ctx`.
    - It is positional, has neither a default nor an annotation, and is the only parameter.
    """
    parameters = _parameters(function)
    if len(parameters) == 1 and _wants_context(parameters[0], alone=True):
        return function
    if any(each.kind in _WITHOUT_NAME for each in parameters):
        return function

    if inspect.iscoroutinefunction(function):

        @functools.wraps(function)
        async def run_coroutine(ctx: Any) -> Any:
            return await function(**arguments_of(function, ctx))

        return run_coroutine

    @functools.wraps(function)
    def run(ctx: Any) -> Any:
        return function(**arguments_of(function, ctx))

    return run


def arguments_of(function: Run, ctx: Any) -> dict[str, Any]:
    """Return the arguments for a run. Raises ArgumentError if one is missing or has the wrong type.

    Unknown params are ignored, because a webhook call may have more fields than the function needs. If an unknown
    param looks like a typo, a warning is logged.
    """
    given: Mapping[str, Any] = ctx.item if isinstance(ctx.item, dict) else ctx.params
    found: dict[str, Any] = {}
    parameters = _parameters(function)
    if ctx.facts.item_too_long and not any(_wants_context(each, alone=False) for each in parameters):
        problem = f"item {ctx.item_id} is longer than {ITEM_VARIABLE_BYTES_MAX} bytes, which is too long for arguments"
        raise ArgumentError(
            f"{function.__name__}: {problem}; add a parameter ctx, and read the item over HTTP by its ID, ctx.item_id"
        )
    names = {each.name for each in parameters}
    if all(each.kind is not each.VAR_KEYWORD for each in parameters):
        for name in sorted(given.keys() - names):
            for meant in get_close_matches(name, names - given.keys(), n=1):
                ctx.log.warning(
                    "%s has no param %s, so it is ignored; did you mean %s?", function.__name__, name, meant
                )
    for parameter in parameters:
        name = parameter.name
        if parameter.kind is parameter.VAR_KEYWORD:
            found |= {key: _argument(function, parameter, key, given[key]) for key in given if key not in found}
        elif _wants_context(parameter, alone=False):
            found[name] = ctx
        elif name in given:
            found[name] = _argument(function, parameter, name, given[name])
        elif _is_required(parameter):
            command = f"peercron job run {ctx.job.removeprefix('default/')} --param {name}=VALUE"
            raise ArgumentError(f"{function.__name__} needs the param {name}: give it a default, or use {command}")
    return found


def _argument(function: Run, parameter: inspect.Parameter, name: str, value: object) -> object:
    try:
        return from_json(value, _type_of(function, parameter), f"{function.__name__}: {name}")
    except TypeError as error:
        if parameter.kind is parameter.VAR_KEYWORD:  # it also gets the fields that a webhook sends unasked
            return value
        raise ArgumentError(str(error)) from None


def _parameters(function: Run) -> list[inspect.Parameter]:
    try:
        return list(signature_of(function).parameters.values())
    except (TypeError, ValueError):  # a function in C may have no signature: pass it the context
        return [inspect.Parameter("ctx", inspect.Parameter.POSITIONAL_OR_KEYWORD)]


def _is_required(parameter: inspect.Parameter) -> bool:
    return parameter.default is parameter.empty and parameter.kind not in (
        parameter.VAR_POSITIONAL,
        parameter.VAR_KEYWORD,
    )


def _wants_context(parameter: inspect.Parameter, *, alone: bool) -> bool:
    """Return whether a parameter gets the context. `alone`: True if the function has no other parameter."""
    hint = parameter.annotation
    if "RunContext" in str(hint):  # the annotation may be text, a ForwardRef, or a union with None
        return True
    if not _is_required(parameter) or parameter.kind is parameter.KEYWORD_ONLY:
        return False
    return parameter.name == "ctx" or (alone and hint is parameter.empty)


def _result_type(function: Run) -> Any:
    try:
        hint = signature_of(function).return_annotation
    except (TypeError, ValueError):  # a function in C may have no signature
        return object
    return _type_of(function, inspect.Parameter("returned", inspect.Parameter.KEYWORD_ONLY, annotation=hint))


def _type_of(function: Run, parameter: inspect.Parameter) -> Any:
    """Return the type of a parameter: from its annotation, or else from its default. `object` stands for any type."""
    if parameter.annotation is not parameter.empty:
        return evaluated(parameter.annotation, getattr(inspect.unwrap(function), "__globals__", {}))
    return type(parameter.default) if isinstance(parameter.default, VALUES) else object
