"""The `ctx` argument of `Job.run`: what a run knows about itself, and its access to the cluster."""

from __future__ import annotations

import asyncio
import json
import logging
import threading
from collections.abc import Coroutine, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Protocol, TypeVar, Unpack

from peercron.core.limits import CHECKPOINT_BYTES_MAX
from peercron.system.serialization.json_conversion import JsonValue, StoredValue, from_json, to_json, translated

if TYPE_CHECKING:
    from peercron.client import Client, Lock, SyncClient, SyncLock, SyncQueue
    from peercron.client.locks import LockArguments
    from peercron.client.queues import Queue
    from peercron.client.shared_state import State
    from peercron.client.sync import SyncState

T = TypeVar("T")


class Reach(Protocol):
    """How a run reaches its cluster: over HTTP in a real cluster, by function calls in `peercron.testing`."""

    async def checkpoint(self, data: str) -> None:
        """Store this JSON for the next attempt of the run. Raises LeaseLost, Refused or NoLeader."""
        ...

    @property
    def client(self) -> Client:
        """A client for coroutines. Created at the first use, because most runs need none."""
        ...

    @property
    def plain_client(self) -> SyncClient:
        """A client for code that runs in a thread, without `await`. Created at the first use."""
        ...


_NOT_GIVEN = datetime.min.replace(tzinfo=UTC)


@dataclass(frozen=True, slots=True, kw_only=True)
class Facts:
    """The properties of a run and of one attempt. They do not change during the attempt."""

    #: Key of the job: "namespace/name".
    job: str
    #: Id of the run. All attempts have the same one, also the retries of a call, so use it as an idempotency key.
    run_id: str
    #: The time that the run was scheduled for, or the time of the request or event that started it. In UTC.
    slot: datetime
    #: `slot` with the offset of the job's time zone. Its `date()` is the day that the run is for.
    slot_local: datetime = _NOT_GIVEN
    #: Number of the attempt, from 1.
    attempt: int
    #: The fencing token. It grows with every attempt. A resource must refuse a token if it has seen a larger one.
    token: int
    #: Name of the node that the run is on.
    node: str
    #: Parameters of the job and of the request that started the run.
    params: Mapping[str, str] = field(default_factory=dict)
    #: In mode parallel: the index of this run among the runs of its slot, from 0.
    shard_index: int = 0
    #: In mode parallel: the number of runs of the slot.
    shard_count: int = 1
    #: The time at which the attempt times out, in UTC. None: the job has no timeout.
    deadline: datetime | None = None
    #: The last value that an earlier attempt of this run passed to `checkpoint`, or None if none was stored.
    last_checkpoint: JsonValue = None
    #: Payload of the queue item that this run processes: JSON or bytes. None: there is no item.
    item: StoredValue = None
    item_id: int = 0
    #: Body of the webhook call that started the run: a JSON value, or bytes if it is not JSON. None if the run has no
    #: webhook body.
    payload: StoredValue = None
    #: Name of the webhook event, such as "push". Empty if the sender gave no name.
    event: str = ""
    #: The results of the earlier steps of the flow, by job: what `run` returned, or the result that the command wrote.
    results: Mapping[str, dict[str, JsonValue]] = field(default_factory=dict)
    #: True: `enqueue` has put the item, so it has exactly the arguments of a call.
    is_call: bool = False
    #: The texts that the hooks around `enqueue` have added to the call.
    headers: Mapping[str, str] = field(default_factory=dict)
    #: The names in `params` that are only defaults of the flow's first job.
    inherited_params: tuple[str, ...] = ()
    #: With `for_each`: its param, with the element as the list had it. `params` has the element as text.
    typed_params: Mapping[str, JsonValue] = field(default_factory=dict)
    #: The params of the flow that the job's function took when the flow began.
    taken_params: tuple[str, ...] = ()
    #: With `taken_params`: the parameters that the function had at its last import or attempt.
    imported_params: tuple[str, ...] = ()
    #: In the flow of a call: the names in `params` whose text is JSON. None: no call has begun the flow.
    json_params: tuple[str, ...] | None = None
    #: The params from a person that the cluster could not check, because it does not know the function.
    unchecked_params: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        if self.slot_local is _NOT_GIVEN:
            object.__setattr__(self, "slot_local", self.slot)


class _FactsAsAttributes:
    """Gives the context a logger, and an attribute for each field of `Facts`."""

    job: str
    run_id: str
    slot: datetime
    slot_local: datetime
    attempt: int
    token: int
    node: str
    params: Mapping[str, str]
    shard_index: int
    shard_count: int
    deadline: datetime | None
    last_checkpoint: JsonValue
    item: StoredValue
    item_id: int
    payload: StoredValue
    event: str
    results: Mapping[str, dict[str, JsonValue]]
    is_call: bool
    headers: Mapping[str, str]
    inherited_params: tuple[str, ...]
    typed_params: Mapping[str, JsonValue]
    taken_params: tuple[str, ...]
    imported_params: tuple[str, ...]
    json_params: tuple[str, ...] | None
    unchecked_params: tuple[str, ...]
    #: Writes to the output of the attempt.
    log: logging.Logger

    def __init__(self, facts: Facts) -> None:
        self.facts: Facts = facts
        self.log = logging.getLogger(f"peercron.job.{facts.job}")

    if not TYPE_CHECKING:  # with __getattr__, type checkers would accept every name

        def __getattr__(self, name: str) -> object:
            if name == "facts" or name not in Facts.__dataclass_fields__:
                raise AttributeError(f"a run's ctx has no {name!r}")
            return getattr(self.facts, name)

    def item_as(self, kind: type[T]) -> T:
        """Convert the queue item's payload to `kind`, such as a dataclass. Raises TypeError if it does not fit."""
        return from_json(self.item, kind, "item")

    def payload_as(self, kind: type[T]) -> T:
        """Convert the webhook call's body to `kind`, such as a dataclass. Raises TypeError if it does not fit."""
        return from_json(self.payload, kind, "payload")

    def last_checkpoint_as(self, kind: type[T]) -> T | None:
        """Convert `last_checkpoint` to `kind`, such as a dataclass. Return None if there is no checkpoint.

        Raises TypeError if the checkpoint does not fit the type.
        """
        return None if self.last_checkpoint is None else from_json(self.last_checkpoint, kind, "last_checkpoint")


class RunContext(_FactsAsAttributes):
    """The `ctx` of an `async def run`.

    `cancelled` is set when the attempt must end: the run was cancelled, the attempt timed out, the node is stopping, or
    the node has lost the right to run it. The coroutine gets CancelledError at the same moment. If the attempt has a
    process of its own, this process is killed at the latest when the job's `kill_grace` is over.
    """

    def __init__(self, facts: Facts, reach: Reach) -> None:
        super().__init__(facts)
        self.cancelled: asyncio.Event = asyncio.Event()
        self.reach: Reach = reach
        #: True: a plain function has read its `ctx.cancelled`, so it is expected to end by itself.
        self._is_cancellation_read = False

    async def checkpoint(self, value: object) -> None:
        """Store a value for the next attempt: a JSON value or a dataclass.

        If another attempt has to continue the run, it finds the value in `ctx.last_checkpoint`.

        Returns when a majority of the cluster has stored the value, so do not call it a thousand times a second.

        Raises:
            LeaseLost: the cluster no longer counts this attempt as running. Another one may have begun, so stop.
            ValueError, TypeError: the value is not JSON, or longer than CHECKPOINT_BYTES_MAX.
            NoLeader: no leader for 30 s. Only in mode slice or with `on_disconnect = "keep"`; other attempts wait.
            Refused: the cluster refused the checkpoint.
        """
        await self.reach.checkpoint(_encode(value))

    @property
    def client(self) -> Client:
        """A client of the run's cluster, for everything that `ctx` has no method for; see `peercron.Client`."""
        return self.reach.client

    @property
    def state(self) -> State:
        """The shared state: `await ctx.state.incr("search/generation")`; see `peercron.client.shared_state.State`."""
        return self.reach.client.state

    def lock(self, name: str, **how: Unpack[LockArguments]) -> Lock:
        """Return a lock for an `async with` block. Takes the arguments of `peercron.Client.lock`."""
        return self.reach.client.lock(name, **how)

    def queue(self, name: str) -> Queue:
        """Return a queue: `await ctx.queue("mail").put({…}, key=ctx.run_id)`; see `peercron.Client.queue`."""
        return self.reach.client.queue(name)

    def cancel(self) -> None:
        self.cancelled.set()


class PlainRunContext(_FactsAsAttributes):
    """The `ctx` of a plain `def run`, which runs in a thread. Like `RunContext`, but every call blocks."""

    def __init__(self, context: RunContext, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(context.facts)
        self._cancelled = threading.Event()
        self._context, self._loop = context, loop

    @property
    def cancelled(self) -> threading.Event:
        """An event that is set when the attempt must end. A function that has read it is never interrupted."""
        self._context._is_cancellation_read = True  # noqa: SLF001 - hidden from users only
        return self._cancelled

    def checkpoint(self, value: object) -> None:
        """Store a JSON value; see `RunContext.checkpoint`."""
        self._wait(self._context.checkpoint(translated(value)))

    @property
    def client(self) -> SyncClient:
        """A client of the run's cluster; see `RunContext.client` and `peercron.SyncClient`."""
        return self._context.reach.plain_client

    @property
    def state(self) -> SyncState:
        """The shared state: `ctx.state.incr("search/generation")`."""
        return self.client.state

    def lock(self, name: str, **how: Unpack[LockArguments]) -> SyncLock:
        """Return a lock for a `with` block. Takes the arguments of `peercron.SyncClient.lock`."""
        return self.client.lock(name, **how)

    def queue(self, name: str) -> SyncQueue:
        """Return a queue: `ctx.queue("mail").put({…}, key=ctx.run_id)`; see `peercron.SyncClient.queue`."""
        return self.client.queue(name)

    def _wait(self, work: Coroutine[object, object, T]) -> T:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()


def has_read_cancelled(context: RunContext) -> bool:
    """Return whether the plain function of this run, or any code with its `ctx`, has read `ctx.cancelled`."""
    return context._is_cancellation_read  # noqa: SLF001 - hidden from users only


def _encode(value: object) -> str:
    text = json.dumps(value, separators=(",", ":"), allow_nan=False, default=to_json)
    if (size := len(text.encode())) > CHECKPOINT_BYTES_MAX:
        raise ValueError(f"a checkpoint must have at most {CHECKPOINT_BYTES_MAX} bytes; got {size}")
    return text


def payload_value(data: bytes, content_type: str) -> StoredValue:
    """Convert the body of a webhook call for `ctx.payload`: JSON is parsed, and anything else stays bytes.

    >>> payload_value(b'{"ref": "main"}', "application/json"), payload_value(b"ref=main", "text/plain")
    ({'ref': 'main'}, b'ref=main')
    """
    if not data or not content_type.endswith("json"):
        return data
    try:
        value: JsonValue = json.loads(data)
    except (ValueError, RecursionError):  # for example JSON in Latin-1, whose charset is not known here
        return data
    return value
