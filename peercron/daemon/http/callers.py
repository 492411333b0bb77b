"""The sender of a request, and the rights of a sender that has the credential of a run."""

from __future__ import annotations

from typing import Final

from peercron.core.access import Rights, rights_from
from peercron.core.model.tokens import Scope
from peercron.core.struct_rows import as_struct
from peercron.daemon.http.caller_limits import CallerLimits, worker_run
from peercron.errors import Refused
from peercron.node.port import NodePort

#: Rights of the PEERCRON_TOKEN of a running attempt. With this token the attempt can also save its checkpoint, and
#: acquire locks that end with the attempt.
RUN_RIGHTS: Final = rights_from([Scope.DATA])


class AttemptEnded(Refused):
    """The request has the credential of an attempt that has ended or was superseded."""

    status = 401


@as_struct
class Caller:
    """The sender of a request: a name for messages, and its rights."""

    name: str
    rights: Rights
    #: Further limits, if the sender is a run on a worker.
    limits: CallerLimits | None = None


def running_attempt(node: NodePort, run_id: str, token: int) -> Caller:
    """Return the `Caller` for a running attempt. Raises AttemptEnded if the attempt is no longer running.

    An attempt of mode `slice` may be missing from the replicated state. In that case, only the node that runs the
    attempt accepts its credential.
    """
    run = node.state.runs.get(run_id)
    is_live = run is not None and run.live_attempt is not None and run.live_attempt.token == token
    if not is_live and not node.runs_here(run_id, token):
        raise AttemptEnded(
            "stale_token", f"this attempt of run {run_id} has ended, so its credential is no longer valid"
        )
    check_not_removed(node, run_id)
    if (limits := worker_run(node.state, run_id)) is not None:
        return Caller(f"run {run_id}", rights_from([], [(Scope.DATA, limits.namespace)]), limits)
    return Caller(f"run {run_id}", RUN_RIGHTS)


def check_not_removed(node: NodePort, run_id: str) -> None:
    """Raise AttemptEnded if the run's live attempt is on a removed worker, which may have been stolen."""
    run = node.state.runs.get(run_id)
    worker = node.state.workers.get(run.live_attempt.member) if run is not None and run.live_attempt else None
    if worker is not None and worker.removed:
        why = f"worker {worker.info.name} was removed, so the credential of run {run_id} is no longer valid"
        raise AttemptEnded("stale_token", why)
