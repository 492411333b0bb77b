"""Marks the repairs that are live when the cluster reaches `rules.REPAIRS`, and records their backfills."""

from __future__ import annotations

from peercron.core.apply.flows.lifecycle import mark_as_repair
from peercron.core.apply.queues.queue_deliveries import remove_item_of_run
from peercron.core.apply.runs.runs import update_turns
from peercron.core.apply.slots.backfill_rows import outcome_of_flow
from peercron.core.cluster_state import ClusterState
from peercron.core.model.repairs import BackfillRow, Repair, backfill_of
from peercron.core.model.runs import Run, RunState
from peercron.core.queries.flows.packed_flows import flows_of
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.queries.runs.lookups import entries_of, find_run, packed_since
from peercron.core.queries.runs.packed_runs import has_outcome, slot_ms_of
from peercron.core.queries.slots.admission import (
    WAITS_FOR_FLOWS,
    has_repairs,
    is_under_way,
    origin_of,
    success_of,
    waits_for_flow,
)
from peercron.core.reasons import first_code, stored
from peercron.core.row_copies import replace


def adopt_repairs(state: ClusterState) -> None:
    """The older level has not recorded `force`. A repair counts as forced if its slot had succeeded before it."""
    runs = [run for run in state.runs.values() if not run.parent and run.job_uid in state.jobs]
    for flow in state.flows.values():
        if backfill_of(flow.id) or any(
            _is_retry(find_run(state, s.run_id)) for s in state.flow_steps[flow.id].values()
        ):
            origin = origin_of(state, flow.id, slot_ms=flow.slot_ms, created_ms=flow.created_ms)
            mark_as_repair(state, flow.id, Repair(origin=origin))
            if _had_succeeded(state, flow.job_uid, flow.slot_ms, flow.created_ms):
                steps = state.flow_steps[flow.id]
                steps |= {key: replace(step, is_forced=True) for key, step in steps.items()}
    for run in runs:
        repair = state.repair_flows.get(run.flow)
        if repair is not None or backfill_of(run.id) or _is_retry(run):
            repair, steps = repair or Repair(), state.flow_steps.get(run.flow, {})
            is_forced = _had_succeeded(state, run.job_uid, run.slot_ms, run.created_ms)
            mark_as_repair(state, run.flow, repair)
            if (step := steps.get(run.job_key)) is not None:
                is_forced |= step.is_forced
                steps[run.job_key] = replace(step, is_forced=is_forced)
            marked = replace(run, is_repair=True, is_forced=is_forced, origin=repair.origin)
            done_by = "" if is_forced or is_under_way(run) else success_of(state, marked)
            state.runs[run.id] = replace(marked, done_by=done_by)
    live = {run.id: (run.slot_ms, run.created_ms) for run in runs}
    live |= {flow.id: (flow.slot_ms, flow.created_ms) for flow in state.flows.values() if flow.job_uid in state.jobs}
    for backfill_id in dict.fromkeys(filter(None, map(backfill_of, live))):
        _record_backfill(state, backfill_id, live)
    for run in runs:
        _withdraw_early_item(state, state.runs[run.id])
    for uid in [uid for uid in state.live_runs if has_repairs(state, uid)]:
        update_turns(state, state.jobs[uid], granting=False)


def _withdraw_early_item(state: ClusterState, run: Run) -> None:
    """Delete the item of a run that waits for earlier flows. The run gets a new item when its turn comes.

    The older level has put the item at once, where it can block the item of a repair for which the run waits.
    """
    if not run.posted or not waits_for_flow(state, run):
        return
    index = queue_index(state, run.posted)
    if run.id in index.keys and index.items[index.keys[run.id]].token not in (0, run.delivery):
        return  # a consumer outside the job is doing the work
    remove_item_of_run(state, run)
    done_keys = state.done_keys.get(run.posted, {})
    if done_keys.pop(run.id, None) is not None and not done_keys:  # the key would refuse the new item
        del state.done_keys[run.posted]
    state.runs[run.id] = replace(run, posted="", delivery=0, reason=stored(state.level, WAITS_FOR_FLOWS))
    state.touch(run.job_uid)


def _is_retry(run: Run | None) -> bool:
    return run is not None and first_code(run.cause) == "cause_again"


def _had_succeeded(state: ClusterState, job_uid: str, slot_ms: int, before_ms: int) -> bool:
    entries = state.ledger.get(job_uid, ())
    older = entries[: len(entries) - len(packed_since(state, job_uid, before_ms + 1))]
    return any(slot_ms_of(each) == slot_ms and has_outcome(each, RunState.SUCCEEDED) for each in older)


def _record_backfill(state: ClusterState, backfill_id: str, live: dict[str, tuple[int, int]]) -> None:
    """`live`: id of a live run or flow -> its slot, and when it was created. A slot that is no longer known is 0."""
    own = {run_id: times for run_id, times in live.items() if backfill_of(run_id) == backfill_id}
    uid = backfill_id.partition("/")[0]
    known = {entry.run_id: (entry.slot_ms, entry.outcome) for entry in entries_of(state, uid)}
    known |= {flow.id: (flow.slot_ms, outcome_of_flow(steps)) for flow, steps in flows_of(state, uid)}
    known |= {run_id: (slot_ms, RunState.QUEUED) for run_id, (slot_ms, _) in own.items()}
    count = 1 + max(int(run_id.rpartition("-")[2]) for run_id in known if backfill_of(run_id) == backfill_id)
    slots, outcomes = zip(*[known.get(f"{backfill_id}-{n}", (0, RunState.SKIPPED)) for n in range(count)], strict=True)
    created_ms = min(created_ms for _, created_ms in own.values())
    state.backfills[backfill_id] = BackfillRow(backfill_id, uid, created_ms, slots, outcomes)
