"""A FastAPI application for `benchmarks.applications.duplicate_job_runs`. It runs three jobs with peercron."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, Final

from fastapi import FastAPI

import peercron
from benchmarks.applications.recorded_job_runs import record
from peercron import PlainRunContext

#: Options of a job that must run for every slot, even if the server is restarting or its previous run has not ended.
EVERY_SLOT: Final[dict[str, Any]] = {"misfire": {"policy": "all", "max": 100}, "overlap": "allow"}


@peercron.every("5s", **EVERY_SLOT)
def expire_carts(ctx: PlainRunContext) -> None:
    record("expire_carts", int(ctx.slot.timestamp()))


@peercron.every("10s", **EVERY_SLOT)
def sync_stock(ctx: PlainRunContext) -> None:
    record("sync_stock", int(ctx.slot.timestamp()))


@peercron.every("15s", **EVERY_SLOT)
def send_digests(ctx: PlainRunContext) -> None:
    record("send_digests", int(ctx.slot.timestamp()))


@asynccontextmanager
async def lifespan(_: Any) -> AsyncIterator[None]:
    peers, folder = os.environ["BENCHMARK_PEERS"], os.environ["BENCHMARK_FOLDER"]
    async with peercron.Node(peers, jobs=[expire_carts], in_process=True, data_dir=f"{folder}/data"):
        yield


app = FastAPI(lifespan=lifespan)
