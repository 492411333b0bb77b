"""Invariants of queues, their items and their deliveries."""

from __future__ import annotations

from collections.abc import Iterator

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import CALL_RESULTS_BYTES_MAX
from peercron.core.model.leases import LeaseKind
from peercron.core.model.message_queues import QueueIndex
from peercron.core.model.runs import RunState


def queue_violations(state: ClusterState) -> Iterator[str]:
    """Yield a sentence for each violation."""
    for check in (_items, _deliveries, _groups, _posted, _call_results):
        yield from check(state)


def _items(state: ClusterState) -> Iterator[str]:
    """Every item is in exactly one queue. In a queue, the items are in order of their places, and no key occurs twice.

    The totals `item_count` and `item_bytes` match the items.
    """
    items = [item for table in state.items.values() for item in table.values()]
    if (state.item_count, state.item_bytes) != (len(items), sum(item.size for item in items)):
        yield "`item_count` or `item_bytes` does not match the items"
    if (
        len({item.id for item in items}) < len(items)
        or max([item.place for item in items], default=0) > state.last_place
    ):
        yield "an item is in two queues, or has a place above `last_place`"
    for key, table in state.items.items():
        if key not in state.queues or not table or any(item.id != id_ for id_, item in table.items()):
            yield f"items of {key}: no such queue, no items, or an item that is not stored under its id"
        places = [item.place for item in table.values()]
        if places != sorted(set(places)):
            yield f"items of {key} are not in order of their places"
        index = state.queue_indexes.get(key)
        if index is not None and index.items is table:
            new = QueueIndex(table, state.now_ms)
            if (index.crashing, index.failed) != (new.crashing, new.failed):
                yield f"the index of {key} has other crashing or failed calls than its items"
        unique = [item.key for item in table.values() if item.key]
        if len(set(unique)) < len(unique):
            yield f"two items of {key} have the same unique key"
    if any(key not in state.queues or not keys for key, keys in state.done_keys.items()):
        yield "`done_keys` has a queue that does not exist, or has no keys"


def _call_results(state: ClusterState) -> Iterator[str]:
    """The results of calls stay within their limit, their index is complete, and a succeeded call has no item."""
    rows, index = state.call_results, state.call_result_index
    if not sum(row.weight for row in rows.values()) == state.call_results_weight <= CALL_RESULTS_BYTES_MAX:
        yield "`call_results_weight` does not match the results, or is above its limit"
    if index is not None and not len(index.by_age) == len(index.by_expiry) == len(rows):
        yield "the index of the results does not match them"
    if rows and state.level < 4:
        yield "results of calls are kept below feature level 4"
    for id_, row in rows.items():
        if id_ > state.last_place or (row.succeeded and id_ in state.items.get(row.queue, ())):
            yield f"call {id_} has a result, but was never put, or has succeeded and is still in its queue"
        if not row.put_ms <= row.finished_ms < row.expires_ms or not (row.succeeded or row.reason):
            yield f"the result of call {id_} has times out of order, or a failure without a reason"


def _deliveries(state: ClusterState) -> Iterator[str]:
    """The items of a delivery refer to that delivery, and each delivery has a lease or a run."""
    held = {id_: token for token, delivery in state.deliveries.items() for id_ in delivery.items}
    if held != {item.id: item.token for table in state.items.values() for item in table.values() if item.token}:
        yield "the items in flight are not the items of the deliveries"
    if any(
        not d.items or any(i not in state.items.get(d.queue, {}) for i in d.items) for d in state.deliveries.values()
    ):
        yield "a delivery has no items, or an item of another queue"
    leases = {id_ for id_, lease in state.leases.items() if lease.kind is LeaseKind.DELIVERY}
    runs = {run.delivery for run in state.runs.values() if run.delivery}
    if not leases <= state.deliveries.keys() <= leases | runs:
        yield "a delivery has neither a lease nor a run, or a lease exists without its delivery"


def _groups(state: ClusterState) -> Iterator[str]:
    """Only the first item of a group can be in flight."""
    for key, table in state.items.items():
        seen: set[str] = set()
        for item in table.values():
            if item.group and item.group in seen and item.token:
                yield f"item {item.id} of {key} is in flight before earlier items of its group"
            seen.add(item.group)


def _posted(state: ClusterState) -> Iterator[str]:
    """Every run that waits in a queue has an item, and no run of a job in mode queue has two."""
    for run in state.runs.values():
        items = [(key, item) for key, table in state.items.items() for item in table.values() if item.key == run.id]
        if len(items) > 1 and run.posted:
            yield f"run {run.id} has {len(items)} items"
        if run.posted and not run.delivery and [key for key, _ in items] != [run.posted]:
            yield f"run {run.id} waits in queue {run.posted}, but its items are {items}"
        if run.posted and not run.delivery and (run.state is not RunState.QUEUED or run.not_before_ms):
            yield f"run {run.id} waits in queue {run.posted}, but is {run.state} or delayed"
    delivered = [run.delivery for run in state.runs.values() if run.delivery]
    if len(set(delivered)) < len(delivered):
        yield "two runs have the same delivery"
