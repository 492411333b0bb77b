"""Code of the application that runs around each `enqueue` and around each run, such as a tracer."""

from __future__ import annotations

import inspect
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from typing import TYPE_CHECKING, Any, Final, TypeVar

from peercron.core.limits import CALL_HEADERS_BYTES_MAX

if TYPE_CHECKING:
    from peercron.jobs.context import PlainRunContext, RunContext

#: A hook is a generator function with one `yield`, or it returns a context manager.
Around = Iterator[object] | AbstractContextManager[object]
EnqueueHook = TypeVar("EnqueueHook", bound=Callable[[str, dict[str, str]], Around])
RunHook = TypeVar("RunHook", bound="Callable[[RunContext], Around] | Callable[[PlainRunContext], Around]")

#: The hooks of this process, the outermost first.
ENQUEUE_HOOKS: Final[list[Callable[..., Any]]] = []
RUN_HOOKS: Final[list[Callable[..., Any]]] = []


def around_enqueue(hook: EnqueueHook) -> EnqueueHook:
    """Run `hook(job, headers)` around each `enqueue` of this process. The call is stored at the hook's `yield`.

    The run finds the texts that the hook has put into `headers` before that in `ctx.headers`.
    """
    _register(ENQUEUE_HOOKS, hook)
    return hook


def around_run(hook: RunHook) -> RunHook:
    """Run `hook(ctx)` around each run in this process. The job runs at the hook's `yield`, in the same thread."""
    _register(RUN_HOOKS, hook)
    return hook


def _register(hooks: list[Callable[..., Any]], hook: Callable[..., Any]) -> None:
    inner = inspect.unwrap(hook)
    if inspect.iscoroutinefunction(inner) or inspect.isasyncgenfunction(inner):
        raise TypeError(f"{hook!r} cannot be a hook: write a plain `def` with one `yield`; it serves coroutines too")
    if hook not in hooks:
        hooks.append(hook)


@contextmanager
def enqueue_hooks(job: str) -> Iterator[dict[str, str]]:
    """Enter the hooks around `enqueue`, and give the headers of the call. `job`: "namespace/name"."""
    headers: dict[str, str] = {}
    with _entered(ENQUEUE_HOOKS, str(job), headers):  # a hook gets no subclass of str
        yield _checked(job, headers)


def run_hooks(context: RunContext | PlainRunContext) -> AbstractContextManager[None]:
    """Return a context manager that enters the hooks around a run."""
    return _entered(RUN_HOOKS, context) if RUN_HOOKS else nullcontext()


@contextmanager
def _entered(hooks: Sequence[Callable[..., Any]], *arguments: object) -> Iterator[None]:
    """Enter the hooks. They may replace an exception, but not suppress it: failed work would count as done."""
    failures: list[BaseException] = []
    try:
        with ExitStack() as stack:
            try:
                for hook in tuple(hooks):
                    stack.enter_context(_manager_of(hook, arguments))
                yield
            except BaseException as error:
                failures.append(error)
                raise
        if failures:
            raise failures[0]
    finally:
        failures.clear()  # the traceback refers to this frame: a cycle would keep the job's objects alive


def _manager_of(hook: Callable[..., Any], arguments: tuple[object, ...]) -> AbstractContextManager[object]:
    made = hook(*arguments)
    if inspect.isgenerator(made):
        return contextmanager(lambda: made)()
    if not isinstance(made, AbstractContextManager):
        name = getattr(hook, "__qualname__", hook)
        raise TypeError(f"the hook {name} has no `yield`: add one at the place where the work is to happen")
    return made


def headers_json(headers: Mapping[str, str]) -> str:
    """Return the headers as a call stores them: JSON in ASCII, or "" if there are none."""
    return json.dumps(dict(headers), separators=(",", ":")) if headers else ""


def _checked(job: str, headers: Mapping[Any, Any]) -> dict[str, str]:
    """Return a copy of the headers. Raises TypeError or ValueError if a call cannot store them."""
    for name, value in headers.items():
        if not (isinstance(name, str) and isinstance(value, str)):
            raise TypeError(f"{job}: the header {name!r} of the call must be text; convert it with `str` in the hook")
    if len(headers_json(headers)) > CALL_HEADERS_BYTES_MAX:
        # Any request can bring long baggage, and its call must not fail. The standard of the W3C allows to drop it.
        headers = {name: value for name, value in headers.items() if name != "baggage"}
    if (size := len(headers_json(headers))) > CALL_HEADERS_BYTES_MAX:
        advice = f"leave out or shorten {max(headers, key=lambda name: len(headers[name]))!r:.40} in the hook"
        raise ValueError(f"{job}: {size} bytes of headers; at most {CALL_HEADERS_BYTES_MAX}: {advice}")
    return dict(headers)
