"""Gives a run the payload, the content type and the event name of the webhook call that started the run."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.model.incoming_payloads import Payload
from peercron.core.model.runs import Run
from peercron.core.model.task_kinds import HttpTask, Task
from peercron.core.row_copies import replace

#: HTTP methods whose requests have no body.
_WITHOUT_BODY = ("GET", "HEAD")


def payload_of(state: ClusterState, run: Run) -> Payload | None:
    """Return the payload of the webhook call that started a run, or None if there is none or it was dropped.

    A shard has the payload of its parent run.
    """
    return state.payloads.get(run.parent or run.id)


def event_variables(payload: Payload) -> dict[str, str]:
    """Return the environment variables that tell a run the name and the id of its event.

    >>> event_variables(Payload(event="push", event_id="72d3162e"))
    {'PEERCRON_EVENT': 'push', 'PEERCRON_EVENT_ID': '72d3162e'}
    """
    named = {"PEERCRON_EVENT": payload.event, "PEERCRON_EVENT_ID": payload.event_id}
    return {name: value for name, value in named.items() if value}


def forwards_payload(task: Task) -> bool:
    """Return whether the task is an HTTP call that sends the payload as its body."""
    return isinstance(task, HttpTask) and not task.body and task.method.upper() not in _WITHOUT_BODY


def with_payload(task: Task, payload: Payload) -> Task:
    """Return the task with the payload as its HTTP body.

    Return the task unchanged if it is not an HTTP call, already has a body, or uses GET or HEAD.
    """
    if not isinstance(task, HttpTask) or not forwards_payload(task):
        return task
    has_type = any(name.lower() == "content-type" for name, _ in task.headers)
    typed = () if has_type or not payload.content_type else (("Content-Type", payload.content_type),)
    return replace(task, body=b"".join(payload.parts), headers=(*task.headers, *typed))
