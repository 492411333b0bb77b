"""The sender of a request, and the rights of a sender that has the credential of a run."""

from __future__ import annotations

from typing import Final

from peercron.access.rights import Rights, rights_from
from peercron.core.model.task_kinds import HttpTask, has_shared_data, is_isolated
from peercron.core.model.tokens import Scope
from peercron.core.queries.namespaces import namespace_of_uid
from peercron.core.struct_rows import as_struct
from peercron.errors import NoLeader, Refused
from peercron.http_api.auth.caller_limits import CallerLimits
from peercron.node.port import NodePort

#: Rights of the PEERCRON_TOKEN of a running attempt that has no `CallerLimits`. With this token the attempt can also
#: save its checkpoint, and acquire locks that end with the attempt.
RUN_RIGHTS: Final = rights_from([Scope.DATA])
_OWN_TOKEN: Final = "an access token with the scopes that it needs"
_FOR_SERVICE: Final = f"give the called service {_OWN_TOKEN}"
_FOR_COMMAND: Final = (
    f"for the keys, locks, queues and events of its namespace, give the job shared_data = true; for more, {_OWN_TOKEN}"
)


class AttemptEnded(Refused):
    """The request has the credential of an attempt that has ended or was superseded."""

    status = 401


@as_struct
class Caller:
    """The sender of a request: a name for messages, and its rights."""

    name: str
    rights: Rights
    #: Further limits, if the sender gets only some routes.
    limits: CallerLimits | None = None


def running_attempt(node: NodePort, run_id: str, token: int) -> Caller:
    """Return the `Caller` for a running attempt. Raises AttemptEnded if the attempt is no longer running.

    An attempt of mode `slice` may be missing from the replicated state. In that case, only the node that runs the
    attempt accepts its credential. Raises NoLeader if this node has adopted the attempt, and its state lags behind.
    """
    run = node.state.runs.get(run_id)
    is_live = run is not None and run.live_attempt is not None and run.live_attempt.token == token
    if not is_live and not node.runs_here(run_id, token):
        raise AttemptEnded(
            "stale_token", f"this attempt of run {run_id} has ended, so its credential is no longer valid"
        )
    check_not_removed(node, run_id)
    if (limits := _limits_of_run(node, run_id, token)) is not None:
        return Caller(f"run {run_id}", rights_from([], [(Scope.DATA, limits.namespace)]), limits)
    return Caller(f"run {run_id}", RUN_RIGHTS)


def _limits_of_run(node: NodePort, run_id: str, token: int) -> CallerLimits | None:
    """Return the limits of a running attempt, or None if it runs as the user of a member and belongs to no team.

    The job's present definition does not tell: the attempt may have begun before an edit, and a retry keeps its task
    but goes to the nodes that the job names now.
    """
    state, run, spec = node.state, node.state.runs.get(run_id), node.started_spec(run_id, token)
    if spec is not None:
        task, job_key = spec.task, spec.job_key
    elif run is not None and run.definition is not None:
        task, job_key = run.definition.task, run.job_key
    elif token > state.index:  # a token is the state index of its grant
        raise NoLeader(f"this node has just started and does not know run {run_id} yet")
    else:
        advice = f"the cluster no longer knows the run, so use {_OWN_TOKEN}"
        return CallerLimits(namespace_of_uid(state, run_id), (run_id,), advice_for_data=advice)
    namespace = job_key.partition("/")[0]
    is_on_member = run is None or run.live_attempt is None or run.live_attempt.member in state.members
    if is_on_member and namespace not in state.namespaces and not is_isolated(task):
        return None
    delivery = state.deliveries.get(run.delivery) if run is not None else None
    return CallerLimits(
        namespace,
        (run_id, run.parent) if run is not None and run.parent else (run_id,),
        item=(delivery.queue, str(delivery.items[0])) if delivery is not None else None,
        advice_for_data="" if has_shared_data(task) else _FOR_SERVICE if isinstance(task, HttpTask) else _FOR_COMMAND,
    )


def check_not_removed(node: NodePort, run_id: str) -> None:
    """Raise AttemptEnded if the run's live attempt is on a removed worker, which may have been stolen."""
    run = node.state.runs.get(run_id)
    worker = node.state.workers.get(run.live_attempt.member) if run is not None and run.live_attempt else None
    if worker is not None and worker.removed:
        why = f"worker {worker.info.name} was removed, so the credential of run {run_id} is no longer valid"
        raise AttemptEnded("stale_token", why)
