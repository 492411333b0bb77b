"""Makes the JSON of jobs, runs, members and ledger entries."""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import TYPE_CHECKING, overload

from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.flows import ALONE
from peercron.core.model.jobs import Job
from peercron.core.model.members import Member
from peercron.core.model.policies import Mode
from peercron.core.model.runs import LIVE_RUN_STATES, Attempt, LedgerEntry, Run, RunState
from peercron.core.placement.colocations import colocation_key
from peercron.core.placement.modes.turns import turn_order
from peercron.core.placement.shard_actions import live_shards, shard_id
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.attempts.uncertain_attempts import disconnected_on, is_disconnected
from peercron.core.queries.flows.elements import element_of
from peercron.core.queries.flows.packed_flows import flow_of_slot
from peercron.core.queries.jobs.pauses import shown_end_ms
from peercron.core.queries.jobs.revisions import last_change
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.queries.queues.item_runs import item_of
from peercron.core.queries.runs.incoming_payloads import payload_of
from peercron.core.queries.runs.lookups import find_entry, find_run, last_entry
from peercron.core.queries.runs.params import shown_params
from peercron.core.reasons import code_of, words
from peercron.core.reasons.outcomes import attempt_code, outcome_code
from peercron.core.schedule.moved_slots import upcoming_slot_of
from peercron.core.schedule.slots import ScheduleError
from peercron.views.problems.repairs import ConfirmDown, repair_view
from peercron.views.runs.disconnected_attempts import disconnection, earliest_move_ms
from peercron.views.runs.error_lines import error_line, error_line_of
from peercron.views.runs.shard_summaries import (
    ERROR_CHARS_MAX,
    FAILED_STATES,
    ShardRow,
    is_cut_off,
    shard_rows,
    shard_summary,
    with_late_result,
)
from peercron.views.runs.waiting_runs import Wait, coded_reason, wait_of

if TYPE_CHECKING:
    from peercron.formats.api import jobs as jobs_api
    from peercron.formats.api.members import MemberView
    from peercron.formats.api.overview import QueuedRun
    from peercron.formats.api.runs import AttemptView, PayloadView, RunView, ShardView


#: The JSON of a run lists at most this many shards, and as many absent nodes. Only runs on workers can have more.
SHARDS_LISTED = 64
#: The Unix epoch. It is a naive datetime, because `isoformat` would otherwise append "+00:00" to each timestamp.
_EPOCH = datetime(1970, 1, 1)  # noqa: DTZ001


@overload
def instant(at_ms: int) -> str: ...
@overload
def instant(at_ms: int | None) -> str | None: ...
def instant(at_ms: int | None) -> str | None:
    """Return the time as RFC 3339 in UTC, with milliseconds.

    >>> instant(1_500)
    '1970-01-01T00:00:01.500Z'
    """
    if at_ms is None:
        return None
    return (_EPOCH + timedelta(milliseconds=at_ms)).isoformat(timespec="milliseconds") + "Z"


def run_view(state: ClusterState, run: Run, now_ms: int = 0) -> RunView:
    """Return the JSON of a run. `output_tail` comes from the last attempt."""
    wait = wait_of(state, run, now_ms)
    view: RunView = {
        "id": run.id,
        "job": run.job_key,
        "slot": run.slot_ms,
        "scheduled_for": instant(run.slot_ms),
        "manual": run.manual,
        "state": run.state.value,
        "params": dict(shown_params(state, run)),
        "reason": _reason(state, run, wait),
        "reason_code": wait.code if wait else outcome_code(run.state, coded_reason(state, run)),
        "cause": words(run.cause),
        "cancel_requested": run.cancel_requested,
        "created_at": instant(run.created_ms),
        "not_before": instant(run.not_before_ms or None),
        "finished_at": instant(run.finished_ms),
        "checkpoint_bytes": len(run.checkpoint),
        "mode": _mode_of(state, run),
        "attempts": [_attempt_view(state, attempt) for attempt in run.attempts],
        "output_tail": run.attempts[-1].output_tail if run.attempts else "",
        "flow": "" if run.flow == ALONE else run.flow,
    }
    if error := error_line_of(run).text:
        view["error"] = error
    if run.revision_number:
        view["revision_number"] = run.revision_number
    if item := item_of(state, run):
        view["queue"], view["item"] = item["queue"], item["item"]
    if payload := _payload_view(state, run):
        view["payload"] = payload
    add_wait(view, wait)
    _add_shards(view, state, run, now_ms)
    return view


def add_wait(view: RunView | ShardView | QueuedRun, wait: Wait | None) -> None:
    """Add the place of a run in its pool, or the lock that it waits for."""
    if wait is None:
        return
    if wait.lock:
        view["waits_for_lock"] = {"lock": wait.lock, "holder": wait.holder or None}
    else:
        view["waits_for_pool"] = {
            "pool": wait.pool,
            "position": wait.position,
            "priority": wait.priority,
            "earliest_start": instant(wait.earliest_ms),
        }


def _reason(state: ClusterState, run: Run, wait: Wait | None) -> str:
    """Return the run's reason. It also names a disconnected attempt that holds the run up, and a late result."""
    cause = disconnection(state, run) if run.state in LIVE_RUN_STATES else ""
    reason = words(coded_reason(state, run)) if wait is None else wait.sentence
    return with_late_result("; ".join(filter(None, (reason, cause))), run.attempts)


def _payload_view(state: ClusterState, run: Run) -> PayloadView | None:
    """Describe the payload of a run without its content. Returns None if the run never had a payload."""
    payload = payload_of(state, run)
    if payload is None:
        return {"bytes": run.payload_bytes, "kept": False} if run.payload_bytes else None
    return {
        "bytes": payload.size,
        "kept": True,
        "left_out": list(payload.left_out),
        "type": payload.content_type,
        "event": payload.event,
        "event_id": payload.event_id,
    }


def _mode_of(state: ClusterState, run: Run) -> str | None:
    """Return the mode of the run, or None if it is unknown because the job was deleted."""
    job = state.jobs.get(run.job_uid)
    definition = run.definition or (job.definition if job is not None else None)
    return definition.mode.value if definition is not None else None


def _add_shards(view: RunView, state: ClusterState, run: Run, now_ms: int) -> None:
    """Add the fields that link a sharded run to its shards, or a shard to its parent run.

    In mode contend, the field `asked` lists the nodes that have not yet answered whether they can take the run.
    """
    if run.parent:
        view["parent"], view["shard"] = run.parent, run.shard
        if (element := element_of(state, run)) is not None:
            view["element"] = element
    elif run.shards or run.id in state.contests:
        rows = shard_rows(state, run)
        listed = rows if len(rows) <= SHARDS_LISTED else sorted(_most_notable(state, rows), key=lambda row: row.n)
        view["shards"] = [shard_view(state, run, row, now_ms) for row in listed]
        view["shard_summary"] = shard_summary(state, run, rows)
        starts = (attempt.started_ms for row in rows for attempt in row.attempts if attempt.started_ms is not None)
        view["started_at"] = instant(min(starts, default=None))
        view["asked"] = [name_of(state, member_id) for member_id in state.contests.get(run.id, ())]
        if run.absent:
            view["absent"] = [{"node": name, "reason": words(why)} for name, why in run.absent[:SHARDS_LISTED]]
        if run.barrier_by_ms:
            view["barrier_opened_at"] = instant(run.opened_ms or None)


def _most_notable(state: ClusterState, rows: list[ShardRow]) -> list[ShardRow]:
    """Return SHARDS_LISTED shards: disconnected ones first, then failed ones, then running and queued ones."""

    def rank(row: ShardRow) -> tuple[bool, ...]:
        live = row.state is not RunState.RUNNING, row.state is not RunState.QUEUED
        return not is_cut_off(state, row), row.state not in FAILED_STATES, *live

    return sorted(rows, key=rank)[:SHARDS_LISTED]


def shard_view(state: ClusterState, run: Run, row: ShardRow, now_ms: int = 0) -> ShardView:
    """Return the JSON of a shard of this run."""
    last, id_ = row.attempts[-1] if row.attempts else None, shard_id(run.id, row.n)
    live = state.runs.get(id_) if row.state in LIVE_RUN_STATES else None
    wait = wait_of(state, live, now_ms) if live is not None else None
    view: ShardView = {
        "id": id_,
        "n": row.n,
        "node": name_of(state, row.member),
        "state": row.state.value,
        "reason": _reason(state, live, wait) if live else with_late_result(words(row.reason), row.attempts),
        "reason_code": wait.code
        if wait
        else outcome_code(row.state, coded_reason(state, live) if live else row.reason),
        "attempt": _attempt_view(state, last) if last is not None else None,
    }
    if run.elements:
        view["element"] = run.elements[row.n]
    add_wait(view, wait)
    tail = last.output_tail if last is not None and row.state in FAILED_STATES else ""
    if error := error_line(tail, ERROR_CHARS_MAX).text:
        view["error"] = error
    return view


def find_run_view(state: ClusterState, run_id: str, now_ms: int = 0) -> RunView | None:
    """Return the JSON of a run or a slot.

    The JSON comes from the ledger entry if the slot got no run, or if the run has been dropped. Returns None if neither
    a run nor a ledger entry has this id.
    """
    run = find_run(state, run_id)
    if run is not None:
        return run_view(state, run, now_ms)
    entry = find_entry(state, run_id)
    if entry is None:
        return None
    uid = run_id.partition("/")[0]
    job = state.jobs.get(uid)
    flow = flow_of_slot(state, job, run_id) if job is not None else ""
    return _run_view_of_entry(state, entry, job.key if job is not None else state.deleted_jobs[uid], flow)


def is_chosen(job: Job, namespace: str | None, owner: str | None, tag: str | None) -> bool:
    """Return whether a job has this namespace, owner and tag. An argument of None matches any job."""
    return (
        (namespace is None or job.definition.namespace == namespace)
        and (owner is None or job.definition.owner == owner)
        and (tag is None or tag in job.definition.tags)
    )


def job_view(state: ClusterState, job: Job, definition: jobs_api.JobDefinition) -> jobs_api.JobView:
    """Return the JSON of a job: its definition in the terms of jobs.toml, and its status.

    For `next`, see `upcoming_slot`.
    """
    live = [state.runs[run_id] for run_id in state.live_runs.get(job.uid, ())]
    last = last_entry(state, job.uid)
    return {
        "name": job.definition.name,
        "namespace": job.definition.namespace,
        **definition,
        "mode": job.definition.mode.value,
        **_placement_view(state, job),
        "uid": job.uid,
        "key": job.key,
        "revision": job.revision,
        **change_view(job),
        "paused": job.paused,
        **pause_view(job),
        "created_at": instant(job.created_ms),
        "updated_at": instant(job.updated_ms),
        "next": instant(upcoming_slot(state, job)),
        "running": sum(run.state is RunState.RUNNING for run in live),
        "queued": sum(run.state is RunState.QUEUED for run in live),
        "last": ledger_view(state, last) if last else None,
        **_wait_view(state, live),
        **_error_output_view(state, job),
    }


def _error_output_view(state: ClusterState, job: Job) -> jobs_api.JobDetails:
    problem = problem_of(state, ProblemKind.ERROR_OUTPUT, job.key)
    return {} if problem is None or problem.is_past else {"error_output": error_line(problem.error_output).text}


def _wait_view(state: ClusterState, live: list[Run]) -> jobs_api.JobDetails:
    """Return the processes that the oldest such run waits for."""
    for run in live:
        for each in live_shards(state, run) if run.shards else (run,):
            if (attempt := each.live_attempt) is not None and attempt.waits_for:
                return {"waits_for": attempt.waits_for}
    return {}


def upcoming_slot(state: ClusterState, job: Job) -> int | None:
    """Return the job's next slot on a day that its calendars include.

    None: the job or the cluster is paused, no such slot follows, or the leader has not computed the next slot yet.
    """
    next_ms = state.cursors[job.uid].next_ms
    if next_ms == -1 or job.paused or state.paused:
        return None
    try:
        return upcoming_slot_of(job, state.cursors[job.uid], state.calendars)
    except ScheduleError:  # for example, the time zone data of this node is too old for the trigger
        return None


def change_view(job: Job) -> jobs_api.ChangeView:
    """Return the number, the time and the author of the job's current revision."""
    change = last_change(job)
    view: jobs_api.ChangeView = {"revision_number": change.number, "changed_at": instant(change.at_ms)}
    if change.author:
        view["changed_by"] = change.author
    if change.source:
        view["changed_from"] = change.source
    return view


def pause_view(job: Job) -> jobs_api.PauseView:
    """Return the end time, the note and the author of the job's pause. Fields without a value are omitted."""
    view: jobs_api.PauseView = {}
    if job.pause_end_ms:
        view["paused_until"] = instant(shown_end_ms(job.pause_end_ms))
    if job.pause_note:
        view["pause_note"] = job.pause_note
    if job.paused_by:
        view["paused_by"] = job.paused_by
    return view


def _placement_view(state: ClusterState, job: Job) -> jobs_api.JobDetails:
    """Return the current node of a job in mode standby, or the order of the nodes in mode turns."""
    match job.definition.mode:
        case Mode.STANDBY:
            key = colocation_key(job.definition)
            incumbent = state.colocations.get(key) if key else state.incumbents.get(job.uid)
            return {"incumbent": name_of(state, incumbent.member) if incumbent else None}
        case Mode.TURNS:
            return {"line": [name_of(state, place.member) for place in turn_order(state, job)]}
        case _:
            return {}


def ledger_view(state: ClusterState, entry: LedgerEntry) -> jobs_api.LedgerEntry:
    """Return the JSON of a ledger entry."""
    view: jobs_api.LedgerEntry = {
        "run": entry.run_id,
        "slot": entry.slot_ms,
        "scheduled_for": instant(entry.slot_ms),
        "manual": entry.manual,
        "outcome": entry.outcome.value,
        "reason": words(entry.reason),
        "reason_code": outcome_code(entry.outcome, entry.reason),
        "attempts": entry.attempts,
        "node": name_of(state, entry.member) or None,
        "token": entry.token or None,
        "decided_at": instant(entry.decided_ms),
    }
    if entry.revision_number:
        view["revision_number"] = entry.revision_number
    return view


def member_view(state: ClusterState, member: Member) -> MemberView:
    """Return the JSON of a member, from the replicated state alone."""
    info = member.info
    return {
        "id": info.id,
        "name": info.name,
        "address": info.address,
        "http": info.http,
        "dc": info.dc,
        "tags": dict(info.tags),
        "role": info.role.value,
        "version": info.version,
        "session": member.session,
        "open": member.open,
        "since": instant(member.opened_ms),
        "expired_at": instant(member.expired_ms),
        "running": len(state.live_attempts.get(info.id, ())),
        "runs_max": info.runs_max,
        "drained": info.id in state.drained,
        "stopping": member.stopping,
        "suspect": member.suspect,
        "disconnected": len(disconnected_on(state, info.id)),
    }


def _attempt_view(state: ClusterState, attempt: Attempt) -> AttemptView:
    view: AttemptView = {
        "n": attempt.n,
        "node": name_of(state, attempt.member),
        "token": attempt.token,
        "state": attempt.state.value,
        "assigned_at": instant(attempt.assigned_ms),
        "started_at": instant(attempt.started_ms),
        "finished_at": instant(attempt.finished_ms),
        "exit_code": attempt.exit_code,
        "reason": words(attempt.reason),
        "reason_code": attempt_code(attempt.state, attempt.reason),
        "note": words(attempt.note),
        "why": words(attempt.why),
        "why_code": code_of(attempt.why),
        "cpu_ms": attempt.cpu_ms or None,
        "peak_bytes": attempt.peak_bytes or None,
    }
    if attempt.lost_after_ms:
        view["lost_after_ms"] = attempt.lost_after_ms
    if is_disconnected(state, attempt):
        view["disconnected"], view["moves_at"] = True, instant(earliest_move_ms(state, attempt))
        view["repair"] = repair_view(ConfirmDown.of(state, attempt.member))
    return view


def _run_view_of_entry(state: ClusterState, entry: LedgerEntry, job_key: str, flow: str) -> RunView:
    """Return the JSON of a run that is no longer in the state, or of a slot that got no run."""
    assert entry.outcome not in LIVE_RUN_STATES, "the ledger has only final outcomes"
    ended = Run(
        id=entry.run_id,
        job_uid="",
        job_key=job_key,
        slot_ms=entry.slot_ms,
        manual=entry.manual,
        state=entry.outcome,
        created_ms=entry.slot_ms,
        finished_ms=entry.decided_ms,
        reason=entry.reason,
        flow=flow,
        revision_number=entry.revision_number,
    )
    return run_view(state, ended)
