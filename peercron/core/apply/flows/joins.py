"""Collects the ends of the upstream jobs of a join, and runs or skips the join once for each join slot.

`model.joins` has the rules.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from functools import cache

from peercron.core import rules
from peercron.core.apply.declaration import applies
from peercron.core.apply.flows.lifecycle import begin_flow, mark_as_repair, reopen_step
from peercron.core.apply.flows.unfinished import note_end
from peercron.core.apply.runs.run_requests import RunRequest
from peercron.core.apply.runs.runs import admit, enqueue
from peercron.core.apply.slots import ledger
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.runs import PairEnds
from peercron.core.limits import (
    JOIN_ENDS_KEPT,
    JOIN_ENDS_WAITING_MAX,
    JOIN_RESULTS_BYTES_MAX,
    NIGHTS_KEPT_PER_JOB,
    NIGHTS_PER_PAIRING_MAX,
    QUEUED_SLOTS_MAX,
)
from peercron.core.model.flows import End, Step
from peercron.core.model.jobs import Job
from peercron.core.model.joins import JoinSlot, UpstreamEnd
from peercron.core.model.policies import Overlap, Require
from peercron.core.model.repairs import Repair
from peercron.core.model.runs import RunState
from peercron.core.names import short_name
from peercron.core.queries.flows.joins import (
    end_of_entry,
    find_join_slot,
    has_schedule,
    is_join,
    is_same_end,
    job_of,
    outcomes_by_slot,
)
from peercron.core.queries.flows.next_steps import Decision, decide, origin
from peercron.core.queries.flows.packed_flows import flows_of
from peercron.core.queries.flows.unfinished_flows import Cause, cause_of
from peercron.core.queries.flows.unrepaired_flows import is_join_slot_needed
from peercron.core.queries.runs.lookups import find_entry, live_runs
from peercron.core.queries.runs.packed_runs import is_of, slot_ms_of
from peercron.core.queries.slots.admission import done_by
from peercron.core.queries.slots.waiting_work import keeps_all, keeps_in_pause, lack_of_room
from peercron.core.reasons import coded, coded_again
from peercron.core.row_copies import replace


def receive_end(state: ClusterState, job: Job, end: UpstreamEnd, events: Counter[str]) -> None:
    """Give a join the end of one of its upstream jobs."""
    _adopt_older_ends(state, job)
    state.touch(job.uid)
    if job.definition.require is Require.ANY_SUCCEEDED:
        _run_after_success(state, job, end, events)
    elif not end.unscheduled or not _pair_unscheduled(state, job, end, events):
        _keep(state, job, end, events)


@applies(PairEnds)
def pair_ends(state: ClusterState, command: PairEnds) -> Verdict:
    """Run or skip a join for the join slots that the leader has found. The same command again changes nothing."""
    job = state.jobs.get(command.job_uid)
    if job is None:
        return refuse(state.index, Refusal.STALE_PLAN, "plan_job_deleted")
    after, waiting = job.definition.after, state.upstream_ends.get(job.uid, ())
    fits = all(tuple([key for key, _ in join_slot.slots]) == after for join_slot in command.nights)
    if job.revision != command.revision or not waiting or not fits or len(command.nights) > NIGHTS_PER_PAIRING_MAX:
        return refuse(state.index, Refusal.STALE_PLAN, "pairing_outdated", job.key)
    outcomes = cache(lambda key: outcomes_by_slot(state, key))

    def newest_end(key: str, slot_ms: int, join_slot: JoinSlot | None) -> UpstreamEnd:
        for end in (*reversed(waiting), *(join_slot.ends if join_slot is not None else ())):
            if (end.job_key, end.slot_ms) == (key, slot_ms) and end.run_id:
                return end
        entry = outcomes(key).get(slot_ms)
        return end_of_entry(state, key, entry) if entry is not None else UpstreamEnd(key, slot_ms)

    events, used = Counter[str](), set[str]()
    for pairing in command.nights:
        known = find_join_slot(state, job.uid, pairing.slot_ms)
        ends = tuple([newest_end(key, slot_ms, known) for key, slot_ms in pairing.slots])
        used.update([end.run_id for end in ends])
        _update_join_slot(state, job, known or JoinSlot(pairing.slot_ms, ()), ends, events)
    done = frozenset(command.done)
    _store_ends(
        state, job, [end for end in waiting if end.run_id not in done and (end.is_new or end.run_id not in used)]
    )
    for end in waiting:
        if end.run_id in done and end.run_id not in used and end.unscheduled:
            _keep(state, job, replace(end, is_new=False), events)
    state.touch(job.uid)
    return Done(state.index)


def follow_new_order(state: ClusterState, events: Counter[str]) -> None:
    """After a change of `after` or `require`, drop the waiting ends that their job can no longer pair.

    If the job has stopped being a join, it missed the ends that waited. So it is skipped for their slots.
    """
    for uid, waiting in tuple(state.upstream_ends.items()):
        job = state.jobs[uid]
        left = [end for end in waiting if end.job_key in job.definition.after]
        pairs = is_join(state, job) and job.definition.require is not Require.ANY_SUCCEEDED
        if pairs and len(left) == len(waiting):
            continue
        _store_ends(state, job, left if pairs else ())
        state.touch(uid)
        lost = [] if pairs else [end for end in left if end.is_new and not end.unscheduled]
        if is_join(state, job):
            for end in lost:
                _run_after_success(state, job, end, events)
            continue
        for slot_ms in dict.fromkeys([end.slot_ms for end in lost if end.flow and end.flow not in state.flows]):
            _skip(state, job, _new_run_id(state, job, events), slot_ms, coded("join_edited"))


def _adopt_older_ends(state: ClusterState, job: Job) -> None:
    """Take over the outcomes that the join has collected at an older feature level. They begin no join slot."""
    for key, heard in state.joins.pop(job.uid, {}).items():
        if (entry := find_entry(state, heard.run_id)) is not None:
            end = replace(end_of_entry(state, key, entry), is_new=False)
            _store_ends(state, job, [*state.upstream_ends.get(job.uid, ()), end])


def _run_after_success(state: ClusterState, job: Job, end: UpstreamEnd, events: Counter[str]) -> None:
    """Run a join with require = any_succeeded for the slot of a success."""
    known = find_join_slot(state, job.uid, end.slot_ms) or JoinSlot(end.slot_ms, (), unscheduled=True)
    if end.state is RunState.SUCCEEDED and all(each.run_id != end.run_id for each in known.ends):
        others = [each for each in known.ends if each.job_key != end.job_key and each.job_key in job.definition.after]
        _store_join_slot(state, job, replace(known, ends=(*others, end)))
        repair = Repair(is_forced=not done_by(end.reason)) if end.is_repair else None  # each new success counts
        _start(state, job, end.slot_ms, end.beside, events, repair)


def _pair_unscheduled(state: ClusterState, job: Job, end: UpstreamEnd, events: Counter[str]) -> bool:
    """Pair an end that no schedule has made with other such ends. Return False if the leader must look at it."""
    if end.state is RunState.SKIPPED and not end.failed:
        return True  # nothing ran and nothing failed, so the join waits for the job's next end
    key, after, join_slots = end.job_key, job.definition.after, state.nights.get(job.uid, ())
    is_repeated = _is_repeated(state, end)
    for join_slot in reversed(join_slots):
        own = next((each for each in join_slot.ends if each.job_key == key and each.slot_ms == end.slot_ms), None)
        if own is not None and (is_repeated or own.flow == end.flow):
            ends = {each.job_key: each for each in (*join_slot.ends, end)}
            _update_join_slot(state, job, join_slot, tuple([ends[each] for each in after if each in ends]), events)
            return True
    waiting = state.upstream_ends.get(job.uid, ())
    newest = {each.job_key: each for each in waiting if each.unscheduled}
    is_scheduled_join = has_schedule(state, job.key)
    if is_repeated and (key not in newest or newest[key].slot_ms != end.slot_ms):
        return not is_scheduled_join or has_schedule(state, key)  # a retry never counts for a later join slot
    newest[key] = end
    if len(newest) == len(after):
        _store_ends(state, job, [each for each in waiting if not each.unscheduled])
        slot_ms = state.now_ms
        while find_join_slot(state, job.uid, slot_ms) is not None:
            slot_ms += 1
        _update_join_slot(
            state, job, JoinSlot(slot_ms, (), unscheduled=True), tuple([newest[each] for each in after]), events
        )
    elif is_scheduled_join and not has_schedule(state, key):
        return False
    else:
        _keep(state, job, replace(end, is_new=False), events)
    return True


def _is_repeated(state: ClusterState, end: UpstreamEnd) -> bool:
    """Return whether the job had already ended for this slot, so that this end comes from a retry."""
    entries = state.ledger.get(state.job_uids[end.job_key], ())
    flow = state.flows.get(end.flow)
    if flow is not None and flow.id == end.run_id and flow.created_ms == flow.slot_ms:
        return False  # the first run of a new slot
    return end.ended_ms > end.slot_ms and any(
        slot_ms_of(each) == end.slot_ms and not is_of(end.run_id, each) for each in entries
    )


def _keep(state: ClusterState, job: Job, end: UpstreamEnd, events: Counter[str]) -> None:
    """Let an end wait. It replaces an older end of its slot, and of the ends that are not new, each job has one."""

    def is_replaced(older: UpstreamEnd) -> bool:
        return older.job_key == end.job_key and (older.slot_ms == end.slot_ms or not (older.is_new or end.is_new))

    waiting = [*(older for older in state.upstream_ends.get(job.uid, ()) if not is_replaced(older)), end]
    while len(waiting) > JOIN_ENDS_WAITING_MAX or (len(waiting) > 1 and _size(waiting) > JOIN_RESULTS_BYTES_MAX):
        oldest = waiting.pop(0)
        if oldest.is_new:
            why = coded("join_ends_max", short_name(oldest.job_key), JOIN_ENDS_WAITING_MAX, JOIN_RESULTS_BYTES_MAX)
            _skip(state, job, _new_run_id(state, job, events), oldest.slot_ms, why)
    _store_ends(state, job, waiting)


def _size(ends: Sequence[UpstreamEnd]) -> int:
    return sum([len(result) for end in ends for _, result in end.results])


def _store_ends(state: ClusterState, job: Job, ends: Sequence[UpstreamEnd]) -> None:
    if ends:
        state.upstream_ends[job.uid] = tuple(ends)
    else:
        state.upstream_ends.pop(job.uid, None)


def _store_join_slot(state: ClusterState, job: Job, join_slot: JoinSlot) -> None:
    """Store a join slot, and drop the oldest ones beyond the limits. A join slot stays while its flow is live.

    A join slot that a repair needs is exempt from the limit on the number. The limit on the bytes drops it last.
    """
    older = [each for each in state.nights.get(job.uid, ()) if each.slot_ms != join_slot.slot_ms]
    live = {state.flows[flow_id].slot_ms for flow_id in state.live_flows.get(job.uid, ())}
    share = JOIN_ENDS_KEPT // max(1, len(state.nights)) // max(1, len(join_slot.ends))
    needed = {each.slot_ms for each in older if state.unrepaired_flows and is_join_slot_needed(state, job.uid, each)}
    excess = len(older) - len(needed) + 1 - min(NIGHTS_KEPT_PER_JOB, share)
    excess_bytes = sum([_size(each.ends) for each in (*older, join_slot)]) - JOIN_RESULTS_BYTES_MAX
    dropped = set[int]()
    for each in sorted(older, key=lambda each: each.slot_ms in needed):
        if each.slot_ms not in live and (excess_bytes > 0 or (excess > 0 and each.slot_ms not in needed)):
            dropped.add(each.slot_ms)
            excess, excess_bytes = excess - 1, excess_bytes - _size(each.ends)
    state.nights[job.uid] = (*[each for each in older if each.slot_ms not in dropped], join_slot)


def _update_join_slot(
    state: ClusterState, job: Job, join_slot: JoinSlot, ends: tuple[UpstreamEnd, ...], events: Counter[str]
) -> None:
    """Give a join slot these ends. Run or skip the join if it is new, or all its `awaited` jobs have ended again."""
    before = {end.job_key: end for end in join_slot.ends}
    changed = [
        end.job_key for end in ends if end.job_key not in before or not is_same_end(state, before[end.job_key], end)
    ]
    if not changed:
        return
    if job.definition.require is Require.ALL_SUCCEEDED:
        # If a repeated run fails, a retry of the join still needs the results of the success before it.
        results = {end.job_key: end.results for end in join_slot.ends}
        ends = tuple([end if end.is_well else replace(end, results=results.get(end.job_key, ())) for end in ends])
    awaited = tuple([key for key in join_slot.awaited if key in job.definition.after and key not in changed])
    if awaited:
        _store_join_slot(state, job, replace(join_slot, ends=ends, awaited=awaited))
        return
    unwell = tuple([end.job_key for end in ends if not end.is_well])
    _store_join_slot(state, job, replace(join_slot, ends=ends, awaited=unwell or job.definition.after))
    lack = _lack(state, job, ends)
    if why_not := lack if lack and cause_of(lack) is Cause.NOT_DUE else _pause(state, job) or lack:
        _skip(state, job, _new_run_id(state, job, events), join_slot.slot_ms, why_not)
        return
    steps = {end.job_key: Step(end.run_id, (), end.state, 1, end.reason, end.failed, end.needless) for end in ends}
    decision = decide(job.definition.require, None, steps, len(steps)) or Decision()
    is_repair = bool(before) or any(not end.unscheduled and "/m" in end.run_id for end in ends)
    repair = _repair_of_join_slot(state, job, [end for end in ends if end.job_key in changed], is_repair=is_repair)
    if decision.why_not:
        run_id = _new_run_id(state, job, events)
        flow_id = _reopen_skipped_flow(state, job, join_slot.slot_ms) if before else ""
        flow_id = flow_id or begin_flow(state, job, run_id, join_slot.slot_ms, ())
        if flow_id:
            is_forced = repair is not None and repair.is_forced
            step = Step(run_id, failed=decision.failed, needless=decision.needless, is_forced=is_forced)
            state.flow_steps.setdefault(flow_id, {})[job.key] = step
        if repair is not None:
            mark_as_repair(state, flow_id, repair)
        ledger.record_slot(state, job.uid, run_id, join_slot.slot_ms, RunState.SKIPPED, decision.why_not, flow=flow_id)
    else:
        at_once = int(is_repair or _follows_at_once(state, job, events))
        _start(state, job, join_slot.slot_ms, max(at_once, *[end.beside for end in ends]), events, repair)


def _repair_of_join_slot(
    state: ClusterState, job: Job, new_ends: list[UpstreamEnd], *, is_repair: bool
) -> Repair | None:
    """Return the repair of which the join's run is a part, or None. With any_failed, it runs for each failure."""
    if state.level not in rules.REPAIRS or not (is_repair or any(end.is_repair for end in new_ends)):
        return None
    return Repair(job.definition.require is Require.ANY_FAILED or any(end.is_forced for end in new_ends))


def _follows_at_once(state: ClusterState, job: Job, events: Counter[str]) -> bool:
    """Return whether the join's new run must queue behind a run that this command has created for another join slot.

    Otherwise the job's `overlap` policy could skip or cancel one of the two runs.
    """
    newest_id = ledger.run_id_of_event(job.uid, state.index, events[job.uid])
    return bool(events[job.uid]) and newest_id in state.runs and job.definition.overlap is not Overlap.ALLOW


def _pause(state: ClusterState, job: Job, *, is_repair: bool = False) -> str:
    """Return why a pause skips the join, or "". A join without a schedule waits for the end of the pause."""
    if not (job.paused or state.paused):
        return ""
    if not is_repair and keeps_in_pause(state, job, begins_flow=True) and not has_schedule(state, job.key):
        return ""
    return ledger.PAUSED if job.paused else ledger.CLUSTER_PAUSED


def _lack(state: ClusterState, job: Job, ends: tuple[UpstreamEnd, ...]) -> str:
    """Return why a flow before the join has not begun for this slot, or "" if all have. No `require` overrides this."""
    require = job.definition.require.value
    for end in ends:
        if end.run_id and not end.has_begun:
            why = coded_again(origin(end.reason))
            return coded("upstream_since", f"{short_name(end.job_key)} {end.state.value}", require, why)
    missing = next((end for end in ends if not end.run_id), None)
    if missing is None:
        return ""
    name = short_name(missing.job_key)
    if has_schedule(state, missing.job_key):
        is_too_early = missing.slot_ms < min(job.created_ms, job_of(state, missing.job_key).created_ms)
        is_requested = any("/m" in end.flow for end in ends)
        return coded("partner_too_new" if is_too_early and not is_requested else "no_partner", name, missing.slot_ms)
    if job_of(state, missing.job_key).paused:
        return coded("upstream_since", f"{name} skipped", require, ledger.PAUSED)
    return coded("no_unscheduled_partner", name)


def _start(
    state: ClusterState, job: Job, slot_ms: int, at_once: int, events: Counter[str], repair: Repair | None
) -> None:
    """Create the join's run. With `at_once`, as in a backfill, it waits for its turn whatever its `overlap` says."""
    run_id = _new_run_id(state, job, events)
    request = RunRequest(run_id, slot_ms, flows_at_once=at_once, repair=repair, waits_in_pause=True)
    if why_not := _pause(state, job, is_repair=repair is not None):
        _skip(state, job, run_id, slot_ms, why_not)
    elif not at_once and repair is None:
        if not admit(state, job, request) and job.key not in state.followers:
            entry = find_entry(state, run_id)
            note_end(state, End(job.key, run_id, slot_ms, RunState.SKIPPED, reason=entry.reason if entry else ""))
    elif repair is None and keeps_all(state, job, begins_flow=True):
        failure = lack_of_room(state, job, begins_flow=True)
        enqueue(state, job, replace(request, flow=_reopen_skipped_flow(state, job, slot_ms), failure=failure))
    elif sum(run.is_repair == (repair is not None) for run in live_runs(state, job.uid)) > QUEUED_SLOTS_MAX:
        _skip(state, job, run_id, slot_ms, coded("join_runs_max", QUEUED_SLOTS_MAX))
    else:
        enqueue(state, job, replace(request, flow=_reopen_skipped_flow(state, job, slot_ms)))


def _reopen_skipped_flow(state: ClusterState, job: Job, slot_ms: int) -> str:
    """If the join was skipped in a flow of this slot, reopen that flow and return its id. So a slot has one flow."""
    for flow, steps in flows_of(state, job.uid):
        step = steps.get(job.key)
        if flow.slot_ms == slot_ms and step is not None and step.state is RunState.SKIPPED and not flow.cancelled:
            reopen_step(state, flow.id, job)
            # Many join slots can be repaired at once, so the later steps wait for their turn, as in a backfill.
            state.flows[flow.id] = replace(state.flows[flow.id], beside=flow.beside or 1)
            return flow.id
    return ""


def _skip(state: ClusterState, job: Job, run_id: str, slot_ms: int, why: str) -> None:
    """Record that the join begins no flow for a slot. Its later steps are skipped too."""
    ledger.record_slot(state, job.uid, run_id, slot_ms, RunState.SKIPPED, why, notifies=False)
    state.ended.append(End(job.key, run_id, slot_ms, RunState.SKIPPED, has_run=False, reason=str(why)))


def _new_run_id(state: ClusterState, job: Job, events: Counter[str]) -> str:
    events[job.uid] += 1
    return ledger.run_id_of_event(job.uid, state.index, events[job.uid])
