"""The job class of a decorated function: it can be called like the function, and puts calls into its queue."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from types import EllipsisType
from typing import TYPE_CHECKING, Any, Final, TypeVar, cast

from peercron.jobs.arguments import Parameters, Run, loss_in_words
from peercron.jobs.calls import Call, call_of, check_size, group_text, own_queues
from peercron.jobs.interfaces import Options, Put, has_one_run
from peercron.jobs.job_class import Job
from peercron.jobs.missing_await import blocks_without_loop
from peercron.jobs.name_clashes import queue_key
from peercron.system.serialization.json_conversion import DroppedValue, from_json, to_json, translated
from peercron.system.serialization.lost_subclasses import lost_subclasses
from peercron.units import Duration

if TYPE_CHECKING:
    from uuid import UUID

T = TypeVar("T")
#: How Celery and Django put a call.
_FOREIGN_METHODS: Final = ("delay", "apply_async", "delay_on_commit", "apply_async_on_commit", "aenqueue")


class CallableClass(type):
    """Metaclass of the job classes that the decorators make. Such a class can be called like the decorated function."""

    #: The decorated function.
    _function: Run
    _parameters: Parameters

    def __call__(cls, *args: Any, **kwargs: Any) -> Any:
        """Call the decorated function.

        If the function requires arguments, a call without any cannot be meant for it. Such a call returns an instance
        of the job class, as with an ordinary class.
        """
        if not args and not kwargs and cls._parameters.has_required():
            return super().__call__()
        return cls._function(*args, **kwargs)

    if not TYPE_CHECKING:  # with __getattr__, type checkers would accept every name

        def __getattr__(cls, name: str) -> object:
            """Tell those who come from Celery how to call a job."""
            if name in _FOREIGN_METHODS:
                advice = f"use `await {cls.__name__}.enqueue(…)` or `{cls.__name__}.enqueue_sync(…)`"
                raise AttributeError(f"the job {cls.__name__} has no {name}: {advice}; `using(…)` takes the options")
            return super().__getattribute__(name)

    def _instance(cls) -> Job:
        """Return an instance of this job class. Unlike `cls()`, this never calls the decorated function."""
        created: Job = super().__call__()
        return created

    @blocks_without_loop
    async def enqueue(
        cls,
        /,
        *args: object,
        delay: Duration | EllipsisType | None = ...,
        key: str | EllipsisType | None = ...,
        **more: object,
    ) -> Call[Any]:
        """Put a call with these arguments into the job's queue, and return it when the cluster has stored it.

        A node then calls the function with the arguments. `using` describes `delay` and `key`.

        This method works anywhere a `Client` works, and in a LocalCluster. If code without an event loop ignores the
        result, as Django's `on_commit` does, it blocks like `enqueue_sync`.

        Raises:
            TypeError: the job has no queue, the function does not take these arguments, or a model or a dataclass
                would lose fields.
            ValueError: the arguments are longer than ITEM_VARIABLE_BYTES_MAX as JSON.
            ConfigError: another function has the same name or queue, and would get the call.
        """
        caller, named = _with_keywords(cls, args, more, {"delay": delay, "key": key})
        return await caller.enqueue(*args, **named)

    def enqueue_sync(
        cls,
        /,
        *args: object,
        delay: Duration | EllipsisType | None = ...,
        key: str | EllipsisType | None = ...,
        **more: object,
    ) -> Call[Any]:
        """Put a call into the job's queue, and block until the cluster has stored it; see `enqueue`."""
        caller, named = _with_keywords(cls, args, more, {"delay": delay, "key": key})
        return caller.enqueue_sync(*args, **named)

    def using(
        cls,
        *,
        delay: Duration | None = None,
        at: datetime | None = None,
        key: str | None = None,
        priority: int = 0,
        group: str | int | UUID | None = None,
    ) -> CallerWithOptions:
        """Return an object whose `enqueue` and `enqueue_sync` have these options.

        Args:
            delay: the call starts after this time at the earliest.
            at: instead of `delay`, the call starts at this instant at the earliest. It needs a time zone.
            key: prevents duplicates. If a call with this key is in the queue or has recently ended, it is returned,
                and its `added` is False.
            priority: calls with a larger number start first.
            group: this function's calls with the same group run one at a time, in the order of their `enqueue`. A call
                that waits for its delay or for a retry holds up the later ones.
        """
        return CallerWithOptions(cls, Options(delay=delay, at=at, key=key, priority=priority, group=group_text(group)))

    @blocks_without_loop
    async def cancel(cls, call: int | str, /) -> bool:
        """Cancel a waiting call, given as itself, its id or its key. Returns False if it runs or has ended."""
        return await own_queues().change(_queue_of(cls), _as_sent(call), None)

    def cancel_sync(cls, call: int | str, /) -> bool:
        """Cancel a waiting call; see `cancel`."""
        return own_queues().change_sync(_queue_of(cls), _as_sent(call), None)

    @blocks_without_loop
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
            return from_json(value, cls._parameters.result_type(), cls.__name__)
        except TypeError:
            return value

    def _for_caller(cls, value: object) -> object:
        """Return the result of a call, or why its caller cannot get it. The work is done, so the run must not fail."""
        if isinstance(value, str | int | float | None) or (kind := cls._parameters.result_type()) is object:
            return value
        with suppress(Exception):  # the trial runs the validators of the application
            for own, base in lost_subclasses(value, kind):
                return DroppedValue(loss_in_words(own, base, "return"))
        return value


class CallerWithOptions:
    """Implements `Caller`."""

    def __init__(self, kind: CallableClass, options: Options) -> None:
        self.__name__, self._kind, self._queue = kind.__name__, kind, _queue_of(kind)
        is_once = has_one_run(getattr(kind, "retry", None), getattr(kind, "guarantee", None))
        self._options = replace(options, key=_as_sent(options.key), callee=cast("type[Job]", kind), has_one_run=is_once)

    @blocks_without_loop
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
        item = self._kind._parameters.item_of_call(args, named)  # noqa: SLF001 - hidden from users only
        arguments: dict[str, object] = translated(item)
        name = getattr(self._kind, "lock_per", None) if getattr(self._kind, "lock", None) else None
        if isinstance(name, str) and self._kind._parameters.is_given(name, args, named):  # noqa: SLF001
            why = f"lock_per reads only params, so the call would not take the lock of its {name}"
            raise TypeError(f"{self.__name__}: {why}; use using(group=…) instead of lock_per, or `client.jobs.run`")
        check_size(self._kind.__name__, arguments)
        return arguments


def _with_keywords(
    kind: CallableClass, args: tuple[object, ...], named: dict[str, object], options: dict[str, Any]
) -> tuple[CallerWithOptions, dict[str, object]]:
    """Return the caller for options that were given among the arguments, and the keywords for the function.

    If the function has a parameter of an option's name, it gets a None. Any other value raises TypeError. So
    the default of an option is `...`, and not None.
    """
    given = {name: value for name, value in options.items() if value is not ...}
    for name, value in given.items():
        if not kind._parameters.lacks(name, args):  # noqa: SLF001
            continue
        if value is not None:
            advice = f"pass the parameter {name} of {kind.__name__} by its position, or after `.using()`"
            raise TypeError(f"{name}=… belongs to `enqueue` itself: {advice}")
        named = named | {name: None}
    return CallerWithOptions(kind, Options(**given)), named


def _as_sent(id_or_key: T) -> T:
    """Return an id or a key as JSON has it. A UUID thus is a key, although `int` would make an id of it."""
    return cast("T", to_json(id_or_key))


def _queue_of(kind: CallableClass) -> str:
    """Return the key of a job's queue. Raises TypeError if it has none."""
    if not (queue := queue_key(cast("type[Job]", kind))):
        advice = "decorate it with @peercron.job and no trigger, or start it with `peercron job run`"
        raise TypeError(f"{kind.__name__} has no queue: {advice}")
    return queue


class FunctionJob(Job, metaclass=CallableClass):
    """The base of the job classes that the decorators make."""

    abstract = True
