"""Converts between Django's tasks and results, and the items and calls of a cluster."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Any, Final, NotRequired, TypedDict

from django.conf import settings
from django.utils import timezone
from django.utils.module_loading import import_string

from peercron.contrib.django.framework import InvalidTask, base
from peercron.contrib.django.moved_tasks import new_path

if TYPE_CHECKING:
    from peercron.formats.api.queues import CallView

_STATUSES: Final = {"queued": "READY", "running": "RUNNING", "succeeded": "SUCCESSFUL", "failed": "FAILED"}
#: The exception class of a task that has failed without an exception, for example by a timeout.
_NO_EXCEPTION: Final = "peercron.errors.CallFailed"


class Payload(TypedDict):
    """The item of a task."""

    #: Module and name of the task.
    task: str
    #: See `moved_tasks`. None or missing: they are not known, so the task does not follow its function.
    namesakes: NotRequired[list[str] | None]
    args: list[Any]
    kwargs: dict[str, Any]
    queue_name: str
    priority: int
    run_after: str | None
    #: The result's id is this text, a dash, and the id of the item.
    id_prefix: str


@dataclass(frozen=True, slots=True)
class _Dropped:
    """Stands for a return value that the cluster could not keep."""

    why: str


class TaskResult(base.TaskResult):  # type: ignore[misc] # Django has no type hints
    """A result whose `return_value` raises ValueError if the value was too long."""

    __slots__ = ()

    @property
    def return_value(self) -> Any:
        value = super().return_value
        if isinstance(value, _Dropped):
            raise ValueError(f"the task has succeeded, but its return value was dropped: {value.why}")  # noqa: TRY004
        return value


def find_task(path: str) -> Any:
    """Return the Task with this module path. Raises InvalidTask for anything else, which must never be called."""
    try:
        # Importing a module `__main__` would run a program.
        found = None if "__main__" in path.split(".") else import_string(path)
    except ImportError as error:
        raise InvalidTask(f"task {path} cannot be imported: {error}") from error
    if not isinstance(found, base.Task):
        raise InvalidTask(f"{path} is not a task: write @task above a function in a module that can be imported")
    return found


def _called_task(payload: Payload) -> Any:
    """Return the task that was called, also if it has moved to another module since. Raises InvalidTask."""
    try:
        return find_task(payload["task"])
    except InvalidTask:
        earlier = payload.get("namesakes")
        if earlier is None or (moved := new_path(payload["task"], earlier)) is None:
            raise
    return find_task(moved)


def task_of(payload: Payload, alias: str) -> Any:
    """Return the task of an item, with the options with which it was enqueued. Raises InvalidTask."""
    run_after = datetime.fromisoformat(payload["run_after"]) if payload["run_after"] else None
    return _called_task(payload).using(
        priority=payload["priority"], queue_name=payload["queue_name"], run_after=run_after, backend=alias
    )


def new_result(task: Any, payload: Payload, item_id: int) -> Any:
    """Return the result of a task that has just been enqueued."""
    return TaskResult(
        task=task,
        id=f"{payload['id_prefix']}-{item_id}",
        status=base.TaskResultStatus.READY,
        enqueued_at=timezone.now(),
        started_at=None,
        last_attempted_at=None,
        finished_at=None,
        args=payload["args"],
        kwargs=payload["kwargs"],
        backend=task.backend,
        errors=[],
        worker_ids=[],
    )


def result_of_call(view: CallView, alias: str) -> Any:
    """Return the result of a call that has not expired. Raises InvalidTask."""
    result = new_result(task_of(view["arguments"], alias), view["arguments"], view["id"])
    update(
        result,
        status=base.TaskResultStatus(_STATUSES[view["status"]]),
        enqueued_at=_instant(view["put_at"]),
        started_at=_instant(view["started_at"]),
        last_attempted_at=_instant(view["last_started_at"]),
        finished_at=_instant(view["finished_at"]),
        worker_ids=view["nodes"],
    )
    if view["status"] == "succeeded":
        update(result, _return_value=_Dropped(view["error"]) if view["error"] else view["value"])
    elif view["status"] == "failed":
        path, traceback = view["exception"] or _NO_EXCEPTION, view["traceback"] or view["error"]
        result.errors.append(base.TaskError(exception_class_path=path, traceback=traceback))
    return result


def update(result: Any, **fields: object) -> None:
    """Change a result. It is frozen for users, and Django's own backends change it in this way too."""
    for name, value in fields.items():
        object.__setattr__(result, name, value)


def _instant(text: str | None) -> datetime | None:
    """Return an instant of the cluster as Django has its own: naive and local, unless USE_TZ is set."""
    if text is None:
        return None
    instant = datetime.fromisoformat(text)
    return instant if settings.USE_TZ else timezone.make_naive(instant, timezone.get_default_timezone())
