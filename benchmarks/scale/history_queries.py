"""Shows that queries over a million ended runs are fast, and that these runs use neither memory nor replicated state.

    python -m benchmarks.scale.history_queries                       # a million runs of 500 jobs: some minutes
    python -m benchmarks.scale.history_queries --runs 100000 --jobs 50

A generator feeds the commands of each run through the real `apply`. The real recorder writes the history file, and the
queries of `peercron report`, `run list` and `job history` read it. Before the measurement, each job already has
as many ledger entries as the limits allow. So only the history file may grow.

The exit status is 1 if a query takes a second or longer, if the history lacks runs, or if the memory of the process or
the snapshot of the replicated state has grown too much.
"""

from __future__ import annotations

import argparse
import asyncio
import gc
import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final

from peercron.clock import SystemClock
from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands import Command
from peercron.core.commands.jobs import Fire, PutJob
from peercron.core.commands.members import OpenSession
from peercron.core.commands.runs import AttemptFinished
from peercron.core.feature_level import LEVEL
from peercron.core.limits import LEDGER_KEPT_PER_JOB, RECENT_RUNS_KEPT
from peercron.core.model.jobs import Definition
from peercron.core.model.members import MemberInfo
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import EveryTrigger
from peercron.node.history.history_file import HistoryFile, Retention
from peercron.node.history.history_writer import History
from peercron.node.history.queries import Window, count_jobs, count_outcomes, newest_runs, slots_of_job
from peercron.node.history.slot_outcomes import open_troubles, usual_durations
from peercron.node.history.weekly_statistics import weeks_of_job
from peercron.node.replication.state_machine import StateMachine

BEGIN_MS: Final = 1_798_761_600_000
MINUTE_MS: Final = 60_000
DAY_MS: Final = 24 * 60 * MINUTE_MS
#: One run out of this many fails.
FAILS_EVERY: Final = 500
ANSWER_S_MAX: Final = 1.0
#: Allowed growth of the process's memory. Page caches and Python's free lists need some.
GROWTH_BYTES_MAX: Final = 48 << 20
#: Allowed growth of the snapshot, as a share of its size.
GROWTH_SHARE_MAX: Final = 0.02


class Cluster:
    """The state and the history of one member. Runs are only recorded: no process is started."""

    def __init__(self, folder: Path, jobs: int) -> None:
        self.machine = StateMachine("a")
        file = HistoryFile(folder / "history" / "runs.db", "bench", Retention(), SystemClock().monotonic)
        self.file, self.history, self.now_ms = file, History(self.machine, file), BEGIN_MS
        self._do(OpenSession(MemberInfo("a", "a", "a:1", "a:2", level=LEVEL), 1))
        for n in range(jobs):
            self._do(PutJob(Definition(f"job-{n}", EveryTrigger(MINUTE_MS), CommandTask(("true",)))))

    @property
    def state(self) -> ClusterState:
        return self.machine.state

    def _do(self, command: Command) -> Any:
        verdict = apply(self.state, command, self.now_ms)
        assert isinstance(verdict, Done), verdict
        return verdict.value

    async def end_runs(self, count: int) -> None:
        """Create and end `count` runs. In each simulated minute, every job has one run."""
        for n, uid in enumerate(self._turns(count)):
            slot_ms = self.now_ms
            row, after_ms = self.state.jobs[uid], self.state.cursors[uid].after_ms
            self._do(Fire(uid, row.revision, after_ms, (slot_ms,), slot_ms, slot_ms + MINUTE_MS))
            (run_id,) = self.state.live_runs[uid]
            attempt = self.state.runs[run_id].attempts[-1]
            ended_ms, failed = slot_ms + 20 + n * 37 % 5_000, n % FAILS_EVERY == 0
            outcome, reason = (AttemptState.FAILED, "exit code 1") if failed else (AttemptState.SUCCEEDED, "")
            result = AttemptFinished(
                run_id, attempt.token, outcome, ended_ms, int(failed), reason, "done\n", slot_ms + 9
            )
            self._do(result)
            if n % 2_000 == 0:
                self.history.after_turn()  # a node calls this after each turn of its consensus loop
                await self.history.ask(lambda _: None)
        self.history.after_turn()
        await self.history.ask(lambda _: None)

    def _turns(self, count: int) -> Iterator[str]:
        """Yield the uids of all jobs in turn, `count` in total. Each round over the jobs takes a simulated minute."""
        uids = tuple(self.state.jobs)
        for n in range(count):
            if n % len(uids) == 0:
                self.now_ms += MINUTE_MS
            yield uids[n % len(uids)]

    def snapshot_bytes(self) -> int:
        return sum(map(len, self.machine.snapshot_blocks()))


def queries(cluster: Cluster) -> dict[str, Callable[[Any], Any]]:
    """Return the queries to measure. Each key names the command that makes the query."""
    now_ms, key = cluster.now_ms + MINUTE_MS, "default/job-0"
    failed = Window(0, now_ms, (RunState.FAILED, RunState.MISSED))
    return {
        "report, since the beginning": lambda file: (
            count_outcomes(file, 0, now_ms),
            count_jobs(file, 0),
            open_troubles(file, 0, now_ms, 200),
            usual_durations(file, [key]),
        ),
        "report, since yesterday": lambda file: open_troubles(file, now_ms - DAY_MS, now_ms, 200),
        "run list --since": lambda file: newest_runs(file, Window(0, now_ms), 1_000),
        "run list --state failed,missed": lambda file: newest_runs(file, failed, 1_000),
        "run list --job": lambda file: newest_runs(file, Window(0, now_ms, (), [key]), 1_000),
        "job history": lambda file: weeks_of_job(file, key, 0, now_ms),
        "job explain --at": lambda file: slots_of_job(file, key, now_ms - DAY_MS, now_ms - DAY_MS + MINUTE_MS, 20),
    }


def resident_bytes() -> int:
    """Return the memory of this process."""
    gc.collect()
    pages = int(Path("/proc/self/statm").read_text(encoding="ascii").split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE")


async def measure(folder: Path, runs: int, jobs: int) -> list[str]:
    """Apply the runs, execute the queries, and print the times. Return a sentence for each failed check."""
    cluster = Cluster(folder, jobs)
    cluster.history.start()
    first = min(runs // 2, max(RECENT_RUNS_KEPT, jobs * (LEDGER_KEPT_PER_JOB + 1)))
    await cluster.end_runs(first)
    memory, snapshot = resident_bytes(), cluster.snapshot_bytes()
    begun_s = time.monotonic()
    await cluster.end_runs(runs - first)
    rate = (runs - first) / (time.monotonic() - begun_s)
    counts = await cluster.history.ask(lambda file: count_outcomes(file, 0, 1 << 60))
    found = sum(counts.values())
    print(f"{found:,} ended runs of {jobs} jobs; {rate:,.0f} applied a second")
    wrong = [f"{found:,} runs are in the history, not {runs:,}"] if found != runs else []
    for name, query in queries(cluster).items():
        begun_s = time.monotonic()
        await cluster.history.ask(query)
        took_s = time.monotonic() - begun_s
        print(f"{took_s * 1_000:7.1f} ms  {name}")
        if took_s >= ANSWER_S_MAX:
            wrong.append(f"{name} took {took_s:.1f} s")
    grown, now = resident_bytes() - memory, cluster.snapshot_bytes()
    print(f"from run {first:,} on: memory {grown / (1 << 20):+.1f} MiB, snapshot {snapshot:,} -> {now:,} bytes")
    if grown > GROWTH_BYTES_MAX:
        wrong.append(f"the memory has grown by {grown >> 20} MiB")
    if now > snapshot * (1 + GROWTH_SHARE_MAX):
        wrong.append("the snapshot has grown")
    await cluster.history.close()  # only now does the file have what was in its write-ahead log
    print(f"{cluster.file.path.stat().st_size / found:.0f} bytes for each run in the file")
    return wrong


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=1_000_000, help="number of ended runs (default: a million)")
    parser.add_argument("--jobs", type=int, default=500, help="number of jobs that have these runs (default: 500)")
    given = parser.parse_args(arguments)
    if given.runs < (least := 2 * max(RECENT_RUNS_KEPT, given.jobs * LEDGER_KEPT_PER_JOB)):
        parser.error(f"--runs must be at least {least}, so that the first half fills the state to its limits")
    with tempfile.TemporaryDirectory() as folder:
        wrong = asyncio.run(measure(Path(folder), given.runs, given.jobs))
    print("\n".join(wrong) or "all checks passed")
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
