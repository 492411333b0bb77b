"""The jobs as coroutines: python -P application.py RECORD SCHEDULE SECONDS,… PEERS NODE_OPTION…

It imports nothing of the benchmarks, so that it can run with another release. `records` describes its lines.
"""

import asyncio
import logging
import sys
import time
from pathlib import Path
from typing import Any

import peercron


def job(name: str, schedule: str, seconds: float, record: Path) -> Any:
    def write(event: str, run_id: str) -> None:
        with record.open("a", encoding="utf-8") as file:
            file.write(f"{event} {name} {run_id} {time.time()}\n")

    async def work(ctx: peercron.RunContext) -> None:
        write("start", ctx.run_id)
        await asyncio.sleep(seconds)
        write("end", ctx.run_id)

    work.__name__ = work.__qualname__ = name
    globals()[name] = peercron.cron(schedule)(work)
    return globals()[name]


async def main(record: str, schedule: str, lengths: str, peers: str, *options: str) -> None:
    jobs = [job(f"job{n}", schedule, float(seconds), Path(record)) for n, seconds in enumerate(lengths.split(","))]
    async with peercron.Node(peers, jobs, in_process=True, options=options):
        await asyncio.Event().wait()


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    asyncio.run(main(*sys.argv[1:]))
