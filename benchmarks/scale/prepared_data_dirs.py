"""Creates the data directories of a cluster with many jobs and ledger entries."""

from __future__ import annotations

import gc
import secrets
import shutil
import time
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

from peercron.consensus.configurations import encode
from peercron.consensus.file_operations import FolderDisk
from peercron.consensus.journal import Journal
from peercron.consensus.snapshot_store import SnapshotStore, with_header
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.apply.slots.ledger import record_run
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import RECENT_RUNS_KEPT
from peercron.core.model.jobs import Cursor, Definition, Job
from peercron.core.model.members import Configuration
from peercron.core.model.runs import Attempt, AttemptState, Run, RunState
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import CronTrigger, EveryTrigger
from peercron.core.schedule.slots import next_slot
from peercron.node.data_dir.data_dir import DataDir
from peercron.node.data_dir.open_data_dir import founders
from peercron.node.history.history_file import HistoryFile, Retention
from peercron.node.injected_dependencies import HISTORY
from peercron.node.replication.state_machine import StateMachine
from peercron.system.config.settings import load

HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
#: Index and term of the last log entry that the snapshot contains.
INDEX, TERM = 1_000, 1
OUTPUT = "copied 1312 files, 48.1 MB, 0 errors\n"


def large_state(jobs: int, ledger: int, now_ms: int, members: Sequence[str]) -> ClusterState:
    """Return a state with `jobs` jobs and a total of `ledger` ledger entries. The latest runs are also kept in full."""
    state = ClusterState(now_ms=now_ms)
    configure(state, founders(tuple(members)))
    add_jobs(state, jobs, now_ms)
    for n, uid in enumerate(state.jobs):
        add_past_runs(state, state.jobs[uid], ledger * (n + 1) // jobs - ledger * n // jobs, now_ms, members)
    state.now_ms = now_ms
    return state


def add_jobs(state: ClusterState, jobs: int, now_ms: int) -> None:
    """Add jobs with the names job-000000, job-000001 and so on."""
    for n in range(jobs):
        _add_job(state, n, now_ms)


def _add_job(state: ClusterState, n: int, now_ms: int) -> None:
    """Add job number n. Half of the jobs use cron, the others `every`. All run once a day."""
    state.index += 1
    hour = (now_ms // 3_600_000 + 3 + n % 18) % 24
    trigger = CronTrigger(f"{n % 60} {hour} * * *", "Europe/Berlin" if n % 4 else "UTC")
    every = EveryTrigger(DAY_MS, n * 864 % DAY_MS)
    task = CommandTask(("true", f"--source=/srv/data/{n}", "--quiet"))
    definition = Definition(f"job-{n:06d}", trigger if n % 2 else every, task, owner="bench/jobs.git")
    uid = f"{state.index:x}"
    job = Job(uid, definition, state.index, now_ms - 100 * DAY_MS, now_ms - 100 * DAY_MS)
    slot_ms = next_slot(definition.trigger, now_ms, uid)
    state.jobs[uid], state.job_uids[job.key] = job, uid
    state.cursors[uid] = Cursor(now_ms, -1 if slot_ms is None else slot_ms)


def add_past_runs(state: ClusterState, job: Job, entries: int, now_ms: int, members: Sequence[str]) -> None:
    """Add a successful run to the ledger for each of the last `entries` hours."""
    for hours_ago in range(entries, 0, -1):
        state.index += 3  # a run has three log entries: its creation, its start and its end
        run = _past_run(job, now_ms - hours_ago * HOUR_MS, members[state.index % len(members)], state.index)
        _record(state, run)
    state.last_token = state.index


def _past_run(job: Job, slot_ms: int, member: str, token: int) -> Run:
    attempt = Attempt(
        1, member, 3, token, AttemptState.SUCCEEDED, slot_ms + 3, slot_ms + 9, slot_ms + 871, 0, "", OUTPUT
    )
    return Run(
        f"{job.uid}/{slot_ms}",
        job.uid,
        job.key,
        slot_ms,
        False,
        RunState.SUCCEEDED,
        slot_ms + 2,
        (attempt,),
        finished_ms=slot_ms + 872,
    )


def _record(state: ClusterState, run: Run) -> None:
    """Record a finished run in the same way as the commands that create and finish runs."""
    state.now_ms = run.finished_ms or 0
    state.recent_runs[state.run_count % RECENT_RUNS_KEPT] = run.id
    state.run_count += 1
    record_run(state, run)


def write_data_dirs(folders: Sequence[Path], state: ClusterState) -> int:
    """Write the state into the data directories. Return the size of its snapshot in bytes."""
    first = folders[0] / "log"
    size = _write(first, state)
    for folder in folders[1:]:
        folder.mkdir(mode=0o700, parents=True)
        shutil.copytree(first, folder / "log")
    return size


def _write(folder: Path, state: ClusterState) -> int:
    disk = FolderDisk(folder, durable=False)
    journal, store = Journal(disk), SnapshotStore(disk)
    machine = StateMachine("")
    machine.state = state
    writer = store.writer(INDEX, TERM)
    writer.write(with_header(encode(Configuration(tuple(state.seats.values())))))
    for block in machine.snapshot_blocks():
        writer.write(block)
    writer.seal()
    journal.begin_segment(INDEX, TERM)
    size = writer.publish().size
    journal.drop_old_segments()
    journal.mark_complete()
    journal.flush()
    journal.close()
    return size


def build(folders: Sequence[Path], jobs: int, ledger: int, now_ms: int, members: Sequence[str]) -> int:
    """Create the state and write it into the data directories. Return the size of its snapshot in bytes."""
    gc.disable()
    try:
        return write_data_dirs(folders, large_state(jobs, ledger, now_ms, members))
    finally:
        gc.enable()


def mark_history_current(folder: Path, address: str, members: Sequence[str], now_ms: int) -> None:
    """Give a data directory an empty history file that counts as complete up to `now_ms`.

    A node without such a file copies the whole ledger into its history after its start, as it does after an upgrade
    from release 0.2.0. With a million entries, that keeps it busy for most of a minute.
    """
    settings = load({"peers": ",".join(members), "self": address}, {})
    with closing(DataDir(folder)) as data_dir:
        identity = data_dir.found(settings.cluster, address, members, lambda: secrets.token_hex(8))
    retention = Retention(settings.keep_history_ms, settings.history_bytes_max)
    with closing(HistoryFile(folder / HISTORY, identity.incarnation, retention, time.monotonic)) as history:
        history.open()
        history.add([], now_ms)
