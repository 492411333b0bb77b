"""Runs: how a slot becomes a run, waits for its turn, gets a node, and ends.

The diagram shows the steps in the life of a run. The names in parentheses are the tables of ClusterState that hold the
run at each step. Until it ends, the run is also in `live_runs`.

    QUEUED: waits for its turn
      │
      ▼
    QUEUED: waits for a node, a pool, a lock or the end of a pause (`unplaced`) ◀─┐
      │                                                                           │
      ▼                                                                           │
    RUNNING: has an attempt (`live_attempts`) ─ retry ────────────────────────────┘
      │
      ▼
    an outcome (`ended_runs` and the ledger)

A command can start only one attempt, because the index of the command is the token of the attempt. Other runs that
could start then wait in `unplaced`, and the planner proposes a PlaceRun for each of them.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from itertools import islice

from peercron.core import placement, rules
from peercron.core.apply.alerts.failed_inputs import note_failed_item
from peercron.core.apply.alerts.interruptions import note_next_attempt
from peercron.core.apply.alerts.problems import note_missed_slot
from peercron.core.apply.declaration import applies
from peercron.core.apply.flows.lifecycle import (
    add_run,
    begin_flow,
    forget_flow,
    mark_as_repair,
    order_flows,
    take_arguments,
    withdraw_flow,
)
from peercron.core.apply.flows.results import flaw_of_shards, reason_of_success
from peercron.core.apply.modes.queue import put_item_for_run
from peercron.core.apply.pools.node_capacity_queues import stop_waiting, wait_for_room
from peercron.core.apply.pools.pool_order import earlier_run
from peercron.core.apply.pools.pool_queues import give_rank, leave_pool_queue, rank_again
from peercron.core.apply.queues.queue_deliveries import settle_item_of_run
from peercron.core.apply.queues.urgent_items import take_most_urgent_item
from peercron.core.apply.runs import placement_history, shards
from peercron.core.apply.runs.attempt_grants import (
    NEXT_GRANT,
    awaits_followers,
    grant,
    held_up,
    is_shared,
    record_step,
    wait,
)
from peercron.core.apply.runs.job_locks import leave_lock_queue
from peercron.core.apply.runs.run_requests import RunRequest
from peercron.core.apply.slots import ledger
from peercron.core.apply.workers.room_queues import first_waiting, wait_for_workers
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.runs import CancelRun
from peercron.core.limits import LIVE_RUNS_PER_JOB_MAX, POSTED_RUNS_MAX, RECENT_RUNS_KEPT, ROOM_TRIES_MAX
from peercron.core.model.flows import ALONE, Flow, Step
from peercron.core.model.jobs import Job
from peercron.core.model.members import Member
from peercron.core.model.policies import ForEach, Mode, Overlap
from peercron.core.model.repairs import Repair
from peercron.core.model.runs import LIVE_RUN_STATES, AttemptState, Run, RunState
from peercron.core.model.task_kinds import NOT_NOW_EXIT_CODE, is_crontab_line
from peercron.core.model.triggers import HookTrigger
from peercron.core.placement import Choice
from peercron.core.placement.edited_jobs import keeps_own_hosts, lost_checks
from peercron.core.placement.failure_budget import is_over_budget
from peercron.core.placement.missing_job_classes import untried_members
from peercron.core.placement.modes.parallel import shard_reason
from peercron.core.placement.shard_actions import (
    GIVEN_UP,
    NO_ACTIONS,
    ShardActions,
    actions_for_all,
    actions_for_shard,
    due_actions,
    in_window,
    live_shards,
    shard_id,
)
from peercron.core.queries.attempts.retries import jittered_start_ms
from peercron.core.queries.flows.elements import element_fact
from peercron.core.queries.flows.part_plans import is_success_outdated, plan_parts
from peercron.core.queries.jobs.application_jobs import is_application_job
from peercron.core.queries.locks import lock_taken
from peercron.core.queries.nodes.member_names_and_sessions import find_node
from peercron.core.queries.pools.capacity import has_room_for, job_full, node_full, room_on
from peercron.core.queries.queues.item_runs import waits_in_queue
from peercron.core.queries.runs.lookups import find_run, live_runs
from peercron.core.queries.runs.params import RunParams, flaw_in_command, with_params
from peercron.core.queries.slots.admission import (
    NOT_NOW,
    WAITS_FOR_FLOWS,
    WAITS_FOR_RESUME,
    backfill_hold,
    has_begun,
    has_repairs,
    is_same_work,
    is_scheduled,
    is_under_way,
    next_run,
    runs_in_turn,
    success_of,
    turn_has_come,
    unblocked_runs,
    waits_for_flow,
)
from peercron.core.queries.slots.lost_time import (
    MAY_HAVE_STARTED,
    follows_later_slot,
    is_of_lost_time,
    starts_at_most_once,
    success_of_new_run,
)
from peercron.core.queries.slots.misfire_and_overlap import Admission, admission
from peercron.core.queries.slots.waiting_work import keeps_all, lack_of_room, refusal_of_sender, room_for_flows
from peercron.core.reasons import coded, stored, words
from peercron.core.row_copies import replace

CONTENDERS_GONE = coded("contenders_gone")


def admit(state: ClusterState, job: Job, request: RunRequest, *, granting: bool = True) -> bool:
    """Apply the overlap policy to a slot. Returns True if the slot gets a run, or False if it is recorded as skipped.

    A run that must not be skipped fails if the job has no room for it. So ask `refusal_of_sender` first, if it has one.

    `granting`: False leaves the start of the new run to a later command. A command can start only one attempt, so pass
    False if the current command might have to start a different run.
    """
    run_id, is_retry = request.run_id, request.repair is not None
    assert run_id not in state.runs, "a slot gets at most one run"
    policy = job.definition.flow.overlap if request.is_first_step and state.level in rules.FLOWS else None
    if not request.has_later_slot and keeps_all(state, job, begins_flow=request.is_first_step):
        failure = request.failure or lack_of_room(state, job, begins_flow=request.is_first_step)
        enqueue(state, job, replace(request, failure=failure), granting=granting)
        return True
    if request.is_first_step and policy is not Overlap.REPLACE and not room_for_flows(state, job):
        why_not = lack_of_room(state, job, begins_flow=True)
    elif policy is None:
        why_not = _make_way(state, job, run_id, is_retry=is_retry)
    else:
        why_not = _make_way_for_flow(state, job, policy, run_id, is_retry=is_retry)
    if why_not:
        ledger.record_slot(
            state,
            job.uid,
            run_id,
            request.slot_ms,
            RunState.SKIPPED,
            why_not,
            manual=request.manual,
            flow=request.flow or _flow_of_skipped_event(state, job, request),
            had_params=bool(request.params),
        )
        return False
    if policy in (Overlap.FORBID, Overlap.REPLACE) and _must_wait_for_live_flows(state, job, is_retry=is_retry):
        request = replace(request, flows_at_once=1)
    enqueue(state, job, request, granting=granting)
    return True


def _flow_of_skipped_event(state: ClusterState, job: Job, request: RunRequest) -> str:
    """Begin a flow for a skipped event, so that a repair has the event's params. Returns the flow's id, or "".

    A skipped webhook call gets no flow, because its caller is told that no run has started.
    """
    is_event = request.is_first_step and not request.manual and not isinstance(job.definition.trigger, HookTrigger)
    if not (is_event and request.params and job.key in state.followers and state.level in rules.UNREPAIRED_FLOWS):
        return ""
    flow_id = begin_flow(state, job, request.run_id, request.slot_ms, request.params)
    state.flow_steps[flow_id] = {job.key: Step(request.run_id)}
    return flow_id


def _must_wait_for_live_flows(state: ClusterState, job: Job, *, is_retry: bool) -> bool:
    """Return whether a new flow must wait for the job's live flows, although its overlap policy does not queue.

    A retry waits for any live flow. The flow of a slot waits only for a live repair that is not cancelled.
    """
    flows = state.live_flows.get(job.uid, ())
    if is_retry:
        return bool(flows)
    return any(each in state.repair_flows and not state.flows[each].cancelled for each in flows)


def _make_way(state: ClusterState, job: Job, run_id: str, *, is_retry: bool) -> str:
    """Apply the overlap policy to the live runs of the job. With overlap = replace, this cancels them.

    A retry cancels none, and a repair that has not begun is never cancelled: they wait.

    Returns why the new run must be skipped, or "" if it can be created.
    """
    why_not = overlap_obstacle(state, job, is_retry=is_retry)
    if not why_not and job.definition.overlap is Overlap.REPLACE and not is_retry:
        for run in _overlapping_runs(state, job):
            if not run.is_repair or is_under_way(run):
                cancel(state, run, coded("replaced", run_id))
        if job.definition.mode is Mode.QUEUE and state.level in rules.POOL_ORDER:
            # A run that was created before the job changed to mode queue is not replaced, and may be next to start.
            update_waiting_runs(state, job)
    return why_not


def overlap_obstacle(state: ClusterState, job: Job, *, is_retry: bool = False) -> str:
    """Return why the job's overlap policy would skip a new run, or "" if it would allow one. Changes nothing."""
    if job.uid not in state.live_runs:
        return ""
    if is_retry and keeps_all(state, job, begins_flow=False):
        return refusal_of_sender(state, job, begins_flow=False)
    overlap, has_room = job.definition.overlap, len(state.live_runs[job.uid]) < LIVE_RUNS_PER_JOB_MAX
    if overlap is Overlap.ALLOW and job.definition.mode is not Mode.QUEUE and has_room:
        return ""  # a shortcut: the code below looks at each live run, which takes time
    live = _overlapping_runs(state, job)
    if not has_room and has_repairs(state, job.uid):
        return _blocked_by(overlap, live_runs(state, job.uid))
    if is_retry:
        policy = _policy_for_retry(state, overlap)
    else:
        is_repairing = any(run.is_repair and is_under_way(run) for run in live)
        live = [run for run in live if not run.is_repair]
        policy = _policy_for_slot(overlap, is_held_up=is_repairing and not any(map(has_begun, live)))
    queued = sum(run.state is RunState.QUEUED for run in live)
    decision = admission(policy, live=len(live), queued=queued)
    if decision is Admission.SKIP or (job.definition.mode is Mode.QUEUE and len(live) >= POSTED_RUNS_MAX):
        return _blocked_by(overlap, live)
    return ""


def _policy_for_retry(state: ClusterState, overlap: Overlap) -> Overlap:
    return Overlap.QUEUE_ALL if overlap is Overlap.REPLACE and state.level in rules.REPAIRS else overlap


def _policy_for_slot(overlap: Overlap, *, is_held_up: bool) -> Overlap:
    """`is_held_up`: the earlier slots wait only because a repair is under way. So none of them is in the way."""
    return Overlap.QUEUE_ALL if is_held_up and overlap in (Overlap.FORBID, Overlap.QUEUE_ONE) else overlap


def _overlapping_runs(state: ClusterState, job: Job) -> list[Run]:
    """Return the live runs of the job that count for its overlap policy."""
    live = unblocked_runs(state, job)
    if job.definition.mode is Mode.QUEUE:
        # Not the runs for items of other senders.
        return [run for run in live if run.posted or run.is_repair or run.is_held]
    return live


def _make_way_for_flow(state: ClusterState, job: Job, policy: Overlap, run_id: str, *, is_retry: bool) -> str:
    """Apply the job's `flow.overlap` to its live flows. Returns why a new flow cannot begin, or "" if it can."""
    flows = state.live_flows.get(job.uid, ())
    waiting = {flow_id for flow_id in flows if flow_id in state.runs and not has_begun(state.runs[flow_id])}
    repairs = [flow_id for flow_id in flows if flow_id in state.repair_flows]
    if is_retry:
        live, applied = list(flows), _policy_for_retry(state, policy)
    elif policy is Overlap.REPLACE:
        live, applied = [flow_id for flow_id in flows if flow_id not in repairs or flow_id not in waiting], policy
    else:
        live = [flow_id for flow_id in flows if flow_id not in repairs]
        applied = _policy_for_slot(policy, is_held_up=not waiting.issuperset(repairs) and waiting.issuperset(live))
    decision = admission(applied, live=len(live), queued=len(waiting.intersection(live)))
    if decision is Admission.SKIP:
        return coded("flow_overlap", live[0], policy.value, len(live))
    if decision is Admission.REPLACE:
        for flow_id in live:
            cancel_flow(state, state.flows[flow_id], coded("replaced", run_id))
    return ""


def cancel_flow(state: ClusterState, flow: Flow, reason: str) -> None:
    """Cancel the live runs of a flow, and start no further step of it."""
    state.flows[flow.id] = replace(flow, cancelled=True)
    for key in state.flow_steps[flow.id]:
        uid = state.job_uids.get(key, "")
        for run in live_runs(state, uid):
            if run.flow == flow.id:
                cancel(state, run, reason)
        advance(state, uid)


def enqueue(state: ClusterState, job: Job, request: RunRequest, *, granting: bool = True) -> None:
    """Create a run behind the other live runs of the job, and start it if nothing holds it up.

    `granting`: see `admit`.
    """
    live = state.live_runs.get(job.uid, ())
    flow, params = request.flow, RunParams(request.params, request.inherited)
    if request.is_first_step:
        flow = begin_flow(state, job, request.run_id, request.slot_ms, params.given, at_once=request.flows_at_once)
    due_ms = state.now_ms if request.flow else request.slot_ms
    run = Run(
        id=request.run_id,
        job_uid=job.uid,
        job_key=job.key,
        slot_ms=request.slot_ms,
        manual=request.manual,
        state=RunState.QUEUED,
        created_ms=state.now_ms,
        reason=stored(state.level, coded("waits_for_run", live[0])) if live else "",
        cause=stored(state.level, request.cause),
        not_before_ms=0 if request.manual else jittered_start_ms(job, due_ms),
        member=request.member,
        flow=flow,
        earlier=request.earlier,
    )
    run = with_params(state, run, job.definition, params)
    if state.level in rules.REPAIRS:
        run = _with_admission(state, run, request.repair, is_rerun=request.is_rerun)
    if run.is_repair and job.definition.for_each is not None:
        run = _as_repair_of_parts(state, job.definition.for_each, run, request)
    if state.lost_through_ms and request.repair is None and is_of_lost_time(state, job, run):
        if success := run.done_by or success_of_new_run(state, run, is_rerun=request.is_rerun):
            run = replace(run, is_repair=True, is_forced=False, done_by=success)
        elif starts_at_most_once(job, run) and not follows_later_slot(state, run):
            _leave_unstarted(state, run, request)
            return
    if waits_for_flow(state, run):
        run = replace(run, reason=stored(state.level, WAITS_FOR_FLOWS))
    if request.waits_in_pause and (job.paused or state.paused):
        run = replace(run, is_held=True, reason=stored(state.level, WAITS_FOR_RESUME))
    failure = request.failure
    if not failure and job.definition.declared_params:
        failure = flaw_in_command(state, job, params.passed_to(state, job.definition))
    if is_application_job(job):  # for example, a flow is retried from its first step
        begin(state, job, replace(run, is_repair=False, done_by=""), granting=False)
        end(state, state.runs[run.id], RunState.CANCELLED, coded("runs_in_application", job.key))
    elif failure:
        # A step or a probe has no caller whom a refusal could reach. A failed run causes an alert, and fails its flow.
        begin(state, job, replace(run, is_repair=False, done_by=""), granting=False)
        end(state, state.runs[run.id], RunState.FAILED, failure)
    elif job.definition.mode is Mode.QUEUE and not _must_wait_for_item(state, run):
        _begin_with_item(state, job, run)
    else:
        begin(state, job, run, granting=granting)


def _leave_unstarted(state: ClusterState, run: Run, request: RunRequest) -> None:
    """Record the slot of a new run as missed, because the lost time may have had its only start."""
    if request.is_first_step and run.flow:
        forget_flow(state, state.flows[run.flow])
    ledger.record_slot(state, run.job_uid, run.id, run.slot_ms, RunState.MISSED, MAY_HAVE_STARTED, flow=request.flow)


def _with_admission(state: ClusterState, run: Run, repair: Repair | None, *, is_rerun: bool) -> Run:
    """Return a new run with the fields that `queries.slots.admission` reads.

    A backfill can create a run for a slot before the leader does. The scheduled run is then marked as a repair too, so
    that it yields to the backfill's run.
    """
    if repair is not None:
        mark_as_repair(state, run.flow, repair)
    elif (repair := state.repair_flows.get(run.flow)) is None:
        if is_rerun or not is_scheduled(run):
            return run
        has_twin = has_repairs(state, run.job_uid) and any(
            each.is_repair and is_same_work(each, run) for each in live_runs(state, run.job_uid)
        )
        if not has_twin and not success_of(state, run):
            return run
        repair = Repair()
    run = replace(run, is_repair=True, is_forced=repair.is_forced or is_rerun, origin=repair.origin)
    return run if run.is_forced else replace(run, done_by=success_of(state, run))


def _as_repair_of_parts(state: ClusterState, for_each: ForEach, run: Run, request: RunRequest) -> Run:
    """Return a new repair with its `keeps_successes`. After an outdated success, it forces the later steps too."""
    step = state.flow_steps.get(run.flow, {}).get(run.job_key)
    step = step if step is not None and step.run_id == run.id else None
    is_forced = any(each is not None and each.is_forced for each in (request.repair, step))
    run = replace(run, keeps_successes=not is_forced if request.keeps_successes is None else request.keeps_successes)
    if not (run.done_by and is_success_outdated(state, for_each, run)):
        return run
    if step is not None:
        state.flow_steps[run.flow][run.job_key] = replace(step, is_forced=True)
    return replace(run, done_by="", is_forced=True)


def _must_wait_for_item(state: ClusterState, run: Run) -> bool:
    """Return whether a new run of mode queue gets its item only when its turn comes.

    An earlier item would stand before those of the runs for which this one waits.
    """
    return run.is_repair or run.is_held or (state.level in rules.REPAIRS and bool(waits_for_flow(state, run)))


def _lacks_item(state: ClusterState, job: Job, run: Run) -> bool:
    """Return whether a run whose turn has come must now get its item; see `_must_wait_for_item`."""
    if job.definition.mode is not Mode.QUEUE or state.level not in rules.REPAIRS or run.parent or is_under_way(run):
        return False
    return run.is_repair or (run.id in state.flows and state.flows[run.id].beside > 0)


def _begin_with_item(state: ClusterState, job: Job, run: Run) -> None:
    """Create a run of mode queue together with the item that stands for it."""
    begin(state, job, replace(run, posted=job.definition.queue, not_before_ms=0))
    _post(state, job, run)


def _post(state: ClusterState, job: Job, run: Run) -> None:
    """Put the item of a run into its queue. The item waits out the run's jitter."""
    delay_ms = max(0, run.not_before_ms - state.now_ms)
    problem = put_item_for_run(state, job, replace(run, not_before_ms=0), delay_ms=delay_ms)
    if problem:
        end(state, state.runs[run.id], RunState.FAILED, problem)


def begin(state: ClusterState, job: Job, run: Run, *, granting: bool = True) -> None:
    """Add a new run behind the job's other live runs, and start it if nothing holds it up.

    `granting`: see `admit`.
    """
    state.runs[run.id] = run
    add_run(state, run)
    count(state, run.id)
    by = words(run.cause) or ("hand" if run.manual else "schedule")
    state.record_event("run", "created", run.job_key, run=run.id, by=by, flow=_flow_of(run))
    state.live_runs[job.uid] = _with_run(state, state.live_runs.get(job.uid, ()), run)
    if has_repairs(state, job.uid):
        if not run.is_repair and job.definition.pool in state.pool_ranks:  # see `comes_last`
            rank_again(state, job, live_runs_and_shards(state, job.uid))
        update_turns(state, job, granting=granting)
    elif granting:
        take_turn(state, job, run)
    elif turn_has_come(state, job, run):
        wait(state, run, NEXT_GRANT)


def _with_run(state: ClusterState, live: tuple[str, ...], run: Run) -> tuple[str, ...]:
    """Return the live runs of a job with a new one. A run by hand passes those that wait for the end of a pause."""
    at = len(live)
    while at and not run.is_held and state.runs[live[at - 1]].is_held:
        at -= 1
    return (*live[:at], run.id, *live[at:])


def release_held_runs(state: ClusterState, job: Job) -> None:
    """Let the runs that were created in a pause take their turns, unless another pause of the job goes on."""
    held = [] if job.paused or state.paused else [run for run in live_runs(state, job.uid) if run.is_held]
    for run in held:
        first = state.live_runs[job.uid][0]
        behind = NEXT_GRANT if first == run.id else coded("waits_for_run", first)
        reason = WAITS_FOR_FLOWS if waits_for_flow(state, run) else behind
        state.runs[run.id] = replace(run, is_held=False, reason=stored(state.level, reason))
        if job.definition.mode is Mode.QUEUE and not _must_wait_for_item(state, state.runs[run.id]):
            _post(state, job, state.runs[run.id])
    if held:
        update_waiting_runs(state, job)
        state.touch(job.uid)


def _flow_of(run: Run) -> str:
    """Return the id of the run's flow for the event log. Empty: the run belongs to no flow."""
    return "" if run.flow == ALONE else run.flow


def count(state: ClusterState, run_id: str) -> None:
    """Add the run to the list of the newest runs."""
    state.recent_runs[state.run_count % RECENT_RUNS_KEPT] = run_id
    state.run_count += 1


def live_runs_and_shards(state: ClusterState, job_uid: str) -> list[Run]:
    """Return all live runs and shards of the job, whether they are waiting or running."""
    live = live_runs(state, job_uid)
    return [*live, *(shard for run in live for shard in live_shards(state, run))]


def _blocked_by(overlap: Overlap, live: list[Run]) -> str:
    blocker = live[0]
    code = "overlap" if blocker.state is RunState.RUNNING else "overlap_waiting"
    return coded(code, blocker.id, overlap.value, len(live))


def update_turns(state: ClusterState, job: Job, *, granting: bool = True) -> None:
    """In a job with repairs, skip the runs whose slot has succeeded, and decide again which runs may start.

    `granting`: see `admit`.
    """
    order_flows(state, job)
    if any(run.done_by for run in live_runs(state, job.uid)):
        for run in unblocked_runs(state, job):
            if run.done_by and not is_under_way(run):
                end(state, run, RunState.SKIPPED, coded("done_by", run.done_by))
    in_turn = runs_in_turn(state, job)
    _hold_back(state, job, in_turn)
    offered = set[str]()
    while new := [run_id for run_id in in_turn if run_id not in offered and _needs_turn(state, run_id)]:
        offered.update(new)
        for run_id in filter(partial(_needs_turn, state), new):
            run = state.runs[run_id]
            if _lacks_item(state, job, run):
                _post(state, job, run)
            elif granting:
                take_turn(state, job, run)
            else:
                wait(state, run, NEXT_GRANT)
        in_turn = [] if offered.issuperset(state.live_runs.get(job.uid, ())) else runs_in_turn(state, job)
    state.touch(job.uid)


def _needs_turn(state: ClusterState, run_id: str) -> bool:
    run = state.runs.get(run_id)
    return run is not None and run.state is RunState.QUEUED and run_id not in state.unplaced and not waits_in_queue(run)


def _hold_back(state: ClusterState, job: Job, in_turn: list[str]) -> None:
    """Take the job's other waiting runs out of all queues, and record why they wait."""
    behind = coded("waits_for_run", in_turn[0]) if in_turn else WAITS_FOR_FLOWS
    for run in live_runs(state, job.uid):
        if run.state is not RunState.QUEUED or run.id in in_turn or run.is_held:
            continue
        if run.id in state.unplaced:
            _leave_queues(state, run)
        reason: str = WAITS_FOR_FLOWS if waits_for_flow(state, run) else behind
        reason = backfill_hold(state, job, run) or reason
        if run.reason != reason and not is_under_way(run):
            state.runs[run.id] = replace(run, reason=stored(state.level, reason))


def _leave_queues(state: ClusterState, run: Run) -> None:
    stop_waiting(state, run.id)
    leave_pool_queue(state, run)
    leave_lock_queue(state, run)


def _pass_turn(state: ClusterState, job: Job, run: Run) -> None:
    """With overlap = allow, give the next repair its turn after this run has begun."""
    if job.definition.overlap is Overlap.ALLOW and not run.parent and has_repairs(state, job.uid):
        update_turns(state, job, granting=False)


def take_turn(state: ClusterState, job: Job, run: Run) -> None:
    """If it is the turn of a queued run, start the run or record why it still waits."""
    if run.is_pinned_shard:
        _take_turn_of_shard(state, job, run)
        return
    if not run.parent and not turn_has_come(state, job, run):
        return
    if run.id not in state.unplaced and _lacks_item(state, job, run):
        _post(state, job, run)
        return
    waits_for = held_up(state, job, run)
    if not waits_for and is_shared(job, run):
        _start_shards(state, job, run)
        return
    choice = Choice(None, waits_for) if waits_for else placement.choose(state, job, run)
    if choice.member is None:
        wait(state, run, choice.why, choice.busy)
    elif not _gives_way(state, job, run):
        start(state, job, run, choice.member, choice.why)


def _gives_way(state: ClusterState, job: Job, run: Run) -> bool:
    """Let a run that could start wait for a PlaceRun, if an earlier run of its pool could start too."""
    if not state.pool_ranks or earlier_run(state, job, run, can_start=True) is None:
        return False
    wait(state, run, NEXT_GRANT)
    state.touch_run(run)
    return True


def place(state: ClusterState, run: Run) -> None:
    """Start a run that waits for a node, or update the reason why it waits. An earlier run of its pool goes first."""
    if state.pool_ranks and (earlier := earlier_run(state, state.jobs[run.job_uid], run)) is not None:
        state.touch_run(run)
        run = earlier
    if run.parent in state.shard_counts:
        settle_shard(state, run)
        advance(state, run.job_uid)
    elif run.parent:
        state.unplaced.pop(run.id, None)  # otherwise `advance` would not try to start the shard
        advance(state, run.job_uid)
        if run.id not in state.unplaced:
            stop_waiting(state, run.id)
            _drop_rank(state, run)
    elif not _end_without_parts(state, state.jobs[run.job_uid], run):
        take_turn(state, state.jobs[run.job_uid], run)
    state.touch(run.job_uid)


def _end_without_parts(state: ClusterState, job: Job, run: Run) -> bool:
    """End a run with `for_each` whose turn has come, if its list is invalid, empty or done. Returns whether it has."""
    definition = run.definition or job.definition
    if definition.for_each is None or not turn_has_come(state, job, run) or held_up(state, job, run):
        return False
    plan = plan_parts(state, definition, run)
    if plan.has_work:
        return False
    reason = plan.problem or coded("parts_succeeded_before" if plan.done else "list_empty")
    end(state, shards.with_plan(state, job, run, plan), RunState.FAILED if plan.problem else RunState.SUCCEEDED, reason)
    advance(state, job.uid)
    return True


def _drop_rank(state: ClusterState, shard: Run) -> None:
    if state.pool_ranks:
        leave_pool_queue(state, shard)


def use_room(state: ClusterState, member_id: str) -> None:
    """Start at most one of the runs that wait for room on this member. Tries the first ROOM_TRIES_MAX runs, in order.

    Call this after the current command has made room on the member.
    """
    worker = state.workers.get(member_id)
    first = (
        first_waiting(state, worker) if worker else list(islice(state.room_queues.get(member_id, ()), ROOM_TRIES_MAX))
    )
    for run_id in first:
        if state.last_token == state.index or not room_on(state, member_id):
            return
        if run_id in state.unplaced:  # placing an earlier run in this loop may have ended this run
            if state.ended and awaits_followers(state, state.jobs[state.runs[run_id].job_uid]):
                return
            place(state, state.runs[run_id])


def start(state: ClusterState, job: Job, run: Run, member: Member, why: str) -> None:
    """Start an attempt of the run on the member that placement has chosen. `why`: the reason for the choice."""
    if (exchanged := take_most_urgent_item(state, job, run)) is not None:
        run, choice = exchanged, placement.choose(state, job, exchanged)  # a retry may prefer another node
        member, why = (member, why) if choice.member is None else (choice.member, choice.why)
    grant(state, job, run, member, why)
    note_next_attempt(state, run)
    if not run.parent and not keeps_own_hosts(state, job, run):
        placement_history.remember(state, job, member)
    _pass_turn(state, job, run)


def _start_shards(state: ClusterState, job: Job, run: Run) -> None:
    """Create the shards of the run. If no node is available, the run waits instead."""
    definition, planned = run.definition or job.definition, run
    if definition.for_each is not None:
        plan = plan_parts(state, definition, run)
        if not plan.has_work:  # the callers expect a live run, so PlaceRun ends it
            wait(state, run, NEXT_GRANT)
            state.touch(job.uid)
            return
        planned = shards.with_plan(state, job, run, plan)
    candidates = untried_members(state, definition, run, placement.eligible_for_shards(state, definition))
    if candidates and not lost_checks(state, job, run) and shards.create_shards(state, job, planned, candidates):
        leave_pool_queue(state, run)
        if state.level in rules.SHARDS_QUEUE_INSTEAD:
            leave_lock_queue(state, run)
        begun = state.runs[run.id]
        if definition.mode is Mode.PARALLEL and (run.earlier or is_over_budget(state, begun)):
            # `settle` might end the run at once, and the callers expect a live run. The planner goes on from here.
            for shard in _next_in_window(state, begun):
                wait(state, shard, NEXT_GRANT)
            state.touch(job.uid)
        else:
            settle(state, begun)
        _pass_turn(state, job, run)
    else:
        wait(state, run, placement.no_node(definition))


def _take_turn_of_shard(state: ClusterState, job: Job, shard: Run) -> None:
    """Start a shard on its node, or let it wait."""
    member, definition = find_node(state, shard.member), shard.definition
    assert definition is not None, "a shard has a definition from its creation on"
    waits_for = held_up(state, job, shard)
    if shard.member not in state.workers:  # a shard on a worker waits for `per_node` in the worker's queue
        waits_for = waits_for or node_full(state, definition, shard.member)
    if waits_for or member is None:
        wait(state, shard, waits_for or placement.NO_NODE)
        return
    if busy := shard_waits_for(state, shard):
        wait(state, shard, busy, (shard.member,))
        return
    if _gives_way(state, job, shard):
        return
    contends = definition.mode is Mode.CONTEND
    why = coded("contender_number", shard.shard + 1) if contends else shard_reason(definition, shard)
    note_next_attempt(state, shard)
    grant(state, job, shard, member, why)


def shard_waits_for(state: ClusterState, shard: Run) -> str:
    """Return why the shard must wait for room on its node.

    Returns "" if the node has room, and also if the node is no longer a member.
    """
    member, definition = find_node(state, shard.member), shard.definition
    assert definition is not None, "a shard has a definition from its creation on"
    if full := node_full(state, definition, shard.member):
        return full
    if member is None or has_room_for(state, shard.id, shard.member):
        return ""
    return coded("node_busy", member.info.name)


def settle(state: ClusterState, run: Run) -> None:
    """Carry out the `due_actions` of a run, such as starting or ending its shards, until none is left."""
    if run.id in state.shard_counts:
        _settle_counted(state, run.id)
        return
    due = due_actions(state, run)
    _change_shards(state, due)
    if due.open_barrier:
        state.runs[run.id] = replace(state.runs[run.id], opened_ms=state.now_ms)
    if due.give_up_barrier:
        state.runs[run.id] = replace(state.runs[run.id], barrier_by_ms=GIVEN_UP)
    if due.outcome is not None:
        state.contests.pop(run.id, None)
        end(state, run, *due.outcome)
    elif due.ask_again:
        again = replace(run, state=RunState.QUEUED, reason=stored(state.level, CONTENDERS_GONE))
        state.runs[run.id] = again
        take_turn(state, state.jobs[run.job_uid], again)
    elif due.end or due.move or due.wait:
        settle(state, state.runs[run.id])
    for shard in due.start:
        if shard.id not in state.unplaced:
            take_turn(state, state.jobs[run.job_uid], shard)


def _change_shards(state: ClusterState, due: ShardActions) -> None:
    """End, move, delay and cancel the shards for which this is due."""
    for shard, outcome, reason in due.end:
        end(state, shard, outcome, reason)
    for shard, member_id in due.move:
        state.runs[shard.id] = replace(shard, member=member_id)
        wait_for_room(state, shard.id, ())
        state.touch_run(shard)
    for shard, until_ms in due.wait:
        state.runs[shard.id] = replace(shard, not_before_ms=until_ms)
        state.unplaced.setdefault(shard.id, state.index)
        wait_for_workers(state, shard.id, ())
        _drop_rank(state, shard)
        state.touch_run(shard)
    for shard, reason in due.cancel:
        cancel(state, shard, reason)


def _settle_counted(state: ClusterState, run_id: str) -> None:
    """Do what `settle` does, for a run that counts its shards. Only the shards whose turn comes now are examined."""
    for shard in _next_in_window(state, state.runs[run_id]) if not _is_stopping(state, run_id) else ():
        if state.last_token == state.index:  # the quick way for thousands of shards: PlaceRun does the rest
            state.runs[shard.id] = replace(shard, reason=stored(state.level, NEXT_GRANT))
            state.unplaced[shard.id] = state.index
            give_rank(state, state.jobs[shard.job_uid], shard)
            state.touch_run(shard)
        else:
            settle_shard(state, shard)
    run = state.runs[run_id]
    due = actions_for_all(state, run)
    if due.outcome is not None:
        end(state, run, *due.outcome)
    elif due is not NO_ACTIONS:
        state.shard_counts[run_id] = replace(state.shard_counts[run_id], stopped=True, cancelled=run.cancel_requested)
        _change_shards(state, due)
        _settle_counted(state, run_id)


def _is_stopping(state: ClusterState, run_id: str) -> bool:
    return state.runs[run_id].cancel_requested or is_over_budget(state, state.runs[run_id])


def _next_in_window(state: ClusterState, run: Run) -> Iterator[Run]:
    """Yield the shards whose turn comes now. If the caller ends one of a run that counts them, the next one follows."""
    assert run.definition is not None, "a run with shards has a definition"
    if run.id not in state.shard_counts:
        yield from in_window(run.definition, live_shards(state, run))
        return
    window = run.definition.concurrency.per_job or run.shards
    while (counts := state.shard_counts[run.id]).next < run.shards:
        if counts.active >= window and not _locks_leave_room(state, run, counts.next):
            return
        shard = state.runs.get(shard_id(run.id, counts.next))
        state.shard_counts[run.id] = replace(counts, next=counts.next + 1, active=counts.active + (shard is not None))
        if shard is not None:
            yield shard


def _locks_leave_room(state: ClusterState, run: Run, turns: int) -> bool:
    """Return whether the next part may get its turn although the window of `concurrency.per_job` parts is full.

    With a lock for each element, parts that wait for their locks must not block the later parts. So the next part gets
    its turn once the previous part has ended, has had an attempt, or waits for its lock.
    `turns`: how many parts have had their turn.
    """
    job = state.jobs.get(run.job_uid)
    if job is None or job.definition.for_each is None or job.definition.lock_per != job.definition.for_each.param:
        return False
    if job_full(state, job, run):
        return False
    last = state.runs.get(shard_id(run.id, turns - 1))
    return last is None or bool(last.attempts or lock_taken(state, job, last))


def settle_shard(state: ClusterState, shard: Run) -> None:
    """Start, move or end a queued shard of a run that counts its shards, or let it wait. Then call `advance`."""
    due = actions_for_shard(state, shard)
    _change_shards(state, due)
    if due.start or due.move:
        take_turn(state, state.jobs[shard.job_uid], state.runs[shard.id])


def advance(state: ClusterState, job_uid: str) -> None:
    """Start the job's next run if nothing holds it up.

    Before that, call `settle` for each run of the job that has begun and is split into shards.
    """
    if job_uid not in state.live_runs:
        return
    for run in live_runs(state, job_uid):
        if run.state is RunState.RUNNING and run.live_attempt is None:
            settle(state, run)
    job, live = state.jobs.get(job_uid), state.live_runs.get(job_uid)
    if job is None or live is None:
        return
    if has_repairs(state, job_uid):
        update_turns(state, job)
        return
    first = state.runs.get(next_run(state, job_uid))
    if first is not None and first.state is RunState.QUEUED and first.id not in state.unplaced:
        take_turn(state, job, first)


def begin_waiting_flows(state: ClusterState, job_uid: str) -> None:
    """After a flow of the job has ended, start the first runs of the flows that waited for its end."""
    job = state.jobs.get(job_uid)
    if job is not None and has_repairs(state, job_uid):
        update_turns(state, job)
        return
    for flow_id in state.live_flows.get(job_uid, ()):
        run = state.runs.get(flow_id)
        if job is not None and run is not None and run.state is RunState.QUEUED and run.id not in state.unplaced:
            take_turn(state, job, run)
            state.touch(job_uid)  # if the command has already started another run, the planner must place this one
            if run.delivery and state.level in rules.POOL_ORDER:  # it may have taken the turn of a later run
                update_waiting_runs(state, job)


def update_waiting_runs(state: ClusterState, job: Job) -> None:
    """Decide again which queued runs wait for a node and which for an earlier run.

    Call this after a change of the job's overlap policy, or after a run has moved into or out of a message queue.
    """
    if has_repairs(state, job.uid):
        update_turns(state, job, granting=False)
        return
    for run in live_runs(state, job.uid):
        if run.state is not RunState.QUEUED:
            continue
        if not turn_has_come(state, job, run):
            _leave_queues(state, run)
        elif run.id not in state.unplaced and _lacks_item(state, job, run):
            _post(state, job, run)
        else:
            state.unplaced.setdefault(run.id, state.index)
            give_rank(state, job, run)


def end(state: ClusterState, run: Run, outcome: RunState, reason: str, result: str = "", dropped: str = "") -> None:
    """Record the outcome of a live run that has no live attempt. The caller must then call `advance`.

    `result` is that of the last attempt, and `dropped` says why it has none. The caller of a call gets them.
    """
    assert run.live_attempt is None, "an attempt ends before its run"
    assert outcome not in LIVE_RUN_STATES, "an outcome is final"
    if outcome is RunState.SUCCEEDED and _is_held_back_by_guard(run):
        outcome, reason = RunState.SKIPPED, NOT_NOW
    if run.flow and outcome is RunState.SUCCEEDED:
        flaw = flaw_of_shards(state, run)
        outcome, reason = (RunState.FAILED, flaw) if flaw else (outcome, reason_of_success(state, run, reason))
    if run.flow and run.delivery:
        take_arguments(state, run)
    ended = replace(
        run,
        state=outcome,
        finished_ms=state.now_ms,
        reason=stored(state.level, reason),
        definition=None,
        not_before_ms=0,
        checkpoint=b"",
        delivery=0,
        failed_on=(),
        stays_on="",
        is_held=False,
    )
    del state.runs[run.id]
    delivery = state.deliveries.get(run.delivery)
    is_retried = settle_item_of_run(state, run, outcome, reason, result, dropped)
    if is_retried and withdraw_flow(state, run):
        ended = replace(ended, flow=ALONE)
    _leave_queues(state, run)
    state.touch_run(run)
    record_step(state, run, outcome.value, reason=reason, flow=_flow_of(run), **element_fact(state, run))
    if run.parent:
        shards.store_outcome(state, ended)
        return
    state.shard_counts.pop(run.id, None)
    if (live := state.live_runs[run.job_uid]) != (run.id,):
        state.live_runs[run.job_uid] = tuple([run_id for run_id in live if run_id != run.id])
        if outcome is RunState.SUCCEEDED:
            _mark_as_done(state, run)
    else:
        del state.live_runs[run.job_uid]
    ledger.record_run(state, ended, is_retried=is_retried)
    if delivery is not None and outcome is not RunState.SUCCEEDED:
        note_failed_item(state, run, delivery.items[0])
    state.touch(run.job_uid)
    if run.job_uid in state.deleted_jobs:
        ledger.drop_oldest_deleted_jobs(state)
    if ended.flow != run.flow:
        begin_waiting_flows(state, run.job_uid)


def end_too_late(state: ClusterState, run: Run, why: str) -> None:
    """End a run that may no longer start; see `queries.slots.late_starts`. The caller must then call `advance`."""
    if run.attempts:
        end(state, run, RunState.LOST, coded("lost_too_late", run.attempts[-1].reason, why))
    else:
        reason = why if run.reason in ("", why) else coded("missed_waiting", why, run.reason)
        end(state, run, RunState.MISSED, reason)
        note_missed_slot(state, run.job_uid, run.id, reason)


def _is_held_back_by_guard(run: Run) -> bool:
    """Return whether a successful run is that of a crontab's line whose guard has said "not now", on each node."""
    if run.parent or run.delivery or run.definition is None or not is_crontab_line(run.definition.task):
        return False
    return {each.exit_code for each in run.tries if each.state is AttemptState.SUCCEEDED} == {NOT_NOW_EXIT_CODE}


def _mark_as_done(state: ClusterState, success: Run) -> None:
    """Tell the repairs that wait for the slot of a success that their work is done."""
    for run in live_runs(state, success.job_uid):
        if run.is_repair and not (run.is_forced or is_under_way(run)) and is_same_work(run, success):
            state.runs[run.id] = replace(run, done_by=success.id)


def cancel(state: ClusterState, run: Run, reason: str) -> None:
    """End a queued run, or ask the node of a running one to end it. The caller must then call `advance`."""
    if run.state is RunState.QUEUED:
        end(state, run, RunState.CANCELLED, reason)
    elif not run.cancel_requested:
        asked = state.runs[run.id] = replace(run, cancel_requested=True, reason=stored(state.level, reason))
        record_step(state, run, "cancelling", reason=reason)
        state.touch(run.job_uid)
        if run.live_attempt is None:
            state.contests.pop(run.id, None)
            settle(state, asked)
        else:
            state.touch_worker(run.live_attempt.member)


@applies(CancelRun)
def cancel_run(state: ClusterState, command: CancelRun) -> Verdict:
    """Cancel a run. Returns "cancelled" if it was queued, or "running" if its node has to end it first."""
    run = find_run(state, command.run_id)
    if run is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_run", command.run_id)
    if run.state not in LIVE_RUN_STATES:
        return refuse(state.index, Refusal.CONFLICT, "run_ended", run.id, run.state.value)
    if run.attempts and run.attempts[-1].scheduler:
        return refuse(state.index, Refusal.INVALID, "claimed_run_cancel", run.id, run.attempts[-1].member)
    cancel(state, run, coded("cancelled_on_request"))
    advance(state, run.job_uid)
    return Done(state.index, (RunState.CANCELLED if run.state is RunState.QUEUED else RunState.RUNNING).value)
