"""Retries of calls: whether a call runs again after a run that has not succeeded, and when.

A call waits for its retry in its queue, and not as a live run. So it holds no place of its job, it can be cancelled,
and any number of calls can wait. Its item keeps what the attempts of one run would share; see `CallProgress`.

A round is a first run and the retries that the job's `retry` allows. A job with retries gives a call one round. Without
them, the queue's `max_attempts` limits the rounds. A limit other than the default also does so for a plain item.
"""

from __future__ import annotations

from typing import NamedTuple

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import ATTEMPTS_MAX, ATTEMPTS_PER_ITEM, CALL_NODES_KEPT, ITEMS_BYTES_MAX
from peercron.core.model.jobs import Definition
from peercron.core.model.message_queues import CallProgress, Item
from peercron.core.model.policies import Guarantee, Retry
from peercron.core.model.runs import AttemptState, Run, RunState
from peercron.core.model.task_kinds import ClassTask
from peercron.core.queries.attempts import retries
from peercron.core.queries.queues.calls import has_had_its_run


class NextTry(NamedTuple):
    """How a call returns to its queue."""

    delay_ms: int = 0
    #: False: the delivery does not count against the call's retries, because the job has not failed.
    counts: bool = True
    #: True: the job expects such retries, so its channels and its later steps hear only of the last run.
    is_expected: bool = False


def call_of_run(state: ClusterState, run: Run) -> tuple[Item, Definition] | None:
    """Return the item that a run of a Python job has taken, and the run's definition. None: it has taken none."""
    delivery = state.deliveries.get(run.delivery)
    if delivery is None or run.posted or state.level not in rules.CALL_RETRIES:
        return None
    job = state.jobs.get(run.job_uid)
    definition = run.definition or (job.definition if job is not None else None)
    if definition is None or not isinstance(definition.task, ClassTask):
        return None
    return state.items[delivery.queue][delivery.items[0]], definition


def progress_of(state: ClusterState, run: Run) -> CallProgress | None:
    """Return what the earlier runs of a call have left for this one. None: there were none, or it is no call."""
    call = call_of_run(state, run)
    return None if call is None else call[0].progress


def losses_of(item: Item, run: Run) -> int:
    """Return how many attempts of a call were lost after their start, in this run and in earlier ones."""
    own = sum(each.state is AttemptState.LOST and each.started_ms is not None for each in run.attempts)
    return own + item.losses


def waits_after_loss(state: ClusterState, run: Run) -> bool:
    """Return whether the run of a call ends with its lost attempt. The first loss is followed by no pause."""
    call = call_of_run(state, run)
    return call is not None and run.attempts[-1].started_ms is not None and losses_of(call[0], run) > 1


def next_try(state: ClusterState, run: Run, outcome: RunState, item: Item, definition: Definition) -> NextTry | None:
    """Return how a call goes on after a run with this outcome. None: it becomes a dead letter."""
    asked_ms = retries.asked_pause_ms(run) if outcome is RunState.FAILED else 0
    has_started = any(each.state is not AttemptState.REFUSED for each in run.attempts)
    if definition.guarantee is Guarantee.AT_MOST_ONCE and has_started and (item.has_one_run or asked_ms):
        return None
    if outcome is RunState.LOST and definition.guarantee is not Guarantee.AT_MOST_ONCE and waits_after_loss(state, run):
        losses = losses_of(item, run)
        pause_ms = retries.pause_after_losses_ms(losses, f"{item.id}\n{losses}")
        return NextTry(pause_ms, counts=False, is_expected=True) if losses < ATTEMPTS_MAX else None
    if not asked_ms and (
        has_had_its_run(item, run) or (outcome is RunState.FAILED and retries.has_failed_for_good(run))
    ):
        return None
    retry, of_queue = definition.retry, state.queues[state.deliveries[run.delivery].queue].max_attempts
    is_set = of_queue != (0 if item.origin else ATTEMPTS_PER_ITEM)  # a queue of dead letters begins without a limit
    has_rounds = not item.is_call and is_set and state.level in rules.OWN_QUEUE_LIMITS
    most = (retry.max + 1) * (of_queue if has_rounds or not retry.max else 1)
    if most and item.attempts >= most:
        return None
    if outcome not in (RunState.FAILED, RunState.TIMED_OUT):
        return NextTry()
    pause_ms = asked_ms if asked_ms > 0 else _pause_ms(retry, item)
    return NextTry(pause_ms, is_expected=has_started and bool(asked_ms or retry.max))


def _pause_ms(retry: Retry, item: Item) -> int:
    """Return the pause after a failure: that of the job's `retry` within a round, and that of an item after it."""
    rounds, nth = divmod(item.attempts, retry.max + 1)
    if nth:
        return retries.nth_pause_ms(retry, nth, f"{item.id}\n{item.attempts}")
    return retries.item_pause_ms(retry, rounds)


def progress_after(state: ClusterState, run: Run, item: Item) -> CallProgress | None:
    """Return the progress of a call after this run. If the queues are full, it has no checkpoint and begins anew."""
    if not run.attempts:
        return item.progress
    earlier = item.progress or CallProgress(run.id)
    has_room = state.item_bytes - len(earlier.checkpoint) + len(run.checkpoint) <= ITEMS_BYTES_MAX
    failed_on = [each.member for each in run.attempts if each.state in retries.FAILURES]
    return CallProgress(
        first_run_id=earlier.first_run_id,
        attempts=earlier.attempts + len(run.attempts),
        losses=losses_of(item, run),
        failed_on=(*earlier.failed_on, *failed_on)[-CALL_NODES_KEPT:],
        checkpoint=run.checkpoint if has_room else b"",
    )
