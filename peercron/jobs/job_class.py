"""The base class of Python jobs, and the functions that run a job class."""

from __future__ import annotations

import asyncio
import inspect
import re
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any, ClassVar, Final

from peercron.client.imported_jobs import note_jobs
from peercron.clock import SystemClock
from peercron.jobs.context import PlainRunContext, RunContext, has_read_cancelled
from peercron.jobs.hooks import run_hooks
from peercron.jobs.signature_defaults import Defaults, report_defaults
from peercron.jobs.source_checksums import source_checksum
from peercron.system.serialization.json_conversion import translated

_WORD_BOUNDARY = re.compile(r"(?<=[a-z0-9])(?=[A-Z])")
#: These keys take effect only in a process of the job's own.
OWN_PROCESS_KEYS: Final = ("memory_max", "processes_max", "env", "env_file", "cwd", "kill_grace")
#: Called with each new job, which they may refuse. They need this module, so the package adds them.
CHECKS: Final[list[Callable[[type[Job]], None]]] = []
RAN_TO_END: Final = "the attempt was ended, but its function has run to its end: its work may be done"


class Job:
    """A job of the cluster. Inherit from this class and write `run`.

    Most keys of jobs.toml can be attributes (`schedule`, `every`, `mode`, `timeout`, `retry`, …). A job without a
    trigger (`schedule`, `every`, `at`, `after`, `queue`, …) runs only on request: `peercron job run NAME`. An
    attribute of the class's own must not have the name of a key.

        class Report(Job):
            name = "nightly-report"
            schedule = "0 2 * * *"
            timeout = "15m"

            async def run(self, ctx):
                ctx.log.info("slot %s, attempt %d", ctx.slot, ctx.attempt)

    With `queue = "mail"` the job processes a queue. Each item starts a run, which finds the payload in `ctx.item`. If
    the run succeeds, the item is removed. Otherwise the item returns to the queue, or becomes a dead letter after too
    many tries. `concurrency` limits how many of these runs there are at a time.

    With `mode = "queue"`, the job fills its queue itself: each slot of its schedule adds one item. The first node that
    can start another run processes the item.

    A plain `def run` runs outside the event loop. The run succeeds when `run` returns. If it raises an exception, the
    run fails, and its output has the traceback.
    """

    #: Name of the job. Default: the name of the class in lower case with dashes. If you set `name`, you can rename the
    #: class without creating a new job.
    name: ClassVar[str] = ""
    #: True: the class is only a base for others and not a job itself. Subclasses do not inherit this.
    abstract: ClassVar[bool] = False
    #: True: `run` is called within the application that started the node, so it can use the application's objects. An
    #: `async def run` shares the event loop, so it must not block. The default `timeout` of such a job is one minute.
    #: False: each run has a process of its own. None: as `Node(in_process=…)` says; see `runs_in_application`.
    in_process: ClassVar[bool | None] = None
    #: When the class was defined, in monotonic seconds. A forked process has the value, and the code, of its parent.
    _defined_s: ClassVar[float] = 0.0
    #: A checksum of the file of its module at that time.
    _source_checksum: ClassVar[int] = 0
    #: True: an earlier job with the same names is gone because of this one.
    _has_replaced: ClassVar[bool] = False

    def __init_subclass__(cls, **keys: Any) -> None:
        super().__init_subclass__(**keys)
        is_copy = "_defined_s" in vars(cls)  # as `dataclass(slots=True)` makes one
        cls._defined_s, cls._source_checksum = SystemClock().monotonic(), source_checksum(cls.__module__)
        if not vars(cls).get("abstract") and not is_copy:
            cls._has_replaced = False
            for check in CHECKS:
                check(cls)
            note_jobs()

    if TYPE_CHECKING:
        #: A class may have `async def run(self, ctx: RunContext)` or `def run(self, ctx: PlainRunContext)`.
        run: ClassVar[Callable[..., object]]
    else:

        def run(self, ctx: RunContext | PlainRunContext) -> object:
            """Do the work of one run.

            `ctx` is a RunContext in a coroutine, and a PlainRunContext in a plain function.
            """
            raise NotImplementedError(f"{type(self).__qualname__} has no run(self, ctx)")


def name_of(kind: type[Job]) -> str:
    """Return the name of a class's job.

    >>> name_of(type("NightlyReport", (Job,), {}))
    'nightly-report'
    >>> name_of(type("_send_mail", (Job,), {}))
    '_send-mail'
    """
    words = kind.__name__.lstrip("_")  # a name must not begin with a dash
    return kind.name or kind.__name__.removesuffix(words) + _WORD_BOUNDARY.sub("-", words).replace("_", "-").lower()


def is_coroutine(run: Callable[..., object]) -> bool:
    """Return whether a job's `run`, or any decorator around it, is `async def`."""
    return inspect.iscoroutinefunction(inspect.unwrap(run, stop=inspect.iscoroutinefunction))


def runs_in_application(kind: type[Job], *, by_default: bool) -> bool:
    """Return whether a job runs in the application's process. `by_default`: the node has `in_process=True`.

    A job that does not say gets a process of its own if it needs one. A timeout does, because nobody can kill a thread.
    """
    if kind.in_process is not None or not by_default:
        return kind.in_process is True
    keys = OWN_PROCESS_KEYS if is_coroutine(kind.run) else (*OWN_PROCESS_KEYS, "timeout")
    return all(getattr(kind, key, None) is None for key in keys)


async def perform(kind: type[Job], context: RunContext, to_thread: Callable[..., Awaitable[Any]] | None = None) -> Any:
    """Run a job once: a coroutine in this event loop, a plain function in a thread. Returns what `run` returns.

    Cancelling this function cancels the coroutine. A thread cannot be cancelled: its `ctx.cancelled` is set, and this
    function waits until the thread ends. `to_thread` replaces `asyncio.to_thread`.
    """
    # If a decorator has made the class from a function, `kind()` may call that function. `kind._instance()` always
    # creates an object of the class.
    job: Job = getattr(kind, "_instance", kind)()
    parameters = _parameters_of(kind)
    if parameters is None:
        await report_defaults(context, lambda: Defaults({}, {}))
    else:
        await report_defaults(context, parameters.defaults, parameters.positional_names(context.facts.item))
    returned = await _run_to_end(job, context, to_thread)
    for_caller = getattr(kind, "_for_caller", None)
    return for_caller(returned) if for_caller and context.facts.is_call else returned


def _parameters_of(kind: type[Job]) -> Any:
    return vars(kind).get("_parameters") if "_keywords" in vars(kind) else None


async def _run_to_end(job: Job, context: RunContext, to_thread: Callable[..., Awaitable[Any]] | None) -> Any:
    if is_coroutine(job.run):
        with run_hooks(context):
            work_of_run: Any = job.run(context)
            return translated(await work_of_run)
    plain = PlainRunContext(context, asyncio.get_running_loop())
    work = asyncio.ensure_future((to_thread or asyncio.to_thread)(_call_to_end, job.run, plain))
    try:
        returned = await asyncio.shield(work)
    except asyncio.CancelledError:
        plain._cancelled.set()  # noqa: SLF001 - the property would count as a read by the function
        returned = await work
        if not isinstance(returned, SystemExit | KeyboardInterrupt):
            if not has_read_cancelled(context):
                context.log.warning(RAN_TO_END)
            raise
    if isinstance(returned, SystemExit | KeyboardInterrupt):
        raise returned
    return returned


def _call_to_end(run: Callable[..., object], context: PlainRunContext) -> object:
    """Call a plain function. If it returns a coroutine, run the coroutine in this thread, and return the result.

    If the function calls `sys.exit`, return the SystemExit, and likewise a KeyboardInterrupt. Raising them in an
    asyncio task would end the event loop, which may belong to an application.

    Raises TypeError for a generator: nobody would iterate over it, so the run would succeed without any work.
    """
    try:
        with run_hooks(context):
            returned = translated(run(context))
            if inspect.iscoroutine(returned):
                return translated(asyncio.run(returned))
    except StopIteration as stop:  # asyncio cannot propagate it from a thread, so the run would never end
        raise RuntimeError("run raised StopIteration").with_traceback(stop.__traceback__) from None
    except (SystemExit, KeyboardInterrupt) as stop:
        return stop
    if inspect.isgenerator(returned) or inspect.isasyncgen(returned):
        raise TypeError(f"{returned.__name__} has a `yield`, so calling it does nothing: remove the `yield`")
    return returned


def describe_error(error: BaseException) -> str:
    """Return the type and the first line of an exception: the reason of a failed run.

    >>> describe_error(ValueError("no such page"))
    'ValueError: no such page'
    """
    try:
        text = str(error).strip().partition("\n")[0]
    except Exception:  # noqa: BLE001 - `__str__` may be code of the job, and fail
        text = "its message cannot be shown"
    return f"{type(error).__name__}: {text}" if text else type(error).__name__
