"""The table in which the jobs of `benchmarks.applications.duplicate_job_runs` record that they ran."""

from __future__ import annotations

import os
import sqlite3
import time
from collections import Counter
from pathlib import Path
from typing import Final

#: Job -> seconds between two slots.
PERIODS_S: Final = {"expire_carts": 5, "sync_stock": 10, "send_digests": 15}
#: A job waits at most this long while another job writes to the database.
BUSY_S: Final = 30.0


def database() -> Path:
    return Path(os.environ["BENCHMARK_FOLDER"]) / "runs.sqlite"


def create_table() -> None:
    with sqlite3.connect(database()) as connection:
        connection.execute("create table run (id integer primary key, job text not null, slot integer not null)")


def record(job: str, slot: int) -> None:
    with sqlite3.connect(database(), timeout=BUSY_S) as connection:
        connection.execute("insert into run (job, slot) values (?, ?)", (job, slot))


def nearest_slot(job: str) -> int:
    """Return the slot that is due now. APScheduler does not tell a job its slot."""
    return round(time.time() / PERIODS_S[job]) * PERIODS_S[job]


def counts() -> dict[str, Counter[int]]:
    """Return for each job how often it ran for each of its slots."""
    found: dict[str, Counter[int]] = {job: Counter() for job in PERIODS_S}
    with sqlite3.connect(database(), timeout=BUSY_S) as connection:
        for job, slot in connection.execute("select job, slot from run"):
            found[job][slot] += 1
    return found
