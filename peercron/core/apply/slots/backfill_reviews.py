"""After an edit of a schedule or a calendar, a backfill runs only those waiting slots that its job still has."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.apply.declaration import applies
from peercron.core.apply.flows.lifecycle import forget_flow
from peercron.core.apply.modes.queue import update_hold
from peercron.core.apply.queues.queue_deliveries import remove_item_of_run
from peercron.core.apply.runs.runs import advance, begin_waiting_flows, cancel, end, update_turns
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.runs import ReviewBackfill
from peercron.core.model.jobs import Job
from peercron.core.model.runs import Run, RunState
from peercron.core.queries.queues.item_runs import queue_index, waits_in_queue
from peercron.core.queries.runs.lookups import live_runs
from peercron.core.queries.slots.admission import has_begun, waiting_backfills
from peercron.core.row_copies import replace


def hold_for_review(state: ClusterState, job: Job) -> None:
    """Let the job's backfills start no further slot until the leader has reviewed them."""
    if state.level in rules.BACKFILLS_FOLLOW_EDITS and (rows := waiting_backfills(state, job.uid)):
        state.backfills.update({row.id: replace(row, edited_index=state.index) for row in rows})
        _update_holds(state, job.uid)
        update_turns(state, job, granting=False)


@applies(ReviewBackfill)
def review_backfill(state: ClusterState, command: ReviewBackfill) -> Verdict:
    """Skip the slots that are left out, unless they have begun. Returns how many were skipped."""
    row = state.backfills.get(command.backfill_id)
    if row is None or row.ended_ms or not row.edited_index or row.edited_index != command.edited_index:
        return refuse(state.index, Refusal.STALE_PLAN, "review_outdated", command.backfill_id)
    runs = {nth: state.runs.get(f"{row.id}-{nth}") for nth in range(len(row.slots))}
    left_out = {nth: why for nth, why in command.left_out if (run := runs.get(nth)) and _is_waiting(state, run)}
    state.backfills[row.id] = replace(row, edited_index=0, left_out=(*row.left_out, *left_out.items()))
    for nth, why in left_out.items():
        _skip(state, state.runs[f"{row.id}-{nth}"], why)
    _update_holds(state, row.job_uid)
    begin_waiting_flows(state, row.job_uid)
    advance(state, row.job_uid)
    return Done(state.index, len(left_out))


def _update_holds(state: ClusterState, job_uid: str) -> None:
    for run in live_runs(state, job_uid):
        update_hold(state, run)


def _is_waiting(state: ClusterState, run: Run) -> bool:
    """Return whether neither the job nor another consumer of its queue has begun the run's work."""
    if waits_in_queue(run):
        index = queue_index(state, run.posted)
        if run.id in index.keys and index.items[index.keys[run.id]].token:
            return False
    return not has_begun(run)


def _skip(state: ClusterState, run: Run, why: str) -> None:
    """End a run without its flow, so that no later step runs, whatever its `require` says."""
    if (flow := state.flows.get(run.flow)) is not None:
        if flow.live > 1:  # a retry has joined the flow
            cancel(state, run, why)
            return
        forget_flow(state, flow)
    if run.posted:
        remove_item_of_run(state, run)
    end(state, replace(run, posted="", delivery=0, flow="", done_by=""), RunState.SKIPPED, why)
