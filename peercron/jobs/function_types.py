"""The types of a decorated function, for type checkers. `callable_class` implements it."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from datetime import datetime
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, Protocol, TypeVar, overload

from peercron.jobs.calls import Call
from peercron.jobs.context import PlainRunContext, RunContext
from peercron.jobs.job_class import Job
from peercron.units import Duration

if TYPE_CHECKING:
    from uuid import UUID

P = ParamSpec("P")
#: The parameters of a job function except the context. A queue item or `peercron job run` supplies their values.
Q = ParamSpec("Q")
R = TypeVar("R", covariant=True)
T = TypeVar("T")
#: The result of a call.
V = TypeVar("V", covariant=True)
#: The return type of an `async def`.
Awaited = Coroutine[Any, Any, T]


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
        self,
        *,
        delay: Duration | None = None,
        at: datetime | None = None,
        key: str | None = None,
        priority: int = 0,
        group: str | int | UUID | None = None,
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
