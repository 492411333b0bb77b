"""Tells `peercron.testing.InlineCalls` which task an item is, and which job runs it."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

from peercron.contrib.django.backend import Backend
from peercron.contrib.django.framework import task_backends
from peercron.contrib.django.jobs import _job_class
from peercron.contrib.django.task_results import find_task, task_of
from peercron.system.serialization.type_hints import signature_of

if TYPE_CHECKING:
    from peercron.jobs import Job
    from peercron.testing import RecordedCall

#: The jobs of each backend. They are not those of `jobs.JOBS`, because a test may override the setting TASKS.
_jobs: WeakKeyDictionary[Backend, list[type[Job]]] = WeakKeyDictionary()


def describe(queue: str, call: RecordedCall) -> type[Job]:
    """Replace the item in `call.arguments` by what the caller of the task has given. Returns the job of the queue."""
    backend, kind = next(
        (backend, kind)
        for backend in task_backends.all()
        if isinstance(backend, Backend)
        for kind in _jobs_of(backend)
        if getattr(kind, "queue", None) == queue
    )
    payload: Any = call.arguments
    task = task_of(payload, backend.alias)
    call.function, call.at, call.delay = find_task(payload["task"]), task.run_after, None
    call.arguments = {"args": payload["args"], "kwargs": payload["kwargs"]}
    with suppress(TypeError):  # Django accepts arguments that do not fit, and the run fails
        context = [None] * task.takes_context
        bound = signature_of(task.func).bind(*context, *payload["args"], **payload["kwargs"])
        call.arguments = dict(list(bound.arguments.items())[len(context) :])
    return kind


def _jobs_of(backend: Backend) -> list[type[Job]]:
    if backend not in _jobs:
        _jobs[backend] = [_job_class(backend, name) for name in backend.job_names()]
    return _jobs[backend]
