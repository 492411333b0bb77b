"""Jobs with a queue: which run belongs to which item, and whether the queue settings of a job are valid."""

from __future__ import annotations

from base64 import b64encode
from json import dumps, loads
from typing import Any

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import ITEM_VARIABLE_BYTES_MAX, NAME_LENGTH_MAX
from peercron.core.model.flows import ALONE
from peercron.core.model.jobs import Definition
from peercron.core.model.message_queues import DEAD_LETTER_SUFFIX, Item, QueueIndex
from peercron.core.model.policies import Guarantee, Mode
from peercron.core.model.repairs import backfill_of
from peercron.core.model.runs import Run
from peercron.core.model.task_kinds import ClassTask, CommandTask, HttpTask, Task
from peercron.core.model.triggers import ManualTrigger, QueueTrigger
from peercron.core.names import is_valid_name, short_name
from peercron.core.portable_text import quoted
from peercron.core.queries.runs.lookups import find_run
from peercron.core.reasons import coded
from peercron.core.row_copies import replace
from peercron.first_use import lazy_pattern

#: Matches the start of `payload_of`: the run and its slot.
_OWN_PAYLOAD = lazy_pattern(rb'\{"job":"[^"]*","run":"([^"]*)","slot":([0-9]{1,14}),')


def queue_index(state: ClusterState, key: str) -> QueueIndex:
    """Return the index of a queue's items. Items whose delay is over at `state.now_ms` count as ready.

    The index is cached. It is rebuilt if `state.items[key]` has been replaced by another object.
    """
    items = state.items.get(key)
    if items is None:
        state.queue_indexes.pop(key, None)
        return QueueIndex({}, state.now_ms)
    index = state.queue_indexes.get(key)
    if index is None or index.items is not items:
        index = state.queue_indexes[key] = QueueIndex(items, state.now_ms)
    index.release(state.now_ms)
    return index


def queue_of_ended_run(definition: Definition, *, manual: bool) -> str:
    """Return the queue whose item an ended run of this job has worked on, or "" if it had none or owned the item.

    Only the queue can repeat such a run: a retry would run without the item.
    """
    return "" if manual or definition.mode is Mode.QUEUE else definition.queue


def posted_run(state: ClusterState, queue_key: str, item: Item) -> Run | None:
    """Return the live run that this item stands for, or None. A job in mode queue creates one item for each run."""
    run = state.runs.get(item.key) if item.key else None
    return run if run is not None and run.posted == queue_key else None


def run_to_continue(state: ClusterState, job_uid: str, queue_key: str, item: Item) -> Run | None:
    """Return the run that continues when this job receives the item, or None if the item needs a new run.

    In mode queue, each run has its own item in the queue. The run continues when its job receives this item. There is
    one exception: if the run's process has returned the item to the queue but is still running, the item needs a new
    run.
    """
    run = posted_run(state, queue_key, item)
    if run is None or run.job_uid != job_uid or (run.live_attempt is not None and state.level in rules.RETURNED_ITEMS):
        return None
    return run


def waits_in_queue(run: Run) -> bool:
    """Return whether the run's item waits in its queue, or was received by a consumer outside the job."""
    return bool(run.posted) and not run.delivery


def payload_of(run: Run) -> bytes:
    """Return JSON that identifies a run. In mode queue, it is the payload of the item that the job creates for the run.

    >>> from peercron.core.model.runs import RunState
    >>> payload_of(Run("1/1000", "1", "default/a", 1_000, False, RunState.QUEUED, 1_000, params=(("day", "mon"),)))
    b'{"job":"default/a","run":"1/1000","slot":1000,"params":{"day":"mon"}}'
    """
    facts = {"job": run.job_key, "run": run.id, "slot": run.slot_ms, "params": dict(run.params)}
    return dumps(facts, separators=(",", ":")).encode()


def slot_of_item(state: ClusterState, job_uid: str, item: Item) -> int | None:
    """Return the slot whose ended run has left this item behind, or None if the job has no such slot.

    Events and requests are no slots: several of them can have the same instant.
    """
    found = _OWN_PAYLOAD.match(item.payload) if item.key.startswith(f"{job_uid}/") else None
    if found is None or item.key in state.runs or found[1] != item.key.encode(errors="replace"):
        return None
    run = find_run(state, item.key)
    first_id = run.flow if run is not None and run.flow not in ("", ALONE) else item.key
    is_repair = bool(backfill_of(first_id)) or (run is not None and run.is_repair and not run.origin)
    return int(found[2]) if is_repair or first_id.partition("/")[2].isdecimal() else None


def item_of(state: ClusterState, run: Run) -> dict[str, Any]:
    """Return the queue and the id of the item that belongs to a run, or {} if the run has no item.

    Either the run is processing the item, or it is still waiting for its job to receive the item.
    """
    delivery = state.deliveries.get(run.delivery)
    if delivery is not None:
        return {"queue": delivery.queue, "item": delivery.items[0]}
    if not run.posted:
        return {}
    return {"queue": run.posted, "item": queue_index(state, run.posted).keys.get(run.id)}


def item_facts(state: ClusterState, run: Run) -> dict[str, Any]:
    """Return the item that a run processes, as keyword arguments for a job class, or {} if there is no item."""
    delivery = state.deliveries.get(run.delivery)
    if delivery is None:
        return {}
    item = state.items[delivery.queue][delivery.items[0]]
    of_call = {"is_call": bool(item.callee), "headers": loads(item.headers or "{}")} if item.is_call else {}
    return {"item": item.payload if item.binary else loads(item.payload), "item_id": item.id, **of_call}


def with_item(state: ClusterState, run: Run, task: Task) -> tuple[Task, dict[str, str]]:
    """Return the task and the environment variables that pass a run's queue item to the run.

    If the run has no item, return the unchanged task and no variables.

    A JSON payload goes into PEERCRON_ITEM, and a binary one into PEERCRON_ITEM_BASE64. If the payload is too long for a
    variable, neither is set, and the attempt must not start; see `flaw_of_delivery`.

    An HTTP task gets neither of these two variables. If the task has no body, the payload becomes the body.
    """
    delivery = state.deliveries.get(run.delivery)
    if delivery is None:
        return task, {}
    item = state.items[delivery.queue][delivery.items[0]]
    facts = {
        "PEERCRON_QUEUE": delivery.queue,
        "PEERCRON_ITEM_ID": str(item.id),
        "PEERCRON_ITEM_ATTEMPT": str(item.attempts),
    }
    if isinstance(task, HttpTask):
        return task if task.body else _with_body(task, item), facts
    if isinstance(task, ClassTask):
        of_call = {"PEERCRON_CALLEE": item.callee, "PEERCRON_CALL_HEADERS": item.headers}
        facts |= {name: value for name, value in of_call.items() if value}
    text = b64encode(item.payload).decode() if item.binary else item.payload.decode("utf-8", "replace")
    if not flaw_of_item(run.job_key, task, item.payload, binary=item.binary):
        facts["PEERCRON_ITEM_BASE64" if item.binary else "PEERCRON_ITEM"] = text
    return task, facts


def flaw_of_item(job_key: str, task: Task, payload: bytes, *, binary: bool) -> str:
    """Return why a job cannot get an item with this payload, as a reason code, or "". Base64 needs a third more."""
    most = ITEM_VARIABLE_BYTES_MAX // 4 * 3 if binary else ITEM_VARIABLE_BYTES_MAX
    if len(payload) <= most or not isinstance(task, CommandTask | ClassTask):
        return ""
    return coded("item_too_long", short_name(job_key), most, len(payload))


def flaw_of_put(state: ClusterState, queue_key: str, payload: bytes, *, binary: bool) -> str:
    """Return why a job that takes the items of the queue cannot get this payload, or ""."""
    if not flaw_of_item("", CommandTask(), payload, binary=binary):  # most items need no search
        return ""
    jobs = sorted([(job.key, job) for job in state.jobs.values() if job.definition.queue == queue_key])
    return next(filter(None, [flaw_of_item(key, job.definition.task, payload, binary=binary) for key, job in jobs]), "")


def flaw_of_delivery(state: ClusterState, run: Run, task: Task) -> str:
    """Return why a run cannot get its item, or "". Such an item was put before the job existed, or was moved."""
    delivery = state.deliveries.get(run.delivery)
    item = state.items[delivery.queue][delivery.items[0]] if delivery is not None else None
    return "" if item is None else flaw_of_item(run.job_key, task, item.payload, binary=item.binary)


def _with_body(task: HttpTask, item: Item) -> HttpTask:
    """Return the task with the payload as its body.

    It gets the type of the payload, unless the task has a type.
    """
    has_type = any(name.lower() == "content-type" for name, _ in task.headers)
    typed = () if has_type else (("Content-Type", "application/octet-stream" if item.binary else "application/json"),)
    return replace(task, body=item.payload, headers=(*task.headers, *typed))


def flaw_of_queue(definition: Definition, level: int = rules.NEWEST) -> str:
    """Return the first problem with the queue settings of a job, as a reason code, or "" if there is none."""
    key = definition.queue
    if not key:
        return coded("queue_missing") if definition.mode is Mode.QUEUE else ""
    if key.count("/") != 1 or not all(map(is_valid_name, key.split("/"))):
        return coded("queue_name_invalid", quoted(key[: 2 * NAME_LENGTH_MAX], level))
    problem = _problem_of_producer(definition) if definition.mode is Mode.QUEUE else _problem_of_consumer(definition)
    return problem or ("" if definition.concurrency.per_node else coded("queue_needs_per_node"))


def _problem_of_producer(definition: Definition) -> str:
    """Check the definition of a job in mode queue. The slots of such a job become items."""
    if len(definition.queue.partition("/")[2]) > NAME_LENGTH_MAX - len(DEAD_LETTER_SUFFIX):
        return coded("queue_name_too_long", NAME_LENGTH_MAX - len(DEAD_LETTER_SUFFIX))
    if definition.guarantee is Guarantee.AT_MOST_ONCE:
        return coded("queue_at_most_once")
    if isinstance(definition.trigger, QueueTrigger):
        return coded("queue_loop")
    return ""


def _problem_of_consumer(definition: Definition) -> str:
    """Check the definition of a job that takes items from a queue.

    Such a job must be in mode single, and must have no slots and no upstream jobs.
    """
    if definition.after or not isinstance(definition.trigger, ManualTrigger):
        return coded("queue_with_schedule")
    if definition.mode is not Mode.SINGLE:
        return coded("queue_with_mode", definition.mode.value)
    return ""
