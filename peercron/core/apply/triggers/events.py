"""Events that start jobs: calls of webhooks, emitted events, and items that arrive in a queue."""

from __future__ import annotations

from peercron.core.apply.declaration import applies
from peercron.core.apply.queues.message_queues import ARRIVALS
from peercron.core.apply.runs.run_requests import RunRequest
from peercron.core.apply.runs.runs import admit
from peercron.core.apply.slots import ledger
from peercron.core.apply.triggers.incoming_payloads import drop_upload, keep_payload, take_payload
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.external_triggers import CallHook, EmitEvent
from peercron.core.limits import NAME_LENGTH_MAX
from peercron.core.model.jobs import Job
from peercron.core.model.message_queues import Item, Queue
from peercron.core.model.params import Params
from peercron.core.model.runs import RunState
from peercron.core.model.triggers import HookTrigger
from peercron.core.names import is_valid_name
from peercron.core.queries.jobs.jobs_by_topic import event_topic, queue_topic
from peercron.core.queries.runs.lookups import find_entry
from peercron.core.queries.runs.params import flaw_in_command
from peercron.core.queries.slots.waiting_work import keeps_all, keeps_in_pause, refusal_of_sender, slot_of_new_work
from peercron.core.reasons import coded


def run_on_event(
    state: ClusterState,
    job: Job,
    cause: str,
    given: Params = (),
    *,
    granting: bool = True,
    member: str = "",
    outlasts_pause: bool = True,
    failure: str = "",
) -> str:
    """Run the job because of an event. Returns the id of the run, or of the ledger entry if the run is skipped.

    If one command causes several events, the job runs only for the first, because the id of the run contains the
    command's index. The overlap policy applies. `member`: the node on which the job must run, or "" for any node.
    `outlasts_pause`: False if a pause skips the event, because its sender is told so, or because it soon is outdated.
    `failure`: see `RunRequest`.
    """
    run_id = ledger.run_id_of_event(job.uid, state.index)
    if run_id in state.runs or find_entry(state, run_id) is not None:
        return run_id
    waits = outlasts_pause and keeps_in_pause(state, job, begins_flow=True)
    if (job.paused or state.paused) and not waits:
        why = ledger.PAUSED if job.paused else ledger.CLUSTER_PAUSED
        ledger.record_slot(state, job.uid, run_id, state.now_ms, RunState.SKIPPED, coded("and", why, cause))
    else:
        slot_ms = slot_of_new_work(state, job)
        request = RunRequest(
            run_id, slot_ms, params=given, cause=cause, member=member, waits_in_pause=waits, failure=failure
        )
        admit(state, job, request, granting=granting)
    state.touch(job.uid)
    return run_id


@applies(CallHook)
def call_hook(state: ClusterState, command: CallHook) -> Verdict:
    """Run a job because its webhook was called. Returns the id of the run, or of the ledger entry if it is skipped."""
    uid = state.job_uids.get(command.key)
    if uid is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_job", command.key)
    job = state.jobs[uid]
    if not isinstance(job.definition.trigger, HookTrigger):
        return refuse(state.index, Refusal.CONFLICT, "no_webhook", job.key)
    problem = flaw_in_command(state, job, command.params)
    if problem:
        return Refused(state.index, Refusal.INVALID, problem)
    if not (job.paused or state.paused) and (busy := refusal_of_sender(state, job)):
        return Refused(state.index, Refusal.LIMIT, busy)
    payload = take_payload(state, command)
    if isinstance(payload, Refused):
        return payload
    run_id = run_on_event(state, job, coded("cause_webhook"), command.params, outlasts_pause=False)
    drop_upload(state, command.upload)
    if payload is not None:
        keep_payload(state, run_id, payload)
    return Done(state.index, run_id)


@applies(EmitEvent)
def emit_event(state: ClusterState, command: EmitEvent) -> Verdict:
    """Trigger the jobs that wait for the event. Returns the number of these jobs; zero is not an error.

    If one of them cannot take the event, it reaches none, so that its sender can send it again.
    """
    if not is_valid_name(command.namespace) or not is_valid_name(command.name):
        return refuse(state.index, Refusal.INVALID, "invalid_event_name", NAME_LENGTH_MAX)
    listeners = tuple(state.listening.get(event_topic(command.namespace, command.name), ()))
    foreign = {uid for uid in listeners if _is_of_other_team(state, state.jobs[uid], command.namespace)}
    for uid in listeners:
        if uid not in foreign and (problem := flaw_in_command(state, state.jobs[uid], command.params)):
            return refuse(state.index, Refusal.INVALID, "problem_of_job", problem, state.jobs[uid].key)
        if uid not in foreign and (busy := refusal_of_sender(state, state.jobs[uid])):
            return Refused(state.index, Refusal.LIMIT, busy)
    cause = coded("cause_event", command.namespace, command.name)
    for uid in listeners:
        problem = flaw_in_command(state, state.jobs[uid], command.params) if uid in foreign else ""
        if problem and not keeps_all(state, state.jobs[uid], begins_flow=True):
            run_id = ledger.run_id_of_event(uid, state.index)
            ledger.record_slot(state, uid, run_id, state.now_ms, RunState.SKIPPED, coded("and", problem, cause))
            state.touch(uid)
        else:
            run_on_event(state, state.jobs[uid], cause, command.params, failure=problem)
    state.record_event("event", "emitted", f"{command.namespace}/{command.name}", reached=len(listeners))
    return Done(state.index, len(listeners))


def _is_of_other_team(state: ClusterState, job: Job, namespace: str) -> bool:
    """Return whether the job listens to an event of another namespace, and one of the two namespaces is a team's.

    Listening needs only the scope `read`. So this job's params and limits must not make the sender's event fail.
    """
    own = job.definition.namespace
    return own != namespace and (own in state.namespaces or namespace in state.namespaces)


def _run_jobs_on_arrival(state: ClusterState, queue: Queue, _: Item) -> None:
    """Run the jobs that wait for items in this queue. If one command adds several items, each job runs only once."""
    for uid in tuple(state.listening.get(queue_topic(queue.namespace, queue.name), ())):
        run_on_event(state, state.jobs[uid], coded("cause_queue", queue.key), granting=False)


ARRIVALS.append(_run_jobs_on_arrival)
