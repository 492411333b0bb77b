"""The jobs that run Django's tasks: one for each queue of each peercron backend in the setting TASKS.

Name this module in `jobs=[…]` or in `--import`.
"""

from __future__ import annotations

from typing import Final

from peercron.contrib.django.backend import Backend
from peercron.contrib.django.framework import task_backends
from peercron.contrib.django.task_queue import TaskQueue as TaskQueue
from peercron.contrib.django.task_queue import job_class

#: The job classes, for example for `LocalCluster(*JOBS)`.
JOBS: Final = [
    job_class(backend, name)
    for backend in task_backends.all()
    if isinstance(backend, Backend)
    for name in backend.job_names()
]
globals().update({kind.__name__: kind for kind in JOBS})  # a node finds a class by its name in its module
