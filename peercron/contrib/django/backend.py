"""The backend: puts tasks into the queues of the cluster, and reads their results."""

from __future__ import annotations

import math
import re
import secrets
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from asgiref.sync import sync_to_async
from django.core.exceptions import ImproperlyConfigured
from django.utils import timezone

from peercron.client.imported_jobs import note_jobs
from peercron.contrib.django.framework import BaseTaskBackend, InvalidTask, exceptions, normalize_json, signals
from peercron.contrib.django.moved_tasks import namesakes
from peercron.contrib.django.task_results import Payload, find_task, new_result, result_of_call
from peercron.core.names import key_in
from peercron.errors import Refused
from peercron.jobs.calls import LOCAL_QUEUES, check_size, own_queues
from peercron.jobs.interfaces import Options, TaskCall, has_one_run
from peercron.jobs.keys import JobKeys
from peercron.system.serialization.json_conversion import translated

if TYPE_CHECKING:
    from peercron.formats.api.queues import CallView

#: The id of a result: a checksum of its queue, a random part, and the id of its item. The random part keeps the id from
#: being guessed, and from meaning another task in a cluster that was founded anew.
_RESULT_ID: Final = re.compile(r"(([0-9a-f]{8})[0-9a-f]{24})-([0-9]{1,16})")
_PLAIN_NAME: Final = re.compile(r"[a-z0-9_]{1,24}")
#: The keys of a job that OPTIONS may set.
OPTIONS: Final = frozenset(JobKeys.__annotations__) - {"name", "queue", "mode"}


class Backend(BaseTaskBackend):  # type: ignore[misc] # Django has no type hints
    """Runs tasks in a peercron cluster. Each of `QUEUES` is one job, and `OPTIONS` are further keys of these jobs."""

    supports_defer = True
    supports_async_task = True
    supports_get_result = True
    supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        note_jobs()  # Django makes the backend for the first task
        if unknown := sorted(set(self.options) - OPTIONS):
            advice = "OPTIONS takes keys of a job, such as concurrency, timeout and keep_result"
            raise ImproperlyConfigured(f"TASKS[{alias!r}]: unknown option {unknown[0]!r}; {advice}")

    def job_names(self) -> list[str]:
        """Return the names of the jobs. Empty `QUEUES` allow any name, and all tasks then share one job."""
        return [self._job_name(name) for name in sorted(self.queues) or ["default"]]

    def queue_key(self, job_name: str) -> str:
        return key_in(self.options.get("namespace"), job_name)

    def enqueue(self, task: Any, args: Any, kwargs: Any) -> Any:
        queue, payload, options = self._item(task, args, kwargs)
        result = new_result(task, payload, own_queues().put_sync(queue, payload, options).id)
        signals.task_enqueued.send(type(self), task_result=result)
        return result

    async def aenqueue(self, task: Any, args: Any, kwargs: Any) -> Any:
        queue, payload, options = await sync_to_async(self._item, thread_sensitive=False)(task, args, kwargs)
        result = new_result(task, payload, (await own_queues().put(queue, payload, options)).id)
        await sync_to_async(signals.task_enqueued.send)(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> Any:
        queue, item_id = self._place(result_id)
        with _does_not_exist_if_unknown(result_id):
            return self._result(result_id, own_queues().read_sync(queue, item_id, 0))

    async def aget_result(self, result_id: str) -> Any:
        queue, item_id = self._place(result_id)
        with _does_not_exist_if_unknown(result_id):
            return self._result(result_id, await own_queues().read(queue, item_id, 0))

    def _job_name(self, queue_name: str) -> str:
        parts = [queue_name] if self.alias == "default" else [self.alias, queue_name]
        return "-".join(["django", *map(_name_part, parts)])

    def _item(self, task: Any, args: Any, kwargs: Any) -> tuple[str, Payload, Options]:
        """Return the queue, the payload and the options of a task. Raises InvalidTask, TypeError or ValueError."""
        self.validate_task(task)
        if find_task(task.module_path).func is not task.func:
            raise InvalidTask(f"another task has the name {task.module_path}: rename one of them")
        queue = self.queue_key(self._job_name(task.queue_name if self.queues else "default"))
        payload: Payload = {
            "task": task.module_path,
            "namesakes": namesakes(task.module_path),
            "args": normalize_json(translated(args)),
            "kwargs": normalize_json(translated(kwargs)),
            "queue_name": task.queue_name,
            "priority": int(task.priority),
            "run_after": task.run_after.isoformat() if task.run_after is not None else None,
            "id_prefix": _checksum(queue) + secrets.token_hex(12),
        }
        check_size(task.module_path, payload)
        describe = partial(_describe, self, queue, payload)
        is_once = has_one_run(self.options.get("retry"), self.options.get("guarantee"))
        options = Options(priority=payload["priority"], has_one_run=is_once, describe=describe)
        if task.run_after is None:
            return queue, payload, options
        if LOCAL_QUEUES:  # the clock of a LocalCluster is not the one from which the test has computed `run_after`
            delay_s = task.run_after.timestamp() - timezone.now().timestamp()
            return queue, payload, replace(options, delay=max(0, math.ceil(delay_s * 1_000)) / 1_000)
        return queue, payload, replace(options, at=task.run_after.astimezone())

    def _place(self, result_id: str) -> tuple[str, int]:
        """Return the queue and the id of the item that the id of a result names."""
        parts = _RESULT_ID.fullmatch(str(result_id))
        for queue in map(self.queue_key, self.job_names()):
            if parts is not None and parts[2] == _checksum(queue):
                return queue, int(parts[3])
        raise exceptions.TaskResultDoesNotExist(f"{result_id!r:.99} is not the id of a result of backend {self.alias}")

    def _result(self, result_id: str, view: CallView) -> Any:
        payload = view["arguments"]
        if not isinstance(payload, dict) or f"{payload.get('id_prefix')}-{view['id']}" != result_id:
            advice = 'OPTIONS = {"keep_result": "1d"} keeps results longer'
            raise exceptions.TaskResultDoesNotExist(f"result {result_id} has expired, or never existed; {advice}")
        return result_of_call(view, self.alias)


@contextmanager
def _does_not_exist_if_unknown(result_id: str) -> Iterator[None]:
    try:
        yield
    except Refused as refused:
        if refused.code != "not_found":
            raise
        raise exceptions.TaskResultDoesNotExist(f"result {result_id} does not exist: {refused}") from None


def _name_part(name: str) -> str:
    """Return a part of a job's name that differs for all names of queues or backends."""
    return name if _PLAIN_NAME.fullmatch(name) else f"{re.sub('[^a-z0-9]+', '_', name.lower())[:15]}.{_checksum(name)}"


def _checksum(text: str) -> str:
    return f"{zlib.crc32(text.encode()):08x}"


def _describe(backend: Backend, queue: str, payload: Payload) -> TaskCall:
    from peercron.contrib.django.recorded_tasks import describe  # imported here, because only tests need it

    return describe(backend, queue, payload)
