"""Keeps the results of calls, within their time and their share of memory.

No command expires a result, so an idle cluster writes nothing. A reader compares `expires_ms` with its clock, and each
new result removes some expired ones.
"""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import (
    CALL_RESULTS_BYTES_MAX,
    CALL_RESULTS_EXPIRED_AT_ONCE,
    ITEM_VARIABLE_BYTES_MAX,
    REASON_LENGTH_MAX,
    RESULT_BYTES_MAX,
)
from peercron.core.model.call_results import CallResult, CallResultIndex
from peercron.core.model.message_queues import Item
from peercron.core.model.runs import Run, RunState
from peercron.core.queries.queues.calls import CANCELLED, keep_cancellation_ms, keep_result_ms, tries_with
from peercron.core.reasons import coded, shortened, stored
from peercron.core.row_copies import replace


def call_of(state: ClusterState, run: Run) -> tuple[str, Item] | None:
    """Return the queue and the item of an ending run, if its result is kept. Adds the run's attempts to the item.

    A dead letter keeps its id. A job that consumes dead letters must not replace the failure that the caller reads.
    """
    delivery = state.deliveries.get(run.delivery)
    if delivery is None or not keep_result_ms(state, run):
        return None
    items = state.items[delivery.queue]
    item = items[delivery.items[0]]
    if item.origin:
        return None
    item = items[item.id] = replace(item, tries=tries_with(state, item, run))
    return delivery.queue, item


def keep_result(
    state: ClusterState, run: Run, call: tuple[str, Item], outcome: RunState, reason: str, value: str
) -> None:
    """Store the result of a call whose run has ended, unless the item has returned to its queue for a retry.

    After a success, `reason` says why the call has no value.
    """
    queue, item = call
    if item.id in state.items.get(queue, ()):
        return
    succeeded = outcome is RunState.SUCCEEDED
    reason = "" if succeeded and value else reason
    if len(value) > RESULT_BYTES_MAX:
        reason, value = coded("value_too_long", RESULT_BYTES_MAX) if succeeded else reason, ""
    row = CallResult(
        queue=queue,
        succeeded=succeeded,
        reason=stored(state.level, shortened(reason or ("" if succeeded else outcome.value), REASON_LENGTH_MAX)),
        value=value,
        arguments=b"" if item.binary or len(item.payload) > ITEM_VARIABLE_BYTES_MAX else item.payload,
        run_id=run.id,
        put_ms=item.put_ms,
        finished_ms=state.now_ms,
        expires_ms=state.now_ms + keep_result_ms(state, run),
        tries=item.tries,
    )
    _store(state, item.id, row)
    state.notify("call", queue, str(item.id))


def keep_cancellation(state: ClusterState, queue: str, item: Item) -> None:
    """Store that an item was cancelled. A dead letter keeps the failure that its caller reads."""
    if not item.origin:
        reason, until_ms = stored(state.level, CANCELLED), state.now_ms + keep_cancellation_ms(state, queue, item)
        row = CallResult(queue, False, reason, "", b"", "", item.put_ms, state.now_ms, until_ms, item.tries)
        _store(state, item.id, row)
        state.notify("call", queue, str(item.id))


def drop_results_in(state: ClusterState, namespace: str) -> None:
    """Drop the results of the calls in all queues of a namespace."""
    for id_ in [id_ for id_, row in state.call_results.items() if row.queue.startswith(f"{namespace}/")]:
        state.call_results_weight -= state.call_results.pop(id_).weight
        state.call_result_index = None


def _store(state: ClusterState, id_: int, row: CallResult) -> None:
    if state.call_result_index is None:
        state.call_result_index = CallResultIndex(state.call_results)
    index, key, weight = state.call_result_index, str(id_), row.weight
    if id_ in state.call_results:  # the item was a dead letter, and was replayed
        _remove(state, index, key)
    for _ in range(CALL_RESULTS_EXPIRED_AT_ONCE):
        if (expired := index.by_expiry.pop(state.now_ms)) is None:
            break
        _remove(state, index, expired)
    while state.call_results_weight + weight > CALL_RESULTS_BYTES_MAX:
        first = index.by_expiry.pop(state.now_ms) or index.by_age.pop(state.now_ms)
        assert first is not None, "one result is far smaller than the limit"
        _remove(state, index, first)
    state.call_results[id_] = row
    state.call_results_weight += weight
    index.by_expiry.put(key, row.expires_ms)
    index.by_age.put(key, row.finished_ms)


def _remove(state: ClusterState, index: CallResultIndex, key: str) -> None:
    state.call_results_weight -= state.call_results.pop(int(key)).weight
    index.by_expiry.drop(key)
    index.by_age.drop(key)
