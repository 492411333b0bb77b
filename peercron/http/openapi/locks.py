"""Locks: mutexes, semaphores and read/write locks for programs on any host. Each grant has a fencing token."""

from __future__ import annotations

from typing import Annotated, Final

from msgspec import UNSET, Meta, UnsetType

from peercron.api.field_types import (
    IN_NAMESPACE,
    PRINTABLE,
    Count,
    Duration,
    DurationOrSeconds,
    ExpiresIn,
    Instant,
    JsonObject,
    Key,
    LeaseDuration,
    Number,
)
from peercron.core.limits import LOCK_DELAY_MS_MAX, OWNER_LENGTH_MAX, PERMITS_MAX
from peercron.core.model.locks import LockKind
from peercron.http.openapi.operation import Content, Operation
from peercron.http.openapi.parameters import integer, text
from peercron.http.routes.locks import LOCKS_LISTED, LOCKS_LISTED_MAX


class Holder(JsonObject):
    """A holder of a lock.

    shared: true for a reader of a read/write lock
    ttl_ms: lifetime without a renewal; null: the lock ends with its client session or run
    client: id of the holder's client session; the lock ends when this session ends
    run: id of the run that holds the lock; the lock ends when the run's attempt ends
    """

    token: Number
    since: Instant
    owner: str
    shared: bool
    ttl_ms: Number | None
    client: Number | None
    run: str | None


class LostHolder(Holder, kw_only=True):
    """A holder that lost the lock. The lock stays taken until `free_at`."""

    free_at: Instant


class Waiter(JsonObject):
    """A request or a run that waits for a lock.

    node: the node that received the request; empty if the waiter is a run whose job needs this lock
    """

    since: Instant
    node: str
    owner: str
    shared: bool
    ttl_ms: Number | None
    client: Number | None
    run: str | None


class LockView(JsonObject):
    """A lock with its holders and waiters.

    kind: null if the lock is not in use
    lost: former holders that lost the lock; each still blocks others until its `free_at`
    waiting: number of waiters
    line: the first waiters, in their order
    """

    namespace: str
    name: str
    kind: LockKind | None
    permits: Number | None
    holders: list[Holder]
    lost: list[LostHolder]
    waiting: Count
    line: list[Waiter]


class LockList(JsonObject):
    """Locks in order of name.

    total: number of locks on all pages
    next: to get the next page, send this text as `after`; left out on the last page
    """

    locks: list[LockView]
    total: Count
    next: str | UnsetType = UNSET


Delay = Duration | Annotated[float, Meta(ge=0, le=LOCK_DELAY_MS_MAX / 1_000, description="seconds")]


class AcquireBody(JsonObject):
    """A request to acquire a lock.

    owner: name of the holder, like node/process/thread; for people, and to find deadlocks
    ttl: lifetime without a renewal; not needed if `client` or `run` is given
    wait: how long to wait for the lock
    kind: kind of the lock; the default follows from `shared` and `permits`
    permits: how many holders a semaphore can have at the same time
    shared: acquire a read/write lock for reading
    delay: how long the lock stays taken after its holder was lost
    request: an id for this request; a retry with the same id gets the same grant, or keeps its place in the queue
    client: id of a client session; the lock ends when this session ends
    run: id of a run; the lock ends when the run's attempt ends
    attempt: fencing token of the run's attempt; required if `run` is given
    """

    owner: Annotated[str, Meta(min_length=1, max_length=OWNER_LENGTH_MAX, pattern=PRINTABLE)]
    ttl: LeaseDuration | None = "30s"
    wait: DurationOrSeconds | None = "0s"
    kind: LockKind | None = None
    permits: Annotated[int, Meta(ge=1, le=PERMITS_MAX)] = 1
    shared: bool = False
    delay: Delay | None = "500ms"
    request: str | None = None
    client: Count = 0
    run: str | None = None
    attempt: Count = 0


class TokenBody(JsonObject):
    """The fencing token with which the client holds the lock."""

    token: Number


class Granted(JsonObject):
    """A lock that the client holds.

    token: fencing token; send it with each write to a database, which can then reject writes with smaller tokens
    expires_in: lifetime in seconds, counted from when the request was sent; null: the lock ends with its session or run
    """

    lock: Key
    token: Number
    expires_in: ExpiresIn | None


class Released(JsonObject):
    """A lock that was released.

    released: its fencing token
    """

    lock: Key
    released: Number


class Fence(JsonObject):
    """The newest token of a lock, and whether the token in the request is stale.

    current: the newest token that holds the lock; null if the lock has no holder
    """

    lock: str
    current: Number | None
    token: Count | UnsetType = UNSET
    stale: bool | UnsetType = UNSET


_ACQUIRE: Final = Content(AcquireBody, example={"owner": "batch/17", "ttl": "30s", "wait": "10s"})
_LOCK = "/v1/locks/{namespace}/{name}"
OPERATIONS: Final = {
    "GET /v1/locks": Operation(
        "listLocks",
        {200: LockList},
        parameters={"limit": integer("maximum number of locks", low=1, high=LOCKS_LISTED_MAX, default=LOCKS_LISTED)},
    ),
    f"GET {_LOCK}": Operation("getLock", {200: LockView}),
    f"POST {_LOCK}:acquire": Operation(
        "acquireLock",
        {200: Granted},
        body=_ACQUIRE,
        of_run=False,
    ),
    f"POST {_LOCK}:renew": Operation("renewLock", {200: Granted}, body=TokenBody),
    f"POST {_LOCK}:release": Operation("releaseLock", {200: Released}, body=TokenBody),
    "GET /v1/fence/{name}": Operation(
        "checkFence",
        {200: Fence},
        extra_errors=frozenset({422}),
        parameters={
            "name": text("name of a lock in namespace default, or namespace/name", pattern=f"^{IN_NAMESPACE}$"),
            "token": integer("the token to check"),
        },
    ),
}
