"""A FastAPI application for `benchmarks.applications.duplicate_job_runs`. It runs three jobs with APScheduler."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from apscheduler.schedulers.asyncio import AsyncIOScheduler
from fastapi import FastAPI

from benchmarks.applications.recorded_job_runs import nearest_slot, record

scheduler = AsyncIOScheduler()


def expire_carts() -> None:
    record("expire_carts", nearest_slot("expire_carts"))


scheduler.add_job(expire_carts, "cron", second="*/5")


def sync_stock() -> None:
    record("sync_stock", nearest_slot("sync_stock"))


scheduler.add_job(sync_stock, "cron", second="*/10")


def send_digests() -> None:
    record("send_digests", nearest_slot("send_digests"))


scheduler.add_job(send_digests, "cron", second="*/15")


@asynccontextmanager
async def lifespan(_: Any) -> AsyncIterator[None]:
    scheduler.start()
    yield
    scheduler.shutdown()


app = FastAPI(lifespan=lifespan)
