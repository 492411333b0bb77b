"""Locks: mutual exclusion between programs on all servers."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum

from peercron.core.struct_rows import as_struct
from peercron.first_use import dataclass


class LockKind(StrEnum):
    """How many owners can hold the lock at the same time."""

    MUTEX = "mutex"  # One owner.
    SEMAPHORE = "semaphore"  # As many owners as the lock has permits.
    RW = "rw"  # One writer, or any number of readers. The claims of readers are `shared`.


@dataclass(frozen=True, slots=True)
class Lock:
    """A lock that is held, waited for, or still blocked after the loss of a grant. Unused locks are not stored."""

    kind: LockKind = LockKind.MUTEX
    permits: int = 1


@as_struct
class Claim:
    """An owner's request for a lock. Each `Waiter` and each `Grant` contains its claim."""

    #: Name of the owner, such as "host/process/thread". It is shown to users, and used for deadlock detection.
    owner: str
    #: How long a grant is valid without a renewal. 0: as long as the owner's client session or attempt lasts.
    ttl_ms: int
    #: Id of the request, chosen by the client. A request that repeats this id makes no second claim.
    request: str
    shared: bool = False
    #: How long the lock stays blocked after the grant is lost. A release frees the lock at once.
    delay_ms: int = 0
    #: Id of a client session. When that session ends, the lock is released. 0: no session.
    client: int = 0
    #: Id of the run that claims the lock. The lock is released when the run's attempt ends. Empty: no run claims it.
    run_id: str = ""
    #: Token of the run's attempt. 0: there is none, for example because the run still waits for the lock of its job.
    attempt: int = 0

    @property
    def owner_or_run(self) -> str:
        """Return the owner's name for deadlock detection, in which all processes of a run count as one owner."""
        return f"run {self.run_id}" if self.run_id else self.owner


@as_struct
class Grant:
    """A grant of a lock.

    The token of a grant is the index of the command that created the grant. `ClusterState.lock_grants` has the grants
    of each lock by their tokens. If a grant has a lease, the token is also the id of the lease.
    """

    claim: Claim
    granted_ms: int
    #: Index of the latest AcquireLock command for this claim (a client may send several). A ForsakeLock that names
    #: an earlier index does not release the grant. Unused for grants from a job's `lock` setting.
    served: int
    #: Id of the waiter that got the grant. 0: the claim did not have to wait.
    waiter: int = 0
    #: 0: the grant is valid. Otherwise the grant was lost, and blocks the lock until this instant.
    free_ms: int = 0


@as_struct
class Waiter:
    """A waiter in the queue of a lock. Its id is the index of the command that created the waiter."""

    claim: Claim
    since_ms: int
    #: Index of the last AcquireLock command for this claim, as in `Grant.served`.
    served: int
    #: The member that handles the client's request, and that member's session. When the session ends, the waiter is
    #: removed. Both fields are unset if the waiter is a run.
    member: str = ""
    session: int = 0

    @property
    def is_run(self) -> bool:
        """Return whether the waiter is a run that waits for its job's lock.

        Such a run gets the lock from the same command that assigns it to a node.
        """
        return bool(self.claim.run_id) and not self.claim.attempt


def has_room(lock: Lock, grants: Iterable[Grant], now_ms: int, *, shared: bool) -> bool:
    """Return whether the lock has room for another grant. A lost grant counts as held until its `free_ms`.

    `shared`: whether the new grant is for a reader. Only locks of kind RW have readers.

    >>> has_room(Lock(LockKind.SEMAPHORE, 2), [Grant(Claim("a", 1_000, "r"), 0, 1)], 0, shared=False)
    True
    """
    taken = [grant for grant in grants if not grant.free_ms or grant.free_ms > now_ms]
    if shared:
        return all(grant.claim.shared for grant in taken)
    return len(taken) < lock.permits
