"""A command for jobs in system tests. It records when each attempt ran, and whether two attempts overlapped.

    python -I -S attempt_recorder.py FOLDER SECONDS [--exclusive] [--heartbeat] [--ignore-term] [--log-process]

Each attempt appends lines to FOLDER/attempts.log, one write per line:

    start|end|overlap|beat RUN_ID ATTEMPT TOKEN NODE MONOTONIC_NS

While the attempt runs, it holds a lock (flock) on a file named after its run. The kernel releases the lock when the
last process that holds it has ended. An attempt that finds the lock taken writes `overlap` before its `start`.

--exclusive    also take a lock named after the job, so that overlapping runs of one job are recorded
--heartbeat    write `beat` every 20 ms
--ignore-term  start another process in a new session; it ignores SIGTERM, holds the same locks and writes `beat`
               every 10 ms
--log-process  append a line to FOLDER/processes.log after `start`: RUN_ID TOKEN NODE PID SHARD_COUNT
"""

import fcntl
import os
import sys
import time

FOLDER, SECONDS = sys.argv[1], float(sys.argv[2])
RUN = os.environ["PEERCRON_RUN_ID"]
ATTEMPT = " ".join(os.environ[f"PEERCRON_{name}"] for name in ("RUN_ID", "ATTEMPT", "FENCING_TOKEN", "NODE"))
LOG = os.open(f"{FOLDER}/attempts.log", os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)


def write_event(event: str) -> None:
    os.write(LOG, f"{event} {ATTEMPT} {time.monotonic_ns()}\n".encode())


def start_process_that_ignores_term() -> None:
    import atexit
    import signal

    if (child := os.fork()) == 0:
        os.setsid()
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        while True:
            time.sleep(0.01)
            write_event("beat")
    atexit.register(os.kill, child, signal.SIGKILL)  # a daemon would outlive an attempt that ends by itself


def take_lock(name: str) -> None:
    """Take the lock of this name until the process ends, or write `overlap` if another process holds it."""
    lock = os.open(f"{FOLDER}/{name.replace('/', '~')}.lock", os.O_RDWR | os.O_CREAT, 0o644)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        write_event("overlap")


def log_process() -> None:
    names = "RUN_ID", "FENCING_TOKEN", "NODE"
    attempt = " ".join(os.environ[f"PEERCRON_{name}"] for name in names)
    log = os.open(f"{FOLDER}/processes.log", os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)
    os.write(log, f"{attempt} {os.getpid()} {os.environ.get('PEERCRON_SHARD_COUNT', '1')}\n".encode())


take_lock(RUN)
if "--exclusive" in sys.argv:
    take_lock(f"job {os.environ['PEERCRON_JOB']}")
write_event("start")
if "--log-process" in sys.argv:
    log_process()
if "--ignore-term" in sys.argv:
    start_process_that_ignores_term()
deadline = time.monotonic() + SECONDS
while time.monotonic() < deadline:
    time.sleep(min(0.02, SECONDS))
    if "--heartbeat" in sys.argv:
        write_event("beat")
write_event("end")
