"""Admission: the work of a slot is done once, and a repair never costs a scheduled slot.

A new run looks for a success of its slot (`success_of`), and a later success marks the runs that wait for its slot. A
marked run ends as skipped. Among the other runs, `runs_in_turn` chooses those that may start. Every way to start a run
asks `turn_has_come`.
"""

from __future__ import annotations

from collections.abc import Iterator

from peercron.core.cluster_state import ClusterState
from peercron.core.model.flows import ALONE, Step
from peercron.core.model.jobs import Job
from peercron.core.model.parts import result_of_run
from peercron.core.model.policies import Overlap
from peercron.core.model.repairs import BackfillRow, Repair, backfill_of, work_key
from peercron.core.model.runs import Run, RunState
from peercron.core.queries.flows.jobs_of_flow import is_of_join
from peercron.core.queries.flows.packed_flows import find_flow, flow_of_slot
from peercron.core.queries.locks import lock_of
from peercron.core.queries.queues.item_runs import waits_in_queue
from peercron.core.queries.runs.lookups import find_entry, find_run, kept_runs, live_runs, packed_since
from peercron.core.queries.runs.packed_runs import has_outcome, id_of_packed, slot_ms_of, unpack_entry, unpack_run
from peercron.core.reasons import coded, parts_of

WAITS_FOR_FLOWS = coded("waits_for_flows")
WAITS_FOR_RESUME = coded("waits_for_resume")
WAITS_FOR_REVIEW = coded("waits_for_review")
#: The reason of a skipped run of a crontab's line; see `system.shell.guards`.
NOT_NOW = coded("guard_not_now")


def success_of(state: ClusterState, run: Run) -> str:
    """Return the id of a run that has done the work of this new run, or "" if none has."""
    if state.merged_successes and (found := state.merged_successes.get(work_key(run.job_uid, run.slot_ms, run.origin))):
        return found
    if run.is_repair and not run.origin and (found := state.lost_successes.get(work_key(run.job_uid, run.slot_ms))):
        return found
    if run.origin:
        successes = _successes_of_slot(kept_runs(state, run.job_uid), run.slot_ms)
        alike = (unpack_run(run.job_uid, run.job_key, each) for each in successes)
        kept = next((each.id for each in alike if is_same_work(each, run)), "")
        return kept or _success_of_origin(state, run)
    return next(_successes(state, run), "")


def _success_of_origin(state: ClusterState, run: Run) -> str:
    """Return the id of a success that the ledger has for `run.origin`, or "". An entry can outlast its run."""
    for packed in _successes_of_slot(state.ledger.get(run.job_uid, ()), run.slot_ms):
        entry = unpack_entry(run.job_uid, packed)
        if run.origin in (entry.origin, entry.run_id):
            return entry.run_id
    return ""


def _successes_of_slot(rows: tuple[bytes, ...], slot_ms: int) -> list[bytes]:
    """Return the packed runs or ledger entries of a slot that have succeeded, newest first."""
    slot = b",%d," % slot_ms
    return [
        each
        for each in reversed(rows)
        if slot in each and has_outcome(each, RunState.SUCCEEDED) and slot_ms_of(each) == slot_ms
    ]


def origin_in_ledger(run: Run) -> str:
    """Return the `LedgerEntry.origin` of an ended run."""
    if run.state is not RunState.SUCCEEDED:
        return ""
    if run.is_repair:
        return run.origin
    return "" if is_scheduled(run) or _first_id(run) == run.id else _first_id(run)


def _successes(state: ClusterState, run: Run) -> Iterator[str]:
    slot = b",%d," % run.slot_ms
    for packed in reversed(packed_since(state, run.job_uid, 0 if run.is_repair else run.slot_ms)):
        if slot not in packed or slot_ms_of(packed) != run.slot_ms:
            continue
        if has_outcome(packed, RunState.SUCCEEDED):
            run_id = id_of_packed(run.job_uid, packed)
            if not _is_by_hand(find_run(state, run_id)):
                yield run_id
        elif run_id := done_by(unpack_entry(run.job_uid, packed).reason):
            yield run_id
    # Skipped slots can push an entry out of the ledger while its run, and a failure before it, are still kept.
    for packed in reversed(kept_runs(state, run.job_uid)) if run.is_repair else ():
        if slot_ms_of(packed) == run.slot_ms and has_outcome(packed, RunState.SUCCEEDED):
            success = unpack_run(run.job_uid, run.job_key, packed)
            if not _is_by_hand(success):
                yield success.id
    backfill = state.backfills.get(backfill_of(run.flow or run.id)) if state.backfills else None
    for slot_ms, run_id in backfill.old_successes if backfill is not None else ():
        if slot_ms == run.slot_ms and run_id.partition("/")[0] == run.job_uid:
            yield run_id


def _is_by_hand(run: Run | None) -> bool:
    """Return whether `job run` has started the run. It may have done so at the very instant of a slot."""
    return run is not None and run.manual and not (run.cause or backfill_of(run.id))


def done_by(reason: str) -> str:
    """If a run was skipped because its slot had succeeded, return the id of that success. Else return ""."""
    parts = parts_of(reason) if "done_by" in reason else []
    return parts[1] if parts[:1] == ["done_by"] else ""


def passes_force_on(step: Step) -> bool:
    """Return whether the steps after this ended one run even if their slot has succeeded."""
    return step.is_forced and not done_by(step.reason)


def result_of(state: ClusterState, job: Job, run_id: str) -> str:
    """Return the result that a successful run has left. Empty: none, or neither the run nor its flow is kept."""
    known = find_flow(state, flow_of_slot(state, job, run_id))
    if known is not None and job.key in known.steps and known.steps[job.key].ended_ms:  # else it is ending just now
        return known.steps[job.key].result
    run = find_run(state, run_id)
    if run is not None and run.elements is not None:
        return result_of_run(run)
    attempt = run.final_attempt if run is not None else None
    return attempt.result if attempt is not None else ""


def is_same_work(one: Run, other: Run) -> bool:
    """Return whether two runs of one job are for the same slot, request or event."""
    if one.slot_ms != other.slot_ms:
        return False
    if one.origin or other.origin:
        return (one.origin or _first_id(one)) == (other.origin or _first_id(other))
    return not (_is_by_hand(one) or _is_by_hand(other))


def _first_id(run: Run) -> str:
    return run.flow if run.flow not in ("", ALONE) else run.id


def is_scheduled(run: Run) -> bool:
    """Return whether a schedule has begun the run or its flow."""
    return _first_id(run).partition("/")[2].isdecimal()


def origin_of(state: ClusterState, first_id: str, *, slot_ms: int, created_ms: int) -> str:
    """Return the `Run.origin` for a repair of a run or a flow. `first_id`: the id of that run or flow."""
    uid, _, name = first_id.partition("/")
    if name.startswith("e"):  # a join has one run for each slot
        return "" if uid in state.jobs and is_of_join(state, state.jobs[uid], first_id, slot_ms) else first_id
    if not name.startswith("m") or backfill_of(first_id):
        return ""
    run = find_run(state, first_id)
    if run is not None and run.is_repair:
        return run.origin
    return first_id if slot_ms == created_ms and find_entry(state, f"{uid}/{slot_ms}") is None else ""


def retry_of(state: ClusterState, run_id: str) -> Repair:
    """Return the repair that repeats an ended run, or a slot that got no run. Only a success is repeated by force."""
    run = find_run(state, run_id)
    if run is None:
        entry = find_entry(state, run_id)
        assert entry is not None, "only a known run is repeated"
        return Repair(entry.outcome is RunState.SUCCEEDED, origin_of(state, run_id, slot_ms=0, created_ms=-1))
    is_forced = run.state is RunState.SUCCEEDED
    if run.is_repair:
        return Repair(is_forced, run.origin)
    known = find_flow(state, run.flow) if run.flow not in ("", ALONE) else None
    created_ms = known.flow.created_ms if known is not None else run.created_ms
    return Repair(is_forced, origin_of(state, _first_id(run), slot_ms=run.slot_ms, created_ms=created_ms))


def has_begun(run: Run) -> bool:
    """Return whether the run is running, or waits for a further attempt."""
    return run.state is RunState.RUNNING or bool(run.attempts or run.shards)


def is_under_way(run: Run) -> bool:
    """Return whether the run has begun, or has an item in a message queue, which anybody can receive at any time."""
    return has_begun(run) or bool(run.posted or run.delivery)


def waits_for_flow(state: ClusterState, run: Run) -> str:
    """Return the id of an earlier flow that this run waits for, or an empty text.

    Only the first run of a flow waits for earlier flows.
    """
    flow = state.flows.get(run.flow)
    if flow is None or flow.id != run.id or not flow.beside or has_begun(run):
        return ""
    before = state.live_flows[flow.job_uid][: flow.beside]
    return "" if run.id in before else before[-1]


def holds_backfills(state: ClusterState, job: Job) -> bool:
    """Return whether a pause of the job or of the cluster keeps the job's backfills from starting further slots."""
    return job.paused or state.paused


def waits_for_resume(state: ClusterState, job: Job, run: Run) -> bool:
    """Return whether the run is part of a backfill, and must not start because of a pause."""
    return holds_backfills(state, job) and run.is_repair and not is_under_way(run) and bool(backfill_of(run.id))


def backfill_hold(state: ClusterState, job: Job, run: Run) -> str:
    """Return why a run of a backfill must not start: because of a pause, or of an edit. Otherwise return ""."""
    if waits_for_resume(state, job, run):
        return WAITS_FOR_RESUME
    return WAITS_FOR_REVIEW if is_unreviewed(state, run) and not is_under_way(run) else ""


def review_pending(state: ClusterState, job: Job, run: Run) -> str:
    """Return why a run that has already received its item must not start yet, or ""."""
    return WAITS_FOR_REVIEW if run.delivery and is_unreviewed(state, run) and not has_begun(run) else ""


def is_unreviewed(state: ClusterState, run: Run) -> bool:
    """Return whether the run is a slot of a backfill that the leader has not yet compared with the last edit."""
    row = state.backfills.get(backfill_of(run.id)) if run.is_repair else None
    return row is not None and bool(row.edited_index)


def waiting_backfills(state: ClusterState, job_uid: str) -> list[BackfillRow]:
    """Return the job's backfills that have a slot which has not begun."""
    if not state.backfills:
        return []
    runs = live_runs(state, job_uid)
    ids = dict.fromkeys([backfill_of(run.id) for run in runs if run.is_repair and not has_begun(run)])
    return [state.backfills[each] for each in ids if each in state.backfills]


def has_repairs(state: ClusterState, job_uid: str) -> bool:
    for run_id in state.live_runs.get(job_uid, ()):  # noqa: SIM110 - `any` takes thrice as long for a single run
        if state.runs[run_id].is_repair:
            return True
    return False


def turn_has_come(state: ClusterState, job: Job, run: Run) -> bool:
    """Return whether it is the run's turn.

    Returns False while the run waits for an earlier run or flow of its job or for the end of a pause, or while its item
    waits in a message queue.

    With overlap = allow, earlier runs matter only to repairs.
    """
    if run.is_held or waits_in_queue(run) or waits_for_flow(state, run):
        return False
    if run.delivery or (job.definition.overlap is Overlap.ALLOW and not run.is_repair):
        return True
    if has_repairs(state, job.uid):
        return run.id in runs_in_turn(state, job)
    return next_run(state, job.uid) == run.id


def next_run(state: ClusterState, job_uid: str) -> str:
    """Return the id of the run whose turn it is, in a job without repairs. Empty: all its runs wait for earlier flows.

    A run that has begun or waits for a node keeps its turn. If there is no such run, it is the turn of the first run
    that does not wait for an earlier flow.
    """
    live = state.live_runs[job_uid]
    if job_uid not in state.live_flows:
        return live[0]
    begun = next((run_id for run_id in live if run_id in state.unplaced or has_begun(state.runs[run_id])), "")
    return begun or next((run_id for run_id in live if not waits_for_flow(state, state.runs[run_id])), "")


def unblocked_runs(state: ClusterState, job: Job) -> list[Run]:
    """Return the job's live runs that neither wait for flows nor have a `backfill_hold`.

    While the flow of a scheduled slot waits, repairs wait too, although their `at_once` may allow more flows. A repair
    goes on only if it is under way, or if its flow stays ahead of the waiting flow anyway.
    """
    live = live_runs(state, job.uid)
    if job.uid not in state.live_flows and not holds_backfills(state, job):
        return [run for run in live if not (run.is_repair and backfill_hold(state, job, run))]
    free = [run for run in live if not waits_for_flow(state, run) and not backfill_hold(state, job, run)]
    waiting = next((run for run in live if not (run.is_repair or run.is_held) and waits_for_flow(state, run)), None)
    if waiting is None:
        return free
    flows = state.live_flows[job.uid]
    before = {run.flow for run in free if run.is_repair}.intersection(flows[: flows.index(waiting.id)])
    ahead = {flow_id for flow_id in before if _stays_ahead(state, job, flow_id)}
    return [run for run in free if not run.is_repair or run.flow in ahead or is_under_way(run)]


def _stays_ahead(state: ClusterState, job: Job, flow_id: str) -> bool:
    """Return whether the flow cannot give way, or has a live run that is no repair."""
    runs = (state.runs.get(step.run_id) for step in state.flow_steps.get(flow_id, {}).values())
    return not can_give_way(state, job, flow_id) or any(run is not None and not run.is_repair for run in runs)


def can_give_way(state: ClusterState, job: Job, flow_id: str) -> bool:
    """Return whether a live flow of the job can lose its place to another flow.

    Flows that run side by side keep their places, or a job that always has a live flow would never get its repair.
    """
    return job.definition.flow.overlap not in (None, Overlap.ALLOW) or state.flows[flow_id].beside > 0


def runs_in_turn(state: ClusterState, job: Job) -> list[str]:
    """Return the ids of the runs that are under way or may start, in a job that has repairs.

    A repair goes behind all other runs, and never beside another run of its slot. Only one repair at a time waits for a
    node, a pool or a lock, so that the repairs fill none of these queues. With `lock_per`, that holds for each value.
    """
    runs = [run for run in unblocked_runs(state, job) if not run.is_held]
    if len(runs) == 1:  # as in each step of a retried flow, which one command creates
        return [runs[0].id] if not runs[0].done_by or is_under_way(runs[0]) else []
    under_way = [run for run in runs if is_under_way(run)]
    fresh = [run for run in runs if not is_under_way(run) and not run.done_by]
    taken = {run.slot_ms for run in under_way}
    if job.definition.overlap is Overlap.ALLOW:
        by_lock: dict[str, list[Run]] = {}
        for run in fresh:
            by_lock.setdefault(lock_of(state, job, run), []).append(run)
        taken.update(run.slot_ms for run in fresh if not run.is_repair)
        waiting: list[Run] = []
        for alike in by_lock.values():
            waiting += (first := _first_fresh(alike, taken))
            taken.update(run.slot_ms for run in first)
        return [run.id for run in (*under_way, *waiting)]
    chosen = under_way or _first_fresh(fresh, taken)
    first = ([run for run in chosen if run.id in state.unplaced and not run.delivery] or chosen)[:1]
    return [run.id for run in (*first, *[run for run in under_way if run.delivery and run is not first[0]])]


def _first_fresh(fresh: list[Run], taken: set[int]) -> list[Run]:
    """Return the runs that are no repairs, or else the first repair whose slot is not in `taken`."""
    return [run for run in fresh if not run.is_repair] or [run for run in fresh if run.slot_ms not in taken][:1]
