"""Locks: mutexes, semaphores and read/write locks for programs on any host. Each grant has a fencing token."""

from collections.abc import Callable, Mapping
from typing import Annotated, Any, Final, NotRequired, TypedDict

from msgspec import Meta

from peercron.core.limits import LOCK_DELAY_MS, LOCK_DELAY_MS_MAX, OWNER_LENGTH_MAX, PERMITS_MAX
from peercron.core.model.locks import LockKind
from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import Access, Endpoint, NoQuery, Reads
from peercron.formats.api.field_types import (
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
    Query,
    ValueOf,
)
from peercron.formats.api.parameters import After, OnlyNamespace, text
from peercron.units import format_duration

TTL_MS = 30_000
LOCKS_LISTED = 1_000
LOCKS_LISTED_MAX = 10_000
#: How many waiters of a lock are listed. `waiting` counts all of them.
WAITERS_LISTED = 100


class ClaimView(TypedDict):
    """The fields that holders and waiters share."""

    owner: str
    shared: bool
    ttl_ms: Number | None
    client: Number | None
    run: str | None


class Holder(ClaimView):
    """A holder of a lock.

    shared: true for a reader of a read/write lock
    ttl_ms: lifetime without a renewal; null: the lock ends with its client session or run
    client: id of the holder's client session; the lock ends when this session ends
    run: id of the run that holds the lock; the lock ends when the run's attempt ends
    """

    token: Number
    since: Instant


class LostHolder(Holder):
    """A holder that lost the lock. The lock stays taken until `free_at`."""

    free_at: Instant


class Waiter(ClaimView):
    """A request or a run that waits for a lock.

    node: the node that received the request; empty if the waiter is a run whose job needs this lock
    """

    since: Instant
    node: str


class LockView(TypedDict):
    """A lock with its holders and waiters.

    kind: null if the lock is not in use
    lost: former holders that lost the lock; each still blocks others until its `free_at`
    waiting: number of waiters
    line: the first waiters, in their order
    """

    namespace: str
    name: str
    kind: ValueOf[LockKind] | None
    permits: Number | None
    holders: list[Holder]
    lost: list[LostHolder]
    waiting: Count
    line: list[Waiter]


class LockList(TypedDict):
    """Locks in order of name.

    total: number of locks on all pages
    next: to get the next page, send this text as `after`; left out on the last page
    """

    locks: list[LockView]
    total: Count
    next: NotRequired[str]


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
    ttl: LeaseDuration | None = None
    wait: DurationOrSeconds | None = "0s"
    kind: ValueOf[LockKind] | None = None
    permits: Annotated[int, Meta(ge=1, le=PERMITS_MAX)] = 1
    shared: bool = False
    delay: Delay | None = format_duration(LOCK_DELAY_MS)
    request: str | None = None
    client: Count = 0
    run: str | None = None
    attempt: Count = 0


class TokenBody(JsonObject):
    """The fencing token with which the client holds the lock."""

    token: Number


class Granted(TypedDict):
    """A lock that the client holds.

    token: fencing token; send it with each write to a database, which can then reject writes with smaller tokens
    expires_in: lifetime in seconds, counted from when the request was sent; null: the lock ends with its session or run
    """

    lock: Key
    token: Number
    expires_in: ExpiresIn | None


class Released(TypedDict):
    """A lock that was released.

    released: its fencing token
    """

    lock: Key
    released: Number


class Fence(TypedDict):
    """The newest token of a lock, and whether the token in the request is stale.

    current: the newest token that holds the lock; null if the lock has no holder
    """

    lock: str
    current: Number | None
    token: NotRequired[Count]
    stale: NotRequired[bool]


class LocksQuery(Query):
    namespace: OnlyNamespace | None = None
    after: After = ""
    limit: Annotated[int, Meta(ge=1, le=LOCKS_LISTED_MAX, description="maximum number of locks")] = LOCKS_LISTED


class FenceQuery(Query):
    token: Annotated[int, Meta(description="the token to check")] | None = None


def _default_ttl(schema: dict[str, Any]) -> None:
    """Add the default of `ttl`. The field cannot have it, because it does not apply with `client` or `run`."""
    schema["properties"]["ttl"]["default"] = format_duration(TTL_MS)


REFINED: Final[Mapping[str, Callable[[dict[str, Any]], None]]] = {"AcquireBody": _default_ttl}
_LOCK = "/v1/locks/{namespace}/{name:[^/:]+}"
LIST: Final = Endpoint[LocksQuery, LockList](
    "listLocks", "GET", "/v1/locks", Scope.READ, Access.LIST, reads=Reads.BLOCKING
)
GET: Final = Endpoint[NoQuery, LockView]("getLock", "GET", _LOCK, Scope.READ, Access.PATH, reads=Reads.BLOCKING)
ACQUIRE: Final = Endpoint[AcquireBody, Granted](
    "acquireLock",
    "POST",
    f"{_LOCK}:acquire",
    Scope.DATA,
    Access.PATH,
    example={"owner": "batch/17", "ttl": "30s", "wait": "10s"},
    of_run=False,
)
RENEW: Final = Endpoint[TokenBody, Granted]("renewLock", "POST", f"{_LOCK}:renew", Scope.DATA, Access.PATH)
RELEASE: Final = Endpoint[TokenBody, Released]("releaseLock", "POST", f"{_LOCK}:release", Scope.DATA, Access.PATH)
_NAME: Final = text("name of a lock in the caller's own namespace, or namespace/name", pattern=f"^{IN_NAMESPACE}$")
FENCE: Final = Endpoint[FenceQuery, Fence](
    "checkFence",
    "GET",
    "/v1/fence/{name:.+}",
    Scope.READ,
    Access.PATH,
    reads=Reads.ONCE,
    path_parameters={"name": _NAME},
    extra_errors=(422,),
)
