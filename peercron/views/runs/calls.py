"""A call as its caller sees it: waiting, running, or with its result."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from peercron.access.sight import sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import ITEM_VARIABLE_BYTES_MAX
from peercron.core.model.call_results import CallResult, CallStatus, Tries
from peercron.core.model.message_queues import Item
from peercron.core.model.runs import Run
from peercron.core.queries.queues.calls import CANCELLED, consumer_of, tries_with
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.queries.slots.admission import WAITS_FOR_FLOWS, waits_for_flow
from peercron.core.reasons import words
from peercron.views.json_rows import instant
from peercron.views.runs.waiting_runs import reason_of_items, wait_of

if TYPE_CHECKING:
    from peercron.formats.api.queues import CallView

_NO_TRIES = Tries((), 0, 0)


def is_pending(state: ClusterState, queue: str, id_: int) -> bool:
    """Return whether the call waits or runs."""
    return id_ in state.items.get(queue_of_call(state, queue, id_), ())


def queue_of_call(state: ClusterState, queue: str, id_: int) -> str:
    """Return the queue that has the call now: `queue`, or a visible queue to which its calls were moved."""
    row, key, seen = state.call_results.get(id_), queue, set[str]()
    while key in state.queues and key not in seen and sight_of(state).key(key):
        if id_ in state.items.get(key, ()):
            return key
        seen.add(key)
        key = state.queues[key].moved_to
    return row.queue if row is not None and row.queue in seen else queue


def call_view(state: ClusterState, queue: str, id_: int, now_ms: int) -> CallView:
    """Return the JSON of a call. `now_ms` is the reader's clock, because the time of an idle state stands still."""
    queue = queue_of_call(state, queue, id_)
    if is_pending(state, queue, id_):
        return _pending(state, queue, state.items[queue][id_], now_ms)
    row = state.call_results.get(id_)
    if row is None or row.queue != queue or row.expires_ms <= max(now_ms, state.now_ms):
        return _view(queue, id_, CallStatus.EXPIRED, None)
    return _finished(id_, row)


def _pending(state: ClusterState, queue: str, item: Item, now_ms: int) -> CallView:
    delivery = state.deliveries.get(item.token)
    run = state.runs.get(delivery.owner.removeprefix("run ")) if delivery is not None else None
    if run is not None and run.delivery != item.token:  # a client has chosen an owner that looks like a run
        run = None
    is_running = delivery is not None and (run is None or run.live_attempt is not None)
    tries = item.tries if run is None else tries_with(state, item, run)
    view = _view(queue, item.id, CallStatus.RUNNING if is_running else CallStatus.QUEUED, tries)
    view["put_at"], view["error"] = instant(item.put_ms), words(item.reason)
    if run is not None:
        view["run"] = run.id
        if run.attempts and not is_running:
            view["error"] = words(run.attempts[-1].reason)
    if item.group:
        view["group"] = item.group
        if (first := queue_index(state, queue).first_of_group(item.group)) and first != item.id:
            view["behind"] = first
    if not is_running and "behind" not in view and (reason := _why_held_up(state, queue, item, run, now_ms)):
        view["reason"] = reason
    if not item.binary and len(item.payload) <= ITEM_VARIABLE_BYTES_MAX:
        view["arguments"] = _decoded(item.payload)
    return view


def _why_held_up(state: ClusterState, queue: str, item: Item, run: Run | None, now_ms: int) -> str:
    if run is not None:
        wait = wait_of(state, run, now_ms) if sight_of(state).key(run.job_key) else None
        return wait.sentence if wait is not None else words(WAITS_FOR_FLOWS) * bool(waits_for_flow(state, run))
    job = consumer_of(state, queue) if state.pools and item.not_before_ms <= state.now_ms else None
    if job is None or state.pool_lines.get(job.definition.pool, {}).keys().isdisjoint(state.live_runs.get(job.uid, ())):
        # No run of the job waits for a pool, so the item has another obstacle, such as a missing node.
        return ""
    return reason_of_items(state, job, now_ms)


def _finished(id_: int, row: CallResult) -> CallView:
    failure = CallStatus.CANCELLED if row.reason == CANCELLED else CallStatus.FAILED
    view = _view(row.queue, id_, CallStatus.SUCCEEDED if row.succeeded else failure, row.tries)
    view["run"], view["arguments"], view["error"] = row.run_id or None, _decoded(row.arguments), words(row.reason)
    view["put_at"], view["finished_at"] = instant(row.put_ms), instant(row.finished_ms)
    view["expires_at"] = instant(row.expires_ms)
    value = _decoded(row.value)
    if row.succeeded:
        view["value"] = value
    elif isinstance(value, dict):
        view["exception"], view["traceback"] = str(value.get("exception", "")), str(value.get("traceback", ""))
    return view


def _view(queue: str, id_: int, status: CallStatus, tries: Tries | None) -> CallView:
    tries = tries or _NO_TRIES
    return {
        "queue": queue,
        "id": id_,
        "status": status.value,
        "value": None,
        "error": "",
        "exception": "",
        "traceback": "",
        "arguments": None,
        "run": None,
        "nodes": list(tries.nodes),
        "put_at": None,
        "started_at": instant(tries.first_started_ms or None),
        "last_started_at": instant(tries.last_started_ms or None),
        "finished_at": None,
        "expires_at": None,
    }


def _decoded(text: str | bytes) -> Any:
    """Return the value of a JSON text. None: the text is empty, or `apply` was given something else than JSON."""
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        return None
