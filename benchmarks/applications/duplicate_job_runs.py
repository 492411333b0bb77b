"""Counts how often each job runs if its application has four worker processes: with peercron, and with APScheduler.

    python -m benchmarks.applications.duplicate_job_runs            # about ten minutes; needs pip install '.[bench]'

FastAPI runs under Uvicorn, Django under Gunicorn. Each application has three jobs. While it runs, one worker is killed.
Then SIGHUP makes the server replace all workers, as after an update of the code. Finally the server is stopped, and
started again when its node has ended.

The jobs are due every 5, 10 and 15 seconds, and run in the workers. A slot whose worker dies after the work and before
the report gets another attempt, so it can run twice with peercron too.
"""

from __future__ import annotations

import argparse
import os
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from benchmarks.applications import recorded_job_runs
from benchmarks.support.cluster import BenchmarkFailed, free_peers, free_ports, temporary_folder
from peercron.client.node_directory import START_LOCK, is_locked

WORKERS: Final = 4
#: After the start and after each disturbance, each job must run for this many further slots.
SLOTS: Final = 2
#: Maximum time until each job has run for these slots.
STEP_S: Final = 180.0
#: Maximum time until a server has exited after SIGTERM.
STOP_S: Final = 180.0
#: After a restart, the jobs run for their missed slots. When this time passes without such a run, the remaining slots
#: count as missing.
LATE_S: Final = 30.0
#: Uvicorn kills a worker that does not answer a health check within this time. On a busy machine, new workers need more
#: than the default.
WORKER_S: Final = 60

DJANGO: Final = "benchmarks.applications.django_project"
UVICORN: Final = (
    f"uvicorn --workers {WORKERS} --log-level warning --timeout-worker-healthcheck {WORKER_S} --port {{port}}"
)
GUNICORN: Final = f"gunicorn --workers {WORKERS} --log-level critical --bind 127.0.0.1:{{port}}"
#: Framework and scheduler -> the command that serves an application with them.
APPLICATIONS: Final = {
    "FastAPI, peercron": f"{UVICORN} benchmarks.applications.fastapi_with_node:app",
    "FastAPI, APScheduler": f"{UVICORN} benchmarks.applications.fastapi_with_apscheduler:app",
    "Django, peercron": f"{GUNICORN} {DJANGO}.wsgi_with_node",
    "Django, APScheduler": f"{GUNICORN} {DJANGO}.wsgi_with_apscheduler",
}


@contextmanager
def server(command: str) -> Iterator[subprocess.Popen[bytes]]:
    """Start an application, and wait until its jobs have run. Stop the application at the end of the block."""
    process = subprocess.Popen([sys.executable, "-m", *command.split()])
    try:
        wait_for_slots()
        yield process
    finally:
        process.terminate()
        process.wait(STOP_S)
        wait_for_end_of_node()


def wait_for_end_of_node() -> None:
    """Wait until the node has ended, if there is one. It outlives the server for some seconds."""
    until_s = time.time() + STOP_S
    while is_locked(Path(os.environ["BENCHMARK_FOLDER"], "data", START_LOCK)):
        if time.time() > until_s:
            raise BenchmarkFailed(f"the node did not end within {STOP_S:.0f} s")
        time.sleep(0.2)


def wait_for_slots() -> None:
    """Wait until each job has run for SLOTS slots that became due after this call."""
    now_s = time.time()
    until_s = now_s + STEP_S
    while any(sum(slot > now_s for slot in runs) < SLOTS for runs in recorded_job_runs.counts().values()):
        if time.time() > until_s:
            raise BenchmarkFailed(f"a job did not run for {SLOTS} new slots within {STEP_S:.0f} s")
        time.sleep(0.2)


def wait_for_late_runs() -> None:
    """Wait until the jobs have run for all missed slots, or until LATE_S seconds pass without such a run.

    Slots are missed while the server restarts.
    """
    missing, until_s = missing_slots(), time.time() + LATE_S
    while missing and time.time() < until_s:
        time.sleep(0.2)
        if (now := missing_slots()) < missing:
            missing, until_s = now, time.time() + LATE_S


def missing_slots() -> int:
    return sum(times(job, runs)[0] for job, runs in recorded_job_runs.counts().items())


def run(command: str) -> dict[str, Counter[int]]:
    """Run an application, disturb it, and restart it. Return how often each job ran for each slot."""
    recorded_job_runs.create_table()
    with server(command) as process:
        os.kill(a_worker_of(process.pid), signal.SIGKILL)
        wait_for_slots()
        process.send_signal(signal.SIGHUP)
        wait_for_slots()
    with server(command):
        wait_for_late_runs()
    return recorded_job_runs.counts()


def a_worker_of(server: int) -> int:
    """Return the process id of a worker."""
    children = Path(f"/proc/{server}/task/{server}/children").read_text(encoding="ascii").split()
    return int(children[-1])


def times(job: str, runs: Counter[int]) -> Counter[int]:
    """Return how many slots had no run, one run, two runs and so on, from the first to the last slot with a run."""
    slots = range(min(runs), max(runs) + 1, recorded_job_runs.PERIODS_S[job]) if runs else ()
    return Counter(runs[slot] for slot in slots)


def summary(job: str, runs: Counter[int]) -> str:
    found = sorted(times(job, runs).items())
    return ", ".join(
        f"{slots} slots ran {'once' if often == 1 else f'{often} times'}" if often else f"{slots} slots missing"
        for often, slots in found
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", default="", metavar="TEXT", help="only applications with this text in their name")
    arguments = parser.parse_args()
    with temporary_folder() as folder:
        for number, (name, command) in enumerate(APPLICATIONS.items()):
            if arguments.only not in name:
                continue
            own = folder / str(number)
            own.mkdir()
            os.environ |= {"BENCHMARK_FOLDER": str(own), "BENCHMARK_PEERS": free_peers(1)[0]}
            os.environ["DJANGO_SETTINGS_MODULE"] = f"{DJANGO}.settings"
            for job, runs in run(command.format(port=free_ports(1)[0])).items():
                print(f"{name:22} {job:14} {summary(job, runs)}", flush=True)


if __name__ == "__main__":
    main()
