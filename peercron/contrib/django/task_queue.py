"""The job that runs the tasks of one of Django's queues."""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import Any, ClassVar, Protocol

from django.db import close_old_connections
from django.utils import timezone

from peercron.contrib.django.framework import base, normalize_json, signals, task_backends
from peercron.contrib.django.task_results import new_result, result_of_call, task_of, update
from peercron.errors import PeercronError
from peercron.jobs import Job, PlainRunContext
from peercron.jobs.calls import own_queues
from peercron.jobs.name_clashes import queue_key
from peercron.jobs.tracebacks import IS_LOGGED, format_traceback
from peercron.system.serialization.exception_json import class_path
from peercron.system.serialization.json_conversion import translated


class QueuesOfTasks(Protocol):
    """The parts of a `Backend` that its jobs need."""

    alias: str
    options: dict[str, Any]

    def job_names(self) -> list[str]: ...


class TaskQueue(Job):
    """Runs the tasks of one queue. Without `retry`, an exception is final. A task whose process is lost runs again."""

    abstract = True
    queue: ClassVar[str]
    #: Name of the backend in TASKS.
    _alias: ClassVar[str]

    def run(self, ctx: PlainRunContext) -> object:
        result, sender = self._running_result(ctx), type(task_backends[self._alias])
        close_old_connections()
        try:
            signals.task_started.send_robust(sender, task_result=result)
            return _run_task(result, sender)
        finally:
            close_old_connections()

    def _running_result(self, ctx: PlainRunContext) -> Any:
        """Return the result as the task sees it. Only the cluster knows the earlier attempts, but it may be away."""
        payload: Any = ctx.item
        with suppress(PeercronError):
            view = own_queues().read_sync(queue_key(type(self)), ctx.item_id, 0)
            if view["status"] == "running" and view["nodes"]:
                return result_of_call(view, self._alias)
        result, now = new_result(task_of(payload, self._alias), payload, ctx.item_id), timezone.now()
        running, nodes = base.TaskResultStatus.RUNNING, [ctx.node] * ctx.attempt
        update(result, status=running, started_at=now, last_attempted_at=now, worker_ids=nodes)
        return result


def _run_task(result: Any, sender: type) -> object:
    """Call the task and send `task_finished`. An error of a receiver is logged, and does not change the outcome."""
    context = [base.TaskContext(task_result=result)] if result.task.takes_context else []
    try:
        value = normalize_json(translated(result.task.call(*context, *result.args, **result.kwargs)))
    except BaseException as error:
        result.errors.append(base.TaskError(exception_class_path=class_path(error), traceback=format_traceback(error)))
        update(result, status=base.TaskResultStatus.FAILED, finished_at=timezone.now())
        signals.task_finished.send_robust(sender, task_result=result)  # Django logs `sys.exc_info()`
        if isinstance(error, SystemExit):  # its code would decide about success and retries
            raise RuntimeError(f"the task has called sys.exit({error.code!r})") from error  # noqa: TRY004
        vars(error)[IS_LOGGED] = _reaches_root_handlers(signals.logger)
        raise
    update(result, status=base.TaskResultStatus.SUCCESSFUL, finished_at=timezone.now(), _return_value=value)
    signals.task_finished.send_robust(sender, task_result=result)
    return value


def _reaches_root_handlers(logger: logging.Logger) -> bool:
    """Return whether the logger's errors arrive where ours would. By default, Django shows them only with DEBUG."""
    if not logger.isEnabledFor(logging.ERROR):
        return False
    while logger.parent is not None and logger.propagate:
        logger = logger.parent
    return logger.parent is None and bool(logger.handlers)


def job_class(backend: QueuesOfTasks, name: str) -> type[Job]:
    """Return a new class for the job with this name. A node finds it in the module `jobs`."""
    own = {"__module__": f"{__package__}.jobs", "name": name, "queue": name, "_alias": backend.alias}
    final = {} if backend.options.get("retry") else {"exit_codes": {"no_retry": [1]}}
    return type(name.replace("-", "__").replace(".", "_"), (TaskQueue,), final | backend.options | own)
