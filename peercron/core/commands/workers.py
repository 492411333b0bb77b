"""Commands for workers. A member proposes them on behalf of a worker that is connected to it.

`ExpireSession`, `StopSession`, `SuspectSession`, `ConfirmDown` and `DrainMember` accept the ids of workers too.
"""

from __future__ import annotations

from peercron.core.commands.declaration import Command, command
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.runs import AttemptFinished, AttemptStarted, ExtendAttempt
from peercron.core.model.members import MemberInfo
from peercron.core.model.workers import Fault


@command("open_worker", since=4)
class OpenWorkerSession(Command):
    """Open a new session of a worker, as `OpenSession` does for a member. An unknown worker joins its token's group.

    Refused (removed) if the worker is unknown and has no valid token, or if it was removed. Refused (wiped) if the key
    is not that of the worker with this id.
    """

    info: MemberInfo
    #: Number of the session, larger than the numbers of all earlier sessions of the worker.
    session: int
    #: SHA-256 of the worker's key.
    key_digest: bytes
    lease_ms: int
    #: SHA-256 of the worker's token. Empty: it has shown none. A known worker needs none.
    token_digest: bytes = b""
    #: See `OpenSession.adopt`.
    adopt: tuple[tuple[str, int], ...] = ()
    #: See `Worker.ephemeral`.
    ephemeral: bool = False


@command("set_faults", since=5)
class SetFaults(Command):
    """Replace the faults of a worker. They last until its session ends."""

    worker: str
    session: int
    faults: tuple[Fault, ...]


@command("remove_worker", since=4)
class RemoveWorker(Command):
    """Remove a worker for good. It gets no new work, and its open session is left to expire."""

    member: str  # the `MemberInfo.id` of the worker


@command("remove_offline_workers", since=4)
class RemoveOfflineWorkers(Command):
    """Remove those workers of a group that are offline when the command is applied, at most WORKERS_REMOVED_AT_ONCE."""

    group: str


@command("worker_report", since=4)
class WorkerReport(Command):
    """Apply a report of a worker. The result is that of the report.

    Refused (stale_session) if the session is not open, and (stale_token) if the attempt is not one of this session.
    """

    worker: str
    session: int
    report: AttemptStarted | AttemptFinished | ExtendAttempt | ReportHealth
