"""The requests of schedulers inside applications, and of their sessions. The HTTP routes describe each request."""

from __future__ import annotations

from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.application_jobs import ClaimRun, DeclareJob, FinishClaimedRun, OpenScheduler, WithdrawJob
from peercron.core.commands.leases import CloseClient
from peercron.core.commands.older_levels import definition_for_level
from peercron.core.limits import OUTPUT_TAIL_BYTES_MAX, REASON_LENGTH_MAX
from peercron.core.model.application_jobs import ENDED, OWNER, ClaimOutcome
from peercron.core.model.jobs import Definition
from peercron.core.model.leases import LeaseKind
from peercron.core.model.policies import Notify
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.jobs.application_jobs import awaits_resume, settled_claim
from peercron.errors import Refused
from peercron.formats.api import application_jobs as api
from peercron.formats.api import client_sessions
from peercron.formats.api.endpoint import NoFields, NoQuery
from peercron.formats.api.field_types import millis
from peercron.http_api.requests.interfaces import Request, Routes
from peercron.http_api.requests.parameters import full_key
from peercron.node.replication.commit import TIMEOUT_S
from peercron.views.jobs.application_jobs import application_job, changes


async def open_scheduler(request: Request, body: api.SchedulerBody) -> api.SchedulerOpened:
    namespace = request.namespace if body.namespace is None else body.namespace
    done = await request.commit(OpenScheduler(namespace, body.label, millis(body.ttl)))
    return {"scheduler": int(done.value or 0)}


async def list_changes(request: Request, query: api.ChangesQuery) -> api.Changes:
    """Answer a sender that may see every scheduler."""
    namespace = request.namespace if query.namespace is None else query.namespace
    return changes(await request.fresh_state(), namespace, position=query.position, scheduler=query.scheduler)


async def declare_job(request: Request, body: api.DeclareBody) -> api.Declared:
    namespace, _, name = full_key(body.job, request.namespace).partition("/")
    task = ApplicationTask(body.function, body.schedule, body.version, body.max_instances, body.store, body.data)
    notify = Notify(tuple(body.notify or ()), is_quiet=body.quiet and not body.notify)
    definition = Definition(name, ManualTrigger(), task, namespace, OWNER, description=body.description, notify=notify)
    definition = definition_for_level(definition, request.node.state.level)
    await request.commit(
        DeclareJob(
            definition, body.scheduler, body.next_ms, body.timing, body.resume, body.if_exists, body.replaces_owner
        ),
    )
    return {"job": application_job(request.node.state, definition.key)}


async def withdraw_job(request: Request, body: api.WithdrawBody) -> api.Declared:
    key = full_key(body.job, request.namespace)
    await request.commit(WithdrawJob(key))
    return {"job": application_job(request.node.state, key)}


async def claim_run(request: Request, body: api.ClaimBody) -> api.Claimed:
    key = full_key(body.job, request.namespace)
    claim = ClaimRun(key, body.scheduler, body.version, body.due_ms, body.slot_ms, body.next_ms or ENDED, body.missed)
    result = _result_without_entry(request.node.state, claim) or str((await request.commit(claim)).value)
    job = application_job(request.node.state, key)
    if "/" in result:
        return {"outcome": ClaimOutcome.GRANTED.value, "run": result, "job": job}
    return {"outcome": result, "run": None, "job": job}


def _result_without_entry(state: ClusterState, claim: ClaimRun) -> str:
    """Return the result of a claim that needs no entry in the log, or "". It comes too late, or waits in a pause."""
    if (uid := state.job_uids.get(claim.key, "")) not in state.application_jobs:
        return ""
    if settled := settled_claim(state, state.jobs[uid], claim.scheduler, claim.due_ms):
        return settled if settled == ClaimOutcome.TAKEN else ""
    waits = awaits_resume(state, state.jobs[uid], slot_ms=claim.slot_ms, next_ms=claim.next_ms)
    return ClaimOutcome.WAIT.value if waits else ""


async def finish_run(request: Request, body: api.FinishBody) -> api.Finished:
    reason, tail = body.reason[:REASON_LENGTH_MAX], body.output_tail[-OUTPUT_TAIL_BYTES_MAX:]
    await request.commit(FinishClaimedRun(body.run, body.scheduler, AttemptState(body.outcome), reason, tail))
    return {"run": body.run}


async def renew_session(request: Request, _: NoFields) -> client_sessions.ClientRenewed:
    client, node = int(request.names["id"]), request.node
    lease = node.state.leases.get(client)
    if lease is not None and lease.kind is not LeaseKind.CLIENT:
        raise Refused("stale_token", f"client session {client} has ended")
    left_ms = await node.renew(client, TIMEOUT_S)
    leases = list(node.state.client_leases.get(client, ()))
    return {"client": client, "expires_in": left_ms / 1_000, "leases": leases}


async def close_session(request: Request, _: NoQuery) -> client_sessions.ClientClosed:
    client = int(request.names["id"])
    await request.commit(CloseClient(client))
    return {"closed": client}


ROUTES: Final[Routes] = {
    api.CLAIM: claim_run,
    api.FINISH: finish_run,
    api.CHANGES: list_changes,
    api.OPEN: open_scheduler,
    api.DECLARE: declare_job,
    api.WITHDRAW: withdraw_job,
    client_sessions.RENEW: renew_session,
    client_sessions.CLOSE: close_session,
}
