"""The queues that a call needs from its cluster."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from peercron.units import Duration

if TYPE_CHECKING:
    from peercron.formats.api.queues import CallView
    from peercron.jobs.job_class import Job
    from peercron.system.serialization.json_conversion import JsonValue

#: The statuses of a call that has no outcome yet.
PENDING: Final = frozenset({"queued", "running"})


class TaskCall(NamedTuple):
    """A call of another framework's task, as its caller has made it."""

    #: The job that runs the task.
    job: type[Job]
    task: object
    arguments: dict[str, JsonValue]
    at: datetime | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """How a call waits in its queue."""

    delay: Duration | None = None
    at: datetime | None = None
    key: str | None = None
    priority: int = 0
    #: The text that the cluster stores; see `calls.group_text`. Empty: the call has no group.
    group: str = ""
    #: The job that is called. A put raises ConfigError if another function would get the call; see `name_clashes`.
    callee: type[Job] | None = None
    #: True: the call is not delivered again after a run; see `has_one_run`.
    has_one_run: bool = False
    #: The texts that the hooks around `enqueue` send to the run; see `hooks`.
    headers: Mapping[str, str] = field(default_factory=dict)
    #: Only `InlineCalls` calls this, and only for a call without a `callee`, such as a task of Django.
    describe: Callable[[], TaskCall] | None = field(default=None, compare=False)

    def __post_init__(self) -> None:
        if self.at is not None and self.delay is not None:
            raise TypeError("give either at or delay")
        if self.at is not None and getattr(self.at, "tzinfo", None) is None:
            raise TypeError(f"at: must be a datetime with a time zone; got {self.at!r}")

    @property
    def at_ms(self) -> int | None:
        return None if self.at is None else max(0, math.ceil(self.at.timestamp() * 1_000))

    def delay_from(self, now_ms: int) -> Duration:
        """Return how long the call waits. An instant in the past means at once."""
        return (self.delay or 0) if self.at_ms is None else max(0, self.at_ms - now_ms) / 1_000


def has_one_run(retry: object, guarantee: object) -> bool:
    """Return whether these keys of a job allow each of its calls only one run, as they do for each of its slots."""
    return (retry.get("max") if isinstance(retry, Mapping) else retry) in (0, "0") or guarantee == "at_most_once"


class Put(NamedTuple):
    """The item of a call."""

    id: int
    #: False: an earlier call has its key.
    added: bool


class Queues(Protocol):
    """Stores calls and reads their results: over HTTP, or by function calls in `peercron.testing`.

    `read` and `read_sync` wait up to `wait_s`, which may be infinite, until the call has an outcome.
    """

    async def put(self, queue: str, arguments: object, options: Options) -> Put: ...

    def put_sync(self, queue: str, arguments: object, options: Options) -> Put: ...

    def change_sync(self, queue: str, call: int | str, options: Options | None) -> bool:
        """Reschedule the call with this id or key, or cancel it if `options` is None. Returns whether it waited."""
        ...

    async def change(self, queue: str, call: int | str, options: Options | None) -> bool: ...

    async def read(self, queue: str, id_: int, wait_s: float) -> CallView: ...

    def read_sync(self, queue: str, id_: int, wait_s: float) -> CallView: ...
