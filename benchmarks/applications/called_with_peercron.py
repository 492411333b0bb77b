"""The functions of `benchmarks.applications.calls_beside_celery`. As a program, this is the application that runs them.

Its only argument is the address of its node.
"""

from __future__ import annotations

import signal
import sys
from typing import Any

import peercron
from benchmarks.applications.caller import CONCURRENCY, RESULT_S


@peercron.job(concurrency={"per_job": CONCURRENCY, "per_node": CONCURRENCY})
def plain(x: int, y: int) -> int:
    return x + y


@peercron.job(concurrency={"per_job": CONCURRENCY, "per_node": CONCURRENCY}, timeout="1m")
def with_timeout(x: int, y: int) -> int:
    return x + y


def enqueue(function: Any, x: int, y: int) -> Any:
    return function.enqueue_sync(x, y)


def result(call: Any) -> Any:
    return call.result_sync(timeout=RESULT_S)


if __name__ == "__main__":
    peercron.start_in_thread(jobs=[__spec__.name], peers=sys.argv[1], in_process=True)
    signal.pause()
