"""Uses peercron through the interface of APScheduler: `python -m tests.e2e.apscheduler_app PEER FOLDER`."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from datetime import datetime, timedelta

from peercron.apscheduler.schedulers.asyncio import AsyncIOScheduler


def tell(what: str, since: datetime) -> None:
    print(what, "ran" if datetime.now() >= since else "came too early")  # noqa: DTZ005 as in programs of APScheduler


async def tell_later(what: str) -> None:
    await asyncio.sleep(0)
    print(what, "ran")


async def main(peer: str, folder: str) -> None:
    now = datetime.now()  # noqa: DTZ005
    scheduler = AsyncIOScheduler(node={"peers": peer, "data_dir": folder})
    scheduler.add_job(tell, "interval", seconds=1, args=["interval", now])
    scheduler.add_job(tell_later, "cron", second="*", args=["cron"])
    scheduler.start()
    scheduler.add_job(tell, "date", run_date=now + timedelta(seconds=2), args=["date"], kwargs={"since": now})
    await asyncio.Event().wait()


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(main(*sys.argv[1:]))
