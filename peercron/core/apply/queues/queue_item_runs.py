"""Jobs that consume a queue: each item becomes a run, and the run's outcome settles the item.

If the run succeeds, the item is done. Otherwise the item returns to the queue, and after a failure it waits there for
a growing pause. After the queue's maximum number of attempts, the item becomes a dead letter. A live run holds its item
without a lease, so all attempts of the run work on the same item, even on different nodes. The item of a Python job
is a call; `queries.queues.call_retries` decides about its retries.

In mode queue, each slot of the job puts an item into the queue (see `queue_mode`). Such an item starts no new run,
because the slot has a run already. The slot's run continues each time that the job receives the item. The run ends when
the item leaves the queue for good.
"""

from __future__ import annotations

from peercron.core import rules
from peercron.core.apply.declaration import applies
from peercron.core.apply.flows.lifecycle import begin_flow, mark_as_repair
from peercron.core.apply.modes.queue import put_item_for_run
from peercron.core.apply.queues.message_queues import DEPARTURES
from peercron.core.apply.queues.queue_deliveries import (
    create_delivery,
    pause_of_item_ms,
    remove_item_of_run,
    return_items,
    settle_item,
    take_from_delivery,
)
from peercron.core.apply.queues.urgent_items import with_progress
from peercron.core.apply.runs.runs import advance, begin, end, take_turn, update_waiting_runs
from peercron.core.apply.slots import ledger
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.message_queues import TakeItem
from peercron.core.limits import ATTEMPTS_MAX
from peercron.core.model.jobs import Job
from peercron.core.model.message_queues import Item
from peercron.core.model.policies import Mode
from peercron.core.model.repairs import Repair
from peercron.core.model.runs import Run, RunState
from peercron.core.placement.modes.queue import free_capacity
from peercron.core.queries.attempts.retries import has_failed_for_good
from peercron.core.queries.queues.calls import callee_mismatch
from peercron.core.queries.queues.item_runs import (
    posted_run,
    queue_index,
    run_to_continue,
    slot_of_item,
    waits_in_queue,
)
from peercron.core.queries.runs.lookups import find_run, live_runs
from peercron.core.queries.runs.params import RunParams, flaw_in_command, kept_params, with_params
from peercron.core.queries.slots.admission import success_of
from peercron.core.reasons import coded
from peercron.core.row_copies import replace


@applies(TakeItem)
def take_item(state: ClusterState, command: TakeItem) -> Verdict:
    """Start a run for the next item of the job's queue. Returns the id of the run.

    In mode queue, the item may belong to a run that waits for it. Then that run continues, and no new one starts.
    """
    job = state.jobs.get(command.job_uid)
    if job is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_job", command.job_uid)
    key = job.definition.queue
    queue, head = state.queues.get(key), queue_index(state, key).next
    if job.paused or queue is None or head is None or not free_capacity(state, job):
        return Refused(state.index, Refusal.NOT_READY, coded("nothing_to_take", job.key))
    own = run_to_continue(state, job.uid, key, head)
    if own is not None:
        run_id = own.id
        pulled = state.runs[run_id] = replace(own, delivery=create_delivery(state, queue, 1, f"run {run_id}"))
        take_turn(state, job, pulled)
    else:
        run_id = ledger.run_id_of_event(job.uid, state.index)
        _begin_for_item(state, job, run_id, head, create_delivery(state, queue, 1, f"run {run_id}"))
    state.touch(job.uid)
    return Done(state.index, run_id)


def _begin_for_item(state: ClusterState, job: Job, run_id: str, item: Item, token: int) -> None:
    """Create the run for a received item. That for the replayed dead letter of a slot is a repair of this slot."""
    replayed_ms = slot_of_item(state, job.uid, item) if state.level in rules.REPAIRS else None
    slot_ms = state.now_ms if replayed_ms is None else replayed_ms
    params = _params_of_item(state, job, item)
    run = Run(
        id=run_id,
        job_uid=job.uid,
        job_key=job.key,
        slot_ms=slot_ms,
        manual=False,
        state=RunState.QUEUED,
        created_ms=state.now_ms,
        delivery=token,
        stays_on=item.stays_on,
        flow=begin_flow(state, job, run_id, slot_ms, params.given),
    )
    run = with_progress(job, with_params(state, run, job.definition, params), item)
    if replayed_ms is not None:
        mark_as_repair(state, run.flow, Repair())
        run = replace(run, is_repair=True)
        if done_by := success_of(state, run):
            settle_item(state, token, "", done=True)
            run = replace(run, delivery=0, done_by=done_by)
    mismatch = callee_mismatch(job, item)
    if passed := params.passed_to(state, job.definition):
        mismatch = mismatch or flaw_in_command(state, job, passed)
    begin(state, job, run, granting=not mismatch)
    if mismatch and run_id in state.runs:  # the call returns to its queue: its function may yet become the job's
        end(state, state.runs[run_id], RunState.FAILED, mismatch)
        advance(state, job.uid)


def _params_of_item(state: ClusterState, job: Job, item: Item) -> RunParams:
    """Return the params of the run that has left this item behind, such as a replayed dead letter."""
    is_own = state.level in rules.GIVEN_PARAMS and item.key.startswith(f"{job.uid}/")
    run = find_run(state, item.key) if is_own else None
    return kept_params(state, job, run, None) if run is not None else RunParams()


def return_item_of_run(state: ClusterState, run: Run, outcome: RunState, reason: str) -> None:
    """After a failed attempt of a run in mode queue, return the run's item to the queue.

    The run then waits until the item is received again. It ends instead if somebody has cancelled it, if the item has
    become a dead letter, or if no further attempt is allowed.
    """
    delivery = state.deliveries.get(run.delivery)
    if delivery is None or run.cancel_requested or len(run.attempts) >= ATTEMPTS_MAX or has_failed_for_good(run):
        end(state, run, outcome, reason)
        return
    delay_ms = pause_of_item_ms(state, run, outcome)
    state.runs[run.id] = replace(run, state=RunState.QUEUED, delivery=0)
    return_items(state, delivery.queue, take_from_delivery(state, run.delivery, ()), reason, delay_ms)
    if run.id in state.runs and _move_to_queue_of_job(state, state.jobs[run.job_uid], state.runs[run.id]):
        update_waiting_runs(state, state.jobs[run.job_uid])


def move_waiting_runs(state: ClusterState, job: Job) -> None:
    """Move the job's waiting runs into its current queue, or out of all queues, after its mode or queue was changed."""
    waiting = [run for run in live_runs(state, job.uid) if waits_in_queue(run)]
    moved = [run for run in waiting if _move_to_queue_of_job(state, job, run)]
    if moved:
        update_waiting_runs(state, job)


def _move_to_queue_of_job(state: ClusterState, job: Job, run: Run) -> bool:
    """Move the run into the queue that the job has now, or out of its queue if the job is no longer in mode queue.

    Returns whether the run was moved.
    """
    wanted = job.definition.queue if job.definition.mode is Mode.QUEUE else ""
    if run.posted == wanted:
        return False
    remove_item_of_run(state, run)
    moved = state.runs[run.id] = replace(run, posted="", reason="")
    problem = put_item_for_run(state, job, moved) if wanted else ""
    if problem:
        end(state, state.runs[run.id], RunState.FAILED, problem)
    return True


def _end_run_of_item(state: ClusterState, queue_key: str, item: Item, outcome: RunState, why: str) -> None:
    """If a run waits for the item, end the run, because the item has left the queue for good."""
    run = posted_run(state, queue_key, item)
    if run is not None and waits_in_queue(run):
        end(state, run, outcome, why)
        advance(state, run.job_uid)


DEPARTURES.append(_end_run_of_item)
