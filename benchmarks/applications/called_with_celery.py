"""The tasks of `benchmarks.applications.calls_beside_celery`. BENCHMARK_REDIS is the URL of broker and results."""

from __future__ import annotations

import os
from typing import Any

from celery import Celery

from benchmarks.applications.caller import RESULT_S

app = Celery(broker=os.environ["BENCHMARK_REDIS"], backend=os.environ["BENCHMARK_REDIS"])


def add(x: int, y: int) -> int:
    return x + y


plain = app.task(name="plain")(add)
with_timeout = app.task(name="with_timeout", time_limit=60)(add)


def enqueue(function: Any, x: int, y: int) -> Any:
    return function.delay(x, y)


def result(call: Any) -> Any:
    return call.get(timeout=RESULT_S)
