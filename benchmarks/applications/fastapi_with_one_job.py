"""A FastAPI application for `benchmarks.applications.footprint`. BENCHMARK_SCHEDULER names its scheduler.

It imports only that scheduler. The job is due every second, and each worker and each run leave a file.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final

from fastapi import FastAPI

FOLDER: Final = Path(os.environ["BENCHMARK_FOLDER"])
SCHEDULER: Final = os.environ["BENCHMARK_SCHEDULER"]
NODE: Final[dict[str, Any]] = {"peers": os.environ["BENCHMARK_PEERS"], "data_dir": FOLDER / "data"}


def tick() -> None:
    (FOLDER / "ran").touch()


@asynccontextmanager
async def with_apscheduler(_: Any) -> AsyncIterator[None]:
    if SCHEDULER == "apscheduler":
        from apscheduler.schedulers.asyncio import AsyncIOScheduler

        scheduler = AsyncIOScheduler()
    else:
        from peercron.contrib import apscheduler

        scheduler = apscheduler.AsyncIOScheduler(node=NODE)
    scheduler.add_job(tick, "cron", second="*", id="tick")
    scheduler.start()
    (FOLDER / f"{os.getpid()}.worker").touch()
    yield
    scheduler.shutdown()


if SCHEDULER == "node":
    import peercron

    @peercron.every("1s")
    def tick_job() -> None:
        tick()


@asynccontextmanager
async def with_node(_: Any) -> AsyncIterator[None]:
    async with peercron.Node(jobs=[tick_job], in_process=True, **NODE):
        (FOLDER / f"{os.getpid()}.worker").touch()
        yield


app = FastAPI(lifespan=with_node if SCHEDULER == "node" else with_apscheduler)
