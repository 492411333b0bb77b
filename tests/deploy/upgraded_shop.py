"""A Flask application whose jobs write their starts and ends into a ledger. It runs with the last release too."""

# ruff: noqa: TID251 - the jobs sleep in threads of their own
import time
from pathlib import Path

from flask import Flask

import peercron


def record(*words: object) -> None:
    with Path("/tmp/ledger").open("a") as ledger:
        ledger.write(" ".join(map(str, (*words, peercron.__version__))) + "\n")


def work_long(name: str) -> None:
    record("start", "long", name)
    while not Path("/tmp/upgraded").exists():
        time.sleep(0.2)
    record("end", "long", name)


@peercron.job
def in_thread():
    work_long("in-thread")


@peercron.job(timeout="1h")
def with_timeout():
    work_long("with-timeout")


@peercron.job(in_process=False)
def in_own_process():
    work_long("in-own-process")


@peercron.every("2s", overlap="allow", misfire={"policy": "all"})
def tick(ctx):
    record("start", "tick", ctx.slot.isoformat())
    time.sleep(3)
    record("end", "tick", ctx.slot.isoformat())


@peercron.job(concurrency={"per_node": 8})
def receipt(order: int):
    record("start", "receipt", order)
    time.sleep(2)
    record("end", "receipt", order)


app = Flask(__name__)
peercron.start_in_thread(jobs=[tick, receipt], in_process=True, shutdown_timeout="10m")


@app.post("/orders/<int:order>")
def buy(order: int) -> str:
    receipt.enqueue_sync(order)
    return "ok"
