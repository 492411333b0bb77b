"""Commands for locks, and the two possible results of AcquireLock."""

from __future__ import annotations

from peercron.core.command_result import Done
from peercron.core.commands.declaration import NAME, PLACE, Bound, Command, command
from peercron.core.limits import OWNER_LENGTH_MAX
from peercron.core.model.locks import Claim, LockKind
from peercron.core.struct_rows import as_struct


@command(
    "acquire_lock",
    since=2,
    is_data=True,
    bounds={**PLACE, "claim.owner": Bound(OWNER_LENGTH_MAX), "claim.request": NAME},
)
class AcquireLock(Command):
    """Acquire a lock, or wait in its queue. Use `lock_result` to decode the result.

    A client may repeat the command with the same `claim.request`. The client then gets the existing grant, or keeps its
    place in the queue.
    """

    namespace: str
    name: str
    claim: Claim
    #: If the lock is not free, True lets the caller wait in the queue, and False refuses the command (locked).
    wait: bool = False
    kind: LockKind = LockKind.MUTEX
    permits: int = 1
    #: The member that waits on behalf of the client, and that member's session. If this session ends, the waiter leaves
    #: the queue.
    member: str = ""
    session: int = 0


@as_struct
class Granted:
    """The client has the lock."""

    #: Fencing token of the grant.
    token: int
    #: True: this command granted the lock. False: an earlier command with the same `claim.request` granted the lock, so
    #: part of the lease may be over.
    is_new: bool


@as_struct
class Waiting:
    """The client waits in the queue of the lock."""

    #: Id of the waiter.
    waiter: int
    #: Index of the AcquireLock command. To leave the queue, the client sends a ForsakeLock with this index as `served`.
    asked_index: int


def lock_result(done: Done) -> Granted | Waiting:
    """Return the result of AcquireLock. `done.value` is the fencing token as a number, or the waiter's id as text.

    >>> lock_result(Done(7, 7)), lock_result(Done(9, "9"))
    (Granted(token=7, is_new=True), Waiting(waiter=9, asked_index=9))
    """
    if isinstance(done.value, int):
        return Granted(done.value, is_new=done.value == done.index)
    return Waiting(int(done.value or 0), done.index)


@command("grant_lock", since=2)
class GrantLock(Command):
    """Grant a lock to its first waiter, if the lock has room for another owner. The planner proposes this command.

    When a holder loses the lock, its grant still blocks the lock during the lock delay. This command first removes such
    grants if their delay is over.

    If the first waiter is a run, this command grants nothing: a run gets its lock only when it gets an attempt.
    """

    namespace: str
    name: str


@command("release_lock", since=2, is_data=True)
class ReleaseLock(Command):
    """Release a lock. Refused (stale_token) if the lock is not held under this token."""

    namespace: str
    name: str
    token: int


@command("forsake_lock", since=2, is_data=True)
class ForsakeLock(Command):
    """Remove a waiter from the queue of a lock. The result is normally 0.

    If the waiter was granted the lock meanwhile and `release` is False, the waiter keeps the lock. The result is then
    the fencing token of the grant.
    """

    namespace: str
    name: str
    waiter: int
    #: Index of the AcquireLock command to cancel. If the client has repeated its AcquireLock since then, the waiter
    #: belongs to the newer command, and this ForsakeLock changes nothing.
    served: int
    #: Whether to release the lock if the waiter was granted it meanwhile.
    release: bool = False
