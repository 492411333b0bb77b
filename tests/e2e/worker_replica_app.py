"""A replica whose node is a worker, with a job of peercron and one of APScheduler. PEERCRON_ROLE makes it one."""

import logging
import os
import signal
from pathlib import Path

import peercron
from peercron.contrib.apscheduler import BackgroundScheduler


def record(line):
    with Path(os.environ["RECORD"]).open("a") as file:
        file.write(f"{line}\n")


@peercron.job
def double(number: int) -> int:
    record(f"doubled-{number}")
    return 2 * number


@peercron.every("1s", misfire="all", overlap="allow")
def tick(ctx: peercron.PlainRunContext) -> None:
    record(f"tick-{ctx.slot.timestamp():.0f}")


if __name__ == "__main__":
    logging.basicConfig()
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    peercron.start_in_thread(jobs=[double, tick], in_process=True).ready(60)
    scheduler = BackgroundScheduler()
    scheduler.add_job(lambda: record("claimed"), "interval", seconds=1, id="claimed")
    scheduler.start()
    record(f"result-{double.enqueue_sync(21).result_sync(timeout='60s')}")
    if delay := os.environ.get("DELAY"):
        double.using(delay=delay).enqueue_sync(5)
    record("serves")
    signal.sigwait([signal.SIGTERM])
    scheduler.shutdown()
