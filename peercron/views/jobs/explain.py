"""Explain why a job runs or does not run, and what it waits for."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import UTC, datetime
from itertools import chain, islice
from typing import TYPE_CHECKING

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import INSTANT_MS_MAX
from peercron.core.model.flows import Step
from peercron.core.model.health_checks import Check, FileProbe
from peercron.core.model.jobs import Job
from peercron.core.model.policies import Mode
from peercron.core.model.pools import format_rate
from peercron.core.model.runs import Run, RunState
from peercron.core.model.slice_mode import is_leaderless
from peercron.core.model.task_kinds import ApplicationTask, ClassTask
from peercron.core.model.triggers import (
    ConditionTrigger,
    EventTrigger,
    HookTrigger,
    ManualTrigger,
    ProbeTrigger,
    QueueTrigger,
    Trigger,
    timezone_of,
)
from peercron.core.names import short_name
from peercron.core.placement import ineligibility
from peercron.core.placement.colocations import colocation_key
from peercron.core.placement.missing_job_classes import lacks, target_of
from peercron.core.placement.shard_actions import live_shards
from peercron.core.planner.joins import waiting_join_slots
from peercron.core.queries.flows.jobs_of_flow import awaited, steps_behind
from peercron.core.queries.jobs.application_jobs import is_abandoned
from peercron.core.queries.jobs.pauses import paused_until_ms, shown_end_ms
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.queries.nodes.workers import nodes_for
from peercron.core.queries.pools.capacity import pool_use
from peercron.core.queries.pools.queues import rank_of
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.queries.runs.lookups import last_entry
from peercron.core.reasons import words
from peercron.core.reconciler.slice_mode import guard_band_conflict
from peercron.core.schedule.calendars import left_out
from peercron.core.schedule.moved_slots import origins_of, skipped_slots
from peercron.core.schedule.slots import ScheduleError, slots_after
from peercron.core.schedule.zones import zone_named
from peercron.units import counted, span
from peercron.views.jobs.calendar_ends import calendar_trouble
from peercron.views.json_rows import upcoming_slot
from peercron.views.name_lists import first_names
from peercron.views.runs.capacity_shortages import full_members, shortages
from peercron.views.runs.disconnected_attempts import disconnection
from peercron.views.runs.shard_lines import SHARDS_TOLD_MAX, counts_line
from peercron.views.runs.shard_summaries import nodes_by_reason, shard_rows, shard_summary
from peercron.views.runs.waiting_runs import (
    items_before_pool,
    obstacle_of,
    present_reason,
    reason_of_groups,
    reason_of_items,
    wait_of,
)
from peercron.views.teams.team_advice import whom_to_ask

if TYPE_CHECKING:
    from peercron.formats.api.jobs import Explanation


DAY_MS = 86_400_000
#: The explanation of a job in mode slice examines this many of the next slots.
SLICE_SLOTS_EXPLAINED = 20
#: A job with `after` can wait in many live flows. The explanation describes only this many of them, the oldest.
LIVE_FLOWS_EXPLAINED = 5
#: For a job with `workers`: how many workers `nodes` lists, how many disconnected attempts get a sentence each, and for
#: how many waiting runs the explanation looks for full workers.
WORKERS_LISTED = 32
DISCONNECTED_EXPLAINED = 5
WAITING_EXAMINED = 10
#: With `lock_per`, runs can wait for many locks. Only this many, including the pool, get a sentence each.
WAITS_EXPLAINED = 5


def explain(state: ClusterState, job: Job, now_ms: int | None = None, ahead_ms: int = 0) -> Explanation:
    """Return a JSON object that explains why the job runs or does not run, and what it waits for.

    Its field `why` lists sentences, the most important one first. The other fields have data for programs. Without
    `now_ms`, the sentences say at what time a disconnected attempt moves, instead of how soon. `ahead_ms`: how far the
    cluster's time is ahead of most clocks.
    """
    live = [state.runs[run_id] for run_id in state.live_runs.get(job.uid, ())]
    if isinstance(task := job.definition.task, ApplicationTask):
        why, topics = _by_topic(
            time=_time_ahead(ahead_ms),
            pause=_pauses(state, job),
            run=_live_runs(state, job, live),
            application=_application(state, job, task),
            last=_last_slot(state, job),
        )
        return {"job": job.key, "why": why, "topics": topics, "nodes": [], "heard": {}}
    nodes = {
        member.info.name: ineligibility(state, job.definition, member) for member in nodes_for(state, job.definition)
    }
    listed = islice(nodes.items(), WORKERS_LISTED if job.definition.workers else None)
    why, topics = _by_topic(
        time=_time_ahead(ahead_ms),
        pause=_pauses(state, job),
        disconnection=_disconnections(state, job, live, now_ms),
        run=chain(_live_runs(state, job, live), _waits(state, job, live, now_ms or 0)),
        capacity=_full_nodes(state, job, live),
        upstream=chain(_live_flows(state, job), _waiting_join_slots(state, job)),
        trigger=_next_slot(state, job),
        last=_last_slot(state, job),
        resource=_resources(state, job, nodes),
        workers=_unused_workers(state, job),
    )
    explanation: Explanation = {
        "job": job.key,
        "why": why,
        "topics": topics,
        "nodes": [{"node": name, "may_run": not reason, "why": words(reason)} for name, reason in listed],
        "heard": _heard(state, job),
    }
    if job.definition.workers:
        explanation["workers"] = nodes_by_reason(sorted(nodes.items()))
    return explanation


def _by_topic(**sentences: Iterable[str]) -> tuple[list[str], list[str]]:
    """Return all sentences in order, and the topic of each."""
    pairs = [(sentence, topic) for topic, some in sentences.items() for sentence in some]
    return [sentence for sentence, _ in pairs], [topic for _, topic in pairs]


def _time_ahead(ahead_ms: int) -> Iterator[str]:
    if ahead_ms:
        yield (
            f"the cluster's time is {span(ahead_ms)} ahead of most clocks, so no slot comes due;"
            " if the clocks are right, run `peercron rewind`"
        )


def _application(state: ClusterState, job: Job, task: ApplicationTask) -> Iterator[str]:
    yield f"a scheduler inside the application runs {task.function} ({task.schedule})"
    next_ms = state.cursors[job.uid].next_ms
    if next_ms == -1:
        yield "the job has no more slots, or the application has removed it"
    elif next_ms is not None:
        yield f"the next slot is {_local_time(job, next_ms)}"
    if job.definition.namespace not in state.schedulers.values():
        yield "no scheduler of the application is running"
    elif next_ms != -1 and is_abandoned(state, job):
        yield "the process that last had the job has ended; if no other one claims its next slot, it is deleted"


def _heard(state: ClusterState, job: Job) -> dict[str, str]:
    """Return upstream job -> its newest outcome that waits for those of the others."""
    waiting = {end.job_key: end.state.value for end in state.upstream_ends.get(job.uid, ())}
    return {key: result.outcome.value for key, result in state.joins.get(job.uid, {}).items()} | waiting


def _waiting_join_slots(state: ClusterState, job: Job) -> Iterator[str]:
    for join_slot in waiting_join_slots(state, job, state.now_ms)[:LIVE_FLOWS_EXPLAINED]:
        left = [
            f"{short_name(each.key)} ({'still to end' if each.is_coming else 'no run'})"
            for each in join_slot.partners
            if each.is_coming or not each.has_ended
        ]
        if left:
            yield f"for the slot of {_local_time(job, join_slot.slot_ms)}, the job waits for {', '.join(left)}"


def _pauses(state: ClusterState, job: Job) -> Iterator[str]:
    if state.paused:
        end = _local_time(job, shown_end_ms(state.pause_end_ms)) if state.pause_end_ms else "`peercron resume`"
        yield f"the cluster is paused: slots are skipped until {end}"
    if job.paused:
        resume = f"`peercron job resume {short_name(job.key)}`"
        end = _local_time(job, shown_end_ms(job.pause_end_ms)) if job.pause_end_ms else resume
        who = f" by {job.paused_by}" if job.paused_by else ""
        why = f" ({job.pause_note})" if job.pause_note else ""
        yield f"the job is paused{who}{why}: its slots are skipped until {end}"
    if state.stage is not None and state.stage.ending:
        yield "a snapshot is being restored: nothing starts"


def _local_time(job: Job, at_ms: int) -> str:
    """Return an instant in the time zone of the job's schedule. If the schedule has none, return it in UTC."""
    # In some time zones, the last possible day lies in the year 10000, which `datetime` does not support.
    at_ms = min(at_ms, INSTANT_MS_MAX - DAY_MS)
    trigger = job.definition.trigger
    zone = zone_named(timezone_of(trigger))
    if zone is None:
        return f"{datetime.fromtimestamp(at_ms // 1000, UTC):%Y-%m-%d %H:%M:%S} UTC"
    return f"{datetime.fromtimestamp(at_ms // 1000, zone):%Y-%m-%d %H:%M:%S} {zone.key}"


def _disconnections(state: ClusterState, job: Job, live: list[Run], now_ms: int | None) -> Iterable[str]:
    """Return a sentence for each disconnected attempt of the job. If it has none, for those that its runs wait for."""
    working = list(_working(state, live))
    own = [(run, disconnection(state, run, now_ms)) for run in working if run.live_attempt]
    found = [f"run {run.id}: {cause}" for run, cause in own if cause]
    if job.definition.workers:
        if (more := len(found) - DISCONNECTED_EXPLAINED) > 0:
            return [
                *found[:DISCONNECTED_EXPLAINED],
                f"{counted(more, 'more attempt is', 'more attempts are')} disconnected",
            ]
        working = list({(run.parent or run.id, run.reason): run for run in working if not run.live_attempt}.values())
        del working[WAITING_EXAMINED:]
    elif job.definition.pool:  # the runs in its queue all wait for the same attempts
        queue = state.pool_lines.get(job.definition.pool, ())
        working = list({"" if run.id in queue else run.id: run for run in working}.values())
    return found or dict.fromkeys(filter(None, (disconnection(state, run, now_ms) for run in working)))


def _live_runs(state: ClusterState, job: Job, live: list[Run]) -> Iterator[str]:
    for run in live:
        if run.shards > SHARDS_TOLD_MAX:
            counts = counts_line(shard_summary(state, run, shard_rows(state, run)))
            yield f"run {run.id} has shards {counts}; see `peercron run show {run.id}`"
    alike: dict[object, list[Run]] = {}
    for run in _working(state, [run for run in live if run.shards <= SHARDS_TOLD_MAX]):
        if obstacle_of(state, job, run):
            continue
        # The runs of a backfill wait for one reason. They share a sentence, or they would bury all others.
        is_alone = run.live_attempt is not None or run.parent
        alike.setdefault(run.id if is_alone else (run.reason, max(run.not_before_ms, state.now_ms)), []).append(run)
    for run, *others in alike.values():
        attempt = run.live_attempt
        if attempt is not None:
            where = name_of(state, attempt.member)
            cancelled = "; the run is being cancelled" if run.cancel_requested else ""
            waits = f"; its command has exited, and it waits for {attempt.waits_for}" * bool(attempt.waits_for)
            since = _local_time(job, attempt.assigned_ms)
            yield f"run {run.id} has been running on {where} since {since}{waits}{cancelled}"
        else:
            until = f" until {_local_time(job, run.not_before_ms)}" if run.not_before_ms > state.now_ms else ""
            more = f", like {len(others)} more" if others else ""
            yield f"run {run.id} is queued{until}{more}: {present_reason(state, run) or 'waits for its turn'}"


def _waits(state: ClusterState, job: Job, live: list[Run], now_ms: int) -> Iterator[str]:
    """Yield a sentence on the runs that wait for the pool, one for each awaited lock, and one on the ready items."""
    pool, alike = job.definition.pool, dict[str, list[Run]]()
    for run in _working(state, live) if pool or job.definition.lock else ():
        if name := obstacle_of(state, job, run):
            alike.setdefault(name, []).append(run)
    alike.get(pool, []).sort(key=lambda run: rank_of(state, pool, run))
    for name in sorted(alike, key=lambda name: name != pool)[:WAITS_EXPLAINED]:
        run, *others = alike[name]
        more = f", like {len(others):,} more" if others else ""
        yield f"run {run.id} is queued{more}: {present_reason(state, run, now_ms)}"
        if others and (last := wait_of(state, others[-1], now_ms)) and last.earliest_ms:
            yield f"the last of them cannot start before {_local_time(job, last.earliest_ms)}"
    if len(alike) > WAITS_EXPLAINED:
        yield f"runs wait for {counted(len(alike) - WAITS_EXPLAINED, 'more lock')}; see `peercron lock list`"
    if job.definition.queue and (reason := reason_of_items(state, job, now_ms)):
        yield reason
    if job.definition.queue and (reason := reason_of_groups(state, job.definition.queue)):
        yield reason


def _working(state: ClusterState, live: list[Run]) -> Iterator[Run]:
    """Yield the runs in `live`, but replace each sharded run with its live shards."""
    for run in live:
        yield from live_shards(state, run) if run.shards else (run,)


def _full_nodes(state: ClusterState, job: Job, live: list[Run]) -> Iterator[str]:
    in_pool_queue = state.pool_lines.get(job.definition.pool, ())
    runs = [each for run in live for each in (run, *live_shards(state, run)) if each.id not in in_pool_queue]
    if job.definition.workers:
        runs = [run for run in runs if run.id in state.unplaced][:WAITING_EXAMINED]
    for shortage in shortages((run, full_members(state, run)) for run in runs):
        wait = "run has waited" if shortage.runs == 1 else "runs have waited"
        since = _local_time(job, shortage.since_ms)
        count = f"{'at least ' * (bool(job.definition.workers) and len(runs) == WAITING_EXAMINED)}{shortage.runs}"
        full = f"{shortage.nodes(state)}; {shortage.advice(state)}"
        yield f"{count} {wait} for a node with free capacity since {since}: {full}"


def _live_flows(state: ClusterState, job: Job) -> Iterator[str]:
    """Yield a sentence for each live flow in which the job still waits for the jobs in its `after` setting.

    Only the oldest LIVE_FLOWS_EXPLAINED flows get a sentence each. A last sentence counts the other flows.
    """
    if not job.definition.after:
        return
    waiting = ((flow, state.flow_steps[flow.id]) for flow in state.flows.values())
    coming = [
        (flow, steps)
        for flow, steps in waiting
        if job.key not in steps and flow.job_key in state.job_uids and job.key in steps_behind(state, flow.job_key)
    ]
    for flow, steps in coming[:LIVE_FLOWS_EXPLAINED]:
        first = state.jobs[state.job_uids[flow.job_key]]
        left = [up for up in awaited(state, flow.job_key, job.key) if up not in steps or not steps[up].ended_ms]
        upstreams = ", ".join(f"{short_name(key)} ({_stage(state, steps.get(key))})" for key in left)
        slot = _local_time(first, flow.slot_ms)
        yield f"in the flow of {short_name(flow.job_key)} with slot {slot}, the job waits for {upstreams}"
    if (more := len(coming) - LIVE_FLOWS_EXPLAINED) > 0:
        yield f"the job also waits in {counted(more, 'newer flow')}; see `peercron flow list --state queued,running`"


def _stage(state: ClusterState, step: Step | None) -> str:
    """Return the state of a step's live run, or "not started"."""
    run = state.runs.get(step.run_id) if step is not None else None
    return run.state.value if run is not None else "not started"


def _next_slot(state: ClusterState, job: Job) -> Iterator[str]:
    next_ms = state.cursors[job.uid].next_ms
    if job.definition.after:
        ended = _heard(state, job)
        waits = [key for key in job.definition.after if key not in ended]
        known = [f"{key} {outcome}" for key, outcome in ended.items()]
        yield f"the job runs after {', '.join(waits or job.definition.after)}" + (
            f"; {', '.join(known)} already" if known and waits else ""
        )
    elif started_by := _trigger_text(job):
        yield started_by
    elif job.definition.mode is Mode.SLICE:
        yield f"the nodes share the slots of the job; `peercron job next {short_name(job.key)}` shows the node of each"
        yield from _guard_band(state, job)
    elif next_ms is None:
        yield "the leader has not computed the next slot yet"
    elif next_ms == -1:
        yield "the schedule has no more slots"
    else:
        yield from _next_slot_of_schedule(state, job, next_ms)


def _last_slot(state: ClusterState, job: Job) -> Iterator[str]:
    last = last_entry(state, job.uid)
    if last is not None:
        reason = f": {words(last.reason)}" if words(last.reason) else ""
        which = "run, by hand," if last.manual else "slot"
        yield f"the last {which} was {_local_time(job, last.slot_ms)} ({last.outcome.value}){reason}"


def _next_slot_of_schedule(state: ClusterState, job: Job, next_ms: int) -> Iterator[str]:
    excluded, origins = left_out(job, state.calendars, (next_ms,)), [next_ms]
    with suppress(ScheduleError):  # for example, the time zone data of this node is too old for the trigger
        excluded = skipped_slots(job, state.cursors[job.uid], state.calendars, (next_ms,))
        origins = origins_of(job, state.calendars, next_ms)
    is_skipped = excluded or next_ms in (paused_until_ms(state, next_ms), job.paused_until_ms(next_ms))
    slot = f"the next slot{', which will be skipped,' if is_skipped else ''} is {_local_time(job, next_ms)}"
    yield f"{slot}: {words(excluded[0][1])}" if excluded else slot
    if next_ms not in origins:
        yield f"its calendars have moved it from {_local_time(job, origins[-1])}"
    if excluded and (included_ms := upcoming_slot(state, job)) is not None:
        yield f"the next slot that its calendars allow is {_local_time(job, included_ms)}"
    if trouble := calendar_trouble(state, job, max(state.now_ms, next_ms - 1)):
        yield f"{trouble.what}; {trouble.advice}"


def _guard_band(state: ClusterState, job: Job) -> Iterator[str]:
    """In mode slice, say how many of the next slots will be missed because they are too near the end of a slice."""
    if not is_leaderless(job.definition):
        return
    try:
        slots_ms = islice(slots_after(job.definition.trigger, state.now_ms, job.uid), SLICE_SLOTS_EXPLAINED)
        reasons = [guard_band_conflict(state.slices[job.uid].shares, slot_ms) for slot_ms in slots_ms]
    except ScheduleError:  # for example, the time zone data of this node is too old for the trigger
        return
    if missed := [reason for reason in reasons if reason]:
        slots = "the next slot" if len(reasons) == 1 else f"{len(missed)} of the next {len(reasons)} slots"
        yield f"{slots} will be missed; the first one: {missed[0]}"


def _trigger_text(job: Job) -> str:
    """Return a sentence that says what starts the job, or "" if the job has a schedule."""
    trigger: Trigger = job.definition.trigger
    match trigger:
        case ConditionTrigger(condition):
            return f"the job runs whenever this condition becomes true: {condition}"
        case HookTrigger():
            return f"the job runs on each POST /v1/hooks/{short_name(job.key)}"
        case EventTrigger(namespace, name):
            return f"the job runs on each event {namespace}/{name}"
        case QueueTrigger(namespace, name):
            return f"the job runs whenever an item is put into queue {namespace}/{name}"
        case ProbeTrigger(Check(probe=FileProbe(path)), True):
            return f"the job runs whenever the file {path} has appeared or changed, and then stays the same"
        case ProbeTrigger(_, well):
            return f"the job runs whenever its probe begins to {'pass' if well else 'fail'}"
        case ManualTrigger() if job.definition.queue:
            return f"the job runs for each item of queue {job.definition.queue}"
        case ManualTrigger():
            return "the job has no schedule: it runs only on request"
        case _:
            return ""


def _unused_workers(state: ClusterState, job: Job) -> Iterator[str]:
    if state.workers and not job.definition.workers:
        yield "the job runs only on members, because it names no group in `workers`"


def _workers(job: Job, nodes: dict[str, str]) -> str:
    groups, able = f"group {', '.join(job.definition.workers)}", sum(not reason for reason in nodes.values())
    if not nodes:
        which = "worker that the job names" if job.definition.nodes or job.definition.order else "workers"
        return f"no node can run the job now: {groups} has no {which}; see `peercron worker list`"
    return f"{f'{able:,}' if able else 'none'} of {counted(len(nodes), 'worker')} of {groups} can take a run now"


def _resources(state: ClusterState, job: Job, nodes: dict[str, str]) -> Iterator[str]:
    queue, pool = job.definition.queue, job.definition.pool
    if queue:
        items = queue_index(state, queue)
        behind = f", {items.behind} behind" if items.behind else ""
        yield f"queue {queue}: {items.ready} ready, {items.delayed} delayed, {items.in_flight} in flight{behind}"
    if pool in state.pools:
        waiting = len(state.pool_lines.get(pool, ())) + items_before_pool(state, pool)
        places = f"{pool_use(state, pool)} of {counted(state.pools[pool], 'place')}"
        rate = f", rate {format_rate(state.pool_rates[pool])}" if pool in state.pool_rates else ""
        yield f"pool {pool}: {places} taken, {waiting:,} waiting{rate}"
    elif pool:
        ask = whom_to_ask(state, job.key, pool)
        yield f"there is no pool {pool}, so nothing starts; `peercron pool set {pool} SIZE` creates it{ask}"
    if target := target_of(job.definition):
        without = [m.info.name for m in nodes_for(state, job.definition) if lacks(state, job.definition, m)]
        if without:
            again = "these nodes get the job only if no other eligible node is online"
            what = f"class {target}" if isinstance(job.definition.task, ClassTask) else target
            names = first_names(without) if job.definition.workers else ", ".join(without)
            yield f"{what} is missing on {names}; {again}"
    if (name := job.definition.together_on) and (row := state.colocations.get(colocation_key(job.definition))):
        away = f", which stands in for {name_of(state, row.home)}" * (row.member != row.home)
        yield f'all jobs with together_on = "{name}" run on {name_of(state, row.member)}{away}'
    if job.definition.workers:
        yield _workers(job, nodes)
    elif nodes and all(nodes.values()):
        has_started = any(state.runs[each].state is RunState.RUNNING for each in state.live_runs.get(job.uid, ()))
        what = "no node can take another run now" if has_started else "no node can run the job now"
        yield f"{what}: " + "; ".join(f"{name}: {words(reason)}" for name, reason in nodes.items())
